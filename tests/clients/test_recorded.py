"""Replays the requests of Nextcloud and Cyberduck, with their original order and headers."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote

import pytest

from tests.clients.conftest import Site, content
from tests.clients.pages import PAGES, ours, shown
from tests.clients.raw import Got, Raw
from tests.clients.servers import follow_page
from tests.support.node_fixtures import running_node
from tests.support.process import Key

__all__ = ["running_node"]

pytestmark = [pytest.mark.clients, pytest.mark.timeout(600)]

MIB = 2**20
WAIT = {"Expect": "100-continue"}
ACL = {"x-amz-acl": "private"}


@pytest.fixture
def raw(site: Site) -> Raw:
    return Raw(site)


@pytest.fixture
def nextcloud(site: Site, bucket: str) -> Raw:
    """Provide a client configured from the manual's Nextcloud page."""
    host, port = site.host.split(":")
    places = {"=> 'nextcloud'": f"=> '{bucket}'", "3900": port}
    text = ours(shown("nextcloud", "php"), site, places)
    values = dict(re.findall(r"'(\w+)' => '?([^',]+)'?,", text))
    assert (values["bucket"], values["use_path_style"]) == (bucket, "true")
    assert (values["hostname"], values["use_ssl"]) == (host, "false")
    endpoint = f"http://{values['hostname']}:{values['port']}"
    return Raw(Site(endpoint, Key(values["key"], values["secret"]), values["region"]))


@pytest.fixture
def cyberduck(site: Site) -> Raw:
    """Provide a client configured from the manual's Cyberduck page."""
    _, port = site.host.split(":")
    text = ours((PAGES / "cyberduck.md").read_text(), site, {"`3900`": f"`{port}`"})
    values = dict(re.findall(r"^\| ([\w ]+) \| `(.+)` \|$", text, re.MULTILINE))
    key = Key(values["Access Key ID"], values["Secret Access Key"])
    endpoint = f"http://{values['Server']}:{values['Port']}"
    return Raw(Site(endpoint, key, "us-east-1"))  # the default of its s3.location


@pytest.mark.tier("applications")
def test_the_key_of_nextclouds_page_is_enough(node) -> None:
    client = Raw(follow_page(node, "nextcloud"))
    test_nextcloud_stores_reads_and_copies(client, "nextcloud")
    test_nextcloud_sends_and_copies_in_parts(client, "nextcloud")


def field(got: Got, name: str) -> str:
    match = re.search(f"<{name}>(.*?)</{name}>".encode(), got.body)
    assert match is not None, (name, got)
    return match[1].decode()


def complete(raw: Raw, path: str, upload: str, tags: Mapping[int, str]) -> Got:
    parts = "".join(
        f"<Part><PartNumber>{number}</PartNumber><ETag>{tag}</ETag></Part>"
        for number, tag in tags.items()
    )
    space = "http://s3.amazonaws.com/doc/2006-03-01/"
    body = f'<CompleteMultipartUpload xmlns="{space}">{parts}</CompleteMultipartUpload>'
    return raw(
        "POST", path, {"uploadId": upload}, {"Content-Type": "application/xml"}, body.encode()
    )


def test_nextcloud_stores_reads_and_copies(nextcloud: Raw, bucket: str) -> None:
    assert nextcloud("HEAD", f"/{bucket}").status == 200
    assert nextcloud("HEAD", f"/{bucket}-absent").status == 404
    path, body = f"/{bucket}/urn:oid:17", content(2 * MIB + 7)
    assert nextcloud("HEAD", path).status == 404
    kind = {"Content-Type": "application/octet-stream", "x-amz-meta-mtime": "1700000000"}
    put = nextcloud("PUT", path, None, {**kind, **ACL, **WAIT}, body)
    assert (put.status, put.continued) == (200, True)
    assert nextcloud("GET", path, None, {"Range": "bytes=0-"}).body == body
    seek = nextcloud("GET", path, None, {"Range": "bytes=2097152-"})
    assert (seek.status, seek.body) == (206, body[2 * MIB :])
    assert seek.headers["content-range"] == f"bytes 2097152-{len(body) - 1}/{len(body)}"
    assert nextcloud("GET", path, None, {"Range": f"bytes={len(body)}-"}).status == 416

    copied = nextcloud("PUT", f"/{bucket}/urn:oid:18", None, {"x-amz-copy-source": path, **ACL})
    assert (copied.status, field(copied, "ETag")) == (
        200,
        put.headers["etag"].replace('"', "&quot;"),
    )
    assert nextcloud("DELETE", path).status == 204
    assert nextcloud("GET", f"/{bucket}/urn:oid:18").body == body


