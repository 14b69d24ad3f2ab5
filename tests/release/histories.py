"""Writes the pinned node whose files were renamed and changed by several authors, and its backup.

    files    has the changes below, all made after the manifest's time `before`
    photos   has a folder whose move was interrupted
    scans    has files that a key deleted, and an Undo of that which was interrupted
    pruned   has files of a key that is exempt from the alert about mass changes

The buckets keep old versions for ever, so nothing in them expires. The tests expect the files below
in every release's archive, so do not change them.
"""

from pathlib import Path
from typing import Any

from tests.release.archives import BACKUP_FOLDER
from tests.release.backups import set_up
from tests.release.dataset import noise
from tests.release.features import LINK_SECONDS, LONG_LINKS
from tests.release.nodes import TreeNode
from tests.release.people import utc_between_writes
from tests.support.waiting import until
from tests.web.console.dav.client import Dav
from tests.web.console.visitor import PASSWORD, Visitor, new_member


def drafts(name: str, count: int = 2) -> list[bytes]:
    """Return a file's contents, oldest first. The last one is in a block, and the others inline."""
    sizes = [100] * (count - 1) + [3100]
    return [noise(f"{name} {number}", size) for number, size in enumerate(sizes)]


ORIGINALS = {
    name: drafts(name)
    for name in (
        "Docs/budget.txt",
        "Docs/draft.txt",
        "Docs/list.txt",
        "Docs/notes.txt",
        "Docs/plan.txt",
        "Docs/rules.txt",
        "Shared/diary.txt",
        "Trip/beach.jpg",
        "Trip/hills.jpg",
    )
}
"""The histories in `files` at the time `before`."""
RENAMED = {
    "Docs/draft.txt": "Letters/final.txt",
    "Docs/plan.txt": "Docs/plan.txt.locked",
    "Shared/diary.txt": "Private/diary.txt",
    "Trip/beach.jpg": "Archive/Trip/beach.jpg",
    "Trip/hills.jpg": "Archive/Trip/hills.jpg",
}
"""The last name of each file that was renamed, by its first."""
LEFT_HISTORY = "Docs/plan.txt"
"""A drive took its rename for a step of a save, so its older version stayed under this name."""
DELETED = {
    "Docs/notes.txt": "bob",
    "Letters/final.txt": "bob",
    "Private/diary.txt": "ada",
    "Archive/Trip/beach.jpg": "laptop",
}
"""Who deleted each of these files, after the renames."""
OVERWRITTEN = {
    "Docs/budget.txt": "bob",
    "Docs/list.txt": "app",
    "Docs/plan.txt.locked": "laptop",
    "Docs/rules.txt": "administrator",
}
"""Who replaced each of these files with REPLACEMENT, after the renames."""
REPLACEMENT = b"overwritten"

OLD_FOLDER, NEW_FOLDER = "Inbox/", "Sorted/"
PHOTOS = {
    "1.jpg": drafts("1.jpg"),
    "2.jpg": drafts("2.jpg"),
    "3.jpg": drafts("3.jpg", count=6),  # A shorter history would move in one step.
    "4.jpg": drafts("4.jpg"),
}
"""The histories in the folder that moves. At the interruption, the first two had moved, the newest
version of 3.jpg had both names, and 4.jpg was untouched."""
SCANS = {f"{number}.pdf": noise(f"scan {number}", 100) for number in range(4)}
"""The Undo had brought back the first two."""
PRUNED = {f"{number:02}": noise(f"pruned {number}", 10) for number in range(25)}

