"""Writes the pinned data set through a node's public APIs, and records what the node answers.

Nothing here may depend on the date: expiry dates are centuries away, lifecycle rules match no
object, and deleted K2V items, which are forgotten after a day, are not listed.
"""

import base64
import hashlib
import json
import zlib

from tests.release.answers import completion_xml, describe, parse_xml, send

MIB = 1 << 20
FAR_FUTURE = "2400-01-01T00:00:00Z"
AFTER_SNAPSHOT = {"api": "s3", "path": "/later/written-after-the-snapshot"}
BUCKETS = ("plain", "versioned", "suspended", "site", "items")

OBJECT_HEADERS = {
    "content-type": "text/plain; charset=utf-8",
    "cache-control": "max-age=60",
    "content-disposition": 'attachment; filename="a.txt"',
    "content-encoding": "identity",
    "content-language": "fr",
    "expires": "Sat, 01 Jan 2400 00:00:00 GMT",
    "x-amz-meta-colour": "blue",
    "x-amz-website-redirect-location": "/elsewhere",
}
TAGS = "<Tagging><TagSet><Tag><Key>team</Key><Value>storage</Value></Tag></TagSet></Tagging>"
SITE_SETTINGS = {
    "tagging": TAGS,
    "website": "<WebsiteConfiguration><IndexDocument><Suffix>index.html</Suffix></IndexDocument>"
    "<ErrorDocument><Key>error.html</Key></ErrorDocument><RoutingRules><RoutingRule><Condition>"
    "<KeyPrefixEquals>old/</KeyPrefixEquals></Condition><Redirect><ReplaceKeyPrefixWith>public/"
    "</ReplaceKeyPrefixWith></Redirect></RoutingRule></RoutingRules></WebsiteConfiguration>",
    "cors": "<CORSConfiguration><CORSRule><AllowedOrigin>https://example.org</AllowedOrigin>"
    "<AllowedMethod>GET</AllowedMethod><AllowedHeader>*</AllowedHeader><ExposeHeader>ETag"
    "</ExposeHeader><MaxAgeSeconds>600</MaxAgeSeconds></CORSRule></CORSConfiguration>",
    "lifecycle": "<LifecycleConfiguration><Rule><ID>scratch</ID><Status>Enabled</Status><Filter>"
    "<Prefix>scratch/</Prefix></Filter><Expiration><Days>30</Days></Expiration>"
    "<NoncurrentVersionExpiration><NoncurrentDays>7</NoncurrentDays></NoncurrentVersionExpiration>"
    "<AbortIncompleteMultipartUpload><DaysAfterInitiation>2</DaysAfterInitiation>"
    "</AbortIncompleteMultipartUpload></Rule></LifecycleConfiguration>",
    "policy": '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*",'
    ' "Action": "s3:GetObject", "Resource": "arn:aws:s3:::site/public/*"}]}',
}


def _base64(data):
    return base64.b64encode(data).decode()


SSE_C = {
    "x-amz-server-side-encryption-customer-algorithm": "AES256",
    "x-amz-server-side-encryption-customer-key": _base64(bytes(range(32))),
    "x-amz-server-side-encryption-customer-key-md5": _base64(
        hashlib.md5(bytes(range(32))).digest()
    ),
}


def noise(seed, size):
    """Return bytes that do not compress."""
    return hashlib.shake_256(seed.encode()).digest(size)


