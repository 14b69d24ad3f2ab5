"""Which requests a lock stops, and who may take, use and end it."""

import pytest

from garage_lite.core.errors import DiskFull
from garage_lite.core.model.accounts import Level
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.files.tree import Tree
from tests.web.console.dav.client import EXPLORER, FINDER, OFFICE, date_body, lock_body
from tests.web.console.dav.habits import DATE
from tests.web.s3.auth.policies import deny

BODIES = {"PROPPATCH": date_body(DATE), "LOCK": lock_body()}


@pytest.mark.parametrize(
    ("locked", "depth", "method", "path", "to"),
    [
        ("in/a", "0", "PUT", "in/a", None),
        ("in/a", "0", "PROPPATCH", "in/a", None),
        ("in/a", "0", "DELETE", "in", None),
        ("in/a", "0", "MOVE", "in", "new"),
        ("in/a", "0", "COPY", "other", "in"),
        ("in/a", "0", "MOVE", "other/b", "in/a"),
        ("in", "0", "DELETE", "in/a", None),
        ("in", "0", "MKCOL", "in/new", None),
        ("in", "0", "LOCK", "in/new", None),
        ("in", "infinity", "PUT", "in/a", None),
    ],
)
def test_a_change_needs_the_token_and_its_key(box, locked, depth, method, path, to):
    box.store("in/a", "other/b")
    condition = f"({box.dav.lock(locked, Depth=depth)})"
    other = box.drive(key=box.new_key())
    assert box.dav.status(method, path, BODIES.get(method), to=to) == 423
    assert other.status(method, path, BODIES.get(method), to=to, If=condition) == 423
    box.dav.ok(method, path, BODIES.get(method), to=to, If=condition)


def test_a_lock_does_not_stop_what_leaves_its_resource_unchanged(box):
    box.store("in/a", "in/b")
    box.dav.lock("in/a")
    box.dav.ok("PROPPATCH", "in", date_body(DATE))
    assert box.dav.status("LOCK", "in", lock_body()) == 423
    box.dav.lock("in", Depth="0")
    box.dav.ok("COPY", "in/a", to="in/b")
    assert box.dav.status("PUT", "in/a") == 423


def test_office_needs_no_token_only_to_set_a_date(box):
    office = box.drive(OFFICE)
    office.lock("a")
    office.ok("PROPPATCH", "a", date_body(DATE))
    assert office.status("PUT", "a") == 423


def test_a_lock_that_is_taken_during_an_upload_stops_it(box):
    def chunks():
        yield b"start"
        box.dav.lock("a")

    box.store("a")
    assert box.dav.status("PUT", "a", chunks()) == 423
    assert box.histories() == {"a": [b"a"]}


def test_an_upload_to_a_locked_file_is_refused_before_its_body(box):
    token = box.dav.lock("a")

    def chunks():
        yield b"start"
        box.dav.ok("UNLOCK", "a", Lock_Token=token)

    assert box.dav.status("PUT", "a", chunks()) == 423


def test_an_if_header_can_test_another_file(box):
    box.store("a")
    token = box.dav.lock("b")
    assert box.dav.status("PUT", "a", If=f"({token})") == 412
    assert box.dav.status("PUT", "b", If=f"(Not [{token}])") == 423
    box.dav.ok("PUT", "a", If=f"<{box.dav.url('b')}> (<other>) ({token})")


def test_a_lock_times_out_unless_it_is_renewed(box):
    dav = box.dav
    renewed = dav.lock("renewed", Timeout="Second-1")
    dav.lock("idle", Timeout="Second-1")
    assert dav.status("LOCK", "idle") == 412
    assert b"Second-600<" in dav.ok("LOCK", "renewed", If=f"({renewed})", Timeout="Second-999").body
    box.sleep(2)
    assert [dav.status("PUT", name) for name in ("renewed", "idle")] == [423, 204]


def test_an_unlock_ends_only_the_lock_of_its_token_and_key(box):
    first = box.dav.lock("a", "shared")
    second = box.dav.lock("a", "shared")
    assert box.drive(key=box.new_key()).status("UNLOCK", "a", Lock_Token=first) == 409
    assert box.drive(FINDER).status("UNLOCK", "b", Lock_Token=first) == 412
    box.dav.ok("PUT", "a", If=f"({first})")
    box.dav.ok("UNLOCK", "a", Lock_Token=first)
    assert box.dav.status("PUT", "a", Lock_Token=first) == 423
    box.dav.ok("UNLOCK", "a", Lock_Token=second)
    box.dav.ok("PUT", "a")


