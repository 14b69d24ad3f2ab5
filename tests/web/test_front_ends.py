"""One table of policies, ranges and conditions, with the same outcome in all five front ends.

A member reads through S3 and WebDAV with a key, through the console, through a link, and as the
visitor of the bucket's website. Writes go through those of them that can write.
"""

import gzip
import http.client
import json
import time
from contextlib import closing
from email.utils import parsedate_to_datetime
from itertools import count
from typing import NamedTuple
from urllib.parse import urlencode, urlsplit

import pytest

from garage_lite.web.s3.auth.signer import Signer, query_string
from tests.e2e.conftest import ConsoleNode
from tests.support.process import REGION, free_ports
from tests.support.waiting import until
from tests.web.console.dav.client import basic
from tests.web.console.folder_jobs import job_fields
from tests.web.console.visitor import new_member
from tests.web.s3.auth.policies import deny

pytestmark = pytest.mark.tier("medium")

CONTENT = bytes(range(250)) * 400
PAST, FUTURE = "Mon, 01 Jan 2001 00:00:00 GMT", "Fri, 01 Jan 2100 00:00:00 GMT"
NAMES = (f"in/new-{n}" for n in count())


class Reply(NamedTuple):
    status: int
    headers: dict
    body: bytes


def send(port, method, target, headers, body=None):
    with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request(method, target, body, {k: v for k, v in headers.items() if v})
        found = connection.getresponse()
        return Reply(found.status, {k.lower(): v for k, v in found.getheaders()}, found.read())


class Home:
    def __init__(self, node, web_port):
        self.node, self.web_port = node, web_port
        self.id = node.asked("CreateBucket", {"globalAlias": "bucket"})["id"]
        self.owner_key = node.asked("CreateKey", {"name": "owner"})
        everything = dict.fromkeys(["read", "write", "owner"], True)
        whose = {"bucketId": self.id, "accessKeyId": self.owner_key["accessKeyId"]}
        node.asked("AllowBucketKey", {**whose, "permissions": everything})
        self.ann = new_member(node, "ann")
        node.asked("AllowBucketAccount", {"name": "ann", "bucketId": self.id, "access": "write"})
        self.key = self.ann.ask("POST", "/v2/CreateKey", {"name": "phone"})
        website = b"<IndexDocument><Suffix>index.html</Suffix></IndexDocument>"
        self.owner(
            "PUT", "", {}, b"<WebsiteConfiguration>%b</WebsiteConfiguration>" % website, website=""
        )
        status = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
        self.owner("PUT", "", {}, status, versioning="")
        self.folder_link = self._link(kind="folder")
        self.upload_link = self._link(kind="upload", limitBytes=10**6)

    def _link(self, **fields):
        path = f"/api/objects/{self.id}/links"
        return urlsplit(
            self.ann.ask("POST", path, {"seconds": 3600, **fields}, key="in/")["url"]
        ).path

    def s3(self, method, key, headers, body=None, *, signer=None, **query):
        who, port = signer or self.key, self.node.s3_port
        sign = Signer(who["accessKeyId"], who["secretAccessKey"], REGION, int(time.time())).headers
        path, text = f"/bucket/{key}", query_string(query)
        headers = sign((method, path, text), {"host": f"127.0.0.1:{port}", **headers})
        return send(port, method, f"{path}?{text}", headers, body)

    def owner(self, *arguments, **query):
        reply = self.s3(*arguments, signer=self.owner_key, **query)
        assert reply.status in (200, 204), reply
        return reply

    def console(self, method, path, headers, body=None, **query):
        port = self.node.admin_port
        own = {
            "Origin": f"http://127.0.0.1:{port}",
            "Cookie": self.ann.cookie,
            "X-Garage-Lite": "1",
        }
        body = json.dumps(body) if isinstance(body, dict) else body
        target = f"/api/objects/{self.id}{path}?{urlencode(query)}"
        return send(port, method, target, own | headers, body)

    def dav(self, method, key, headers, body=None):
        own = {"Authorization": basic(self.key["accessKeyId"], self.key["secretAccessKey"])}
        if "X-Forwarded-For" in headers:  # Away from home, Basic needs TLS.
            own["X-Forwarded-Proto"] = "https"
        return send(self.node.admin_port, method, f"/dav/bucket/{key}", own | headers, body)

    def read(self, key, headers, method="GET"):
        link = f"{self.folder_link}?file={key.removeprefix('in/')}"
        return {
            "S3": self.s3(method, key, headers),
            "console": self.console(method, "/content", headers, key=key),
            "WebDAV": self.dav(method, key, headers),
            "link": send(self.node.s3_port, method, link, headers),
            "website": send(self.web_port, method, f"/{key}", {"Host": "bucket.web", **headers}),
        }

    def set_policy(self, *statements):
        text = json.dumps({"Version": "2012-10-17", "Statement": statements})
        self.owner("PUT", "", {}, text.encode(), policy="")

    def has(self, key):
        return self.s3("GET", "", {}, signer=self.owner_key, prefix=key).body.count(b"<Key>") > 0


