"""Tests the K2V API as clients see it: Garage's paths, headers, statuses and JSON."""

from __future__ import annotations

import asyncio
import base64
import hashlib
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from garage_lite.core.limits import K2V_JSON_BYTES_MAX, K2V_VALUE_BYTES_MAX
from garage_lite.core.model.buckets import Permission
from garage_lite.core.model.k2v import decode_token, encode_token
from tests.support.waiting import until_async
from tests.web.k2v.world import BUCKET, TOKEN, Answer, K2vWorld

HERE = f"/{BUCKET}/pk"


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[K2vWorld]:
    async with K2vWorld(tmp_path) as world:
        yield world


def b64(value: bytes) -> str:
    return base64.b64encode(value).decode()


# --- one item


async def until_polling(w: K2vWorld) -> None:
    await until_async(lambda: w.node.k2v._polls._polls)


async def test_insert_read_overwrite_delete(w: K2vWorld) -> None:
    missing = await w.read("a")
    assert (missing.status, missing.code) == (404, "NoSuchKey")
    await w.put("a", b"\x00one")
    one = await w.read("a")
    assert one.status == 200 and one.headers["content-type"] == "application/json"
    assert one.json == [b64(b"\x00one")] and len(decode_token(one.token)) == 1
    await w.put("a", b"two", one.token)
    two = await w.read("a")
    assert two.json == [b64(b"two")]
    await w.put("a", b"beside", one.token)
    assert (await w.read("a")).json == [b64(b"two"), b64(b"beside")]
    token = (await w.read("a")).token
    refused = await w.call("DELETE", HERE, "sort_key=a")
    assert refused.status == 400
    deleted = await w.call("DELETE", HERE, "sort_key=a", headers={TOKEN: token})
    assert deleted.status == 204
    gone = await w.read("a")
    assert (gone.status, gone.json) == (200, [None])


ACCEPT: list[tuple[str | None, tuple[int, str], tuple[int, str], tuple[int, str]]] = [
    (None, (200, "json"), (200, "json"), (200, "json")),
    ("application/json", (200, "json"), (200, "json"), (200, "json")),
    ("application/octet-stream", (200, "raw"), (409, "none"), (204, "none")),
    ("application/octet-stream, application/json", (200, "raw"), (200, "json"), (204, "none")),
    ("*/*", (200, "raw"), (200, "json"), (204, "none")),
    ("application/json;q=0.9,application/octet-stream", (200, "raw"), (200, "json"), (204, "none")),
    ("application/json;q=0,application/octet-stream", (200, "raw"), (409, "none"), (204, "none")),
    ("text/plain", (406, ""), (406, ""), (406, "")),
]


async def test_forms_of_an_item(w: K2vWorld) -> None:
    await w.put("single", b"raw")
    await w.put("torn", b"one")
    await w.put("torn", b"two")
    await w.put("gone", b"one")
    token = (await w.read("gone")).token
    await w.call("DELETE", HERE, "sort_key=gone", headers={TOKEN: token})
    forms = {"raw": b"raw", "none": b""}
    for accept, *expected in ACCEPT:
        for name, (status, form) in zip(("single", "torn", "gone"), expected, strict=True):
            answer = await w.read(name, accept)
            assert answer.status == status
            if status == 406:
                assert answer.code == "NotAcceptable"
                continue
            kind = "application/json" if form == "json" else "application/octet-stream"
            assert answer.headers["content-type"] == kind and decode_token(answer.token)
            assert form == "json" or answer.body == forms[form]


