"""What a MOVE or COPY replaces and deletes, also when it is slow, repeated or refused."""

from contextlib import closing

import pytest

from garage_lite.core.model.accounts import Level
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store import bucket_settings
from garage_lite.core.store.files import saving, tree
from garage_lite.core.store.files.tree import Tree
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.objects.sse_s3 import default_document
from garage_lite.core.workers.folders import tasks
from garage_lite.core.workers.folders.run import Run
from garage_lite.core.workers.folders.service import FolderJobs
from garage_lite.web.console.dav import jobs, moves
from tests.web.console.dav.simulated import Box
from tests.web.s3.auth.policies import deny

SLOW_SECONDS = 3
"""This outlasts one request, but not two."""


@pytest.fixture(autouse=True)
def short_wait(monkeypatch):
    monkeypatch.setattr(jobs, "WAIT_SECONDS", 2)


def slow_down_next_job(box, task=tasks.Transfer):
    """Keep the next job active after it has handled its first file."""
    box.delay(task, "act", SLOW_SECONDS)


def impatient(box, **options):
    dav = box.drive(**options)
    dav.has_left = True
    return dav


FILES = ["a", "b", "hidden//c", "new/d", "old/e"]


@pytest.mark.parametrize(
    ("status", "method", "source", "headers"),
    [
        (400, "MOVE", "a", {}),
        (400, "MOVE", "a", {"to": "b", "Overwrite": "no"}),
        (400, "MOVE", "old", {"to": "new", "Depth": "0"}),
        (400, "COPY", "old", {"to": "new", "Depth": "1"}),
        (412, "MOVE", "a", {"to": "b", "If_Match": '"other"'}),
        (412, "MOVE", "a", {"to": "b", "Overwrite": "F"}),
        (412, "MOVE", "a", {"to": "new", "Overwrite": "F"}),
        (412, "MOVE", "old", {"to": "new", "Overwrite": "F"}),
        (412, "COPY", "old", {"to": "new", "Overwrite": "F", "Depth": "0"}),
        (403, "MOVE", "a", {"to": "a"}),
        (403, "COPY", "old", {"to": "old/e", "Depth": "0"}),
        (403, "MOVE", "a", {"to": "new"}),
        (403, "MOVE", "old", {"to": "hidden"}),
        (403, "DELETE", "hidden", {}),
        (404, "MOVE", "missing", {"to": "new"}),
        (409, "MOVE", "a", {"to": "missing/a"}),
    ],
)
def test_a_refused_request_changes_nothing(box, status, method, source, headers):
    box.store(*FILES)
    assert box.dav.status(method, source, **headers) == status
    assert box.keys() == FILES


@pytest.mark.parametrize(
    ("method", "source", "headers", "status", "keys"),
    [
        ("MOVE", "old", {"to": "new"}, 204, ["a", "new/e"]),
        ("COPY", "old", {"to": "new"}, 204, ["a", "new/e", "old/e"]),
        ("COPY", "old", {"to": "new", "Depth": "0"}, 204, ["a", "new/", "old/e"]),
        ("COPY", "old", {"to": "x", "Depth": "0"}, 201, ["a", "new/d", "old/e", "x/"]),
        ("MOVE", "old", {"to": "a"}, 204, ["a/e", "new/d"]),
        ("MOVE", "old", {"to": "x", "Overwrite": "F"}, 201, ["a", "new/d", "x/e"]),
        ("MOVE", "old/e", {"to": "a"}, 204, ["a", "new/d", "old/"]),
        ("MOVE", "a", {"to": "new/a"}, 201, ["new/a", "new/d", "old/e"]),
        ("COPY", "a", {"to": "x"}, 201, ["a", "new/d", "old/e", "x"]),
    ],
)
def test_a_first_request_replaces_its_destination(box, method, source, headers, status, keys):
    box.store("a", "new/d", "old/e")
    assert box.dav.status(method, source, **headers) == status
    assert box.keys() == keys


@pytest.mark.parametrize("depth", ["0", "infinity"])
def test_a_copy_to_a_free_name_needs_no_right_to_delete(box, depth):
    box.store("old/a")
    box.set_policy(deny("*", "s3:DeleteObject"))
    assert box.dav.status("COPY", "old", to="new", Depth=depth) == 201


@pytest.mark.parametrize("source", ["a", "old"])
def test_replacing_a_file_needs_no_right_to_list_its_name(box, source):
    box.store("a", "b", "old/c")
    box.set_policy(deny("*", "s3:ListBucket", "", StringEquals={"s3:prefix": "b"}))
    box.dav.ok("MOVE", source, to="b")


