"""The S3 client against a node, through a proxy that injects faults."""

import gzip
import re
import socket
import ssl
from contextlib import asynccontextmanager
from dataclasses import replace
from types import SimpleNamespace

import pytest
from aiohttp import web

from garage_lite.core.errors import IncompleteBody, InvalidArgument
from garage_lite.services.transfer.client import documents, errors
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.client.endpoint import Endpoint, split_url
from garage_lite.services.transfer.client.s3 import S3Client
from tests.services.transfer import proxy as faults
from tests.services.transfer.mirror_pair import user_metadata
from tests.services.transfer.proxy import ALWAYS, FaultyProxy
from tests.services.transfer.sample_keys import ODD_KEYS
from tests.web.certificates import make_certificate
from tests.web.world import OffsetClock, S3World

QUICK = Backoff(attempts=3, first_s=0.001, longest_s=0.001)


@pytest.fixture
async def w(tmp_path):
    async with S3World(tmp_path) as w, FaultyProxy(w.port) as w.proxy:
        w.endpoint = Endpoint(w.proxy.url, w.key.id, w.key.secret)
        async with S3Client(w.endpoint, w.clock, backoff=QUICK, page_keys=3) as w.client:
            await w.client.create_bucket("bucket")
            yield w


async def test_the_region_is_taken_from_the_location_of_a_bucket(tmp_path):
    def strict(context):
        return replace(context, settings=replace(context.settings, strict_region=True))

    async with S3World(tmp_path, wrap=strict) as w:
        await w.call("PUT", "/bucket")
        async with S3Client(
            Endpoint(f"http://{w.host}", w.key.id, w.key.secret), w.clock
        ) as client:
            await client.put("bucket", "k", chunks(b"abcd"), 4, {})
            assert await read(client, "k") == b"abcd"


async def chunks(*pieces):
    for piece in pieces:
        if isinstance(piece, Exception):
            raise piece
        yield piece


async def read(client, key, **options):
    async with client.get("bucket", key, **options) as download:
        return b"".join([chunk async for chunk in download.chunks])


async def keys(client, **options):
    return [each.key async for page in client.list_objects("bucket", **options) for each in page]


async def put_names(w, names="abcdefg"):
    for name in names:
        await w.client.put("bucket", name, name.encode(), len(name.encode()), {})
    return sorted(names, key=str.encode)


async def test_odd_keys_are_kept(w):
    expected = await put_names(w, ODD_KEYS)
    assert await keys(w.client) == expected
    assert await keys(w.client, prefix="a/") == ["a/./b", "a//b"]
    versions = [each.key async for page in w.client.list_versions("bucket") for each in page]
    assert versions == expected
    for key in ODD_KEYS:
        assert await read(w.client, key) == key.encode()
        await w.client.delete("bucket", key)
    assert await keys(w.client) == []
    assert [each.name for each in await w.client.list_buckets()] == ["bucket"]


async def test_headers_tags_and_compressed_bytes_are_kept(w):
    body = gzip.compress(b"text" * 100)
    headers = {"content-encoding": "gzip", "content-type": "a/b", "x-amz-meta-name": "é  b"}
    etag = await w.client.put("bucket", "k", chunks(body[:5], body[5:]), len(body), headers)
    await w.client.put_tags("bucket", "k", [("a b", "c+d")])
    head = await w.client.head("bucket", "k", etag=etag)
    assert (head.size, user_metadata(head)) == (len(body), {"x-amz-meta-name": "é  b"})
    assert await read(w.client, "k") == body
    assert await read(w.client, "k", start=2, end=7) == body[2:7]
    assert await w.client.get_tags("bucket", "k") == [("a b", "c+d")]
    with pytest.raises(errors.Changed):
        await read(w.client, "k", etag="0" * 32)
    assert await w.client.get_subresource("bucket", "cors") is None


async def test_multipart_upload(w):
    upload = await w.client.create_upload("bucket", "k", {})
    assert [each async for each in w.client.list_uploads("bucket")] == [("k", upload)]
    part = await w.client.put_part("bucket", "k", upload, 1, chunks(b"x" * 300_000), 300_000)
    w.proxy.inject(faults.s3_error(200, "InternalError"), method="POST")
    assert (await w.client.complete_upload("bucket", "k", upload, [part])).endswith("-1")
    head = await w.client.head("bucket", "k", part_number=1)
    assert head.headers["x-amz-mp-parts-count"] == "1"
    await w.client.abort_upload("bucket", "k", upload)


@pytest.mark.parametrize(
    ("pieces", "error"),
    [
        ((b"ab",), IncompleteBody),
        ((b"abcd", b"e"), IncompleteBody),
        ((b"abcd", OSError("disk")), OSError),
    ],
)
async def test_a_failing_body_stores_nothing(w, pieces, error):
    with pytest.raises(error):
        await w.client.put("bucket", "k", chunks(*pieces), 4, {})
    assert await keys(w.client) == []


