"""Tests for PostObject, which checks a browser's form against its policy and stores the file."""

from __future__ import annotations

import base64
import hashlib
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from urllib.parse import parse_qs, urlsplit

import pytest
import pytest_asyncio

from garage_lite.core.model.buckets import Permission
from garage_lite.web.s3.protocol.context import S3Context
from tests.web.forms import BOUNDARY, form_body, old_signed_fields, post, signed_fields
from tests.web.s3.handlers.post_forms import ALLOWED, KEY, send
from tests.web.world import Answer, S3World, request_bytes


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path, root_domain=".s3.example") as world:
        await world.call("PUT", "/bucket")
        yield world


@pytest.mark.parametrize("size", [0, 1, 3000, 200_000, 3_000_000])
async def test_a_form_is_stored(w: S3World, size: int) -> None:
    w.storage.options = replace(w.options, block_bytes=max(w.options.block_bytes, size // 100))
    content = (b"\r\n--" + BOUNDARY.encode()[:-1] + b"x") * (size // 30) + b"x" * (size % 30)
    fields = {"Content-Type": "text/plain", "x-amz-meta-colour": "grün", "x-ignore-me": "1"}
    conditions = [["starts-with", "$Content-Type", "text/"], {"x-amz-meta-colour": "grün"}]
    answer = await send(w, fields, conditions, content)
    assert (answer.status, answer.body) == (204, b"")
    assert answer.headers["location"] == f"http://{w.host}/bucket/user/a"
    got = await w.call("GET", "/bucket/user/a")
    assert got.body == content
    assert got.headers["etag"] == answer.headers["etag"] == f'"{hashlib.md5(content).hexdigest()}"'
    assert got.headers["content-type"] == "text/plain"
    assert got.headers["x-amz-meta-colour"].encode("latin-1").decode() == "grün"


async def test_the_key_may_hold_the_name_of_the_file(w: S3World) -> None:
    for name in ("été.txt", "/home/me/été.txt", r"C:\\été.txt"):
        assert (await send(w, {"key": "user/${filename}"}, file_name=name)).status == 204
        assert (await w.call("DELETE", "/bucket/user/%C3%A9t%C3%A9.txt")).status == 204
    assert (await send(w, {"key": "${filename}"}, file_name="a")).status == 403
    assert (await send(w, {"key": "${filename}"}, file_name="")).code == "InvalidArgument"


async def test_the_encoding_of_a_name_is_not_guessed(w: S3World) -> None:
    name = "été".encode("latin-1").decode(errors="surrogateescape")
    assert (await send(w, file_name=name)).status == 204, "the key does not use the name"
    for fields in ({"key": "user/${filename}"}, {f"x-ignore-{name}": "1"}):
        refused = await send(w, fields, file_name=name)
        assert refused.code == "InvalidArgument" and b"is not UTF-8" in refused.body


async def test_a_signer_can_forbid_to_overwrite(w: S3World) -> None:
    new = {"If-None-Match": "*"}
    assert (await send(w, new, [new], b"first")).status == 204
    again = await send(w, new, [new], b"second")
    assert (again.status, again.code) == (412, "PreconditionFailed")
    assert (await w.call("GET", "/bucket/user/a")).body == b"first"


async def test_what_is_answered_can_be_chosen(w: S3World) -> None:
    async def chosen(name: str, value: str) -> Answer:
        return await send(w, {name: value}, [["starts-with", f"${name}", ""]])

    for status, expected in (("200", 200), ("204", 204), ("404", 204), ("x", 204)):
        answer = await chosen("success_action_status", status)
        assert (answer.status, answer.body) == (expected, b"")
    created = await chosen("success_action_status", "201")
    told = created.xml("PostResponse")
    assert created.status == 201
    assert told.value("Location") == f"http://{w.host}/bucket/user/a"
    assert (told.value("Bucket"), told.value("Key")) == ("bucket", "user/a")
    assert told.value("ETag") == created.headers["etag"]
    for name in ("success_action_redirect", "redirect"):
        moved = await chosen(name, "https://page.example/done?x=1#end")
        url = urlsplit(moved.headers["location"])
        assert (moved.status, url.netloc, url.fragment) == (303, "page.example", "end")
        assert parse_qs(url.query) == {
            "x": ["1"],
            "bucket": ["bucket"],
            "key": ["user/a"],
            "etag": [moved.headers["etag"]],
        }
    for bad in ("javascript:alert(1)", "//page.example", "https://", "https://[x"):
        assert (await chosen("success_action_redirect", bad)).status == 204


async def test_by_virtual_host_and_with_the_bucket_named(w: S3World) -> None:
    named = {"bucket": "bucket"}
    assert (await send(w, named)).status == 204
    assert (await send(w, target="/", headers={"host": "bucket.s3.example"})).status == 204
    await w.call("PUT", "/other")
    assert (await send(w, target="/other")).code == "AccessDenied"
    assert (await send(w, named, target="/other")).code == "AccessDenied"
    assert (await send(w, target="/nowhere")).code == "NoSuchBucket"
    to_object = await send(w, target="/bucket/user/a")
    assert (to_object.status, to_object.code) == (405, "MethodNotAllowed")


async def test_signature_version_2_still_counts(w: S3World) -> None:
    document = {"expiration": "2099-01-01T00:00:00Z", "conditions": ALLOWED}
    fields = KEY | old_signed_fields(w.key, document)
    assert (await post(w, fields)).status == 204
    wrong = fields | {"signature": base64.b64encode(b"0" * 20).decode()}
    assert (await post(w, wrong)).code == "SignatureDoesNotMatch"
    assert (await post(w, fields | {"signature": "é"})).code == "SignatureDoesNotMatch"
    assert (await post(w, fields | {"AWSAccessKeyId": "GK0"})).code == "InvalidAccessKeyId"
    del fields["signature"]
    assert (await post(w, fields)).code == "InvalidArgument"


async def test_callers_without_write_permission_are_refused(w: S3World) -> None:
    anonymous = await post(w, KEY)
    assert (anonymous.status, anonymous.code) == (403, "AccessDenied")
    bucket = w.names.resolve("bucket")
    reader, writer = await w.new_key("reader"), await w.new_key("writer")
    await w.buckets.allow(bucket.id, reader.id, Permission.READ)
    await w.buckets.allow(bucket.id, writer.id, Permission.WRITE)
    assert (await send(w, key=reader)).code == "AccessDenied"
    assert (await send(w, key=writer)).status == 204
    await w.keys.set_expiration(writer.id, 1)
    assert (await send(w, key=writer)).code == "AccessDenied"
    unknown = replace(writer, id="GK" + "0" * 24)
    assert (await send(w, key=unknown)).code == "InvalidAccessKeyId"
    assert (await send(w, key=replace(w.key, secret="0" * 64))).code == "SignatureDoesNotMatch"


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"x-amz-signature": "0" * 64}, "SignatureDoesNotMatch"),
        ({"x-amz-signature": "é"}, "SignatureDoesNotMatch"),
        ({"x-amz-algorithm": "none"}, "InvalidArgument"),
        ({"x-amz-credential": "x"}, "AuthorizationQueryParametersError"),
        ({"x-amz-date": "x"}, "AccessDenied"),
        ({"policy": "x"}, "SignatureDoesNotMatch"),
        ({"policy": None}, "InvalidArgument"),
        ({"x-amz-date": None}, "AccessDenied"),
        ({"x-amz-credential": None}, "InvalidArgument"),
        ({"key": None}, "InvalidArgument"),
        ({"key": ""}, "InvalidArgument"),
        ({"key": "user/" + "k" * 1024}, "KeyTooLongError"),
        ({"key": "elsewhere"}, "AccessDenied"),
        ({"x-amz-meta-more": "1"}, "AccessDenied"),
        ({"x-amz-security-token": "1"}, "AccessDenied"),
    ],
)
async def test_forms_that_were_tampered_with(
    w: S3World, change: dict[str, str | None], code: str
) -> None:
    fields: dict[str, str | None] = {**KEY, **signed_fields(w.key, ALLOWED), **change}
    answer = await post(w, {name: text for name, text in fields.items() if text is not None})
    assert answer.code == code
    assert (await w.call("GET", "/bucket")).xml("ListBucketResult").child("Contents") is None


