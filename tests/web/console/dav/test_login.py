"""Who logs in to a drive, and what each kind of key sees and passes on."""

import re
from pathlib import Path

import garage_lite
from tests.support.waiting import until
from tests.web.console.dav.client import EXPLORER, OFFICE, Dav, basic, digest
from tests.web.console.visitor import PASSWORD, link_status, new_member


def offers(reply):
    assert reply.status == 401
    return [each.split()[0] for each in reply.headers.get_all("WWW-Authenticate")]


def member_key(space, name, **folders):
    """Return a new member's console, and a key that has all of the member's rights."""
    visitor = new_member(space.node, name)
    for folder, access in folders.items():
        grant = {"bucketId": space.id, "folder": folder.replace("_", "/") + "/", "access": access}
        space.node.asked("AllowBucketAccount", {"name": name, **grant})
    return visitor, visitor.ask("POST", "/v2/CreateKey", {"name": "laptop"})


def test_only_a_key_logs_in(space):
    (ann, _), dav = member_key(space, "ann", a="write"), space.dav
    space.store("a/file")
    space.node.cli("bucket", "public", "--enable", space.name)
    for login in ("Bearer", "Basic é", "Digest", basic("ann", PASSWORD)):
        reply = dav.send("GET", dav.url("a/file"), Authorization=login, Cookie=ann.cookie)
        assert offers(reply) == ["Digest", "Basic"]
    for agent in (EXPLORER, OFFICE):
        assert offers(space.drive(agent).send("PUT", dav.url("a"), bytes(20 << 20))) == ["Digest"]
    for reply in (dav.send("OPTIONS", "/"), dav.call("OPTIONS")):
        found = reply.status, reply.headers["DAV"], reply.headers["MS-Author-Via"]
        assert found == (200, "1, 2", "DAV")
    name, secret = dav.login
    assert dav.send("HEAD", "/dav", Authorization=basic(f"PC\\{name} ", f"{secret} ")).status == 200


def test_basic_needs_tls_or_the_home_network(space):
    away = {"X_Forwarded_For": "192.0.2.7"}
    assert offers(space.dav.call("HEAD", **away)) == ["Digest"]
    assert space.dav.status("HEAD", X_Forwarded_Proto="https", **away) == 200
    assert space.drive(EXPLORER).status("HEAD", **away) == 200


def test_gnome_is_offered_no_digest(space):
    dav = space.drive("gvfs/1.50.3")
    assert offers(dav.send("OPTIONS", "/dav/")) == ["Basic"]
    assert dav.send("OPTIONS", "/dav/", X_Forwarded_For="192.0.2.7").status == 403


def test_a_digest_works_once_and_for_one_request(space):
    dav, url = space.dav, space.dav.url("a,b")
    challenge = dav.send("PUT", url).headers["WWW-Authenticate"]
    login = digest(*dav.login, challenge, "PUT", url)
    assert dav.send("PUT", url + "c", Authorization=login).status == 401
    assert dav.send("DELETE", url, Authorization=login).status == 401
    assert dav.send("PUT", url, b"first", Authorization=login).status == 201
    foreign = digest(*dav.login, challenge.replace('nonce="0', 'nonce="1'), "PUT", url)
    for stale in (login, foreign):
        reply = dav.send("PUT", url, b"second", Authorization=stale)
        assert "stale=true" in reply.headers["WWW-Authenticate"]
    assert space.history("a,b") == [b"first"]


def test_wrong_logins_are_limited_and_logged(space):
    mounted = space.drive(key=space.new_key("read"), address="127.0.0.9")
    dav = space.drive(address="127.0.0.9")
    name, secret = dav.login
    assert {dav.send("HEAD", "/dav/").status for _ in range(20)} == {401}
    mounted.ok("HEAD")
    guesses = [basic(name, "wrong"), basic(secret, name)] * 6
    found = [dav.send("HEAD", "/dav/", Authorization=each).status for each in guesses]
    assert found == [401] * 10 + [429] * 2
    assert [each.status("HEAD") for each in (dav, mounted, space.dav)] == [429, 200, 200]
    manual = (Path(garage_lite.__file__).parent / "web/manual/monitoring.md").read_text()
    banned = re.search("failregex = (.*)", manual)[1].replace("<ADDR>", dav.address)
    until(lambda: len(re.findall(banned, space.node.log.read_text(), re.M)) == 10)
    assert secret not in space.node.log.read_text()
    wrong = basic(mounted.login[0], "wrong")
    found = [mounted.send("HEAD", "/dav/", Authorization=wrong).status for _ in range(11)]
    assert found == [401] * 10 + [429]


