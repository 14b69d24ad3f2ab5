"""A WebDAV client that sends exactly the requests that a test names, and a bucket to use it in."""

import base64
import hashlib
import http.client
import re
from contextlib import closing
from itertools import count
from typing import NamedTuple
from urllib.parse import quote, unquote
from xml.etree import ElementTree  # noqa: TID251

from tests.web.console.visitor import boto_for

FINDER = "WebDAVFS/3.0.0 (03008000) Darwin/24.4.0 (arm64)"
EXPLORER = "Microsoft-WebDAV-MiniRedir/10.0.22631"
OFFICE = "Microsoft Office Word 2014"
ENCRYPTED = {"Rules": [{"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": "AES256"}}]}
SLOW_RENAMES = """
import asyncio
from garage_lite.core.store.versions.rename import _Rename
move_history = _Rename._move_history
async def slowly(*arguments):
    print("under both names", flush=True)
    await asyncio.sleep(1)
    return await move_history(*arguments)
_Rename._move_history = slowly
"""
_NUMBERS = count()


class Reply(NamedTuple):
    status: int
    headers: http.client.HTTPMessage
    body: bytes


def basic(name, secret):
    return "Basic " + base64.b64encode(f"{name}:{secret}".encode()).decode()


def digest(name, secret, challenge, method, uri, number=None):
    def md5(text):
        return hashlib.md5(text.encode()).hexdigest()

    asked, number = (
        dict(re.findall(r'(\w+)="([^"]*)"', challenge)),
        f"{number or next(_NUMBERS):08x}",
    )
    login, target = md5(f"{name}:{asked['realm']}:{secret}"), md5(f"{method}:{uri}")
    response = md5(f"{login}:{asked['nonce']}:{number}:c0ffee:auth:{target}")
    return (
        f'Digest username="{name}",realm="{asked["realm"]}",nonce="{asked["nonce"]}",uri="{uri}",'
        f'cnonce="c0ffee",nc={number},algorithm=MD5,response="{response}",qop="auth"'
    )


class Dav:
    """Paths are relative to `top`. In the name of a header, `_` stands for `-`. Microsoft's agents
    log in with Digest, and the others with Basic."""

    def __init__(self, node, key, top="", agent="test", address="127.0.0.1"):
        self.node, self.key, self.top, self.agent, self.address = node, key, top, agent, address
        self.login = key["accessKeyId"], key["secretAccessKey"]

    def url(self, path):
        return quote(f"/dav/{self.top}{path}", safe="/,")

    def connect(self):
        source = self.address, 0
        return closing(http.client.HTTPConnection("127.0.0.1", self.node.admin_port, 120, source))

    def send(self, method, target, body=None, **headers):
        """Send one request, without a login."""
        headers = {name.replace("_", "-"): value for name, value in headers.items()}
        with self.connect() as connection:
            connection.request(method, target, body, {"User-Agent": self.agent, **headers})
            found = connection.getresponse()
            return Reply(found.status, found.headers, found.read())

    def call(self, method, path="", body=None, *, to=None, **headers):
        target, login = self.url(path), basic(*self.login)
        if to is not None:
            headers["Destination"] = "http://garage.local" + self.url(to)
        if self.agent.startswith("Microsoft"):
            if (first := self.send(method, target, body, **headers)).status != 401:
                return first
            login = digest(*self.login, first.headers["WWW-Authenticate"], method, target)
        return self.send(method, target, body, Authorization=login, **headers)

    def status(self, *arguments, **headers):
        return self.call(*arguments, **headers).status

    def ok(self, *arguments, **headers):
        reply = self.call(*arguments, **headers)
        assert 200 <= reply.status < 300, (arguments[:2], reply.status, reply.body)
        return reply

    def properties(self, path="", depth="1", *names):
        """Return the texts of the properties that were found, by path."""
        asked = "".join(f"<{name}/>" for name in names)
        body = asked and f'<propfind xmlns="DAV:"><prop>{asked}</prop></propfind>'
        found = {}
        for each in ElementTree.fromstring(self.ok("PROPFIND", path, body, Depth=depth).body):
            name = unquote(each.findtext("{DAV:}href")).removeprefix(f"/dav/{self.top}")
            values = each.findall("{DAV:}propstat[{DAV:}status='HTTP/1.1 200 OK']/{DAV:}prop/*")
            assert name not in found
            found[name] = {v.tag.removeprefix("{DAV:}"): "".join(v.itertext()) for v in values}
        return found

    def names(self, path="", depth="1"):
        """Return the sorted paths of what is in a folder."""
        return sorted(list(self.properties(path, depth))[1:])

    def lock(self, path, scope="exclusive", **headers):
        """Return the token, in angle brackets."""
        return self.ok("LOCK", path, lock_body(scope), **headers).headers["Lock-Token"]


def lock_body(scope="exclusive"):
    return (
        f'<D:lockinfo xmlns:D="DAV:"><D:lockscope><D:{scope}/></D:lockscope><D:locktype><D:write/>'
        r"</D:locktype><D:owner><D:href>PC\Ann &amp; Bo</D:href></D:owner></D:lockinfo>"
    )


def date_body(date):
    """Return Explorer's PROPPATCH."""
    return (
        '<D:propertyupdate xmlns:D="DAV:" xmlns:Z="urn:schemas-microsoft-com:"><D:set><D:prop>'
        "<Z:Win32CreationTime>Mon, 01 Jan 2024 00:00:00 GMT</Z:Win32CreationTime>"
        f"<Z:Win32LastModifiedTime>{date}</Z:Win32LastModifiedTime>"
        "<Z:Win32FileAttributes>00000020</Z:Win32FileAttributes>"
        "</D:prop></D:set></D:propertyupdate>"
    )


class Space:
    """A new bucket, with its owner's drive and S3 client. Close it."""

    def __init__(self, node, *, versions=True, **options):
        self.node, self.name = node, f"space-{next(_NUMBERS)}"
        self.key = node.asked("CreateKey", {"name": "owner", "allow": {"createBucket": True}})
        self.client = boto_for(node, self.key)
        self.close = self.client.close
        self.s3("create_bucket", **options)
        self.id = node.asked(f"GetBucketInfo?globalAlias={self.name}")["id"]
        if versions:
            self.s3("put_bucket_versioning", VersioningConfiguration={"Status": "Enabled"})
        self.dav = self.drive()

    def s3(self, operation, **parameters):
        return getattr(self.client, operation)(Bucket=self.name, **parameters)

    def drive(self, agent="test", key=None, node=None, **options):
        return Dav(node or self.node, key or self.key, f"{self.name}/", agent, **options)

    def new_key(self, *permissions):
        key = self.node.asked("CreateKey", {"name": "other"})
        whose = {"bucketId": self.id, "accessKeyId": key["accessKeyId"]}
        self.node.asked("AllowBucketKey", whose | {"permissions": dict.fromkeys(permissions, True)})
        return key

    def store(self, *keys):
        """Store files through S3. Each one's content is its key."""
        for key in keys:
            self.s3("put_object", Key=key, Body=key.encode())

    def keys(self):
        pages = self.client.get_paginator("list_objects_v2").paginate(Bucket=self.name)
        return [each["Key"] for page in pages for each in page.get("Contents", ())]

    def history(self, key):
        """Return the contents of a key's versions, oldest first."""
        versions = self.s3("list_object_versions", Prefix=key).get("Versions", ())
        ids = [each["VersionId"] for each in reversed(versions) if each["Key"] == key]
        return [self.s3("get_object", Key=key, VersionId=each)["Body"].read() for each in ids]