async def test_the_condition_that_failed_is_told_as_it_was_written(w: S3World) -> None:
    refused = await send(w, {"key": "elsewhere"})
    assert b'failed: ["starts-with", "$key", "user/"]</Message>' in refused.body


async def test_time_passes(w: S3World) -> None:
    week = 7 * 86_400
    for options, expected in (
        ({"expires_s": -1}, 403),
        ({"age_s": week - 60}, 204),
        ({"age_s": week + 60}, 403),
        ({"age_s": -1000}, 403),
        ({"region": "mars"}, 204),
    ):
        fields = KEY | signed_fields(w.key, ALLOWED, **options)
        assert (await post(w, fields)).status == expected


async def test_the_length_is_what_was_allowed(w: S3World) -> None:
    for size, code in ((4, "EntityTooSmall"), (5, ""), (2000, ""), (2001, "EntityTooLarge")):
        answer = await send(w, conditions=[["content-length-range", 5, 2000]], content=b"x" * size)
        assert answer.status == (400 if code else 204)
        assert not code or answer.code == code
    big = await send(w, conditions=[["content-length-range", 0, 2_000]], content=b"x" * 3_000_000)
    assert (big.status, big.code) == (400, "EntityTooLarge")
    assert len((await w.call("GET", "/bucket/user/a")).body) == 2000


