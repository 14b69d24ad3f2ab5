"""Tests CORS as browsers see it: preflights, and the headers of successful and error responses."""

from __future__ import annotations

from collections.abc import AsyncIterator, Mapping
from pathlib import Path

import pytest
import pytest_asyncio

from garage_lite.core.store.buckets import LocalAlias
from tests.web.world import Answer, S3World, request_bytes

PAGE = "https://app.example"
RULE = (
    "<CORSRule><ID>first</ID><AllowedHeader>X-Amz-*</AllowedHeader>"
    "<AllowedHeader>content-type</AllowedHeader><AllowedMethod>PUT</AllowedMethod>"
    "<AllowedMethod>GET</AllowedMethod><AllowedOrigin>https://app.example</AllowedOrigin>"
    "<ExposeHeader>ETag</ExposeHeader><MaxAgeSeconds>3000</MaxAgeSeconds></CORSRule>"
)


def configuration(*rules: str) -> bytes:
    return f"<CORSConfiguration>{''.join(rules)}</CORSConfiguration>".encode()


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path, root_domain=".s3.example") as world:
        await world.call("PUT", "/bucket")
        await world.call("PUT", "/bucket/k", body=b"x")
        put = await world.call("PUT", "/bucket", "cors=", body=configuration(RULE))
        assert put.status == 200
        yield world


async def preflight(
    w: S3World,
    target: str,
    origin: str | None = PAGE,
    method: str | None = "PUT",
    names: str | None = None,
    **more: str,
) -> Answer:
    headers: dict[str, str] = {"host": w.host, **more}
    asked = {
        "Origin": origin,
        "Access-Control-Request-Method": method,
        "Access-Control-Request-Headers": names,
    }
    headers |= {name: value for name, value in asked.items() if value is not None}
    return await w.raw("OPTIONS", request_bytes("OPTIONS", target, headers))


def cors_headers(headers: Mapping[str, str]) -> dict[str, str]:
    return {name: text for name, text in headers.items() if name.startswith("access-control")}


async def test_the_configuration_is_kept_as_it_was_given(w: S3World) -> None:
    got = await w.call("GET", "/bucket", "cors=")
    assert got.body.endswith(RULE.encode() + b"</CORSConfiguration>")
    assert (await w.call("DELETE", "/bucket", "cors=")).status == 204
    for _ in range(2):
        none = await w.call("GET", "/bucket", "cors=")
        assert (none.status, none.code) == (404, "NoSuchCORSConfiguration")
        assert (await w.call("DELETE", "/bucket", "cors=")).status == 204
    refused = await preflight(w, "/bucket/k")
    assert "CORS is not enabled for this bucket." in (refused.xml("Error").value("Message") or "")


async def test_a_preflight_needs_no_credentials(w: S3World) -> None:
    answer = await preflight(w, "/bucket/k?x-id=PutObject", names="x-amz-date, Content-Type")
    assert answer.status == 200
    assert cors_headers(answer.headers) == {
        "access-control-allow-origin": PAGE,
        "access-control-allow-credentials": "true",
        "access-control-allow-methods": "PUT, GET",
        "access-control-allow-headers": "x-amz-date, content-type",
        "access-control-expose-headers": "ETag",
        "access-control-max-age": "3000",
    }
    assert answer.headers["vary"] == (
        "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"
    )
    assert (await preflight(w, "/k", host="bucket.s3.example")).status == 200
    assert (await preflight(w, "/bucket")).status == 200


@pytest.mark.parametrize(
    ("target", "asked", "status", "code", "message"),
    [
        ("/bucket/k", {"origin": None}, 400, "BadRequest", "Origin request header needed"),
        ("/bucket/k", {"method": None}, 400, "BadRequest", "Request-Method: null"),
        ("/bucket/k", {"method": "FLY"}, 400, "BadRequest", "Request-Method: FLY"),
        ("/bucket/k", {"origin": "https://evil"}, 403, "AccessForbidden", "not allowed"),
        ("/bucket/k", {"method": "DELETE"}, 403, "AccessForbidden", "not allowed"),
        ("/bucket/k", {"names": "authorization"}, 403, "AccessForbidden", "not allowed"),
        ("/nowhere/k", {}, 403, "AccessForbidden", "Bucket not found"),
    ],
)
async def test_refused_preflights(
    w: S3World, target: str, asked: dict[str, str | None], status: int, code: str, message: str
) -> None:
    answer = await preflight(w, target, **asked)  # type: ignore[arg-type]
    assert (answer.status, answer.code) == (status, code)
    assert message in (answer.xml("Error").value("Message") or "")
    assert cors_headers(answer.headers) == {}


