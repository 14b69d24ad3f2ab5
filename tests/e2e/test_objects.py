"""Tests the file browser's API: folders, parts, archives, links, and hostile content."""

from __future__ import annotations

import io
import urllib.request
import zipfile

import pytest

from garage_lite.web.s3.archive.zip_names import ZipNames
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode

MIB = 1 << 20

pytestmark = pytest.mark.timeout(600)
"""The first test of a file starts a node and a browser, which is slow on a busy machine."""


@pytest.fixture(scope="module")
def client(node: ConsoleNode) -> Client:
    return Client(node)


def test_folders_and_deleting(client: Client) -> None:
    at = client.bucket("folders")
    names = [f"a/{n:04}" for n in range(250)] + ["a/b/deep", "../up", "top & <b>", "é"]
    for name in names:
        client.ask("PUT", f"{at}/content", key=name)
    page = client.ask("GET", at)
    assert page["folders"] == ["../", "a/"]
    assert [found["key"] for found in page["objects"]] == ["top & <b>", "é"]
    first = client.ask("GET", at, prefix="a/")
    second = client.ask("GET", at, prefix="a/", after=first["next"])
    listed = [found["key"] for found in first["objects"] + second["objects"]]
    assert listed == names[:250] and second["next"] is None
    assert client.ask("POST", f"{at}/present", {"keys": ["é", "none"]}) == ["é"]
    done = client.ask("POST", f"{at}/delete", {"keys": ["é"], "folder": "a/"})
    assert done == {"deleted": 252, "failed": [], "more": False}
    assert client.ask("GET", at)["folders"] == ["../"]


def test_parts_may_come_again_and_completion_too(client: Client) -> None:
    at, key = client.bucket("parts"), "big.bin"
    parts = [b"1" * 8 * MIB, b"2" * 8 * MIB, b"3" * 5]
    size = sum(map(len, parts))
    begun = client.ask("POST", f"{at}/uploads", {"size": size}, key=key)
    upload = f"{at}/uploads/{begun['id']}"
    assert (begun["partBytes"], begun["slowPartBytes"]) == (64 * MIB, 8 * MIB)
    for number in (1, 2, 2, 3):
        answer = client.call("PUT", f"{upload}/parts/{number}", parts[number - 1], key=key)
        assert answer.status == 200
    arrived = client.ask("GET", upload, key=key)
    assert [arrived[str(n)][1] for n in (1, 2, 3)] == [len(part) for part in parts]
    etags = [arrived[str(n)][0] for n in (1, 2, 3)]
    wrong = client.call("POST", f"{upload}/complete", b'{"etags": ["x"], "size": 1}', key=key)
    assert wrong.status == 400
    claim = {"etags": etags, "size": size}
    made = client.ask("POST", f"{upload}/complete", claim, key=key)
    assert client.ask("POST", f"{upload}/complete", claim, key=key) == made, "the same again"
    assert client.call("GET", f"{at}/content", key=key).body == b"".join(parts)
    part = client.call("GET", f"{at}/content", range="bytes=8388606-8388609", key=key)
    assert (part.status, part.body) == (206, b"1122")
    gone = client.ask("POST", f"{at}/uploads", {"size": size}, key=key)["id"]
    client.ask("DELETE", f"{at}/uploads/{gone}", key=key)
    assert client.call("GET", f"{at}/uploads/{gone}", key=key).json["code"] == "NoSuchUpload"


@pytest.mark.parametrize(
    ("key", "kind"),
    [("page.html", "text/html"), ("cat.svg", "image/svg+xml"), ("x.xml", "application/xhtml+xml"),
     ("cat.png", "text/html"), ("x.js", "text/javascript"), ("a.pdf", "application/pdf")],
)  # fmt: skip
def test_no_page_comes_out_of_an_object(client: Client, key: str, kind: str) -> None:
    at = client.bucket(f"hostile-{key}".replace(".", "-"))
    client.call("PUT", f"{at}/content", b"<script>alert(1)</script>", key=key, type=kind)
    for view in ("", "media", "text"):
        answer = client.call("GET", f"{at}/content", key=key, view=view)
        assert "sandbox" in answer.headers["content-security-policy"]
        assert answer.headers["x-content-type-options"] == "nosniff"
        if view == "text":
            assert answer.headers["content-type"] == "text/plain; charset=utf-8"
        else:
            assert answer.headers["content-type"] == "application/octet-stream"
            assert answer.headers["content-disposition"].startswith("attachment")