def test_a_file_needs_no_right_in_a_folder_of_its_new_name(box):
    box.store("a")
    box.set_policy(deny("*", "s3:PutObject", "/b/*"))
    box.dav.ok("MOVE", "a", to="b")


def test_a_folder_does_not_replace_the_one_around_it(box):
    box.store("in/inner/a")
    assert box.dav.status("COPY", "in/inner", to="in", Depth="0") == 403
    assert box.keys() == ["in/inner/a"]


def test_a_rename_can_change_only_the_unicode_form(box):
    box.store("caf\u00e9")
    assert box.dav.status("MOVE", "cafe\u0301", to="cafe\u0301") == 403
    box.dav.ok("MOVE", "caf\u00e9", to="cafe\u0301")
    assert box.keys() == ["cafe\u0301"]


@pytest.mark.parametrize(
    ("method", "source", "status"), [("MOVE", "a", 403), ("COPY", "old", 403), ("COPY", "a", 201)]
)
def test_only_a_file_is_copied_without_the_consistent_mode(
    box, monkeypatch, method, source, status
):
    box.configure(bucket_settings.ENCRYPTION, default_document())
    box.store("a", "old/b")
    monkeypatch.setattr(box.node.tables, "linearizable", False)
    monkeypatch.setattr(moves, "_ENCRYPTED_BYTES_MAX", 0)
    slow_down_next_job(box)  # Even a large encrypted file gets none.
    assert box.dav.status(method, source, to="new") == status


# --- what is checked before a destination is deleted


@pytest.mark.parametrize(
    ("action", "denied", "method", "headers"),
    [
        ("s3:PutObject", "/new/*", "COPY", {"Depth": "0"}),
        ("s3:GetObject", "/old/a", "COPY", {}),
        ("s3:DeleteObject", "/old/a", "MOVE", {}),
    ],
)
def test_a_destination_stays_if_a_right_is_missing(box, action, denied, method, headers):
    box.store("new/b", "old/a")
    box.set_policy(deny("*", action, denied))
    assert box.dav.status(method, "old", to="new", **headers) == 403
    assert box.keys() == ["new/b", "old/a"]


def test_a_folder_that_may_not_be_listed_is_not_copied(box):
    box.store("new/b", "old/a")
    box.set_policy(deny("*", "s3:ListBucket", "", StringLike={"s3:prefix": "old/*"}))
    assert box.dav.status("COPY", "old", to="new") == 403
    assert box.dav.status("COPY", "old", to="new", Overwrite="F") == 403
    assert box.keys() == ["new/b", "old/a"]


def test_files_of_the_same_name_are_no_obstacle(box):
    box.store("new/a", "old/a")
    box.dav.ok("MOVE", "old", to="new")
    assert box.dav.ok("GET", "new/a").body == b"old/a"


def test_a_destination_stays_if_the_copy_exceeds_the_quota(box):
    box.store("new/b", "old/a")
    box.configure(bucket_settings.QUOTAS, (11, None))
    assert box.dav.status("COPY", "old", to="new") == 507
    assert box.keys() == ["new/b", "old/a"]


def test_a_destination_stays_if_the_source_cannot_be_checked_in_time(box, monkeypatch):
    monkeypatch.setattr(tasks, "PAGE_KEYS", 1)
    monkeypatch.setattr(jobs, "WAIT_SECONDS", 0)
    box.store("new/c", "old/a", "old/b")
    assert box.dav.status("MOVE", "old", to="new") == 403
    assert box.keys() == ["new/c", "old/a", "old/b"]


@pytest.mark.parametrize("is_shared", [False, True])
def test_a_destination_stays_while_another_job_works_in_the_source(box, is_shared):
    box.store("new/c", "old/a", "old/in/b")
    if is_shared:
        box.share("old/")
    slow_down_next_job(box, tasks.Deletion)
    assert box.dav.status("DELETE", "old/in") == 423
    assert box.dav.status("MOVE", "old", to="new") == 423
    assert box.keys() == ["new/c", "old/a"]


def test_a_destination_stays_if_the_same_move_has_overtaken_this_one(box):
    def overtake():
        box.dav.ok("MOVE", "old", to="new")
        box.store("old/later")

    box.store("new/b", "old/a")
    box.before(Run, "preview", overtake)
    assert box.dav.status("MOVE", "old", to="new") == 423
    assert box.keys() == ["new/a", "old/later"]


