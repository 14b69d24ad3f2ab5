"""Replays a session of Cyberduck, with the requests that its source sends.

The comments name Cyberduck's classes. tests/web/console/test_application_pages.py checks that the
profile makes it send these requests in path style.
"""

from __future__ import annotations

import re
from html import unescape
from urllib.parse import quote

import pytest

from tests.clients.conftest import Site, content
from tests.clients.places import node, place
from tests.clients.raw import Raw
from tests.support.process import Key

__all__ = ["node", "place"]

pytestmark = pytest.mark.clients

UPLOAD = {"Expect": "100-continue", "x-amz-acl": "private"}


def texts(got, element):
    assert got.status == 200, got
    return [unescape(text) for text in re.findall(f"<{element}>([^<]*)<", got.body.decode())]


def test_a_session_by_the_consoles_bookmark(place):
    fields = dict(line.split(": ", 1) for line in place.snippet("cyberduck").splitlines())
    key = Key(fields["Access Key ID"], fields["Secret Access Key"])
    endpoint, home = f"http://{fields['Server']}:{fields['Port']}", fields["Path"]
    _, bucket, *folders = home.split("/")
    top = f"/{bucket}/"
    # S3Session.login signs for the default of s3.location until it has learned the region.
    location = Raw(Site(endpoint, key, "us-east-1"))("GET", top, {"location": ""})
    assert b">garage</LocationConstraint>" in location.body
    send = Raw(Site(endpoint, key, "garage"))

    def listing(prefix):
        # S3ListService continues if versioning or the unfinished uploads are denied.
        query = {"prefix": prefix, "delimiter": "/"}
        assert send("GET", top, {"versioning": ""}).status in (200, 403)
        assert send("GET", top, query | {"uploads": ""}).status in (200, 403)
        return send("GET", top, query | {"max-keys": "1000"})

    assert bucket in texts(send("GET", "/"), "Name")
    prefix = ""
    for folder in folders:
        assert texts(listing(prefix), "CommonPrefixes><Prefix") == [f"{prefix}{folder}/"]
        prefix += f"{folder}/"
    assert set(texts(listing(prefix), "Key")) <= {prefix}

    # S3AccessControlListFeature.getDefault chooses "private" after either error.
    assert send("GET", top, {"ownershipControls": ""}).status in (200, 403, 404)
    directory = {"Content-Type": "application/x-directory"}
    assert send("PUT", f"{home}/new/", None, UPLOAD | directory).status == 200
    old, new, body = f"{home}/new/a é", f"{home}/b", content(70_000)
    assert send("HEAD", old).status == 404
    assert send("PUT", old, None, UPLOAD, body).status == 200

    # S3MultipartUploadService
    (upload,) = texts(send("POST", old, {"uploads": ""}, {"x-amz-acl": "private"}), "UploadId")
    tag = send("PUT", old, {"uploadId": upload, "partNumber": "1"}, None, body).headers["etag"]
    part = f"<Part><PartNumber>1</PartNumber><ETag>{tag}</ETag></Part>"
    parts = f"<CompleteMultipartUpload>{part}</CompleteMultipartUpload>".encode()
    assert texts(send("POST", old, {"uploadId": upload}, None, parts), "ETag")

    # S3AccessControlListFeature takes 501 for an empty ACL. S3MoveFeature deletes no version.
    version = send("HEAD", old).headers.get("x-amz-version-id")
    assert send("GET", old, {"acl": ""}).status == (501 if folders else 200)
    source = quote(old) + (f"?versionId={version}" if version else "")
    move = {"x-amz-copy-source": source, "x-amz-metadata-directive": "COPY"}
    assert send("PUT", new, None, move).status == 200
    for path in (old, f"{home}/new/"):
        assert send("DELETE", path).status == 204
    assert send("GET", new).body == body
    assert place.files() == {"b"}