async def test_any_page_may_ask_for_the_buckets(w: S3World) -> None:
    answer = await preflight(w, "/", method="GET")
    assert (answer.status, answer.headers["access-control-allow-origin"]) == (200, "*")


async def test_a_preflight_finds_the_names_that_only_one_key_has(w: S3World) -> None:
    bucket = w.names.resolve("bucket")
    await w.buckets.add_local_alias(bucket.id, w.key.id, "mine")
    assert (await preflight(w, "/mine/k")).status == 200
    assert (await preflight(w, "/mine/k", origin="https://evil")).status == 403
    other = await w.new_key("other")
    await w.buckets.create(local_alias=LocalAlias(other.id, "bucket"))
    assert (await preflight(w, "/bucket/k")).status == 200
    got = await w.call("GET", "/mine/k", headers={"origin": PAGE})
    assert got.headers["access-control-allow-origin"] == PAGE


async def test_right_answers_and_errors_alike_can_be_read_by_the_page(w: S3World) -> None:
    async def told(method: str, path: str, status: int, **options: object) -> None:
        answer = await w.call(method, path, headers={"origin": PAGE}, **options)  # type: ignore[arg-type]
        assert answer.status == status
        assert answer.headers["access-control-allow-origin"] == PAGE
        assert answer.headers["access-control-expose-headers"] == "ETag"
        assert answer.headers["vary"] == "Origin"

    stranger = await w.new_key("stranger")
    await told("GET", "/bucket/k", 200)
    await told("GET", "/bucket", 200)
    await told("PUT", "/bucket/l", 200, body=b"y")
    await told("PUT", "/bucket/l", 200, body=b"y" * 200_000)
    await told("GET", "/bucket/none", 404)
    await told("GET", "/bucket/k", 403, key=stranger)
    unsigned = {"host": w.host, "origin": PAGE}
    anonymous = await w.raw("GET", request_bytes("GET", "/bucket/k", unsigned))
    assert anonymous.status == 403
    assert anonymous.headers["access-control-allow-origin"] == PAGE


async def test_a_disallowed_origin_gets_only_the_vary_header(w: S3World) -> None:
    for headers in ({"origin": "https://evil"}, {}):
        answer = await w.call("GET", "/bucket/k", headers=headers)
        assert (answer.status, answer.headers["vary"]) == (200, "Origin")
        assert cors_headers(answer.headers) == {}
    deleted = await w.call("DELETE", "/bucket/k", headers={"origin": PAGE})
    assert (deleted.status, cors_headers(deleted.headers)) == (204, {})
    await w.call("DELETE", "/bucket", "cors=")
    assert "vary" not in (await w.call("GET", "/bucket", headers={"origin": PAGE})).headers


@pytest.mark.parametrize(
    ("body", "code"),
    [
        (b"", "MalformedXML"),
        (b"<CORSConfiguration/>", "MalformedXML"),
        (b"<Other/>", "MalformedXML"),
        (configuration("<CORSRule/>"), "MalformedXML"),
        (configuration("<Other/>"), "MalformedXML"),
        (configuration(RULE.replace("AllowedOrigin", "Unknown")), "MalformedXML"),
        (configuration(RULE.replace("3000", "soon")), "MalformedXML"),
        (configuration(RULE.replace("3000", "<a>1</a>")), "MalformedXML"),
        (configuration(RULE.replace("3000", "9" * 5000)), "MalformedXML"),
        (configuration(RULE.replace("<ID>", "<ID>a</ID><ID>")), "MalformedXML"),
        (b"<!DOCTYPE a [<!ENTITY b 'c'>]>" + configuration(RULE), "MalformedXML"),
        (configuration(RULE * 101), "InvalidRequest"),
        (configuration(RULE.replace("first", "i" * 256)), "InvalidRequest"),
        (configuration(RULE.replace("PUT", "FETCH")), "InvalidRequest"),
        (configuration(RULE.replace("https://app", "*.*")), "InvalidRequest"),
        (configuration(RULE.replace("ETag", "x y")), "InvalidRequest"),
        (configuration(RULE.replace("3000", "-2")), "InvalidRequest"),
        (configuration(RULE.replace("ETag", "e" * 70_000)), "MalformedXML"),
        (configuration("<a>" * 100 + "</a>" * 100), "MalformedXML"),
    ],
)
async def test_bad_configurations_change_nothing(w: S3World, body: bytes, code: str) -> None:
    answer = await w.call("PUT", "/bucket", "cors=", body=body)
    assert (answer.status, answer.code) == (400, code)
    assert b"<ID>first</ID>" in (await w.call("GET", "/bucket", "cors=")).body