async def test_a_streamed_body_is_sent_only_once(w):
    w.proxy.inject(faults.disconnect, method="PUT")
    with pytest.raises(errors.Unreachable):
        await w.client.put("bucket", "k", chunks(b"abcd"), 4, {})
    assert await keys(w.client) == []


@pytest.mark.parametrize(
    ("fault", "error"),
    [
        (faults.s3_error(503, "SlowDown"), errors.Throttled),
        (faults.respond(502, b"<html>"), errors.ServerFailed),
        (faults.disconnect, errors.Unreachable),
        (faults.cut_response(20), errors.Truncated),
        (faults.s3_error(403, "AccessDenied", Message="no\u009b"), errors.Denied),
        (faults.respond(200, b"<html></html>"), errors.NotS3),
        (faults.respond(404, b"Not found"), errors.NotS3),
        (
            faults.s3_error(
                400, "InvalidArgument", Message="S3 API Requests must be made to API port."
            ),
            errors.NotS3,
        ),
        (faults.respond(307, headers={"location": "/elsewhere"}), errors.Redirected),
        (faults.respond(200, b" " * 5_000_000), errors.ResponseTooLarge),
    ],
)
async def test_errors_name_their_cause_and_temporary_ones_are_retried(w, fault, error):
    w.proxy.inject(fault, times=ALWAYS)
    with pytest.raises(error, match=r"127\.0\.0\.1") as caught:
        await keys(w.client)
    assert caught.value.message.isprintable()
    assert w.proxy.count("GET", "elsewhere") == 0
    w.proxy.heal()
    if error.temporary:
        w.proxy.inject(fault, times=2)
    assert await keys(w.client) == []


async def test_truncated_and_stalled_downloads(w):
    await w.client.put("bucket", "k", b"x" * 100, 100, {})
    w.proxy.inject(faults.cut_response(10))
    with pytest.raises(errors.Truncated):
        await read(w.client, "k")
    w.proxy.inject(faults.cut_response(10, then_stall=True), times=ALWAYS)
    async with S3Client(w.endpoint, w.clock, backoff=QUICK, stall_s=0.05) as client:
        with pytest.raises(errors.Stalled):
            await read(client, "k")


async def test_wrong_secret_wrong_clock_and_closed_port(w):
    late = OffsetClock()
    late.offset_s = -3 * 86400
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        nowhere = f"http://127.0.0.1:{closed.getsockname()[1]}"
        for endpoint, clock, error in [
            (replace(w.endpoint, secret_access_key="wrong"), w.clock, errors.BadCredentials),
            (w.endpoint, late, errors.ClockSkewed),
            (replace(w.endpoint, url=nowhere), w.clock, errors.Unreachable),
        ]:
            async with S3Client(endpoint, clock, backoff=QUICK) as client:
                with pytest.raises(error):
                    await client.list_buckets()


@pytest.mark.parametrize(
    "refusal",
    [
        faults.s3_error(400, "AuthorizationHeaderMalformed", Region="garage"),
        faults.s3_error(400, "AuthorizationHeaderMalformed", Message="wrong; expecting 'garage'"),
        faults.respond(301, headers={"x-amz-bucket-region": "garage"}),
    ],
)
async def test_the_region_is_found_before_a_streamed_upload(w, refusal):
    async def strict(exchange):
        right = "/garage/s3/" in exchange.request.header("authorization")
        await (faults.pass_through if right else refusal)(exchange)

    w.proxy.inject(strict, times=ALWAYS)
    async with S3Client(w.endpoint, w.clock) as client:
        await client.put("bucket", "k", chunks(b"abcd"), 4, {})
        assert await read(client, "k") == b"abcd"