def test_a_shared_folder_may_be_copied_but_not_moved_onto_another(box):
    box.store("new/b", "old/a")
    box.share("old/")
    assert box.dav.status("MOVE", "old", to="new") == 403
    assert box.keys() == ["new/b", "old/a"]
    box.dav.ok("COPY", "old", to="new")


def test_a_file_replaces_an_empty_folder_only_if_that_may_be_deleted(box):
    box.store("a", "marker with content/")
    box.dav.ok("MKCOL", "empty")
    box.dav.ok("MKCOL", "kept")
    box.set_policy(deny("*", "s3:DeleteObject", "/kept/"))
    assert box.dav.status("MOVE", "a", to="kept") == 403
    assert box.dav.status("MOVE", "a", to="marker with content") == 403
    box.dav.ok("MOVE", "a", to="empty")
    assert box.keys() == ["empty", "kept/", "marker with content/"]


def test_a_hidden_file_is_found_behind_a_page_of_empty_folders(box, monkeypatch):
    monkeypatch.setattr(tree, "LIST_KEYS_MAX", 1)
    box.write("in/a/", b"")
    box.write("in/b//empty", b"")
    assert box.dav.status("DELETE", "in") == 403


# --- repeated requests


def test_a_repeated_move_merges_and_replaces_no_file(box):
    box.store("old/a")
    box.dav.ok("MOVE", "old", to="new")
    assert box.dav.status("MOVE", "old", to="new") == 404
    box.store("old/b")
    box.dav.ok("MOVE", "old", to="new")
    box.write("old/a", b"later")
    assert box.dav.status("MOVE", "old", to="new") == 412
    assert box.histories() == {"new/a": [b"old/a"], "new/b": [b"old/b"], "old/a": [b"later"]}


def test_a_repeated_move_does_not_hide_a_file_behind_its_folder(box):
    box.store("old/a")
    box.dav.ok("MOVE", "old", to="new")
    box.dav.ok("DELETE", "new")
    box.store("new", "old/b")
    box.dav.ok("MOVE", "old", to="new")
    assert box.keys() == ["new/b"]


def test_a_client_that_has_left_gets_its_answer_later(box):
    box.store("old/a")
    impatient(box).call("MOVE", "old", to="new")
    assert [box.dav.status("MOVE", "old", to="new") for _ in range(2)] == [204, 404]


def test_a_move_whose_result_has_gone_is_no_success(box):
    box.store("old/a")
    impatient(box).call("MOVE", "old", to="new")
    box.dav.ok("DELETE", "new")
    assert box.dav.status("MOVE", "old", to="new") == 404


def test_an_unanswered_copy_is_completed_and_keeps_what_was_added(box):
    box.store("old/a")
    impatient(box).call("COPY", "old", to="new")
    box.store("new/b", "old/c")
    box.dav.ok("COPY", "old", to="new")
    assert box.dav.names("new") == ["new/a", "new/b", "new/c"]


@pytest.mark.parametrize(
    ("method", "added", "keys"),
    [
        ("MOVE", [], ["new/b"]),
        ("MOVE", ["old/a"], ["new/a", "new/b"]),
        ("COPY", [], ["new/b", "old/b"]),
    ],
)
def test_a_repeated_request_joins_the_job_of_a_folder(box, method, added, keys):
    box.store("old/b")
    slow_down_next_job(box)
    assert box.dav.status(method, "old", to="new") == 423
    box.store(*added)
    box.dav.ok(method, "old", to="new")
    assert box.keys() == keys


def test_a_joined_move_also_covers_what_the_job_has_passed(box):
    def add_files():
        box.store("old/a", "old/copied")
        box.write("new/copied", b"old/copied", bucket="other")

    dav = box.drive(top="")
    box.add_bucket("other")
    box.store("old/b")
    slow_down_next_job(box)
    assert dav.status("MOVE", "bucket/old", to="other/new") == 423
    box.store("old/c")
    box.before(FolderJobs, "dismiss", add_files)
    dav.ok("MOVE", "bucket/old", to="other/new")
    assert box.keys() == []


def test_a_joined_move_leaves_a_folder_that_has_been_created_again(box):
    box.store("old/a")
    slow_down_next_job(box)
    assert box.dav.status("MOVE", "old", to="new") == 423
    box.store("old/b")
    box.before(FolderJobs, "dismiss", lambda: box.dav.ok("MKCOL", "old"))
    box.dav.ok("MOVE", "old", to="new")
    assert box.keys() == ["new/a", "new/b", "old/"]