@pytest.fixture(scope="module")
def started(tmp_path_factory):
    node, (port,) = ConsoleNode(tmp_path_factory.mktemp("node")), free_ports(1)
    config = 'trusted_proxies = ["127.0.0.1"]\n' + node.config.read_text()
    node.config.write_text(
        f'{config}\n[s3_web]\nbind_addr = "127.0.0.1:{port}"\nroot_domain = ".web"'
    )
    with node.running(stop=False):
        home = Home(node, port)
        about = {"x-amz-tagging": "use=own", "x-amz-meta-mtime": "1000000000"}
        home.stored = home.owner("PUT", "in/file", about, CONTENT).headers
        home.stored |= home.owner("HEAD", "in/file", {}).headers
        yield home


@pytest.fixture
def home(started):
    started.owner("DELETE", "", {}, policy="")
    return started


def same(outcomes):
    first = next(iter(outcomes.values()))
    assert outcomes == dict.fromkeys(outcomes, first)
    return first


DOWNLOADS = [
    ({}, 200, (0, 100_000)),
    ({"Range": "bytes=10-19"}, 206, (10, 20)),
    ({"Range": "bytes=20000-"}, 206, (20_000, 100_000)),
    ({"Range": "bytes=-5"}, 206, (99_995, 100_000)),
    ({"Range": "bytes=99990-200000"}, 206, (99_990, 100_000)),
    ({"Range": "bytes=100000-"}, 416, None),
    ({"Range": "bytes=-0"}, 416, None),
    ({"Range": "bytes=5-1"}, 200, (0, 100_000)),
    ({"Range": "bytes=0-1,5-6"}, 200, (0, 100_000)),
    ({"Range": "bytes=1-2", "If-Range": "{etag}"}, 206, (1, 3)),
    ({"Range": "bytes=1-2", "If-Range": "{date}"}, 206, (1, 3)),
    ({"Range": "bytes=1-2", "If-Range": '"other"'}, 200, (0, 100_000)),
    ({"Range": "bytes=1-2", "If-Range": "W/{etag}"}, 200, (0, 100_000)),
    ({"Range": "bytes=1-2", "If-Range": "Sun, 09 Sep 2001 01:46:40 GMT"}, 200, (0, 100_000)),
    ({"Range": "bytes=100000-", "If-Range": '"other"'}, 200, (0, 100_000)),
    ({"If-Match": "{etag}"}, 200, (0, 100_000)),
    ({"If-Match": '"other"', "Range": "bytes=1-2"}, 412, None),
    ({"If-Match": "*", "If-Unmodified-Since": PAST}, 200, (0, 100_000)),
    ({"If-Unmodified-Since": PAST}, 412, None),
    ({"If-None-Match": '"other", {etag}', "Range": "bytes=100000-"}, 304, (0, 0)),
    ({"If-None-Match": '"other"', "If-Modified-Since": FUTURE}, 200, (0, 100_000)),
    ({"If-Modified-Since": "{date}"}, 304, (0, 0)),
    ({"If-Modified-Since": PAST}, 200, (0, 100_000)),
    ({"If-Modified-Since": "yesterday"}, 200, (0, 100_000)),
]


@pytest.mark.parametrize(("asked", "status", "bounds"), DOWNLOADS)
def test_ranges_and_conditions(home, asked, status, bounds):
    known = {"etag": home.stored["etag"], "date": home.stored["last-modified"]}
    headers = {name: value.format(**known) for name, value in asked.items()}
    replies = home.read("in/file", headers)
    if is_by_date := "{date}" in asked.values():
        assert replies.pop("WebDAV").status == 200  # A drive has the file's own date.
    assert same({name: reply.status for name, reply in replies.items()}) == status
    ranges = {name: reply.headers.get("content-range") for name, reply in replies.items()}
    expected = {206: bounds and f"bytes {bounds[0]}-{bounds[1] - 1}/100000", 416: "bytes */100000"}
    assert same(ranges) == expected.get(status)
    for name, reply in replies.items() if bounds else ():
        assert reply.body == CONTENT[slice(*bounds)], name
        assert status == 304 or reply.headers["x-amz-meta-mtime"] == "1000000000", name
        date = "Sun, 09 Sep 2001 01:46:40 GMT" if name == "WebDAV" else known["date"]
        assert [reply.headers["etag"], reply.headers["last-modified"]] == [known["etag"], date]
    if "Range" not in asked:  # A website ignores the range of a HEAD request, as Garage's does.
        heads = home.read("in/file", headers, "HEAD")
        if is_by_date:
            assert heads.pop("WebDAV").status == 200
        assert same({name: (one.status, one.body) for name, one in heads.items()}) == (status, b"")


