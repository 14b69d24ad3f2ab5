"""Adds to the pinned data set what data format 2 introduced: locks, SSE-S3, presets, share links,
notifications, a mirror and an import.

Locks and links last for a century or more, the mirror is paused, and the import has ended.
"""

import base64
import contextlib
import hashlib
import json
from urllib.parse import urlsplit

from tests.release.answers import completion_xml
from tests.release.dataset import FAR_FUTURE, MIB, Dataset, noise, text
from tests.release.nodes import TreeNode, console_session, post_form
from tests.support.waiting import until

CENTURY_DAYS = 36_500
LINK_SECONDS = 3 * CENTURY_DAYS * 86_400
LONG_LINKS = (
    "import garage_lite.core.limits as x; "
    f"x.PRESIGN_SECONDS_MAX = x.SHARE_LINK_SECONDS_MAX = {LINK_SECONDS}"
)
"""Run before the pinned node starts, because its console does not allow such long links."""
WEBHOOK = ("127.21.0.9", 11_902)
"""Nothing listens here, so the events stay queued."""
REMOTE_KEY = {"accessKeyId": "GK" + "7e" * 12, "secretAccessKey": "7e" * 32}
IMPORTED = {"small": b"imported", "block": noise("imported", 6000)}
MIRRORED = {"small": b"mirrored", "block": noise("mirrored", 6000)}
SSE_S3 = {"x-amz-server-side-encryption": "AES256"}
_DEFAULT_ENCRYPTION = (
    b"<ServerSideEncryptionConfiguration><Rule><ApplyServerSideEncryptionByDefault><SSEAlgorithm>"
    b"AES256</SSEAlgorithm></ApplyServerSideEncryptionByDefault></Rule>"
    b"</ServerSideEncryptionConfiguration>"
)
_UNTIL = {"x-amz-object-lock-retain-until-date": FAR_FUTURE}
LOCKS = {
    "governance": {"x-amz-object-lock-mode": "GOVERNANCE", **_UNTIL},
    "compliance": {"x-amz-object-lock-mode": "COMPLIANCE", **_UNTIL},
    "legal-hold": {"x-amz-object-lock-legal-hold": "ON"},
}


def content_md5(content):
    return {"content-md5": base64.b64encode(hashlib.md5(content).digest()).decode()}


@contextlib.contextmanager
def remote_server(directory):
    """Run the import's source, which is also the mirror's destination. Yield its `Dataset`."""
    node = TreeNode(directory, copies=1)
    try:
        node.start()
        node.apply_layout(1, node.role("dc1"))
        remote = Dataset(node)
        remote.admin("ImportKey", REMOTE_KEY)
        remote.admin("UpdateKey", {"allow": {"createBucket": True}}, id=REMOTE_KEY["accessKeyId"])
        remote.credentials["keys"]["owner"] = list(REMOTE_KEY.values())
        for bucket in ("imported", "copy"):
            remote.call("PUT", f"/{bucket}")
        for name, content in IMPORTED.items():
            remote.call("PUT", f"/imported/{name}", content)
        yield remote
    finally:
        node.kill()