@pytest.mark.tier("medium")
async def test_polls(w: K2vWorld) -> None:
    await w.put("a", b"one")
    token = (await w.read("a")).token

    def poll(query: str) -> asyncio.Task[Answer]:
        return asyncio.create_task(w.call("GET", HERE, f"sort_key=a&causality_token={query}"))

    nothing = await poll(f"{token}&timeout=1")
    assert (nothing.status, nothing.body) == (304, b"")
    waiting = poll(token)
    await until_polling(w)
    assert not waiting.done()
    await w.put("a", b"two", token)
    async with asyncio.timeout(5):
        assert (await waiting).json == [b64(b"two")]
    at_once = await poll(token)
    assert at_once.json == [b64(b"two")]
    last = poll(at_once.token)
    await until_polling(w)
    w.node.k2v.end_polls()
    async with asyncio.timeout(5):
        assert (await last).status == 304, "a node that stops lets them go"


async def test_tokens_that_are_none(w: K2vWorld) -> None:
    await w.put("a", b"one")
    for token in ("", "garbage", "AAAA", encode_token({1: 2})[:-1] + "_"):
        batch = [{"pk": "pk", "sk": "a", "ct": token, "v": "AA=="}]
        for answer in (
            await w.call("PUT", HERE, "sort_key=a", b"v", {TOKEN: token}),
            await w.call("DELETE", HERE, "sort_key=a", headers={TOKEN: token}),
            await w.call("GET", HERE, f"sort_key=a&causality_token={token}"),
            await w.call("POST", f"/{BUCKET}", "", batch),
        ):
            assert (answer.status, answer.code) == (400, "CausalityToken")
    assert (await w.read("a")).json == [b64(b"one")]


async def test_names_are_any_text(w: K2vWorld) -> None:
    for path in ("/a%20b/%C3%A9%2Fc", "/plain+plus", "/%25", "/~a.b-c_d/x", "/a%40@"):
        for name in ("x%20y", "%C3%A9", "%2F", ""):
            put = await w.call("PUT", f"/{BUCKET}{path}", f"sort_key={name}", path.encode())
            assert put.status == 204, put
            read = await w.call("GET", f"/{BUCKET}{path}", f"sort_key={name}")
            assert read.json == [b64(path.encode())]
    index = await w.call("GET", f"/{BUCKET}")
    names = [entry["pk"] for entry in index.json["partitionKeys"]]
    assert names == sorted(["a b/é/c", "plain+plus", "%", "~a.b-c_d/x", "a@@"])


# --- batches


async def insert_items(w: K2vWorld) -> None:
    batch = [
        {"pk": pk, "sk": sk, "ct": None, "v": b64(f"{pk}{sk}".encode())}
        for pk in ("a", "b")
        for sk in ("1", "2", "3é")
    ]
    assert (await w.call("POST", f"/{BUCKET}", "", batch)).status == 204


async def test_read_batch_repeats_what_was_asked(w: K2vWorld) -> None:
    await insert_items(w)
    asked = [{"partitionKey": "a"}, {"partitionKey": "b", "start": "2", "limit": 1}]
    for method, query in (("POST", "search"), ("POST", "search="), ("SEARCH", "")):
        answer = await w.call(method, f"/{BUCKET}", query, asked)
        assert answer.status == 200
        whole, page = answer.json
        items = whole.pop("items")
        assert whole == {
            "partitionKey": "a",
            "prefix": None,
            "start": None,
            "end": None,
            "limit": None,
            "reverse": False,
            "singleItem": False,
            "conflictsOnly": False,
            "tombstones": False,
            "more": False,
            "nextStart": None,
        }
        assert [item["sk"] for item in items] == ["1", "2", "3é"]
        assert all(set(item) == {"sk", "ct", "v"} for item in items)
        assert [item["sk"] for item in page["items"]] == ["2"]
        assert (page["more"], page["nextStart"], page["limit"]) == (True, "3é", 1)


async def test_both_spellings_are_read(w: K2vWorld) -> None:
    await insert_items(w)
    for names in (("partitionKey", "singleItem"), ("partition_key", "single_item")):
        asked = [dict(zip(names, ("a", True), strict=True)) | {"start": "2"}]
        (found,) = (await w.call("POST", f"/{BUCKET}", "search", asked)).json
        assert [item["sk"] for item in found["items"]] == ["2"] and found["singleItem"] is True
    (gone,) = (await w.call("POST", f"/{BUCKET}", "delete", asked)).json
    assert gone == {
        "partitionKey": "a",
        "prefix": None,
        "start": "2",
        "end": None,
        "singleItem": True,
        "deletedItems": 1,
    }
    (again,) = (await w.call("POST", f"/{BUCKET}", "delete", asked)).json
    assert again["deletedItems"] == 0


