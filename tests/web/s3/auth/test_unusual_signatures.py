"""Other regions, Signature V2 headers, changes by proxies, and the error for a wrong signature."""

import asyncio
import base64
import hashlib
import hmac
import json
import re
import time
from dataclasses import replace
from email.utils import formatdate

import pytest
import pytest_asyncio

from garage_lite.web.s3.auth.sigv4 import EMPTY_PAYLOAD, SigningKeys, canonical_request, sign
from tests.web.forms import old_signed_fields, post, signed_fields
from tests.web.world import S3World, request_bytes

UNSIGNED = "UNSIGNED-PAYLOAD"


@pytest_asyncio.fixture
async def w(tmp_path, request):
    def configure(context):
        return replace(context, settings=replace(context.settings, **getattr(request, "param", {})))

    async with S3World(tmp_path, wrap=configure) as world:
        await world.call("PUT", "/bucket")
        await world.call("PUT", "/bucket/k", body=b"x")
        yield world


def v4(w, headers=(), *, method="GET", path="/bucket/k", query="", region="garage", payload=None):
    """Return signed headers. With `payload`, it is signed but not sent."""
    now = time.strftime("%Y%m%dT%H%M%SZ", time.gmtime())
    signed = {"host": w.host, "x-amz-date": now, **dict(headers)}
    if payload is None:
        signed["x-amz-content-sha256"] = UNSIGNED
    names, scope = ";".join(sorted(signed)), f"{now[:8]}/{region}/s3/aws4_request"
    text = canonical_request(method, "/PATH", query, signed, names, payload or UNSIGNED)
    key = SigningKeys().get(w.key.secret, now[:8], region)
    signature = sign(key, now, scope, text.replace("/PATH", path))
    fields = f"Credential={w.key.id}/{scope}, SignedHeaders={names}, Signature={signature}"
    return signed | {"authorization": f"AWS4-HMAC-SHA256 {fields}"}


def v2(w, resource, method="GET", *, md5="", age_s=0):
    date = formatdate(time.time() - age_s, usegmt=True)
    text = f"{method}\n{md5}\n\n{date}\n{resource}"
    signature = base64.b64encode(hmac.digest(w.key.secret.encode(), text.encode(), "sha1"))
    headers = {"host": w.host, "date": date, "content-md5": md5 or None}
    return headers | {"authorization": f"AWS {w.key.id}:{signature.decode()}"}


async def send(w, headers, target="/bucket/k", method="GET", body=b""):
    sent = {name: value for name, value in headers.items() if value is not None}
    if body:
        sent["content-length"] = str(len(body))
    return await w.raw(method, request_bytes(method, target, sent, body))


@pytest.mark.parametrize("region", ["us-east-1", "auto", ""])
async def test_any_region_is_accepted(w, region):
    assert (await send(w, v4(w, region=region))).body == b"x"
    assert (await send(w, v4(w, region="r" * 256))).code == "AuthorizationHeaderMalformed"


@pytest.mark.parametrize("w", [{"strict_region": True}], indirect=True)
async def test_the_strict_check_tells_clients_the_region(w):
    refused = await send(w, v4(w, region="us-east-1"))
    assert (refused.status, refused.headers["x-amz-bucket-region"]) == (400, "garage")
    asks = v4(w, path="/bucket", query="location=", region="us-east-1")
    assert b">garage<" in (await send(w, asks, "/bucket?location")).body
    assert (await post(w, {"key": "k"} | signed_fields(w.key, [], region="mars"))).status == 400


async def test_harmless_changes_keep_the_signature_valid(w):
    for signed, arrives in (
        ({"content-length": "0"}, {"content-length": None}),
        ({"expect": "100-continue"}, {"expect": None}),
        ({"content-type": ""}, {"content-type": None}),
        ({"accept-encoding": "identity"}, {"accept-encoding": "gzip, br"}),
        ({"connection": "Keep-Alive"}, {"connection": "close"}),
        ({"host": "example.org:443"}, {"host": "example.org"}),
        ({"host": "example.org"}, {"host": "example.org:80"}),
        ({"user-agent": "a,b"}, {"user-agent": "a", "User-Agent": "b"}),
        ({}, {"x-amz-cf-id": "1"}),
    ):
        assert (await send(w, v4(w, signed) | arrives)).status == 200, signed


async def test_other_changes_do_not(w):
    for signed, arrives in (
        ({"content-length": "1"}, {"content-length": None}),
        ({"if-match": "a"}, {"if-match": None}),
        ({"host": "example.org:3900"}, {"host": "example.org"}),
        ({"x-amz-meta-a": "a,b"}, {"x-amz-meta-a": "a", "x-repeated-x-amz-meta-a": "b"}),
    ):
        assert (await send(w, v4(w, signed) | arrives)).code == "SignatureDoesNotMatch", signed
    empty = v4(w, {"content-length": "0"}, method="PUT")
    chunked = empty | {"content-length": None, "transfer-encoding": "chunked"}
    assert (await send(w, chunked, method="PUT")).code == "SignatureDoesNotMatch"


