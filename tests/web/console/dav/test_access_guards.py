"""Who may log in to a drive, and which names each access key gets to see."""

import pytest

from garage_lite.core.errors import Unavailable
from garage_lite.core.model.accounts import Level
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.tree import Tree
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.web.admin.request_log import KEY
from garage_lite.web.console.dav import propfind
from tests.web.console.dav.client import EXPLORER, FINDER, basic, date_body, digest
from tests.web.s3.auth.policies import allow, deny

AWAY = {"X_Forwarded_For": "192.0.2.7"}
CAFE = "caf\u00e9"
MAC_CAFE = "cafe\u0301"


def log_in(dav, authorization):
    return dav.send("HEAD", "/dav/", Authorization=authorization)


@pytest.fixture
def short_pages(monkeypatch):
    monkeypatch.setattr(propfind, "LIST_KEYS_MAX", 1)
    monkeypatch.setattr(propfind, "_PAGE_ENTRIES_MIN", 1)


# --- logins


@pytest.mark.parametrize(
    ("agent", "headers", "status", "schemes"),
    [
        ("rclone", {}, 401, ["Digest", "Basic"]),
        ("rclone", AWAY, 401, ["Digest"]),
        (EXPLORER, {}, 401, ["Digest"]),
        ("gvfs/1.50", {}, 401, ["Basic"]),
        ("gvfs/1.50", AWAY, 403, []),
    ],
)
def test_the_schemes_that_are_offered(box, agent, headers, status, schemes):
    reply = box.drive(agent).send("OPTIONS", "/dav/", **headers)
    offers = reply.headers.get_all("WWW-Authenticate", [])
    assert reply.status == status
    assert [offer.split()[0] for offer in offers] == schemes


def test_away_from_home_basic_needs_tls(box):
    assert box.dav.status("HEAD", **AWAY) == 401
    box.drive(EXPLORER).ok("HEAD", **AWAY)
    box.dav.ok("HEAD", X_Forwarded_Proto="https", **AWAY)
    box.dav.uses_tls = True
    box.dav.ok("HEAD", **AWAY)


def test_a_digest_is_stale_the_second_time(box):
    challenge = log_in(box.dav, None).headers["WWW-Authenticate"]
    login = digest(*box.dav.login, challenge, "HEAD", "/dav/")
    assert "stale" not in challenge
    assert log_in(box.dav, login).status == 200
    assert "stale=true" in log_in(box.dav, login).headers["WWW-Authenticate"]


def test_wrong_logins_block_an_address_but_not_its_connected_drives(box):
    elsewhere = box.drive(key=box.new_key(), address="127.0.0.2")
    elsewhere.ok("HEAD")
    box.dav.ok("HEAD")
    assert {log_in(box.dav, basic("nobody", "wrong")).status for _ in range(10)} == {401}
    assert log_in(box.dav, basic(*elsewhere.login)).status == 429
    box.dav.ok("HEAD")
    box.fail(CatalogCache, "fetch_latest", Unavailable())  # A blocked address causes no lookup.
    assert log_in(box.dav, basic("nobody", "wrong")).status == 429


def test_wrong_secrets_block_a_connected_key(box):
    box.dav.ok("HEAD")
    assert {log_in(box.dav, basic(box.key.id, "wrong")).status for _ in range(10)} == {401}
    assert box.dav.status("HEAD") == 429


def test_an_ended_key_or_an_empty_name_is_refused_but_blocks_nobody(box):
    expired = box.new_key()
    deleted = box.new_key()
    box.run(box.node.keys.set_expiration(expired.id, box.now_ms() - 1))
    box.run(box.node.keys.delete(deleted.id))
    for login in (basic(expired.id, expired.secret), basic(deleted.id, ""), basic("", "")):
        assert {log_in(box.dav, login).status for _ in range(11)} == {401}


@pytest.mark.parametrize(("refresh", "name"), [("ensure_fresh", None), ("fetch_latest", "new key")])
def test_a_login_is_not_judged_by_a_catalog_that_may_be_outdated(box, refresh, name):
    box.fail(CatalogCache, refresh, Unavailable())
    assert log_in(box.dav, basic(name or box.key.id, box.key.secret)).status == 503