def test_a_first_copy_does_not_take_an_equal_file_for_its_own(box):
    box.store("old/a")
    box.before(jobs.Jobs, "start", lambda: box.write("new/a", b"old/a"))
    assert box.dav.status("COPY", "old", to="new") == 412


def test_a_job_needs_the_right_at_its_start(box):
    box.store("old/a")
    box.before(jobs.Jobs, "start", lambda: box.set_policy(deny("*", "s3:DeleteObject", "/old/")))
    assert box.dav.status("DELETE", "old") == 403
    assert box.keys() == ["old/a"]
    assert box.jobs.records() == []


def test_a_repeated_deletion_also_deletes_what_was_added(box):
    dav = box.drive(key=box.member_key({"": Level.WRITE}))
    box.store("old/b")
    slow_down_next_job(box, tasks.Deletion)
    assert dav.status("DELETE", "old") == 423
    assert [job.owner_name for job in box.jobs.records()] == ["ann"]
    box.store("old/a")
    dav.ok("DELETE", "old")
    assert box.keys() == []
    assert box.jobs.records() == []


def test_a_job_that_has_failed_is_not_joined(box):
    box.store("old/a")
    box.set_policy(deny("*", "s3:DeleteObject", "/old/a"))
    assert box.dav.status("DELETE", "old") == 403
    box.configure(bucket_settings.POLICY, None)
    box.dav.ok("DELETE", "old")


def test_deleting_an_empty_folder_keeps_a_file_that_has_just_arrived(box):
    box.dav.ok("MKCOL", "in")
    box.before(Tree, "delete", lambda: box.store("in/a"))
    box.dav.ok("DELETE", "in")
    assert box.keys() == ["in/a"]


@pytest.mark.parametrize("pause_s", [0, SLOW_SECONDS], ids=["joins", "comes later"])
def test_the_repeated_move_of_a_slow_file_does_not_replace_it(box, pause_s):
    box.store("a")
    box.share("a")
    slow_down_next_job(box)
    assert box.dav.status("MOVE", "a", to="b") == 423
    box.sleep(pause_s)
    box.write("a", b"later")
    assert box.dav.status("MOVE", "a", to="b") == 412
    assert box.histories() == {"a": [b"later"], "b": [b"a"]}


def test_a_repeated_request_joins_the_job_of_a_file_that_has_moved(box):
    box.store("a")
    box.share("a")
    slow_down_next_job(box)
    assert box.dav.status("MOVE", "a", to="b") == 423
    box.before(FolderJobs, "dismiss", lambda: box.write("a", b"after both requests"))
    assert box.dav.status("MOVE", "a", to="b") == 204
    assert box.histories() == {"a": [b"after both requests"], "b": [b"a"]}


@pytest.mark.parametrize(
    ("source", "target", "status"),
    [
        pytest.param("a", "bucket/free", 412, id="a rename"),
        pytest.param("a", "bucket/in/b", 412, id="onto a file in another folder"),
        pytest.param("a", "other/b", 412, id="onto a file in another bucket"),
        pytest.param("a", "bucket/b", 204, id="a save onto a neighbour"),
        pytest.param("a.tmp", "bucket/free", 204, id="a save from a temporary name"),
    ],
)
def test_only_a_save_may_repeat_a_move_whose_client_has_left(box, source, target, status):
    box.add_bucket("other")
    box.write("b", b"b", bucket="other")
    box.store(source, "b", "in/b")
    impatient(box, top="").call("MOVE", f"bucket/{source}", to=target)
    box.store(source)
    assert box.drive(top="").status("MOVE", f"bucket/{source}", to=target) == status


def test_a_files_move_may_be_repeated_to_a_free_name(box):
    box.store("a")
    impatient(box).call("MOVE", "a", to="b")
    box.dav.ok("DELETE", "b")
    box.store("a")
    box.dav.ok("MOVE", "a", to="b")


def test_the_note_of_a_files_move_lapses_after_twelve_hours(box):
    box.store("a")
    impatient(box).call("MOVE", "a", to="b")
    box.store("a")
    box.clock.skew_us += (12 * 3600 + 1) * 10**6
    box.dav.ok("MOVE", "a", to="b")


# --- the files that get a job


@pytest.mark.parametrize(("new", "shared"), [("b", "b"), ("existing", "existing"), ("a~", "a")])
def test_a_link_follows_a_rename_but_not_a_save(box, new, shared):
    box.store("a", "existing")
    box.share("a")
    box.dav.ok("MOVE", "a", to=new)
    assert box.shared() == [shared]
    box.store("a")
    box.dav.ok("MOVE", "a", to=new)