@pytest.mark.parametrize("validator", ["etag", "last-modified"])
def test_a_resumed_download_never_joins_two_versions(home, validator):
    about = {"x-amz-meta-mtime": "1000000000"}
    home.owner("PUT", "in/replaced", about, b"A" * 5000)
    given = {k: v.headers[validator] for k, v in home.read("in/replaced", {}).items()}
    of_drive, first = given.pop("WebDAV"), same(given)
    if validator == "last-modified":
        until(lambda: time.time() > parsedate_to_datetime(first).timestamp() + 1)
    home.owner("PUT", "in/replaced", about, b"B" * 5000)
    replies = home.read("in/replaced", {"Range": "bytes=2500-", "If-Range": first})
    replies["drive"] = home.dav(
        "GET", "in/replaced", {"Range": "bytes=2500-", "If-Range": of_drive}
    )
    assert same({name: (one.status, one.body) for name, one in replies.items()}) == (
        200,
        b"B" * 5000,
    )


@pytest.mark.parametrize("content", [b"", b"text"])
def test_the_stored_encoding_and_length_are_sent(home, content):
    stored = content and gzip.compress(content)
    home.owner("PUT", "in/packed", {"content-encoding": "gzip"}, stored)
    for method in ("GET", "HEAD"):
        for name, reply in home.read("in/packed", {}, method).items():
            found = reply.status, reply.headers["content-encoding"], reply.headers["content-length"]
            assert found == (200, "gzip", str(len(stored))), name
            assert reply.body == (stored if method == "GET" else b""), name


def no_reading(**condition):
    return deny("*", "s3:GetObject", **condition)


TAGGED = {"StringEquals": {"s3:ExistingObjectTag/use": "own"}}
READS = [
    (deny("*", "s3:GetObject", "/in/*"), {}, False),
    (deny("*", "s3:GetObject", "/other/*"), {}, True),
    (deny("*", "s3:*"), {}, False),
    (deny("*", "s3:GetObjectTagging"), {}, True),
    (no_reading(**TAGGED), {}, False),
    (no_reading(StringNotEquals={"s3:ExistingObjectTag/use": "own"}), {}, True),
    (no_reading(Bool={"aws:SecureTransport": "false"}), {}, False),
    (no_reading(Bool={"aws:SecureTransport": "false"}), {"X-Forwarded-Proto": "https"}, True),
    (no_reading(IpAddress={"aws:SourceIp": "127.0.0.0/8"}), {}, False),
    (no_reading(NotIpAddress={"aws:SourceIp": "127.0.0.0/8"}), {}, True),
    (no_reading(IpAddress={"aws:SourceIp": "192.0.2.7"}), {"X-Forwarded-For": "192.0.2.7"}, False),
    (no_reading(StringLike={"aws:UserAgent": "*bot*"}), {"User-Agent": "a robot"}, False),
    (no_reading(StringLike={"aws:UserAgent": "*bot*"}), {"User-Agent": "Firefox"}, True),
    (
        no_reading(StringLike={"aws:Referer": "*.example/*"}),
        {"Referer": "http://a.example/"},
        False,
    ),
    (no_reading(DateGreaterThan={"aws:CurrentTime": "2020-01-01T00:00:00Z"}), {}, False),
    (no_reading(DateGreaterThan={"aws:CurrentTime": "2200-01-01T00:00:00Z"}), {}, True),
    (no_reading(Null={"s3:TlsVersion": "true"}), {}, False),
    (no_reading(**TAGGED), {"If-None-Match": "*", "Range": "bytes=0-0"}, False),
]


@pytest.mark.parametrize(("statement", "headers", "is_allowed"), READS)
def test_policies_on_reading(home, statement, headers, is_allowed):
    home.set_policy(statement)
    replies = home.read("in/file", headers)
    assert same({name: reply.body == CONTENT for name, reply in replies.items()}) == is_allowed
    for name, reply in replies.items():
        # A link treats a file that it may not deliver as if it did not exist.
        assert reply.status == (200 if is_allowed else 404 if name == "link" else 403), name
        assert is_allowed or "etag" not in reply.headers, name


def no_writing(**condition):
    return deny("*", "s3:PutObject", "/in/new-*", **condition)


