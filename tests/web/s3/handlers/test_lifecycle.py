"""Tests setting and reading lifecycle rules through the S3 API."""

from __future__ import annotations

from collections.abc import AsyncIterator
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from pathlib import Path

import pytest
import pytest_asyncio

from tests.web.forms import post, signed_fields
from tests.web.s3.handlers.multipart import complete_xml
from tests.web.world import Answer, S3World

EXPIRE = "<Expiration><Days>3</Days></Expiration>"
FULL = (
    "<Rule><ID>full</ID><Status>Enabled</Status><Filter><And>"
    "<ObjectSizeGreaterThan>10</ObjectSizeGreaterThan>"
    "<ObjectSizeLessThan>100</ObjectSizeLessThan><Prefix>a &amp; b/</Prefix></And></Filter>"
    "<Expiration><Date>2030-01-01T00:00:00.000Z</Date></Expiration>"
    "<NoncurrentVersionExpiration><NoncurrentDays>5</NoncurrentDays>"
    "<NewerNoncurrentVersions>2</NewerNoncurrentVersions></NoncurrentVersionExpiration></Rule>"
)
TAG = "<Tag><Key>k</Key><Value>v</Value></Tag>"
TAGGED = (
    f"<Rule><ID>one</ID><Status>Enabled</Status><Filter>{TAG}</Filter>{EXPIRE}</Rule>"
    "<Rule><ID>more</ID><Status>Enabled</Status><Filter><And>"
    f"{TAG}<Tag><Key>l</Key><Value></Value></Tag></And></Filter>{EXPIRE}</Rule>"
    "<Rule><ID>all</ID><Status>Enabled</Status><Filter><And>"
    f"<Prefix>p</Prefix>{TAG}</And></Filter>{EXPIRE}</Rule>"
)
MARKER = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
ABORT = (
    "<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation>"
    "</AbortIncompleteMultipartUpload>"
)
OLD = (
    "<Rule><ID>old</ID><Status>Disabled</Status><Prefix>logs/</Prefix>"
    "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
    "<AbortIncompleteMultipartUpload><DaysAfterInitiation>7</DaysAfterInitiation>"
    "</AbortIncompleteMultipartUpload></Rule>"
)


def rule(inner: str = EXPIRE, status: str = "Enabled", where: str = "<Filter/>") -> str:
    return f"<Rule>{where}<Status>{status}</Status>{inner}</Rule>"


def configuration(*rules: str) -> bytes:
    return f"<LifecycleConfiguration>{''.join(rules)}</LifecycleConfiguration>".encode()


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[S3World]:
    async with S3World(tmp_path) as world:
        await world.call("PUT", "/bucket")
        yield world


async def test_rules_are_kept_as_they_were_given(w: S3World) -> None:
    none = await w.call("GET", "/bucket", "lifecycle=")
    assert (none.status, none.code) == (404, "NoSuchLifecycleConfiguration")
    assert (
        await w.call("PUT", "/bucket", "lifecycle=", body=configuration(FULL, OLD, TAGGED))
    ).status == 200
    shown = await w.call("GET", "/bucket", "lifecycle=")
    assert (FULL + OLD + TAGGED).encode() in shown.body
    for _ in range(2):
        assert (await w.call("DELETE", "/bucket", "lifecycle=")).status == 204
    assert (await w.call("GET", "/bucket", "lifecycle=")).status == 404


@pytest.mark.parametrize("prefix", ["", "a"])
async def test_conditions_side_by_side_are_all_held_to(w: S3World, prefix: str) -> None:
    size = "<ObjectSizeLessThan>5</ObjectSizeLessThan>"
    body = configuration(rule(where=f"<Filter><Prefix>{prefix}</Prefix>{size}{TAG}</Filter>"))
    assert (await w.call("PUT", "/bucket", "lifecycle=", body=body)).status == 200
    shown = await w.call("GET", "/bucket", "lifecycle=")
    assert f"<And>{size}<Prefix>{prefix}</Prefix>{TAG}</And>".encode() in shown.body


async def test_conditions_beside_an_and_are_held_to_as_well(w: S3World) -> None:
    size = "<ObjectSizeLessThan>{}</ObjectSizeLessThan>"
    beside = f"<Prefix>a/</Prefix>{size.format(9)}{TAG}"
    both = f"<And>{size.format(5)}<Prefix>a</Prefix></And>"
    body = configuration(rule(where=f"<Filter>{beside}{both}</Filter>"))
    assert (await w.call("PUT", "/bucket", "lifecycle=", body=body)).status == 200
    shown = await w.call("GET", "/bucket", "lifecycle=")
    assert f"<And>{size.format(5)}<Prefix>a/</Prefix>{TAG}</And>".encode() in shown.body