def test_a_file_moves_without_a_link_that_the_key_may_not_move(box):
    box.store("a")
    box.share("a")
    box.drive(key=box.new_key(Permission.READ | Permission.EDIT)).ok("MOVE", "a", to="b")
    assert box.keys() == ["b"]


@pytest.mark.parametrize(
    ("method", "target", "versions", "size", "encrypted", "has_job"),
    [
        ("MOVE", "bucket/b", 17, 1, "", True),
        ("MOVE", "bucket/b", 1, 11, "source", False),
        ("MOVE", "other/b", 1, 11, "source", True),
        ("COPY", "bucket/a~", 1, 11, "target", True),
        ("COPY", "bucket/b", 1, 10, "source", False),
        ("COPY", "bucket/b", 1, 11, "", False),
    ],
)
def test_a_file_that_may_take_long_gets_a_job(
    box, monkeypatch, method, target, versions, size, encrypted, has_job
):
    monkeypatch.setattr(moves, "_ENCRYPTED_BYTES_MAX", 10)
    box.add_bucket("other")
    for _ in range(versions):
        box.write("a", bytes(size), sse_s3=encrypted == "source")
    if encrypted == "target":
        box.configure(bucket_settings.ENCRYPTION, default_document())
    slow_down_next_job(box)
    dav = box.drive(top="")
    if has_job:
        assert dav.status(method, "bucket/a", to=target) == 423
    dav.ok(method, "bucket/a", to=target)
    assert box.jobs.records() == []


@pytest.mark.parametrize(("method", "versions"), [("COPY", 1), ("MOVE", 2)])
def test_only_a_copys_job_skips_a_file_with_equal_content(box, monkeypatch, method, versions):
    monkeypatch.setattr(moves, "_ENCRYPTED_BYTES_MAX", 0)
    box.add_bucket("other")
    box.write("a", b"equal", bucket="other", sse_s3=True)
    box.write("a", b"equal", sse_s3=True)
    box.sleep(1)
    box.drive(top="").ok(method, "other/a", to="bucket/a")
    assert box.histories() == {"a": [b"equal"] * versions}


def test_a_shared_file_moves_without_an_old_version_that_a_job_would_refuse(box):
    box.write("a", b"old", customer_key=CustomerKey(bytes(32), "digest"))
    box.store("a")
    box.share("a")
    box.dav.ok("MOVE", "a", to="b")
    assert box.keys() == ["b"]


# --- the empty file of a lock


@pytest.mark.parametrize(
    ("method", "headers", "status", "histories"),
    [
        ("MOVE", {"to": "a"}, 204, {"a": [b"a"]}),
        ("MOVE", {"to": "a", "Overwrite": "F"}, 412, {"a": [b"a"], "new": [b""]}),
        ("MOVE", {"to": "free"}, 201, {"a": [b"a"], "free": [b""]}),
        ("COPY", {"to": "a"}, 204, {"a": [b"a", b""], "new": [b""]}),
    ],
)
def test_a_placeholder_is_dropped_only_if_moved_onto_a_file(
    box, method, headers, status, histories
):
    box.store("a")
    token = box.dav.lock("new")
    assert box.dav.status(method, "new", If=f"({token})", **headers) == status
    assert box.histories() == histories


@pytest.mark.parametrize(("written", "moved"), [("new", "a"), ("new/b", "a/b")])
def test_a_locked_name_that_has_got_content_is_moved(box, written, moved):
    token = box.dav.lock("new")
    box.store("a", written)
    box.dav.ok("MOVE", "new", to="a", If=f"({token})")
    assert box.dav.ok("GET", moved).body == written.encode()


def test_dropping_a_placeholder_needs_the_right_to_delete_it(box):
    box.store("a")
    token = box.dav.lock("new")
    box.set_policy(deny("*", "s3:DeleteObject", "/new"))
    assert box.dav.status("MOVE", "new", to="a", If=f"({token})") == 403
    assert box.keys() == ["a", "new"]


# --- conditions on the destination