@pytest.mark.parametrize("headers", [{}, AWAY], ids=["at home", "refused without TLS"])
def test_the_log_names_a_key_but_no_secret_in_the_wrong_field(box, headers):
    for name, logged in ((box.key.id, box.key.id), (box.key.secret, "...")):
        box.dav.send("HEAD", "/dav/", Authorization=basic(name, "wrong"), **headers)
        assert box.dav.last_request[KEY] == logged


def test_a_node_that_is_not_running_serves_no_drive(box):
    box.console.node.s3.has_layout = lambda: False
    assert box.dav.status("HEAD") == 503
    box.console.node = None
    assert box.dav.status("HEAD") == 503


def test_the_allowed_methods_are_named(box):
    for reply in (box.dav.send("OPTIONS", "/"), box.dav.call("OPTIONS")):
        assert reply.status == 200
        assert "PROPFIND" in reply.headers["Allow"]
    assert "PROPFIND" in box.dav.call("POST").headers["Allow"]


# --- what a key sees


def test_the_top_has_only_the_keys_buckets(box):
    top = box.drive(top="")
    box.run(box.node.buckets.create(global_alias="foreign"))
    box.store("a")
    assert top.names() == ["bucket/"]
    assert top.status("PROPFIND", "foreign", Depth="0") == 403
    assert [top.status("MKCOL", path) for path in ("", "bucket", "new")] == [405, 405, 403]


@pytest.mark.parametrize(("alias", "meant"), [("bucket", "other"), ("other", "bucket")])
def test_a_local_alias_hides_the_global_one(box, alias, meant):
    ids = {"bucket": box.id, "other": box.add_bucket("other")}
    box.write("a", b"a", bucket=meant)
    box.run(box.node.buckets.add_local_alias(ids[meant], box.key.id, alias))
    assert f"{alias}/a" in box.drive(top="").names(depth="infinity")


def test_a_member_sees_only_the_way_to_the_granted_folders(box, short_pages):
    box.store("people/ann/1", "people/ann/2", "people/bob/1", "top", CAFE)
    dav = box.drive(key=box.member_key({"people/ann/": Level.WRITE, "empty/": Level.READ}))
    assert dav.names() == ["empty/", "people/"]
    assert dav.names("people", "infinity") == ["people/ann/", "people/ann/1", "people/ann/2"]
    for path in ("top", "missing", "people/bob", CAFE):
        assert {dav.status(method, path) for method in ("HEAD", "PROPFIND", "MKCOL")} == {403}


def test_a_granted_folder_is_listed_once_even_if_it_is_empty(box, short_pages):
    box.store("a", "b", "full/c")
    grants = {"": Level.READ, "empty/inner/": Level.WRITE, "full/": Level.WRITE}
    dav = box.drive(key=box.member_key(grants))
    assert dav.names() == ["a", "b", "empty/", "full/"]
    assert dav.names(depth="infinity") == ["a", "b", "empty/", "empty/inner/", "full/", "full/c"]


def test_a_key_that_may_only_write_learns_no_names(box):
    box.store("a")
    dav = box.drive(key=box.new_key(Permission.WRITE))
    dav.ok("PUT", "unknown/b")
    assert {dav.status("PROPFIND", path, Depth="1") for path in ("", "a", "missing")} == {403}
    dav.ok("PROPPATCH", "a", date_body("5"))
    dav.ok("DELETE", "a")


def test_a_file_is_shown_to_a_key_that_may_either_list_or_read_it(box):
    box.store("listed/a", "read/a")
    dav = box.drive(key=box.new_key(Permission.NONE))
    listing = allow("*", "s3:ListBucket", "", StringEquals={"s3:prefix": "listed/"})
    box.set_policy(listing, allow("*", "s3:GetObject", "/read/*"))
    assert dav.names("listed") == ["listed/a"]
    assert dav.names("listed/a") == dav.names("read/a") == []
    assert dav.status("GET", "listed/a") == 403
    assert dav.status("GET", "listed/missing") == 404


def test_a_policy_can_open_an_empty_bucket(box):
    box.set_policy(allow("*", "s3:ListBucket", ""))
    assert box.drive(key=box.new_key(Permission.NONE)).names() == []


def test_a_folder_that_may_not_be_listed_exists(box):
    box.store("in/a")
    box.set_policy(deny("*", "s3:ListBucket", "", StringLike={"s3:prefix": "in/*"}))
    assert [box.dav.status("PROPFIND", "in", Depth=depth) for depth in "01"] == [207, 403]