class FeatureDataset(Dataset):
    """`facts` holds what tests need to know beyond the recorded answers."""

    def __init__(self, node):
        super().__init__(node)
        self.facts = {"locks": [], "events": [], "webhook": WEBHOOK}

    def bucket_id(self, name):
        return self.ask("GetBucketInfo", globalAlias=name)["id"]

    def ask(self, operation, **query):
        return json.loads(self.call("GET", f"/v2/{operation}", query=query, api="admin").body)

    def write_feature_catalog(self):
        self.call("PUT", "/locked", headers={"x-amz-bucket-object-lock-enabled": "true"})
        for name in ("encrypted", "homes", "guarded", "watched", "mirrored"):
            self.call("PUT", f"/{name}")
        self.call("PUT", "/encrypted", _DEFAULT_ENCRYPTION, {"encryption": ""})
        self.expect("/encrypted", query={"encryption": ""})
        self.expect("/locked", query={"object-lock": ""})
        self._write_presets()
        self._write_policy()
        url = "http://{}:{}/events".format(*WEBHOOK)
        self.admin("SetNotificationTarget", {"name": "hook", "url": url, "token": "hook-token"})
        rule = {"target": "hook", "id": "all", "events": ["s3:ObjectCreated:*"]}
        self.admin("AddNotificationRule", {"bucketId": self.bucket_id("watched"), **rule})
        self.expect("/watched", query={"notification": ""})
        self.expect("/v2/ListNotificationTargets", api="admin")

    def _remember(self, name, key):
        self.credentials["keys"][name] = [key["accessKeyId"], key["secretAccessKey"]]
        self.expect("/v2/GetKeyInfo", api="admin", query={"id": key["accessKeyId"]})
        return key["accessKeyId"]

    def _write_presets(self):
        vault = self.admin("CreateVault", {"globalAlias": "vault", "days": CENTURY_DAYS})
        self._remember("vault", vault["key"])
        alice = self._remember("alice", self.admin("CreateKey", {"name": "alice"}))
        grant = {"bucketId": self.bucket_id("homes"), "accessKeyId": alice}
        self.admin("AllowBucketKeyPrefix", {**grant, "prefix": "alice/", "write": True})
        self.admin("AllowBucketKeyPrefix", {**grant, "prefix": "shared/"})
        for folder, status in (("alice", 200), ("shared", 200), ("bob", 403)):
            self._put(f"/homes/{folder}/note", folder.encode())
            self.expect(f"/homes/{folder}/note", status, user="alice")
            self.expect("/homes", status, query={"prefix": f"{folder}/"}, user="alice")

    def _write_policy(self):
        everyone = {"Principal": "*", "Action": "s3:GetObject"}
        statements = [
            {"Effect": "Allow", **everyone, "Resource": "arn:aws:s3:::guarded/*"},
            {"Effect": "Deny", **everyone, "Resource": "arn:aws:s3:::guarded/secret"},
        ]
        statements[0]["Condition"] = {"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}}
        policy = json.dumps({"Version": "2012-10-17", "Statement": statements})
        self.call("PUT", "/guarded", policy.encode(), {"policy": ""})
        self.expect("/guarded", query={"policy": ""})
        for name, status in (("open", 200), ("secret", 403)):
            self.call("PUT", f"/guarded/{name}", name.encode())
            self.expect(f"/guarded/{name}", status, api="anonymous")

    def write_feature_objects(self, folder):
        """Write locked, encrypted and watched objects below the prefix `folder`."""
        for kind, headers in LOCKS.items():
            path = f"/locked/{folder}/{kind}"
            content = noise(path, 4000)
            reply = self._put(path, content, headers | content_md5(content))
            self._locked(kind, path, reply)
        path = f"/vault/{folder}/archive"
        content = noise(path, 4000)
        self._locked("vault", path, self.call("PUT", path, content, user="vault"))
        self.expect(path, content=content, user="vault")
        at = f"/encrypted/{folder}"
        self._put(f"{at}/inline", noise(at, 100))
        self._put(f"{at}/block", noise(at, 5000))
        self._put(f"/plain/{folder}/sse-s3", text(at, 70_000), SSE_S3)
        upload, etags = self._upload_parts(f"{at}/parts", [noise(at, 4000)])
        self.call("POST", f"{at}/parts", completion_xml(etags), {"uploadId": upload})
        self.expect(f"{at}/parts", content=noise(at, 4000))
        self._put(f"/watched/{folder}", b"watched")
        self.facts["events"].append(folder)

    def _locked(self, kind, path, reply):
        version = reply.headers["x-amz-version-id"]
        self.facts["locks"].append({"kind": kind, "path": path, "version": version})

    def write_links(self, password):
        """Create a share link that works, and one that was revoked."""
        console = console_session(self.node, post_form(self.node, "/login", password=password))
        route = f"/api/objects/{self.bucket_id('plain')}/links?key=sstable/compressed"
        kept, revoked = (console("POST", route, {"seconds": LINK_SECONDS}) for _ in range(2))
        console("DELETE", f"/api/links/{revoked['id']}")
        content = text("sstable", 2 * MIB + 5)
        self.expect(urlsplit(kept["url"]).path, content=content, api="anonymous")
        self.expect(urlsplit(revoked["url"]).path, 404, api="anonymous")
        self.facts["link"] = {"id": kept["id"], "path": urlsplit(kept["url"]).path}

    def write_transfers(self, remote):
        """Import a bucket from the node `remote`, and mirror another one to it."""
        job = self.admin(
            "StartImport", {"url": remote.endpoint, **REMOTE_KEY, "buckets": ["imported"]}
        )
        until(lambda: self.ask("GetImport", id=job["id"])["complete"], log=self.node.log_tail)
        owner = {"accessKeyId": self.credentials["keys"]["owner"][0]}
        rights = {"permissions": {"read": True, "write": True}}
        self.admin("AllowBucketKey", {"bucketId": self.bucket_id("imported"), **owner, **rights})
        for name, content in IMPORTED.items():
            self.expect(f"/imported/{name}", content=content)
        for name, content in MIRRORED.items():
            self._put(f"/mirrored/{name}", content)
        mirror = {"bucketId": self.bucket_id("mirrored"), "url": f"{remote.endpoint}/copy/box"}
        self.admin("CreateMirror", {**mirror, **REMOTE_KEY, "name": "offsite", "delete": True})
        until(lambda: self.ask("ListMirrors")["mirrors"][0]["lastGoodAt"], log=self.node.log_tail)
        paused = self.admin("UpdateMirror", {"name": "offsite", "paused": True})
        del paused["lagSeconds"]
        self.facts |= {"import": self.ask("GetImport", id=job["id"]), "mirror": paused}