async def test_filters_of_a_search(w: K2vWorld) -> None:
    await insert_items(w)
    await w.call("PUT", f"/{BUCKET}/a", "sort_key=2", b"beside")
    (gone,) = (
        await w.call("POST", f"/{BUCKET}", "delete", [{"partitionKey": "a", "prefix": "3"}])
    ).json
    assert gone["deletedItems"] == 1
    asked: list[dict[str, Any]] = [
        {"partitionKey": "a"},
        {"partitionKey": "a", "tombstones": True},
        {"partitionKey": "a", "conflictsOnly": True},
        {"partitionKey": "a", "tombstones": True, "reverse": True, "limit": 2},
        {"partitionKey": "a", "singleItem": True, "start": "3é"},
        {"partitionKey": "a", "singleItem": True, "start": "3é", "tombstones": True},
    ]
    found = (await w.call("POST", f"/{BUCKET}", "search", asked)).json
    names = [[item["sk"] for item in each["items"]] for each in found]
    assert names == [["1", "2"], ["1", "2", "3é"], ["2"], ["3é", "2"], [], ["3é"]]
    assert found[1]["items"][2]["v"] == [None]
    assert found[2]["items"][0]["v"] == [b64(b"a2"), b64(b"beside")]


async def test_the_index(w: K2vWorld) -> None:
    await insert_items(w)
    await w.call("PUT", f"/{BUCKET}/a", "sort_key=2", b"beside")
    answer = (await w.call("GET", f"/{BUCKET}")).json
    assert answer == {
        "prefix": None,
        "start": None,
        "end": None,
        "limit": None,
        "reverse": False,
        "partitionKeys": [
            {"pk": "a", "entries": 3, "conflicts": 1, "values": 4, "bytes": 14},
            {"pk": "b", "entries": 3, "conflicts": 0, "values": 3, "bytes": 8},
        ],
        "more": False,
        "nextStart": None,
    }
    page = (await w.call("GET", f"/{BUCKET}", "limit=1&reverse=true&start=b")).json
    assert [entry["pk"] for entry in page["partitionKeys"]] == ["b"]
    assert (page["more"], page["nextStart"], page["start"]) == (True, "a", "b")


@pytest.mark.tier("medium")
async def test_poll_range(w: K2vWorld) -> None:
    await insert_items(w)
    for method in ("POST", "SEARCH"):
        first = (await w.call(method, f"/{BUCKET}/a", "poll_range", {"prefix": ""})).json
        assert set(first) == {"items", "seenMarker"}
        assert [item["sk"] for item in first["items"]] == ["1", "2", "3é"]
    asked = {"start": "2", "seenMarker": first["seenMarker"], "timeout": 1}
    assert (await w.call("POST", f"/{BUCKET}/a", "poll_range", asked)).status == 304
    asked |= {"timeout": 100, "seen_marker": asked.pop("seenMarker")}
    waiting = asyncio.create_task(w.call("POST", f"/{BUCKET}/a", "poll_range", asked))
    await until_polling(w)
    await w.call("PUT", f"/{BUCKET}/a", "sort_key=1", b"not in the range")
    await w.call("PUT", f"/{BUCKET}/b", "sort_key=2", b"neither")
    await asyncio.sleep(0.1)
    assert not waiting.done()
    await w.call("PUT", f"/{BUCKET}/a", "sort_key=2", b"new")
    async with asyncio.timeout(5):
        (item,) = (await waiting).json["items"]
    assert item["v"] == [b64(b"a2"), b64(b"new")]
    empty = (await w.call("POST", f"/{BUCKET}/nothing", "poll_range", {})).json
    assert empty["items"] == []
    bad = await w.call("POST", f"/{BUCKET}/a", "poll_range", {"seenMarker": "garbage"})
    assert (bad.status, bad.code) == (400, "InvalidRequest")