_HOLD = f"""
import asyncio
from garage_lite.core.store.versions.rename import _Rename
from garage_lite.core.workers.folders.tasks import Transfer
from garage_lite.core.workers.restore_actions import RestoreActions
act, move_history, bring_back = Transfer._act, _Rename._move_history, RestoreActions.bring_back
async def held_act(self, entry, may_be_copied):
    if entry.key == b"{OLD_FOLDER}4.jpg":
        await asyncio.Event().wait()
    await act(self, entry, may_be_copied)
async def held_move(self, *arguments):
    if self._request.source == b"{OLD_FOLDER}3.jpg":
        await asyncio.Event().wait()
    return await move_history(self, *arguments)
async def held_restore(self, plan):
    if plan.current.key in (b"2.pdf", b"3.pdf"):
        await asyncio.Event().wait()
    await bring_back(self, plan)
Transfer._act, _Rename._move_history = held_act, held_move
RestoreActions.bring_back = held_restore
"""
"""Stops the move and the Undo at the points that are described above."""


class _Writer:
    def __init__(self, node: TreeNode) -> None:
        self.node, self.data = node, set_up(node)
        for bucket in ("photos", "scans", "pruned"):
            self.data.call("PUT", f"/{bucket}")
        self.ids = {}
        for bucket in ("files", "photos", "scans", "pruned"):
            self.data._set_versioning(bucket, "Enabled")
            self.ids[bucket] = node.asked(f"GetBucketInfo?globalAlias={bucket}")["id"]

        administrator = Visitor(node)
        code = node.cli("setup-code", "--directory", str(node.directory / "meta")).strip()
        claim = {"code": code, "password": PASSWORD}
        assert administrator.call("POST", "/setup/claim", form=claim).status == 303
        self.ada = new_member(node, "ada", administrator=True)
        self.people = {
            "administrator": administrator,
            "ada": self.ada,
            "bob": new_member(node, "bob"),
        }
        for bucket, folder in (("files", ""), ("photos", OLD_FOLDER)):
            grant = {"name": "bob", "bucketId": self.ids[bucket], "folder": folder}
            node.asked("AllowBucketAccount", grant | {"access": "write"})
        self.laptop = self.ada.ask("POST", "/api/drives", {"name": "Laptop"})
        self.app = node.asked("CreateKey", {"name": "app"})
        self.data.credentials["keys"]["app"] = [
            self.app["accessKeyId"],
            self.app["secretAccessKey"],
        ]
        for bucket in ("files", "scans", "pruned"):
            grant = {"bucketId": self.ids[bucket], "accessKeyId": self.app["accessKeyId"]}
            node.asked("AllowBucketKey", grant | {"permissions": {"read": True, "write": True}})

    def route(self, bucket: str) -> str:
        return f"/api/objects/{self.ids[bucket]}"

    def store(self) -> None:
        for name, contents in ORIGINALS.items():
            for content in contents:
                self.data.call("PUT", f"/files/{name}", content)
        for name, contents in PHOTOS.items():
            for content in contents:
                self.data.call("PUT", f"/photos/{OLD_FOLDER}{name}", content)
        for bucket, files in (("scans", SCANS), ("pruned", PRUNED)):
            for name, content in files.items():
                self.data.call("PUT", f"/{bucket}/{name}", content)
        exempt = {"bucketId": self.ids["pruned"], "accessKeyId": self.app["accessKeyId"]}
        self.node.asked("SetBucketKeyWatched", exempt | {"watched": False})

    def start_move(self, bucket: str, old: str, new: str) -> dict[str, Any]:
        fields = {"kind": "move", "keys": [old], "targets": [new], "access": "follows"}
        job: dict[str, Any] = self.ada.ask("POST", f"{self.route(bucket)}/jobs", fields)["job"]
        return job

    def share(self, bucket: str, folder: str) -> str:
        fields = {"seconds": LINK_SECONDS, "kind": "folder"}
        url: str = self.ada.ask("POST", f"{self.route(bucket)}/links", fields, key=folder)["url"]
        return url.removeprefix(self.node.endpoint)

    def change_files(self) -> None:
        """Carry out RENAMED, DELETED and OVERWRITTEN, and then share the folder `Shared/`."""
        for old, new in (
            ("Docs/draft.txt", "Docs/final.txt"),
            ("Docs/final.txt", "Letters/final.txt"),
            ("Shared/diary.txt", "Private/diary.txt"),
            ("Trip/", "Archive/Trip/"),
        ):
            job = self.ada.ended(self.start_move("files", old, new))
            assert (job["state"], job["failed"]) == ("finished", 0), job
        drive, route = Dav(self.node, self.laptop, "files/"), self.route("files")
        drive.ok("MOVE", "Docs/plan.txt", to="Docs/plan.txt.locked")

        for name, author in DELETED.items():
            if author == "laptop":
                drive.ok("DELETE", name)
            else:
                answer = self.people[author].ask("POST", f"{route}/delete", {"keys": [name]})
                assert not answer["failed"], answer
        for name, author in OVERWRITTEN.items():
            if author == "laptop":
                drive.ok("PUT", name, REPLACEMENT)
            elif author == "app":
                self.data.call("PUT", f"/files/{name}", REPLACEMENT, user="app")
            else:
                self.people[author].ask("PUT", f"{route}/content", REPLACEMENT, key=name)
        self.share("files", "Shared/")

    def names(self, bucket: str, folder: str = "") -> list[str]:
        listed = self.ada.ask("GET", self.route(bucket), prefix=folder)["objects"]
        return [each["key"].removeprefix(folder) for each in listed]

    def interrupt_move(self) -> dict[str, str]:
        link = self.share("photos", OLD_FOLDER)
        job = self.start_move("photos", OLD_FOLDER, NEW_FOLDER)
        expected = [["3.jpg", "4.jpg"], ["1.jpg", "2.jpg", "3.jpg"]]
        until(
            lambda: [self.names("photos", each) for each in (OLD_FOLDER, NEW_FOLDER)] == expected,
            log=self.node.log_tail,
        )
        return {"folderJob": job["id"], "folderLink": link}

    def interrupt_undo(self, before: str) -> dict[str, str]:
        for name in SCANS:
            self.data.call("DELETE", f"/scans/{name}", user="app")
        fields = {"bucketId": self.ids["scans"], "to": before, "by": self.app["accessKeyId"]}
        job = self.node.asked("RestoreBucket", fields | {"confirm": True})

        def has_saved_its_position() -> bool:
            reports = (self.node.directory / "meta/bucket-jobs").glob(f"{job['id']}*")
            return any(b"3.pdf".hex() in path.read_text() for path in reports)

        until(lambda: self.names("scans") == ["0.pdf", "1.pdf"], log=self.node.log_tail)
        until(has_saved_its_position, seconds=120, log=self.node.log_tail)
        return {"undoJob": job["id"]}

    def authors(self) -> dict[str, str]:
        """Return what `bucket restore --by` takes for each author."""
        accounts = {
            name: self.node.asked(f"GetAccountInfo?name={name}")["author"]
            for name in ("ada", "bob")
        }
        keys = {"laptop": self.laptop["accessKeyId"], "app": self.app["accessKeyId"]}
        return accounts | keys | {"administrator": "/"}


def write_histories(directory: Path) -> tuple[list[str], dict[str, Any]]:
    node = TreeNode(directory / "node", copies=1)
    node.preamble = LONG_LINKS + _HOLD
    try:
        writer = _Writer(node)
        writer.store()
        before = utc_between_writes()
        writer.change_files()
        node.cli("backup", "create", str(directory / BACKUP_FOLDER), timeout=120)
        manifest = {
            "before": before,
            "password": PASSWORD,
            "bucketIds": writer.ids,
            "authors": writer.authors(),
            **writer.interrupt_move(),
            **writer.interrupt_undo(before),
            "credentials": writer.data.credentials,
            "answers": [],
        }
    finally:
        node.kill()
    return ["node/meta", "node/data", BACKUP_FOLDER], manifest
