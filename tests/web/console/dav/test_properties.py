"""The date of a file, and the room that a drive shows."""

from tests.web.console.dav.client import Dav, date_body
from tests.web.console.visitor import new_member, with_space

OLD, LATE = "Sun, 09 Sep 2001 01:46:40 GMT", "Mon, 07 May 2040 10:40:00 GMT"


def dates(dav):
    listed = {dav.properties(path)["a"]["getlastmodified"] for path in ("", "a")}
    return listed | {dav.ok(method, "a").headers["Last-Modified"] for method in ("GET", "HEAD")}


def test_a_file_has_one_date(space):
    dav = space.dav
    dav.ok("PUT", "a", b"one", X_OC_Mtime="1000000000.5")
    assert dates(dav) == {OLD} and space.s3("head_object", Key="a")["LastModified"].year > 2020
    dav.ok("GET", "a", If_Unmodified_Since=OLD)
    dav.ok("PUT", "a", b"two", If_Unmodified_Since=OLD)
    (uploaded,) = dates(dav)
    assert dav.status("GET", "a", If_Modified_Since=uploaded) == 304
    assert dav.status("GET", "a", If_Range=uploaded, Range="bytes=1-") == 206
    assert dav.status("GET", "a", If_Modified_Since=LATE) == 200
    dav.ok("PROPPATCH", "a", date_body(LATE))
    assert dates(dav) == {LATE}


def test_an_edit_with_the_same_or_an_older_date_is_sent_whole(space):
    dav = space.dav
    for seconds, data in ((10**9, b"first"), (10**9, b"same"), (10**8, b"older")):
        etag = dav.ok("PUT", "a", data, X_OC_Mtime=str(seconds)).headers["ETag"]
        assert dav.ok("GET", "a", If_Modified_Since=OLD).body == data
        assert dav.ok("GET", "a", If_Range=OLD, Range="bytes=1-").body == data
        assert dav.ok("GET", "a", If_Range=etag, Range="bytes=1-").body == data[1:]
        assert dav.status("GET", "a", If_None_Match=etag) == 304
    assert {dav.status(each, "a", If_Unmodified_Since=OLD) for each in ("GET", "PUT")} == {412}


def room(dav, path=""):
    found = dav.properties(path, "1", "quota-available-bytes", "quota-used-bytes")
    return {name: tuple(map(int, values.values())) for name, values in found.items() if values}


def test_a_drive_shows_the_room_of_its_account(space, without_bin):
    node, shared = space.node, f"{space.name}/"
    members = {"ann": with_space(node, "ann", 500_000)[0], "bo": new_member(node, "bo")}
    node.asked("UpdateBucket?id=" + space.id, {"quotas": {"maxSize": 900_000}})
    for name in members:
        grant = {"name": name, "bucketId": space.id, "folder": "in/", "access": "write"}
        node.asked("AllowBucketAccount", grant)
    node.asked("AllowBucketAccount", {"name": "bo", "bucketId": without_bin.id, "access": "read"})
    ann, bo = (Dav(node, m.ask("POST", "/api/drives", {"name": "pc"})) for m in members.values())
    ann.ok("PUT", "ann-private/a", bytes(60_000))
    ann.ok("PUT", f"{shared}in/a", bytes(100_000))
    own, of_shared = (440_000, 60_000), (800_000, 0)
    assert room(ann) == {"": own, "ann-private/": own, shared: of_shared}
    assert room(ann, f"{shared}in") == {f"{shared}in/": of_shared}
    assert room(bo)[""] == of_shared