BAD: list[tuple[str, str, str, bytes]] = [
    ("GET", HERE, "", b""),
    ("PUT", HERE, "", b"v"),
    ("PATCH", HERE, "sort_key=a", b""),
    ("POST", HERE, "", b"[]"),
    ("GET", f"/{BUCKET}", "limit=-1", b""),
    ("GET", f"/{BUCKET}", "limit=one", b""),
    ("GET", f"/{BUCKET}", "reverse=maybe", b""),
    ("GET", f"/{BUCKET}", "prefix=a&start=b", b""),
    ("GET", HERE, f"sort_key=a&causality_token={encode_token({})}&timeout=x", b""),
    ("GET", "/", "", b""),
    ("POST", f"/{BUCKET}", "", b""),
    ("POST", f"/{BUCKET}", "", b"{}"),
    ("POST", f"/{BUCKET}", "", b"[1]"),
    ("POST", f"/{BUCKET}", "", b"[" * 100_000),
    ("POST", f"/{BUCKET}", "", b"\xff"),
    ("POST", f"/{BUCKET}", "", b'[{"pk":"a","sk":"b","v":null},]'),
    ("POST", f"/{BUCKET}", "", b'[{"pk":"a","v":null}]'),
    ("POST", f"/{BUCKET}", "", b'[{"pk":1,"sk":"a","v":null}]'),
    ("POST", f"/{BUCKET}", "", b'[{"pk":"\\ud800","sk":"a","v":null}]'),
    ("POST", f"/{BUCKET}", "search", b'[{"partitionKey":"a","limit":true}]'),
    ("POST", f"/{BUCKET}", "search", b'[{"partitionKey":"a","limit":-1}]'),
    ("POST", f"/{BUCKET}", "search", b'[{"partitionKey":"a","singleItem":true}]'),
    (
        "POST",
        f"/{BUCKET}",
        "search",
        b'[{"partitionKey":"a","singleItem":true,"start":"a","limit":1}]',
    ),
    ("POST", f"/{BUCKET}", "search", b'[{"partitionKey":"a","prefix":"a","start":"b"}]'),
    ("POST", f"/{BUCKET}", "delete", b'[{"partitionKey":"a","prefix":"a","start":"b"}]'),
    ("POST", HERE, "poll_range", b"[]"),
]


async def test_invalid_requests_are_refused(w: K2vWorld) -> None:
    for request in BAD:
        answer = await w.call(*request)
        assert (answer.status, answer.code) == (400, "InvalidRequest"), request


async def test_values_that_are_no_base64(w: K2vWorld) -> None:
    for value in ("A", "AA", "AA=", "A A=", "AAA_", "é"):
        answer = await w.call("POST", f"/{BUCKET}", "", [{"pk": "a", "sk": "b", "v": value}])
        assert (answer.status, answer.code) == (400, "InvalidRequest")


async def test_limits(w: K2vWorld) -> None:
    for answer in (
        await w.call("PUT", HERE, "sort_key=a", bytes(K2V_VALUE_BYTES_MAX + 1)),
        await w.call("POST", f"/{BUCKET}", "", b" " * (K2V_JSON_BYTES_MAX + 1)),
    ):
        assert (answer.status, answer.code) == (400, "EntityTooLarge")
    for answer in (
        await w.call("PUT", f"/{BUCKET}/{'p' * 1025}", "sort_key=a", b"v"),
        await w.call("PUT", HERE, f"sort_key={'s' * 1025}", b"v"),
    ):
        assert (answer.status, answer.code) == (400, "KeyTooLongError")


# --- authentication and permissions


