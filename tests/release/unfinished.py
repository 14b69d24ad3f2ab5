"""Writes the pinned node that was killed in the middle of its work.

It has thumbnails, a folder that is half moved, a mirror that is behind, a paused backup, and a disk
that is half emptied. The archive also has the S3 server to which it mirrors and backs up.
"""

import hashlib
import re

from tests.release.backups import PASSPHRASE, set_up, until_backed_up
from tests.release.dataset import noise
from tests.release.features import SSE_S3
from tests.release.nodes import TreeNode
from tests.support.stored_blocks import pack_files
from tests.support.thumbnail_images import jpeg, lossy
from tests.support.waiting import until
from tests.web.console.visitor import PASSWORD, new_member

REMOTE_PORT = 11_903
"""A node stores the address of its backup in its metadata, so the tests use this port too."""
OLD_DISK, NEW_DISK = "data", "new/data"
OLD_FOLDER, NEW_FOLDER = "Inbox/", "Sorted/"
_MOVED_FILES = 12
_HOLD = f"""
import asyncio, sys
from garage_lite.core.workers.block.emptying.copying import DirectoryCopy
from garage_lite.core.workers.folders.tasks import Transfer
act, commit = Transfer._act, DirectoryCopy._commit
async def held_act(self, entry, is_repeat):
    if entry.key >= b"{OLD_FOLDER}{_MOVED_FILES // 2:02}":
        await asyncio.Event().wait()
    await act(self, entry, is_repeat)
async def held_commit(self, copy):
    if self._record.done_bytes:
        print("the emptying is held", file=sys.stderr, flush=True)
        await asyncio.Event().wait()
    await commit(self, copy)
Transfer._act, DirectoryCopy._commit = held_act, held_commit
"""
"""Stops the move after half of its files, and the emptying before it commits its second pack."""


def remote_node(directory, port):
    node = TreeNode(directory, copies=1)
    node.s3_port = port
    node.configure(s3=port)
    return node


def use_disks(node, *names):
    listed = ", ".join(f'{{path = "{node.directory / name}", capacity = "1G"}}' for name in names)
    text = re.sub(r"(?m)^data_dir = .*$", f"data_dir = [{listed}]", node.config.read_text())
    node.config.write_text(text)


def disk_job(node):
    (found,) = node.asked("GetDiskJobs?node=self")["success"].values()
    (job,) = found["jobs"]
    return job