def test_a_lock_without_a_scope_is_exclusive(box):
    box.dav.ok("LOCK", "a", '<lockinfo xmlns="DAV:"/>')
    assert box.dav.status("LOCK", "a", lock_body("shared")) == 423


@pytest.mark.parametrize(("scope", "depth"), [("shared", "0"), ("exclusive", "infinity")])
def test_only_its_holder_sees_the_token_of_a_lock(box, scope, depth):
    token = box.dav.lock("a", scope, Depth=depth).strip("<>")
    to_holder = box.dav.ok("PROPFIND", "a", Depth="0").body.decode()
    to_other = box.drive(key=box.new_key()).ok("PROPFIND", "a", Depth="0").body.decode()
    assert token in to_holder
    assert token not in to_other
    assert f"<D:{scope}/></D:lockscope><D:depth>{depth}<" in to_other


def test_a_deletion_ends_the_locks_inside_but_not_those_above(box):
    box.store("top/in/a")
    inside = box.dav.lock("top/in/a")
    above = box.dav.lock("top", Depth="0")
    box.dav.ok("DELETE", "top/in", If=f"({inside} {above})")
    box.store("top/in/a")
    box.dav.ok("PUT", "top/in/a")
    assert box.dav.status("PUT", "top/new") == 423


def test_a_placeholder_replaces_no_file(box):
    box.before(Tree, "write", lambda: box.store("a"))
    assert box.dav.status("LOCK", "a", lock_body()) == 200
    assert box.histories() == {"a": [b"a"]}


def test_a_lock_that_fails_leaves_nothing(box):
    assert box.dav.status("LOCK", "missing/a", lock_body()) == 409
    box.fail(Tree, "write", DiskFull())
    assert box.dav.status("LOCK", "a", lock_body()) == 507
    assert box.dav.status("PUT", "a") == 201


def test_a_reader_cannot_lock_others_out(box):
    box.store("in/a", "own/b")
    key = box.member_key({"in/": Level.READ, "own/": Level.WRITE})
    explorer = box.drive(EXPLORER, key)
    assert box.drive(key=key).status("LOCK", "in/a", lock_body()) == 403
    assert explorer.status("LOCK", "in/missing", lock_body()) == 403
    token = explorer.lock("in/a")
    explorer.ok("LOCK", "in/a", If=f"({token})")
    explorer.ok("COPY", "in/a", to="own/a", Lock_Token=token)
    box.dav.ok("PUT", "in/a")


def test_a_writer_in_a_subfolder_cannot_lock_the_folder_above(box):
    box.store("in/a", "in/own/b")
    explorer = box.drive(EXPLORER, box.member_key({"in/": Level.READ, "in/own/": Level.WRITE}))
    explorer.ok("PUT", "in/own/b", Lock_Token=explorer.lock("in"))
    box.dav.ok("PUT", "in/a")


def test_a_lock_returns_after_a_restart_only_if_its_file_may_be_written(box):
    tokens = {name: box.dav.lock(name) for name in ("allowed", "denied")}
    box.forget_locks_and_logins()
    box.set_policy(deny("*", "s3:PutObject", "/denied"))
    box.dav.ok("COPY", "allowed", to="copy", If=f"({tokens['allowed']})")
    assert box.dav.status("COPY", "denied", to="copy", If=f"({tokens['denied']})") == 412


@pytest.mark.parametrize(
    ("method", "path"), [("PUT", "in/a"), ("MKCOL", "in/b"), ("PROPPATCH", "in")]
)
def test_a_missing_right_is_reported_before_a_lock(box, method, path):
    box.store("in/a")
    box.dav.lock("in")
    reader = box.drive(key=box.new_key(Permission.READ))
    assert reader.status(method, path, BODIES.get(method)) == 403


def test_locking_a_folder_creates_no_file(box):
    box.store("in/a")
    box.dav.lock("in")
    assert box.keys() == ["in/a"]


def test_a_lock_in_a_folder_that_has_gone_does_not_bind_a_file_of_that_name(box):
    box.store("in/a")
    box.dav.lock("in/a")
    box.run(box.node.objects.delete(box.node.catalog.bucket_by_id(box.id), b"in/a"))
    box.dav.ok("DELETE", "in", If=f"({box.dav.lock('in')})")


def test_a_stored_file_can_be_locked_although_its_name_is_too_long_for_a_new_one(box):
    box.store("x" * 1025)
    box.dav.lock("x" * 1025)