async def test_promises_checksums_and_keys_of_customers(w: S3World) -> None:
    async def with_field(name: str, value: str) -> Answer:
        return await send(w, {name: value}, [["starts-with", f"${name}", ""]])

    right = base64.b64encode(hashlib.sha256(b"content").digest()).decode()
    stored = await with_field("x-amz-checksum-sha256", right)
    assert (stored.status, stored.headers["x-amz-checksum-sha256"]) == (204, right)
    wrong = base64.b64encode(b"0" * 32).decode()
    for bad in (wrong, "sailor"):
        assert (await with_field("x-amz-checksum-sha256", bad)).code == "BadDigest"
    assert (await with_field("acl", "private")).status == 204
    assert (await with_field("acl", "nonsense")).code == "InvalidArgument"
    assert (await with_field("tagging", "<Tagging>")).code == "MalformedXML"
    assert (await with_field("x-amz-server-side-encryption", "aws:kms")).code == "NotImplemented"
    secret = b"k" * 32
    prefix = "x-amz-server-side-encryption-customer-"
    encryption = {
        f"{prefix}algorithm": "AES256",
        f"{prefix}key": base64.b64encode(secret).decode(),
        f"{prefix}key-md5": base64.b64encode(hashlib.md5(secret).digest()).decode(),
    }
    answer = await send(w, encryption, [["starts-with", f"${name}", ""] for name in encryption])
    assert answer.status == 204
    assert (await w.call("GET", "/bucket/user/a")).code == "InvalidRequest"
    assert (await w.call("GET", "/bucket/user/a", headers=encryption)).body == b"content"


async def test_quotas_hold(w: S3World) -> None:
    bucket = w.names.resolve("bucket")
    await w.buckets.configure(bucket.id, {"quotas": [10_000, 1]})
    assert (await send(w, content=b"x" * 20_000)).code == "QuotaExceeded"
    assert (await send(w)).status == 204
    assert (await send(w, {"key": "user/b"})).code == "QuotaExceeded"


async def test_what_is_no_form(w: S3World) -> None:
    signed = KEY | signed_fields(w.key, ALLOWED)
    assert (await post(w, signed, None)).code == "IncorrectNumberOfFilesInPostRequest"
    text = {"content-type": "text/plain"}
    assert (await post(w, signed, headers=text)).code == "PreconditionFailed"
    other = {"content-type": "multipart/form-data; boundary=other"}
    assert (await post(w, signed, headers=other)).code == "MalformedPOSTRequest"
    assert (await post(w, signed | {"x-ignore-x": "x" * 17_000})).code == (
        "MaxPostPreDataLengthExceeded"
    )
    cut = form_body(signed, b"x" * 100, "f")[:-60]
    headers = {
        "host": w.host,
        "content-type": f"multipart/form-data; boundary={BOUNDARY}",
        "content-length": str(len(cut)),
    }
    answer = await w.raw("POST", request_bytes("POST", "/bucket", headers, cut))
    assert answer.code == "MalformedPOSTRequest"
    assert (await w.call("GET", "/bucket")).xml("ListBucketResult").child("Contents") is None


async def test_pages_of_other_origins_may_read_the_answer(w: S3World) -> None:
    rule = (
        b"<CORSConfiguration><CORSRule><AllowedMethod>POST</AllowedMethod>"
        b"<AllowedOrigin>*</AllowedOrigin></CORSRule></CORSConfiguration>"
    )
    await w.call("PUT", "/bucket", "cors=", body=rule)
    page = {"origin": "https://page.example"}
    for answer in (await send(w, headers=page), await post(w, KEY, headers=page)):
        assert answer.headers["access-control-allow-origin"] == "*"


async def test_an_upload_leads_to_where_the_object_is_published(tmp_path: Path) -> None:
    def published(context: S3Context) -> S3Context:
        settings = replace(context.settings, public_endpoint="https://s3.example:8443")
        return replace(context, settings=settings)

    async with S3World(tmp_path, wrap=published) as world:
        await world.call("PUT", "/bucket")
        answer = await send(world, {"key": "user/a b"})
        assert answer.headers["location"] == "https://s3.example:8443/bucket/user/a%20b"