async def test_what_is_said_of_transitions_is_the_default_of_s3(w: S3World) -> None:
    """Terraform sets this header, and waits until a response reports the same value."""
    name, default = "x-amz-transition-default-minimum-object-size", "all_storage_classes_128K"

    async def put(value: str) -> Answer:
        body = configuration(FULL)
        return await w.call("PUT", "/bucket", "lifecycle=", body=body, headers={name: value})

    assert (await put("varies_by_storage_class")).status == 200
    for answer in (await put(default), await w.call("GET", "/bucket", "lifecycle=")):
        assert (answer.status, answer.headers[name]) == (200, default)


async def test_no_rules_are_a_configuration_too(w: S3World) -> None:
    assert (await w.call("PUT", "/bucket", "lifecycle=", body=configuration())).status == 200
    shown = await w.call("GET", "/bucket", "lifecycle=")
    assert shown.xml("LifecycleConfiguration").children == []


async def test_a_rule_without_an_id_gets_one(w: S3World) -> None:
    await w.call("PUT", "/bucket", "lifecycle=", body=configuration(rule(), rule()))
    shown = (await w.call("GET", "/bucket", "lifecycle=")).xml("LifecycleConfiguration")
    assert [one.value("ID") for one in shown.all("Rule")] == ["rule-1", "rule-2"]


@pytest.mark.parametrize(
    ("body", "status", "code"),
    [
        (b"", 400, "MalformedXML"),
        (b"<Other/>", 400, "MalformedXML"),
        (configuration("<Other/>"), 400, "MalformedXML"),
        (configuration(rule("<Unknown/>")), 400, "MalformedXML"),
        (configuration(rule(status="on")), 400, "MalformedXML"),
        (configuration(f"<Rule>{EXPIRE}</Rule>"), 400, "MalformedXML"),
        (configuration(rule(EXPIRE + EXPIRE)), 400, "MalformedXML"),
        (configuration(rule(where="<Filter><Prefix>a</Prefix></Filter><Prefix>b</Prefix>")),
         400, "MalformedXML"),
        (configuration(rule("<Expiration/>")), 400, "InvalidRequest"),
        (configuration(rule("<Expiration><Days>1</Days><Date>2030-01-01</Date></Expiration>")),
         400, "MalformedXML"),
        (configuration(rule("<Expiration><Days>soon</Days></Expiration>")), 400, "MalformedXML"),
        (configuration(rule("<Expiration><Date>20300101</Date></Expiration>")),
         400, "MalformedXML"),
        (configuration(rule("<NoncurrentVersionExpiration/>")), 400, "InvalidRequest"),
        (configuration(rule("<Expiration><Date>2030-01-01T01:00:00Z</Date></Expiration>")),
         400, "InvalidArgument"),
        (configuration(rule("<Expiration><Days>0</Days></Expiration>")), 400, "InvalidArgument"),
        (configuration(rule(f"<ID>{'i' * 256}</ID>{EXPIRE}")), 400, "InvalidArgument"),
        (configuration(rule(f"<ID>i</ID>{EXPIRE}") * 2), 400, "InvalidArgument"),
        (configuration(rule("")), 400, "InvalidRequest"),
        (configuration(*[rule()] * 1001), 400, "InvalidRequest"),
        (configuration(rule("<Transition><Days>1</Days></Transition>")), 501, "NotImplemented"),
        (configuration(rule(where="<Filter><Tag><Key/></Tag></Filter>")), 400, "InvalidTag"),
        (configuration(rule(where="<Filter><Prefix>a</Prefix><And><Prefix>b</Prefix></And></Filter>")),
         400, "MalformedXML"),
        (configuration(rule(where=f"<Filter>{TAG}{TAG}</Filter>")), 400, "InvalidRequest"),
        (configuration(rule(where=f"<Filter><And>{TAG}{TAG}</And></Filter>")), 400,
         "InvalidRequest"),
        (configuration(rule(where=f"<Filter>{TAG.replace('v', 'v&#9;')}</Filter>")), 400,
         "InvalidTag"),
        (configuration(rule(ABORT, where=f"<Filter>{TAG}</Filter>")), 400, "InvalidRequest"),
        (configuration(rule(MARKER, where=f"<Filter>{TAG}</Filter>")), 400, "InvalidRequest"),
        (configuration(" " * 600_000), 400, "MalformedXML"),
        (configuration("<a>" * 500 + "</a>" * 500), 400, "MalformedXML"),
        (b"<!DOCTYPE a [<!ENTITY b 'c'>]>" + configuration(rule()), 400, "MalformedXML"),
    ],
)  # fmt: skip
async def test_bad_rules_change_nothing(w: S3World, body: bytes, status: int, code: str) -> None:
    answer = await w.call("PUT", "/bucket", "lifecycle=", body=body)
    assert (answer.status, answer.code) == (status, code)
    assert (await w.call("GET", "/bucket", "lifecycle=")).status == 404