def test_an_ended_key_is_refused_and_does_not_block_its_successor(space):
    (_, key), node = member_key(space, "bob", b="write"), space.node
    dav = space.drive(key=key, address="127.0.0.10")
    dav.ok("PUT", "b/file", b"x")
    node.cli("account", "disable", "bob")
    assert dav.status("GET", "b/file") == 403
    node.asked(f"DeleteKey?id={key['accessKeyId']}", {})
    assert {dav.status("GET", "b/file") for _ in range(12)} == {401}
    assert space.drive(address=dav.address).status("GET", "b/file") == 200


def test_a_key_sees_exactly_its_folders(space, without_bin):
    space.store("people/cleo/file", "people/dan/file", "top")
    _, of_member = member_key(space, "cleo", people_cleo="write", empty="read")
    by_policy = space.node.asked("CreateKey", {"name": "app"})
    for folder, right in (("people/cleo/", "--write"), ("empty/", "--read")):
        space.node.cli("bucket", "grant-prefix", space.name, folder, "--key", "app", right)
    for key in (of_member, by_policy):
        dav, top = space.drive(key=key), Dav(space.node, key)
        assert top.names() == [f"{space.name}/"]
        assert dav.names() == ["empty/", "people/"] and dav.names("people") == ["people/cleo/"]
        assert dav.names("", "infinity") == [
            "empty/",
            "people/",
            "people/cleo/",
            "people/cleo/file",
        ]
        for method in ("PROPFIND", "GET", "PUT", "DELETE", "MKCOL"):
            others = ("top", "none", "people/dan", "people/dan/file", "people/none")
            assert {dav.status(method, each) for each in others} == {403}, method
            assert top.status(method, without_bin.name) == 403
        assert dav.status("DELETE", "people") == dav.status("PUT", "empty/a") == 403
        assert dav.status("MOVE", "people/cleo/file", to="empty/file") == 403
    assert len(space.keys()) == 3


def test_a_link_follows_a_folder_unless_that_needs_a_decision(space):
    space.store("e/shared/file", "e/private/file")
    eve, key = member_key(space, "eve", e="write")
    options, dav = {"seconds": 900, "kind": "folder"}, space.drive(key=key)
    link = eve.ask("POST", f"/api/objects/{space.id}/links", options, key="e/shared/")
    assert dav.status("MOVE", "e/shared", to="e/private") == 403
    limited = space.node.asked("CreateKey", {"name": "limited"})
    space.node.cli("bucket", "grant-prefix", space.name, "e/", "--key", "limited", "--write")
    assert space.drive(key=limited).status("MOVE", "e/shared", to="e/new") == 403
    dav.ok("MOVE", "e/shared", to="e/new")
    space.dav.ok("MOVE", "e/new", to="e/last")
    assert space.keys() == ["e/last/file", "e/private/file"]
    assert link_status(space.node, link) == 200 and b"e/last/" in eve.call("GET", "/api/links").body


def test_the_owner_can_purge_what_a_drive_has_written(space):
    space.store("file")
    dav = space.drive(key=(key := space.new_key("read", "write")))
    dav.ok("PUT", "file", b"garbage")
    dav.ok("MOVE", "file", to="file.locked")
    words = "--key", key["accessKeyId"], "--after", "2020-01-01", "--yes"
    space.node.cli("bucket", "purge-writes", space.name, *words)
    assert space.keys() == ["file"] and space.history("file") == [b"file"]