class _Writer:
    """Remembers the hashes of the versions of each file, from the newest on."""

    def __init__(self, node):
        self.node, self.data = node, set_up(node)
        self.files, self.thumbnails = {"files": {}, "photos": {}}, []
        self.data.call("PUT", "/photos")
        self.data._set_versioning("photos", "Enabled")
        self.ada = new_member(node, "ada", administrator=True)
        self.ids = {x: node.asked(f"GetBucketInfo?globalAlias={x}")["id"] for x in self.files}
        self.route = f"/api/objects/{self.ids['photos']}"

    def put(self, bucket, key, size=4000, headers=None):
        versions = self.files[bucket].setdefault(key, [])
        content = noise(f"{key} {len(versions)}", size)
        self.data.call("PUT", f"/{bucket}/{key}", content, headers=headers)
        versions.insert(0, hashlib.sha256(content).hexdigest())

    def add_thumbnail(self, key, image):
        (entry,) = self.ada.ask("GET", self.route, prefix=key)["objects"]
        query = {"key": key, "content": entry["content"], "width": 4000, "height": 3000}
        made = self.ada.ask("PUT", f"{self.route}/thumbnail", image, **query)["thumbnail"]
        self.thumbnails.append({"key": key, "sha256": hashlib.sha256(image).hexdigest(), **made})

    def write_files(self):
        """Restart in between, because each run of the node begins a new pack."""
        for number in range(_MOVED_FILES):
            self.put("photos", f"{OLD_FOLDER}{number:02}.jpg")
        self.restart()
        for number in range(_MOVED_FILES):
            self.put("photos", f"{OLD_FOLDER}{number:02}.jpg")
        self.restart()
        for bucket, folder in (("photos", "Album/"), ("files", "")):
            self.put(bucket, f"{folder}inline.jpg", 100)
            self.put(bucket, f"{folder}block.jpg")
        self.put("files", "deleted")
        self.put("files", "encrypted", headers=SSE_S3)
        self.add_thumbnail("Album/inline.jpg", lossy())
        for seed, key in enumerate(("Album/block.jpg", "Inbox/00.jpg", "Inbox/11.jpg")):
            self.add_thumbnail(key, jpeg(seed, 900 if seed else 6000))

    def restart(self):
        self.node.stop()
        self.node.start()

    def copy_to(self, remote):
        """Set up a mirror and a backup, let each run once, and pause the backup."""
        node, key = self.node, remote.credentials["keys"]["owner"]
        access = {"accessKeyId": key[0], "secretAccessKey": key[1]}
        remote.call("PUT", "/backups")
        mirror = {"bucketId": self.ids["files"], "url": f"{remote.node.endpoint}/files"}
        options = {"name": "offsite", "delete": True, "intervalSeconds": 10}
        node.asked("CreateMirror", mirror | access | options)
        until(lambda: node.asked("ListMirrors")["mirrors"][0]["lastGoodAt"], log=node.log_tail)
        backup = {"destination": f"{remote.node.endpoint}/backups/box", "passphrase": PASSPHRASE}
        options = {"add": True, "intervalSeconds": 60, "retention": {"last": 100}}
        node.asked("SetBackupSchedule", backup | access | options)
        until_backed_up(node)
        node.cli("backup", "pause")
        (paused,) = node.asked("GetBackupStatus")["destinations"]
        return {name: paused[name] for name in ("destination", "pausedAt", "generations")}

    def interrupt_jobs(self):
        node = self.node
        node.stop()
        node.preamble = _HOLD
        use_disks(node, OLD_DISK, NEW_DISK)
        node.start()
        fields = {"kind": "move", "keys": [OLD_FOLDER], "to": "", "name": NEW_FOLDER[:-1]}
        job = self.ada.ask("POST", f"{self.route}/jobs", fields)["job"]

        def count(folder):
            return len(self.ada.ask("GET", self.route, prefix=folder)["objects"])

        until(lambda: count(OLD_FOLDER) == count(NEW_FOLDER), log=node.log_tail)
        node.cli("disk", "remove", str(node.directory / OLD_DISK), "--no-wait")
        until(lambda: "the emptying is held" in node.log.read_text(), log=node.log_tail)
        old, new = (len(pack_files(node.directory / name)) for name in (OLD_DISK, NEW_DISK))
        assert 0 < new < old and disk_job(node)["state"] == "running"
        node.kill()
        return job["id"]


def write_unfinished(directory):
    node = TreeNode(directory / "node", copies=1)
    server = remote_node(directory / "remote", REMOTE_PORT)
    (node.directory / NEW_DISK).mkdir(parents=True)
    try:
        writer, remote = _Writer(node), set_up(server)
        writer.write_files()
        backup = writer.copy_to(remote)
        server.stop()
        writer.put("files", "added")
        writer.data.call("DELETE", "/files/deleted")
        del writer.files["files"]["deleted"]
        manifest = {
            "remote": {"port": REMOTE_PORT, "credentials": remote.credentials},
            "account": {"name": "ada", "password": PASSWORD},
            "passphrase": PASSPHRASE,
            "backup": backup,
            "bucketIds": writer.ids,
            "files": writer.files,
            "thumbnails": writer.thumbnails,
            "folderJob": writer.interrupt_jobs(),
            "credentials": writer.data.credentials,
            "answers": [],
        }
    finally:
        node.kill()
        server.kill()
    parts = [f"node/{name}" for name in ("meta", OLD_DISK, NEW_DISK)]
    return [*parts, "remote/meta", "remote/data"], manifest
