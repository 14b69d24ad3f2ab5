"""Writes the pinned node that has an open mass-change alert, and was killed during three saves.

Its bucket keeps old versions for ever, so nothing in it expires. The tests expect the files below
in every release's archive, so do not change them.
"""

from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

from tests.release.backups import set_up
from tests.release.dataset import noise
from tests.release.nodes import TreeNode
from tests.support.waiting import until
from tests.web.console.dav.client import Dav
from tests.web.console.visitor import PASSWORD, new_member

BUCKET, MEMBER, DEVICE = "files", "ada", "Laptop"
PHOTOS = {f"Photos/{number:02}.jpg": noise(f"photo {number}", 100) for number in range(25)}
DELETED, REPLACED = list(PHOTOS)[:18], list(PHOTOS)[18:22]
"""What the drive did to the photos. That is the mass change."""
REPLACEMENT = b"overwritten"

SAVES = ("first rename", "between renames", "both renames")
"""The folders of the saves, named after how far each has come. A save has these steps:

    PUT new.tmp,  MOVE a.docx -> old.tmp,  MOVE new.tmp -> a.docx,  DELETE old.tmp

The first save stopped inside its first rename, while the document had both names."""
DOCUMENT, UPLOAD, BACKUP = "a.docx", "new.tmp", "old.tmp"

_HOLD = """
import asyncio
from garage_lite.core.store.versions.rename import _Rename
move_history = _Rename._move_history
async def held(self, *arguments):
    if self._request.source.startswith(b"first rename/"):
        print("under both names", flush=True)
        await asyncio.Event().wait()
    return await move_history(self, *arguments)
_Rename._move_history = held
"""


def drafts(folder: str) -> list[bytes]:
    """Return the contents of a folder's document, oldest first. The last one is being saved."""
    return [noise(f"{folder} {size}", size) for size in (100, 4000, 5000)]


def _change_photos(node: TreeNode, drive: Dav) -> dict[str, str]:
    """Raise the alert, and return a time before the changes and one after them."""
    drive.ok("MKCOL", "Photos")
    for name, content in PHOTOS.items():
        drive.ok("PUT", name, content)
    began = datetime.now(UTC).isoformat(timespec="milliseconds")
    for name in DELETED:
        drive.ok("DELETE", name)
    for name in REPLACED:
        drive.ok("PUT", name, REPLACEMENT)
    ended = datetime.now(UTC).isoformat()
    until(lambda: any(each["kind"] == "mass_change" for each in node.asked("ListClusterEvents")))
    return {"began": began, "ended": ended}


def _interrupt_saves(node: TreeNode, drive: Dav) -> None:
    first, between, both = SAVES
    for folder in SAVES:
        drive.ok("MKCOL", folder)
        for name, content in zip((DOCUMENT, DOCUMENT, UPLOAD), drafts(folder), strict=True):
            drive.ok("PUT", f"{folder}/{name}", content)
    for folder in (between, both):
        drive.ok("MOVE", f"{folder}/{DOCUMENT}", to=f"{folder}/{BACKUP}")
    drive.ok("MOVE", f"{both}/{UPLOAD}", to=f"{both}/{DOCUMENT}")
    with ThreadPoolExecutor(1) as pool:
        move = pool.submit(drive.call, "MOVE", f"{first}/{DOCUMENT}", to=f"{first}/{BACKUP}")
        try:
            until(lambda: "under both names" in node.log.read_text())
        finally:
            node.kill()
        assert isinstance(move.exception(), ConnectionError)


def write_drive(directory: Path) -> tuple[list[str], dict[str, Any]]:
    """The saves use a second device, so that the alert counts only the photos."""
    node = TreeNode(directory / "node", copies=1)
    node.preamble = _HOLD
    try:
        data = set_up(node)
        data._set_versioning(BUCKET, "Enabled")
        member = new_member(node, MEMBER, administrator=True)
        laptop, desktop = (
            member.ask("POST", "/api/drives", {"name": name}) for name in (DEVICE, "Desktop")
        )
        times = _change_photos(node, Dav(node, laptop, f"{BUCKET}/"))
        _interrupt_saves(node, Dav(node, desktop, f"{BUCKET}/"))
    finally:
        node.kill()
    manifest = {
        "account": {"name": MEMBER, "password": PASSWORD},
        "changingKeyId": laptop["accessKeyId"],
        "savingKey": {name: desktop[name] for name in ("accessKeyId", "secretAccessKey")},
        "credentials": data.credentials,
        "answers": [],
    }
    return ["node/meta", "node/data"], manifest | times