def test_nextcloud_sends_and_copies_in_parts(nextcloud: Raw, bucket: str) -> None:
    path, bodies = f"/{bucket}/urn:oid:19", [content(5 * MIB, 1), content(100, 2)]
    upload = field(nextcloud("POST", path, {"uploads": ""}, ACL), "UploadId")
    part = {"uploadId": upload, "partNumber": ""}
    tags = {
        number: nextcloud("PUT", path, part | {"partNumber": str(number)}, WAIT, body).headers[
            "etag"
        ]
        for number, body in enumerate(bodies, 1)
    }
    listed = nextcloud(
        "GET", path, {"uploadId": upload, "part-number-marker": "0", "max-parts": "1000"}
    )
    assert (listed.status, field(listed, "PartNumberMarker")) == (200, "0")
    assert listed.body.count(b"<Part>") == 2
    assert complete(nextcloud, path, upload, tags).status == 200
    whole = b"".join(bodies)
    assert nextcloud("GET", path).body == whole

    assert nextcloud("HEAD", path).headers["content-length"] == str(len(whole))
    target = f"/{bucket}/urn:oid:20"
    upload = field(nextcloud("POST", target, {"uploads": ""}, ACL), "UploadId")
    copies = {}
    for number, (first, last) in enumerate([(0, 5 * MIB - 1), (5 * MIB, len(whole) - 1)], 1):
        place = {"uploadId": upload, "partNumber": str(number)}
        source = {"x-amz-copy-source": path, "x-amz-copy-source-range": f"bytes={first}-{last}"}
        copies[number] = field(nextcloud("PUT", target, place, source), "ETag")
    assert complete(nextcloud, target, upload, copies).status == 200
    assert nextcloud("GET", target).body == whole

    upload = field(nextcloud("POST", path, {"uploads": ""}), "UploadId")
    assert nextcloud("DELETE", path, {"uploadId": upload}).status == 204
    assert nextcloud("GET", path, {"uploadId": upload, "part-number-marker": "0"}).status == 404


PROBES = {
    "acl": (200, "AccessControlPolicy"),
    "versioning": (200, "VersioningConfiguration"),
    "logging": (200, "BucketLoggingStatus"),
    "location": (200, "LocationConstraint"),
    "lifecycle": (404, "NoSuchLifecycleConfiguration"),
    "encryption": (404, "ServerSideEncryptionConfigurationNotFoundError"),
    "website": (404, "NoSuchWebsiteConfiguration"),
    "cors": (404, "NoSuchCORSConfiguration"),
    "requestPayment": (200, "BucketOwner"),
    "policy": (404, "NoSuchBucketPolicy"),
    "accelerate": (200, "AccelerateConfiguration"),
    "tagging": (404, "NoSuchTagSet"),
    "object-lock": (404, "ObjectLockConfigurationNotFoundError"),
}


@pytest.mark.parametrize("setting", PROBES)
def test_cyberduck_asks_about_a_bucket(cyberduck: Raw, bucket: str, setting: str) -> None:
    status, word = PROBES[setting]
    got = cyberduck("GET", f"/{bucket}", {setting: ""})
    assert (got.status, word.encode() in got.body) == (status, True)


def test_cyberduck_keeps_folders_as_empty_objects(cyberduck: Raw, s3: Any, bucket: str) -> None:
    assert f"<Name>{bucket}</Name>".encode() in cyberduck("GET", "/").body
    folder = {"Content-Type": "application/x-directory", **WAIT}
    for path in ("a b/", "a b/ü+/"):
        assert cyberduck("PUT", f"/{bucket}/{path}", None, folder).status == 200
    body = content(70_000)
    put = cyberduck("PUT", f"/{bucket}/a b/file", None, {"x-amz-acl": "private", **WAIT}, body)
    assert (put.status, put.continued) == (200, True)
    assert cyberduck("HEAD", f"/{bucket}/a b/").headers["content-type"] == "application/x-directory"
    query = {"prefix": "a b/", "delimiter": "/", "max-keys": "1000", "encoding-type": "url"}
    listed = cyberduck("GET", f"/{bucket}", query)
    assert "<Key>a b/file</Key>" in unquote(listed.body.decode())
    assert "<Prefix>a b/ü+/</Prefix></CommonPrefixes>" in unquote(listed.body.decode())
    assert cyberduck("GET", f"/{bucket}", query | {"versions": ""}).status == 200
    assert cyberduck("GET", f"/{bucket}", {"uploads": "", "prefix": "a b/"}).status == 200
    assert cyberduck("GET", f"/{bucket}/a b/file", {"acl": ""}).status == 200
    assert cyberduck("GET", f"/{bucket}/a b/file", {"tagging": ""}).status == 200

    move = {"x-amz-copy-source": f"/{bucket}/a%20b/file", "x-amz-metadata-directive": "COPY"}
    assert cyberduck("PUT", f"/{bucket}/moved", None, move).status == 200
    names = [entry["Key"] for entry in s3.list_objects_v2(Bucket=bucket)["Contents"]]
    for name in names:
        assert cyberduck("DELETE", f"/{bucket}/{name}").status == 204
    assert sorted(names) == ["a b/", "a b/file", "a b/ü+/", "moved"]


def test_a_refusal_comes_instead_of_the_body(raw: Raw, bucket: str) -> None:
    got = raw("PUT", f"/{bucket}-absent/k", None, WAIT | {"Content-Length": "1000000"}, b"")
    assert (got.status, got.continued) == (404, False)