async def test_blanks_are_signed_as_they_are_if_the_server_insists(w):
    signatures = []

    async def like_garage(exchange):
        signatures.append(exchange.request.header("authorization"))
        refusal = faults.s3_error(403, "AccessDenied", Message="Forbidden: Invalid signature")
        is_first = signatures[-1] == signatures[0]
        await (refusal if is_first else faults.respond(200, headers={"etag": "e"}))(exchange)

    w.proxy.inject(like_garage, method="PUT", times=ALWAYS)
    now_us = w.clock.now_us()
    stopped = SimpleNamespace(now_us=lambda: now_us, now_ms=lambda: now_us // 1000)
    async with S3Client(w.endpoint, stopped, backoff=QUICK) as client:
        assert await client.put("bucket", "k", b"", 0, {"x-amz-meta-a": "b  c"}) == "e"
    assert len(signatures) == 2


async def test_a_header_that_http_cannot_carry_is_refused(w):
    with pytest.raises(errors.RequestRejected, match="header"):
        await w.client.put("bucket", "k", b"", 0, {"x-amz-meta-a": "b\r\nc"})


async def test_virtual_hosts_are_used_if_the_server_asks(tmp_path, monkeypatch):
    resolve = socket.getaddrinfo

    def on_loopback(host, port, *args, **options):
        return resolve("127.0.0.1", port, socket.AF_INET, socket.SOCK_STREAM)

    monkeypatch.setattr(socket, "getaddrinfo", on_loopback)
    async with S3World(tmp_path, root_domain=".s3.test") as w, FaultyProxy(w.port) as proxy:
        await w.call("PUT", "/bucket")
        refusal = faults.s3_error(403, "SecondLevelDomainForbidden")
        proxy.inject(refusal, target="^/bucket", times=ALWAYS)
        endpoint = Endpoint(f"http://s3.test:{proxy.port}", w.key.id, w.key.secret)
        async with S3Client(endpoint, w.clock) as client:
            await client.put("bucket", "a//b", chunks(b"abcd"), 4, {})
            assert await keys(client) == ["a//b"]


async def test_a_name_that_does_not_resolve(monkeypatch):
    def unknown(*args, **options):
        raise socket.gaierror(socket.EAI_NONAME, "unknown")

    monkeypatch.setattr(socket, "getaddrinfo", unknown)
    endpoint = Endpoint("http://s3.test", "id", "secret")
    async with S3Client(endpoint, OffsetClock(), backoff=QUICK) as client:
        with pytest.raises(errors.NameNotFound, match="name was not found"):
            await client.list_buckets()


async def test_the_sealed_etag_of_a_directory_in_an_encrypting_minio(w):
    etag = await w.client.put("bucket", "dir/", b"", 0, {})
    sealed = f'"20000f00{"0" * 56}{etag}"'
    w.proxy.inject(faults.rewrite(lambda r: r.set_header("etag", sealed)), times=ALWAYS)
    assert await read(w.client, "dir/", etag=etag) == b""
    with pytest.raises(errors.Changed):
        await read(w.client, "dir/", etag="0" * 32)


async def test_listing_falls_back_to_version_1(w):
    expected = await put_names(w)
    w.proxy.inject(faults.s3_error(501, "NotImplemented"), target="list-type", times=ALWAYS)
    assert await keys(w.client) == expected


async def test_listing_continues_without_a_token(w):
    expected = await put_names(w)
    token = re.compile(rb"<NextContinuationToken>.*</NextContinuationToken>")
    w.proxy.inject(faults.rewrite(lambda r: r.set_body(token.sub(b"", r.body))), times=ALWAYS)
    assert await keys(w.client) == expected


async def test_a_listing_that_loops_is_an_error(w):
    await put_names(w)
    first = await w.call("GET", "/bucket", "list-type=2&max-keys=3")
    w.proxy.inject(faults.respond(200, first.body), times=ALWAYS)
    with pytest.raises(errors.BadListing):
        await keys(w.client)


@asynccontextmanager
async def https_server(certificate, key):
    async def no_buckets(request):
        return web.Response(body=b"<ListAllMyBucketsResult/>")

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    runner = web.ServerRunner(web.Server(no_buckets))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0, ssl_context=context).start()
    try:
        yield f"https://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


async def test_a_private_ca_is_trusted_only_on_request(tmp_path):
    certificate, key = make_certificate(tmp_path, "private")
    async with https_server(certificate, key) as url:
        async with S3Client(Endpoint(url, "id", "secret"), OffsetClock()) as client:
            with pytest.raises(errors.BadCertificate, match="self.signed"):
                await client.list_buckets()
        trusting = Endpoint(url, "id", "secret", ca_pem=certificate.read_text())
        async with S3Client(trusting, OffsetClock()) as client:
            assert await client.list_buckets() == []


def test_addresses():
    assert split_url(" S3.Example.com:443/bucket/ ") == ("https://s3.example.com", "bucket")
    assert split_url("http://[::1]:9000") == ("http://[::1]:9000", "")
    for bad in ("", "ftp://a", "http://a:x", "http://a b", "http://id:secret@a", "a?b"):
        with pytest.raises(InvalidArgument):
            split_url(bad)
    aws = Endpoint("s3.amazonaws.com", "id", "hidden")
    assert aws.locate("b", "../k", "eu-west-3", True) == ("b.s3.eu-west-3.amazonaws.com", "/../k")
    assert "hidden" not in repr(aws)


def test_control_characters_in_a_listing_without_url_encoding():
    entry = "<Key>a+&#x1;&#13;</Key><Size>1</Size><LastModified>1970-01-01T00:00:01Z</LastModified>"
    page = documents.document(f"<R><Contents>{entry}</Contents></R>".encode(), "R")
    assert documents.listed(page) == [documents.Listed("a+\x01\r", 1, "", 1000)]