WRITES = [
    # The statement, and whether an upload and a copy of a tagged file are allowed
    (deny("*", "s3:PutObject", "/other/*"), True, True),
    (no_writing(), False, False),
    (no_writing(IpAddress={"aws:SourceIp": "127.0.0.0/8"}), False, False),
    (no_writing(Null={"s3:x-amz-server-side-encryption": "true"}), False, False),
    (no_writing(Bool={"s3:ObjectCreationOperation": "true"}), False, False),
    (no_writing(StringEquals={"s3:RequestObjectTag/use": "own"}), True, False),
    (no_writing(StringEquals={"s3:RequestObjectTag/use": "other"}), True, True),
    (no_writing(**{"ForAnyValue:StringEquals": {"s3:RequestObjectTagKeys": "use"}}), True, False),
    (no_writing(StringLike={"s3:x-amz-copy-source": "bucket/in/*"}), True, False),
    (no_writing(StringLike={"s3:x-amz-copy-source": "bucket/other/*"}), True, True),
    (deny("*", "s3:PutObjectTagging", "/in/new-*"), True, False),
    (deny("*", "s3:GetObjectTagging"), True, False),
    (no_reading(**TAGGED), True, False),
]


@pytest.mark.parametrize(("statement", "uploads", "copies"), WRITES)
def test_policies_on_writing(home, statement, uploads, copies):
    def tagged():
        key = next(NAMES) + "-tagged"
        return key, home.owner("PUT", key, {"x-amz-tagging": "use=own"}, b"x").headers

    (moved, _), (dragged, _), (restored, old) = tagged(), tagged(), tagged()
    home.set_policy(statement)

    def stored(act):
        key = next(NAMES) + "-"
        act(key)
        return home.has(key)

    def link(key):
        target = f"{home.upload_link}?name={key.removeprefix('in/')}"
        return send(home.node.s3_port, "PUT", target, {}, b"x")

    def transfer(kind, source):
        def run(key):
            answer = home.console("POST", "/jobs", {}, job_fields(kind, source, key))
            if answer.status == 200:
                home.ann.ended(json.loads(answer.body)["job"])

        return run

    def by_drive(method, source):
        return lambda key: home.dav(method, source, {"Destination": f"/dav/bucket/{key}"})

    outcomes = {
        "WebDAV": stored(lambda key: home.dav("PUT", key, {}, b"x")),
        "S3": stored(lambda key: home.s3("PUT", key, {}, b"x")),
        "console": stored(lambda key: home.console("PUT", "/content", {}, b"x", key=key)),
        "link": stored(link),
    }
    assert same(outcomes) == uploads
    version = {"key": restored, "version": old["x-amz-version-id"]}
    by_key = {"x-amz-copy-source": f"/bucket/{restored}?versionId={version['version']}"}
    outcomes = {
        "S3": stored(lambda key: home.s3("PUT", key, {"x-amz-copy-source": "/bucket/in/file"})),
        "copy": stored(transfer("copy", "in/file")),
        "move": stored(transfer("move", moved)),
        "WebDAV copy": stored(by_drive("COPY", "in/file")),
        "WebDAV move": stored(by_drive("MOVE", dragged)),
        "S3 restore": home.s3("PUT", restored, by_key).status == 200,
        "restore": home.console("POST", "/versions/restore", {}, version).status == 200,
    }
    assert same(outcomes) == copies
    assert home.has(moved) == home.has(dragged) != copies


@pytest.mark.parametrize("method", ["PUT", "DELETE"])
@pytest.mark.parametrize(
    ("name", "value", "holds"),
    [
        ("if-match", "{}", True),
        ("if-match", '"other", {}', True),
        ("if-match", "*", True),
        ("if-match", '"other"', False),
        ("if-none-match", '"other"', True),
        ("if-none-match", "{}", False),
        ("if-none-match", "*", False),
    ],
)
def test_conditions_of_changes(home, method, name, value, holds):
    for front_end in (home.s3, home.dav):
        etag = home.owner("PUT", key := next(NAMES), {}, b"old").headers["etag"]
        status = front_end(method, key, {name: value.format(etag)}).status
        assert status in ((200, 204) if holds else (412,))
        assert (home.s3("GET", key, {}).body != b"old") == holds


def test_a_policy_can_require_a_condition(home):
    home.set_policy(no_writing(Null={"s3:if-none-match": "true"}))
    for front_end in (home.s3, home.dav):
        assert front_end("PUT", key := next(NAMES), {}, b"x").status == 403
        assert front_end("PUT", key, {"if-none-match": "*"}, b"x").status in (200, 201)