def test_a_listing_fails_if_its_right_ends_between_two_pages(box, short_pages):
    def revoke():
        box.set_policy(deny("*", "s3:ListBucket", "", StringNotLike={"s3:prefix": "own/*"}))

    box.store("a", "b", "own/c")
    dav = box.drive(key=box.member_key({"": Level.READ, "own/": Level.WRITE}))
    box.before(Tree, "children", lambda: box.before(Tree, "children", revoke))
    assert dav.status("PROPFIND", Depth="1") == 403


def test_a_listing_fails_if_its_right_cannot_be_confirmed(box, short_pages):
    box.store("a", "b")
    box.before(Tree, "children", lambda: box.fail(CatalogCache, "ensure_fresh", Unavailable()))
    assert box.dav.status("PROPFIND", Depth="1") == 503


def test_only_a_key_that_may_list_a_whole_bucket_sees_its_size(box, monkeypatch):
    async def free_on_disk(admin):
        return 1000

    monkeypatch.setattr(propfind, "free_data_bytes", free_on_disk)
    names = "quota-available-bytes", "quota-used-bytes"
    box.write("a", b"12345")
    shown = box.dav.properties("", "1", *names)
    assert shown == {"": dict(zip(names, ["1000", "5"], strict=True)), "a": {}}
    box.set_policy(deny("*", "s3:ListBucket", "", StringNotEquals={"s3:delimiter": "/"}))
    assert box.dav.properties("", "0", *names)[""]["quota-used-bytes"] == "0"


def test_a_file_with_a_customers_key_shows_no_headers(box):
    box.write("a", b"secret", customer_key=CustomerKey(bytes(32), "digest"))
    assert box.dav.status("HEAD", "a") == 403


@pytest.mark.parametrize(
    ("name", "stored", "served"),
    [
        ("a.html", "text/html", "application/octet-stream"),
        ("a.png", "image/png", "image/png"),
        ("a", "", "application/octet-stream"),
    ],
)
def test_a_file_is_served_with_a_type_that_no_browser_runs(box, name, stored, served):
    box.dav.ok("PUT", name, b"<script>")
    assert dict(box.version(name).headers).get("content-type", "").partition(";")[0] == stored
    assert box.dav.ok("GET", name).headers["Content-Type"] == served


# --- which key a path names


def test_a_listing_has_only_what_a_path_can_name(box, short_pages):
    box.store("a", "a 1", "a/", "a//b", "a/..", "a/c")
    assert box.dav.names() == ["a 1", "a/"]
    assert box.dav.names("a") == ["a/c"]


@pytest.mark.parametrize(
    ("stored", "agent", "path", "written"),
    [
        ([CAFE], "rclone", MAC_CAFE, CAFE),
        ([CAFE, MAC_CAFE], FINDER, MAC_CAFE, MAC_CAFE),
        ([], FINDER, MAC_CAFE, CAFE),
        ([], "rclone", MAC_CAFE, MAC_CAFE),
        ([f"in/{CAFE}/a"], "rclone", f"in/{MAC_CAFE}/a", f"in/{CAFE}/a"),
    ],
)
def test_the_unicode_form_that_an_upload_writes(box, stored, agent, path, written):
    box.store(*stored)
    box.drive(agent).ok("PUT", path, b"new")
    assert box.histories()[written][-1] == b"new"
    assert box.dav.ok("GET", path).body == b"new"


def test_a_folder_is_found_below_one_that_the_key_may_not_know(box):
    folders = [f"a/{CAFE}/b/", f"a/{MAC_CAFE}/", f"c/d/{CAFE}/"]
    box.store(*(folder + CAFE for folder in folders))
    box.set_policy(allow("*", "s3:ListBucket", "", StringEquals={"s3:prefix": folders}))
    dav = box.drive(key=box.new_key(Permission.NONE))
    dav.ok("PROPFIND", f"a/{CAFE}/b/{MAC_CAFE}", Depth="0")
    dav.ok("PROPFIND", f"c/d/{MAC_CAFE}/{MAC_CAFE}", Depth="0")


def test_a_folder_that_is_missing_in_every_form_takes_no_file(box):
    assert box.dav.status("PUT", f"{CAFE}/a") == 409


def test_a_folder_gets_a_marker_only_when_its_last_file_goes(box):
    box.store("in/a", "in/b")
    box.dav.ok("DELETE", "in/b")
    assert box.keys() == ["in/a"]
    box.dav.ok("DELETE", "in/a")
    assert box.keys() == ["in/"]