async def test_answers_tell_when_an_object_goes(w: S3World) -> None:
    body = configuration(rule(f'<ID>a "quoted" id</ID>{EXPIRE}', where="<Prefix>go/</Prefix>"))
    await w.call("PUT", "/bucket", "lifecycle=", body=body)
    put = await w.call("PUT", "/bucket/go/1", body=b"x")
    told = put.headers["x-amz-expiration"]
    date, _, rule_id = told.removeprefix('expiry-date="').partition('", rule-id=')
    assert rule_id == r'"a \"quoted\" id"'
    today = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
    assert parsedate_to_datetime(date) - today in (timedelta(days=4), timedelta(days=3))
    for method in ("GET", "HEAD"):
        assert (await w.call(method, "/bucket/go/1")).headers["x-amz-expiration"] == told
    await w.call("PUT", "/bucket/stay", body=b"x")
    assert "x-amz-expiration" not in (await w.call("GET", "/bucket/stay")).headers
    assert "x-amz-expiration" not in (await w.call("GET", "/bucket/go/1", "versionId=null")).headers
    fields = {"key": "go/2"} | signed_fields(w.key, [{"bucket": "bucket"}, {"key": "go/2"}])
    assert (await post(w, fields)).headers["x-amz-expiration"] == told


async def test_copies_and_uploads_tell_too_when_they_go(w: S3World) -> None:
    await w.call("PUT", "/bucket", "lifecycle=", body=configuration(rule()))
    told = (await w.call("PUT", "/bucket/k", body=b"x")).headers["x-amz-expiration"]
    copied = await w.call("PUT", "/bucket/l", headers={"x-amz-copy-source": "/bucket/k"})
    assert copied.headers["x-amz-expiration"] == told
    upload = "uploadId=" + await w.begin_upload("/bucket/m")
    etag = (await w.call("PUT", "/bucket/m", f"partNumber=1&{upload}", body=b"x")).headers["etag"]
    body = complete_xml((1, etag))
    for _ in range(2):
        done = await w.call("POST", "/bucket/m", upload, body=body)
        assert (done.status, done.headers["x-amz-expiration"]) == (200, told)


async def test_a_rule_may_be_about_tags(w: S3World) -> None:
    where = f"<Filter><And>{TAG}<Tag><Key>l</Key><Value></Value></Tag></And></Filter>"
    await w.call("PUT", "/bucket", "lifecycle=", body=configuration(rule(where=where)))
    for tags, goes in (("", False), ("k=v", False), ("k=v&l=x", False), ("m=n&l=&k=v", True)):
        put = await w.call("PUT", "/bucket/k", body=b"x", headers={"x-amz-tagging": tags})
        assert ("x-amz-expiration" in put.headers) == goes
    await w.call("DELETE", "/bucket/k", "tagging=")
    assert "x-amz-expiration" not in (await w.call("HEAD", "/bucket/k")).headers


async def test_an_upload_announces_when_a_rule_aborts_it(w: S3World) -> None:
    body = configuration(rule(f"<ID>old&#10;x-added: 1</ID>{ABORT}", where="<Prefix>go/</Prefix>"))
    await w.call("PUT", "/bucket", "lifecycle=", body=body)
    begun = await w.call("POST", "/bucket/go/1", "uploads=")
    upload = begun.upload_id
    listed = await w.call("GET", "/bucket/go/1", f"uploadId={upload}")
    today = datetime.now(UTC).replace(hour=0, minute=0, second=0, microsecond=0)
    for answer in (begun, listed):
        assert answer.headers["x-amz-abort-rule-id"] == "old x-added: 1"
        assert (parsedate_to_datetime(answer.headers["x-amz-abort-date"]) - today).days in (7, 8)
    assert "x-amz-abort-date" not in (await w.call("POST", "/bucket/stay", "uploads=")).headers