def text(seed, size):
    """Return bytes that compress well. The odd period makes every block different."""
    return (noise(seed, 101) * (size // 101 + 1))[:size]


class Dataset:
    """Writes to one node, and collects the requests that read everything back."""

    def __init__(self, node):
        self.node = node
        scope = json.dumps({"name": "owner", "scope": ["*"], "neverExpires": True})
        token = json.loads(node.cli("json-api", "CreateAdminToken", scope))["secretToken"]
        self.credentials = {"tokens": {"owner": token}, "keys": {}}
        self.unfinished = []
        self._reads = {}

    def call(self, method, path, body=b"", query=None, headers=None, api="s3", user="owner"):
        """Send a request that must succeed."""
        call = {"api": api, "method": method, "path": path, "user": user}
        call |= {"query": query or {}, "headers": headers or {}}
        reply = send(self.node, self.credentials, call, body)
        assert reply.status < 300, (call, reply)
        return reply

    def admin(self, operation, body=None, **query):
        data = b"" if body is None else json.dumps(body).encode()
        reply = self.call("POST", f"/v2/{operation}", data, query, api="admin")
        return json.loads(reply.body)

    def expect(self, path, status=200, content=None, api="s3", **fields):
        """Add a request to the manifest. It replaces an equal request that was added before."""
        call = {"api": api, "path": path, **{k: v for k, v in fields.items() if v}}
        self._reads[json.dumps(call, sort_keys=True)] = (call, status, content)

    def record(self):
        """Send the collected requests, check the answers against what was written, return both."""
        answers = []
        for call, status, content in self._reads.values():
            reply = send(self.node, self.credentials, call)
            assert reply.status == status, (call, reply)
            assert content is None or reply.body == content, call
            answer = describe(reply)
            if call["path"] == "/v2/ListRecoveryKits":
                for kit in answer["document"]:
                    del kit["name"]  # may be the name of the host on which the node runs now
            answers.append({"request": call, "answer": answer})
        return answers

    def write_catalog(self):
        """Create the access keys, tokens and buckets."""
        for name, fields in (
            ("owner", {"allow": {"createBucket": True}}),
            ("reader", {"expiration": FAR_FUTURE}),
            ("deleted", {}),
        ):
            key = self.admin("CreateKey", {"name": name, **fields})
            self.credentials["keys"][name] = [key["accessKeyId"], key["secretAccessKey"]]
        for name in (*BUCKETS, "later", "deleted"):
            self.call("PUT", f"/{name}")
        for name in BUCKETS:
            self.expect("/v2/GetBucketInfo", api="admin", query={"globalAlias": name})
            for listing in ({"list-type": "2"}, {"versions": ""}, {"uploads": ""}):
                self.expect(f"/{name}", query=listing)
            self.expect(f"/{name}", query={"versioning": ""})
        self._set_versioning("versioned", "Enabled")
        for name, document in SITE_SETTINGS.items():
            self.call("PUT", "/site", document.encode(), {name: ""})
            self.expect("/site", query={name: ""})
        self.expect("/")
        for operation in ("ListBuckets", "ListKeys", "GetClusterLayout"):
            self.expect(f"/v2/{operation}", api="admin")

    def change_catalog(self):
        """Change and delete catalog rows that are already in an SSTable."""
        keys = {name: key[0] for name, key in self.credentials["keys"].items()}
        found = self.call("GET", "/v2/GetBucketInfo", query={"globalAlias": "site"}, api="admin")
        site = {"bucketId": json.loads(found.body)["id"]}
        reader = {**site, "accessKeyId": keys["reader"]}
        quotas = {"quotas": {"maxSize": 100 * MIB, "maxObjects": 1000}}
        self.admin("UpdateBucket", quotas, id=site["bucketId"])
        self.admin("AllowBucketKey", {**reader, "permissions": {"read": True}})
        self.admin("AddBucketAlias", {**site, "globalAlias": "www.example.org"})
        self.admin("AddBucketAlias", {**reader, "localAlias": "mine"})
        self.admin("DeleteKey", id=keys.pop("deleted"))
        self.call("DELETE", "/deleted")
        limited = {"name": "limited", "scope": ["ListBuckets"], "expiration": FAR_FUTURE}
        token = self.admin("CreateAdminToken", limited)
        self.credentials["tokens"]["limited"] = token["secretToken"]
        self.expect("/v2/GetAdminTokenInfo", api="admin", query={"id": token["id"]})
        self.expect("/v2/ListBuckets", api="admin", user="limited")
        self.expect("/v2/ListKeys", 403, api="admin", user="limited")
        for key_id in keys.values():
            query = {"id": key_id, "showSecretKey": "true"}
            self.expect("/v2/GetKeyInfo", api="admin", query=query)
        self.expect("/deleted", 404)
        self.expect("/", 403, user="deleted")
        self.expect("/plain", 403, user="reader")
        self.expect("/mine/index.html", user="reader")

    def write_site(self):
        for key in ("index.html", "error.html", "public/a.html"):
            self._put(f"/site/{key}", f"<p>{key}</p>".encode(), {"content-type": "text/html"})
        host = {"host": "www.example.org", "origin": "https://example.org"}
        self.expect("/", content=b"<p>index.html</p>", api="web", headers=host)
        self.expect("/site/public/a.html", content=b"<p>public/a.html</p>", api="anonymous")
        self.expect("/site/index.html", 403, api="anonymous")

    def write_objects(self, folder):
        """Write one object of every kind below the prefix `folder`."""
        at = f"/plain/{folder}"
        self._put(f"{at}/empty", b"")
        self._put(f"{at}/inline", text(folder, 3072), OBJECT_HEADERS)
        self._put(f"{at}/clé with spaces+日本", b"unicode key")
        self._put(f"{at}/block", noise(folder, 8000), OBJECT_HEADERS)
        self._put(f"{at}/compressed", text(folder, 2 * MIB + 5))
        self._put(f"{at}/conditional", b"created once", {"if-none-match": "*"})
        self._put(f"{at}/tagged", b"tagged", {"x-amz-tagging": "a=1&b=two%20words"})
        self.expect(f"{at}/tagged", query={"tagging": ""})
        checksum = _base64(zlib.crc32(b"checked").to_bytes(4, "big"))
        self._put(f"{at}/checksum", b"checked", {"x-amz-checksum-crc32": checksum})
        self.expect(f"{at}/checksum", headers={"x-amz-checksum-mode": "ENABLED"})
        for name, size in (("sse-c-inline", 100), ("sse-c-block", 5000)):
            self._put(f"{at}/{name}", noise(name, size), SSE_C, read_headers=SSE_C)
            self.expect(f"{at}/{name}", 400)
        self.call("PUT", f"{at}/copy", headers={"x-amz-copy-source": f"{at}/block"})
        self.expect(f"{at}/copy", content=noise(folder, 8000))
        self._put(f"{at}/overwritten", noise(f"{folder} first", 4000))
        self._put(f"{at}/deleted", noise(f"{folder} deleted", 4000))
        self._write_uploads(at)
        self._write_versions(folder)
        self._write_items(folder)

    def change_objects(self, folder):
        """Overwrite, delete and retag objects that `write_objects` wrote."""
        at = f"/plain/{folder}"
        self._put(f"{at}/overwritten", b"second content")
        self.call("DELETE", f"{at}/deleted")
        self.expect(f"{at}/deleted", 404)
        self.call("PUT", f"{at}/block", TAGS.encode(), {"tagging": ""})
        self.expect(f"{at}/block", query={"tagging": ""})

    def write_filler(self, number):
        """Write 512 KiB of K2V rows that compress well, to fill the memtable."""
        value = _base64(text("filler", 16 * 1024))
        items = [{"pk": "filler", "sk": f"{number}-{n}", "v": value} for n in range(32)]
        self.call("POST", "/items", json.dumps(items).encode(), api="k2v")
        self._expect_item("filler", f"{number}-0")

    def _put(self, path, content, headers=None, read_headers=None):
        reply = self.call("PUT", path, content, headers=headers)
        self.expect(path, content=content, headers=read_headers)
        return reply

    def _upload_parts(self, path, parts, headers=None):
        reply = self.call("POST", path, query={"uploads": ""}, headers=headers)
        (upload,) = parse_xml(reply.body)["InitiateMultipartUploadResult"][0]["UploadId"]
        queries = [{"partNumber": str(n + 1), "uploadId": upload} for n in range(len(parts))]
        etags = [
            self.call("PUT", path, part, query, headers).headers["etag"]
            for part, query in zip(parts, queries, strict=True)
        ]
        return upload, etags

    def _write_uploads(self, at):
        parts = [text(f"{at} part", 5 * MIB), noise(f"{at} part", 4000)]
        for name, chunks, headers in (("multipart", parts, {}), ("sse-c-parts", parts[1:], SSE_C)):
            path = f"{at}/{name}"
            upload, etags = self._upload_parts(path, chunks, headers)
            self.call("POST", path, completion_xml(etags), {"uploadId": upload}, headers)
            self.expect(path, content=b"".join(chunks), headers=headers)
        path = f"{at}/multipart"
        self.expect(path, 206, parts[1], query={"partNumber": "2"})
        span = {"range": f"bytes={5 * MIB - 10}-{5 * MIB + 9}"}
        self.expect(path, 206, parts[0][-10:] + parts[1][:10], headers=span)
        wanted = {"x-amz-object-attributes": "ETag,ObjectParts,ObjectSize"}
        self.expect(path, query={"attributes": ""}, headers=wanted)
        path, part = f"{at}/unfinished", text(f"{at} unfinished", 5 * MIB)
        upload, etags = self._upload_parts(path, [part], {"x-amz-meta-colour": "green"})
        self.expect(path, query={"uploadId": upload})
        self.expect(path, 404)
        digest = hashlib.sha256(part).hexdigest()
        self.unfinished.append({"path": path, "id": upload, "etags": etags, "sha256": digest})

    def _set_versioning(self, bucket, status):
        document = f"<VersioningConfiguration><Status>{status}</Status></VersioningConfiguration>"
        self.call("PUT", f"/{bucket}", document.encode(), {"versioning": ""})

    def _write_versions(self, folder):
        for name in ("live", "hidden"):
            path = f"/versioned/{folder}/{name}"
            for number, content in enumerate((b"first", noise(path, 4000), b"third")):
                reply = self._put(path, content, {"x-amz-tagging": f"number={number}"})
                version = {"versionId": reply.headers["x-amz-version-id"]}
                self.expect(path, content=content, query=version)
                self.expect(path, query={**version, "tagging": ""})
        marker = self.call("DELETE", path).headers["x-amz-version-id"]
        self.expect(path, 404)
        self.expect(path, 405, query={"versionId": marker})
        path = f"/suspended/{folder}/key"
        for status in ("Enabled", "Suspended"):
            self._set_versioning("suspended", status)
            reply = self._put(path, status.encode())
            version = {"versionId": reply.headers.get("x-amz-version-id", "null")}
            self.expect(path, content=status.encode(), query=version)

    def _write_items(self, partition):
        # Two writes without a causality token are concurrent, so the item keeps both values.
        for key, value in (("single", b"\x00\xff"), ("conflict", b"one"), ("conflict", b"two")):
            self.call("PUT", f"/items/{partition}", value, {"sort_key": key}, api="k2v")
            self._expect_item(partition, key)
        self.expect("/items", api="k2v")

    def _expect_item(self, partition, key):
        fields = {"query": {"sort_key": key}, "headers": {"accept": "application/json"}}
        self.expect(f"/items/{partition}", api="k2v", **fields)