def test_pictures_are_shown(client: Client) -> None:
    at = client.bucket("pictures")
    client.call("PUT", f"{at}/content", b"\x89PNG", key="cat.png")
    answer = client.call("GET", f"{at}/content", key="cat.png", view="media")
    assert answer.headers["content-type"] == "image/png"
    assert "content-disposition" not in answer.headers


def test_a_folder_as_one_archive(client: Client) -> None:
    at = client.bucket("archive")
    files = {"trip/day 1/é.txt": b"one" * 99_999, "trip/../out": b"two", "trip/empty": b""}
    for key, content in files.items():
        client.call("PUT", f"{at}/content", content, key=key)
    client.call("PUT", f"{at}/content", b"other", key="other")
    client.call("PUT", f"{at}/content", b"", key="trip/")
    answer = client.call("GET", f"{at}/zip", key="trip/")
    assert answer.headers["content-disposition"] == "attachment; filename*=UTF-8''trip.zip"
    with zipfile.ZipFile(io.BytesIO(answer.body)) as found:
        assert found.testzip() is None
        contents = {name: found.read(name) for name in found.namelist()}
    assert contents == {
        "trip/": b"",
        ZipNames().name_of(b"trip/../out", 3): b"two",
        "trip/day 1/é.txt": b"one" * 99_999,
        "trip/empty": b"",
    }
    client.call("PUT", f"{at}/content", b"x", key="dated/a", modified="1577831400000")
    for zone, hour in (("Europe/Paris", 23), ("America/Los_Angeles", 14)):
        dated = client.call("GET", f"{at}/zip", key="dated/", zone=zone)
        with zipfile.ZipFile(io.BytesIO(dated.body)) as found:
            assert found.getinfo("dated/a").date_time == (2019, 12, 31, hour, 30, 0)
    for zone in ("", "Nowhere", "../x", "Europe"):
        assert client.call("GET", f"{at}/zip", key="dated/", zone=zone).status == 200
    whole = client.call("GET", f"{at}/zip")
    with zipfile.ZipFile(io.BytesIO(whole.body)) as found:
        assert "archive/other" in found.namelist()


def test_a_link_opens_one_object_for_anybody(client: Client, node: ConsoleNode) -> None:
    at, key = client.bucket("links"), {"key": "a b/é+&?.txt"}
    client.call("PUT", f"{at}/content", b"shared", **key)
    keys = client.ask("GET", "/v2/ListKeys")
    link = client.ask("POST", f"{at}/links", {"seconds": 60}, **key)
    assert link["url"].startswith(f"http://garage.local:{node.s3_port}/_s/")
    url = urllib.request.Request(link["url"].replace("garage.local", "127.0.0.1", 1))
    url.add_header("Host", f"garage.local:{node.s3_port}")
    with urllib.request.urlopen(url, timeout=30) as answer:
        assert answer.read() == b"shared"
        assert answer.headers["Content-Disposition"].startswith("attachment")
    assert client.ask("GET", "/v2/ListKeys") == keys


def test_refusals_say_why(client: Client) -> None:
    at = client.bucket("refusals")
    for method, path, body, status, code in (
        ("GET", f"{at}/content", None, 400, "InvalidRequest"),
        ("PUT", f"{at}/content?key={'k' * 1025}", b"", 400, "KeyTooLongError"),
        ("GET", f"{at}/content?key=none", None, 404, "NoSuchKey"),
        ("GET", f"/api/objects/{'0' * 64}", None, 404, "NoSuchBucket"),
        ("GET", "/api/objects/short", None, 400, "InvalidRequest"),
        ("POST", f"{at}/delete", b'{"folder": "no-slash"}', 400, "InvalidRequest"),
        ("PUT", f"{at}/uploads/{'0' * 32}/parts/0?key=k", b"x", 400, "InvalidArgument"),
        ("PUT", f"{at}/uploads/{'0' * 32}/parts/1?key=k", b"x", 404, "NoSuchUpload"),
    ):
        answer = client.call(method, path, body)
        assert (answer.status, answer.json["code"]) == (status, code), path