@pytest.mark.parametrize("method", ["MOVE", "COPY"])
@pytest.mark.parametrize(
    ("name", "test", "written", "status", "result"),
    [
        pytest.param("b", "[{}]", b"newer", 423, b"newer", id="changed"),
        pytest.param("b", "[{}]", b"b", 204, b"a", id="the same content"),
        pytest.param("free", "Not [{}]", b"b", 423, b"b", id="created"),
        pytest.param("b", "Not <token>", b"newer", 204, b"a", id="no test of the ETag"),
    ],
)
def test_a_destinations_etag_must_hold_at_the_write(
    box, method, name, test, written, status, result
):
    box.store("a", "b")
    etag = box.dav.ok("HEAD", "b").headers["ETag"]
    condition = f"<{box.dav.url(name)}> ({test.format(etag)})"
    box.before(Tree, method.lower(), lambda: box.write(name, written))
    assert box.dav.status(method, "a", to=name, If=condition) == status
    assert box.dav.ok("GET", name).body == result


def test_a_conditional_move_can_take_the_name_of_a_file_in_the_bin(box):
    box.store("a", "b")
    box.dav.ok("DELETE", "b")
    box.dav.ok("MOVE", "a", to="b", If=f"([{box.dav.ok('HEAD', 'a').headers['ETag']}])")


@pytest.mark.parametrize("step", [(Run, "preview"), (FolderJobs, "start")])
@pytest.mark.parametrize(
    ("name", "test", "written", "status", "result"),
    [
        pytest.param("b", "[{}]", "b", 423, b"newer", id="changed"),
        pytest.param("b", "[{}]", "other", 204, b"a", id="unchanged"),
        pytest.param("free", "Not [{}]", "other", 201, b"a", id="still free"),
        pytest.param("b", "Not <token>", "b", 204, b"a", id="no test of the ETag"),
    ],
)
def test_a_destinations_etag_must_hold_for_a_job(box, step, name, test, written, status, result):
    box.store("a", "b")
    box.share("a")  # Only a job moves a link.
    etag = box.dav.ok("HEAD", "b").headers["ETag"]
    condition = f"<{box.dav.url(name)}> ({test.format(etag)})"
    box.before(*step, lambda: box.write(written, b"newer"))
    assert box.dav.status("MOVE", "a", to=name, If=condition) == status
    assert box.dav.ok("GET", name).body == result


@pytest.mark.parametrize(
    ("method", "depth"), [("MOVE", "infinity"), ("COPY", "infinity"), ("COPY", "0")]
)
@pytest.mark.parametrize(
    ("test", "written", "status"),
    [
        pytest.param("[{}]", b"newer", 423, id="changed"),
        pytest.param("[{}]", b"b", 204, id="the same content"),
        pytest.param("Not <token>", b"newer", 204, id="no test of the ETag"),
    ],
)
def test_a_folder_replaces_a_file_only_while_its_etag_holds(
    box, method, depth, test, written, status
):
    box.store("b", "old/a")
    etag = box.dav.ok("HEAD", "b").headers["ETag"]
    condition = f"<{box.dav.url('b')}> ({test.format(etag)})"
    box.before(Tree, "delete", lambda: box.write("b", written))
    assert box.dav.status(method, "old", to="b", Depth=depth, If=condition) == status
    if status == 423:
        assert box.keys() == ["b", "old/a"]
    else:
        assert box.keys()[0].startswith("b/")


@pytest.mark.parametrize("versions", [True, False])
def test_a_folder_stays_if_the_tested_file_has_been_deleted(versions):
    with closing(Box(versions=versions)) as box:
        box.store("b", "old/a")
        condition = f"<{box.dav.url('b')}> ([{box.dav.ok('HEAD', 'b').headers['ETag']}])"
        box.before(Run, "preview", lambda: box.dav.ok("DELETE", "b"))
        assert box.dav.status("MOVE", "old", to="b", If=condition) == 423
        assert box.keys() == ["old/a"]


def test_a_placeholder_stays_if_it_gets_content_during_its_move(box):
    box.store("a")
    token = box.dav.lock("new")
    box.before(saving, "discard", lambda: box.write("new", b"newer"))
    assert box.dav.status("MOVE", "new", to="a", If=f"({token})") == 423
    assert box.dav.ok("GET", "new").body == b"newer"


def test_a_conditional_move_keeps_a_file_that_has_replaced_a_safety_copy(box):
    box.store("a")
    box.dav.ok("MOVE", "a", to="a~")
    box.store("a")
    condition = f"<{box.dav.url('a~')}> ([{box.dav.ok('HEAD', 'a~').headers['ETag']}])"
    box.before(saving, "move", lambda: box.write("a~", b"newer"))
    assert box.dav.status("MOVE", "a", to="a~", If=condition) == 423
    assert box.dav.ok("GET", "a~").body == b"newer"