async def test_digests(w: K2vWorld) -> None:
    right = {"Content-MD5": b64(hashlib.md5(b"v").digest())}
    assert (await w.call("PUT", HERE, "sort_key=a", b"v", right)).status == 204
    wrong = {"Content-MD5": b64(hashlib.md5(b"w").digest())}
    answer = await w.call("PUT", HERE, "sort_key=a", b"v", wrong)
    assert (answer.status, answer.code) == (400, "BadDigest")
    request = w.signed("PUT", HERE, "sort_key=a", b"v")
    request.data = b"w"
    answer = await w.send(request)
    assert (answer.status, answer.code) == (400, "InvalidDigest")


async def test_signatures(w: K2vWorld) -> None:
    other = await w.call("GET", HERE, "sort_key=a", service="s3")
    assert (other.status, other.code) == (400, "AuthorizationHeaderMalformed")
    request = w.signed("GET", HERE, "sort_key=a")
    request.url = request.url.replace("sort_key=a", "sort_key=b")
    assert (await w.send(request)).code == "SignatureDoesNotMatch"
    request = w.signed("GET", HERE, "sort_key=a")
    del request.headers["Authorization"]
    answer = await w.send(request)
    assert (answer.status, answer.code) == (403, "AccessDenied")


READS: list[tuple[str, str, str, bytes]] = [
    ("GET", HERE, "sort_key=a", b""),
    ("GET", HERE, f"sort_key=a&causality_token={encode_token({})}&timeout=1", b""),
    ("POST", HERE, "poll_range", b"{}"),
    ("GET", f"/{BUCKET}", "", b""),
    ("POST", f"/{BUCKET}", "search", b"[]"),
    ("SEARCH", f"/{BUCKET}", "", b"[]"),
]
WRITES: list[tuple[str, str, str, bytes]] = [
    ("PUT", HERE, "sort_key=a", b"v"),
    ("DELETE", HERE, "sort_key=a", b""),
    ("POST", f"/{BUCKET}", "", b"[]"),
    ("POST", f"/{BUCKET}", "delete", b"[]"),
]


async def test_rights(w: K2vWorld) -> None:
    await w.put("a", b"v")
    nothing = {TOKEN: encode_token({})}
    reader, writer = await w.new_key(Permission.READ), await w.new_key(Permission.WRITE)
    owner, nobody = await w.new_key(Permission.OWNER), await w.new_key(Permission.NONE)
    for requests, may in ((READS, reader), (WRITES, writer)):
        for method, path, query, body in requests:
            for key in (reader, writer, owner, nobody):
                answer = await w.call(method, path, query, body, nothing, key)
                if key is may:
                    assert answer.status in (200, 204), answer
                else:
                    assert (answer.status, answer.code) == (403, "AccessDenied")
    missing = await w.call("GET", "/nowhere/pk", "sort_key=a")
    assert (missing.status, missing.code) == (404, "NoSuchBucket")


async def test_pages_of_other_origins(w: K2vWorld) -> None:
    asking = {"Origin": "https://a.example", "Access-Control-Request-Method": "GET"}
    request = w.signed("OPTIONS", HERE, "", headers=asking)
    assert (await w.send(request)).status == 403
    rule = {"origins": ["https://a.example"], "methods": ["GET"]}
    await w.node.buckets.configure(w.bucket_id, {"cors": {"rules": [rule]}})
    answer = await w.send(request)
    assert answer.status == 200
    assert answer.headers["access-control-allow-origin"] == "https://a.example"
    read = await w.call("GET", HERE, "sort_key=a", headers={"Origin": "https://a.example"})
    assert read.status == 404
    assert read.headers["access-control-allow-origin"] == "https://a.example"


async def test_a_bucket_with_items_stays(w: K2vWorld) -> None:
    await w.put("a", b"v")
    with pytest.raises(Exception, match="K2V"):
        await w.node.buckets.delete(w.bucket_id)
    await w.call("POST", f"/{BUCKET}", "delete", [{"partitionKey": "pk"}])
    await w.node.buckets.delete(w.bucket_id)