async def test_other_spellings(w):
    headers = v4(w)
    scheme, credential, names, signature = headers["authorization"].replace(",", "").split()
    for text in (
        f"{scheme} {signature},{credential},{names}",
        f"{scheme}{credential} {names} Signature={signature[10:].upper()}",
        f"{scheme} {credential},SignedHeaders=X-Amz-Date;Host;X-Amz-Content-Sha256,{signature}",
    ):
        assert (await send(w, headers | {"authorization": text})).status == 200, text
    for path in ("/bucket/a(1):%c3%a9", "/bucket/é"):
        assert (await send(w, v4(w, path=path), path)).code == "NoSuchKey"


async def test_without_the_payload_header_a_signed_empty_body_stays_empty(w):
    assert (await send(w, v4(w, payload=EMPTY_PAYLOAD))).status == 200
    put = v4(w, method="PUT", payload=EMPTY_PAYLOAD)
    assert (await send(w, put, method="PUT", body=b"y")).code == "XAmzContentSHA256Mismatch"


async def test_a_mismatch_is_explained_without_secrets(w):
    secrets = {"x-amz-server-side-encryption-customer-key": "s3cr3t", "x-proxy-token": "s3cr3t"}
    rewritten = {"host": "inner:3900", "x-forwarded-host": "outer"}
    answer = await send(w, v4(w, {"host": "outer", **secrets}) | rewritten)
    error = answer.xml("Error")
    assert "Host header from 'outer' to 'inner:3900'" in error.value("Message")
    assert error.value("CanonicalRequest").startswith("GET\n/bucket/k\n\nhost:inner:3900\n")
    assert re.fullmatch(r"AWS4-HMAC-SHA256\n.+\n.+\n[0-9a-f]{64}", error.value("StringToSign"))
    old = await send(w, v2(w, "/bucket/k") | secrets)
    assert old.xml("Error").value("StringToSign").endswith("-key:(hidden)\n/bucket/k")
    in_query = await send(w, v4(w), "/bucket/k?X-Amz-Server-Side-Encryption-Customer-Key=s3cr3t")
    assert b"s3cr3t" not in answer.body + old.body + in_query.body
    dropped = await send(w, v4(w, {"range": "bytes=0-"}) | {"range": None})
    assert b"did not arrive: range." in dropped.body


async def test_boto3_with_version_2(w):
    def use():
        client, at = w.boto(signature_version="s3"), {"Bucket": "bucket", "Key": "a b/é+"}
        client.put_object(**at, Body=b"x", Metadata={"a": "b"}, ContentType="text/plain")
        upload = at | {"UploadId": client.create_multipart_upload(**at)["UploadId"]}
        etag = client.upload_part(**upload, PartNumber=1, Body=b"y")["ETag"]
        parts = {"Parts": [{"PartNumber": 1, "ETag": etag}]}
        client.complete_multipart_upload(**upload, MultipartUpload=parts)
        assert client.get_object(**at)["Body"].read() == b"y"
        assert len(client.list_objects(Bucket="bucket", Prefix="a")["Contents"]) == 1
        assert client.list_objects_v2(Bucket="bucket", Prefix="a")["KeyCount"] == 1
        assert client.get_bucket_location(Bucket="bucket")["LocationConstraint"] == "garage"
        client.delete_objects(Bucket="bucket", Delete={"Objects": [{"Key": at["Key"]}]})

    await asyncio.to_thread(use)


async def test_a_version_2_signature_fits_one_operation(w):
    headers = v2(w, "/bucket/k")
    assert (await send(w, headers)).body == b"x"
    for query in ("retention", "legal-hold", "attributes", "versionId=null", "%61cl"):
        assert (await send(w, headers, f"/bucket/k?{query}")).code == "SignatureDoesNotMatch"
    assert (await send(w, v2(w, "/bucket/k", age_s=3600))).code == "RequestTimeTooSkewed"
    assert (await send(w, headers | {"date": None})).code == "AccessDenied"
    assert (await send(w, headers | {"authorization": "AWS key"})).code == "InvalidArgument"


async def test_version_2_needs_a_digest_for_a_policy(w):
    statement = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject"}
    body = json.dumps({"Statement": [statement | {"Resource": "arn:aws:s3:::bucket/*"}]}).encode()
    target = "/bucket?policy"
    assert b"Content-MD5" in (await send(w, v2(w, target, "PUT"), target, "PUT", body)).body
    headers = v2(w, target, "PUT", md5=base64.b64encode(hashlib.md5(body).digest()).decode())
    assert (await send(w, headers, target, "PUT", body + b" ")).code == "BadDigest"
    assert (await send(w, headers, target, "PUT", body)).status == 204


@pytest.mark.parametrize("w", [{"signature_v2": False}], indirect=True)
async def test_version_2_can_be_turned_off(w):
    for answer in (
        await send(w, v2(w, "/bucket/k")),
        await send(w, {"host": w.host}, "/bucket/k?AWSAccessKeyId=a&Signature=b&Expires=1"),
        await post(w, old_signed_fields(w.key, {})),
    ):
        assert answer.code == "InvalidRequest" and b"turned off" in answer.body
