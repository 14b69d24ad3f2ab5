"""Writes the pinned node that has a file index and a drive's key, and was killed during an import.

The tests expect the files below in every release's archive, so do not change them.
"""

import contextlib
import os
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Any
from unittest.mock import patch

from garage_lite.privileged.folder_reader import FolderReader
from tests.release.backups import set_up
from tests.release.dataset import noise
from tests.release.nodes import TreeNode
from tests.services.transfer.importing.folders import write_files
from tests.support.waiting import until
from tests.web.console.dav.client import Dav, date_body
from tests.web.console.visitor import PASSWORD, with_space

MEMBER, SPACE = "ada", "ada-private"
SAVED = (
    ("Letters/bank.txt", 100, 2019),
    ("Letters/bank.txt", 200, 2021),
    ("Letters/été.txt", 5000, 2023),
    ("Letters/tax.txt", 30, 2022),
    ("Letters/Old/bank.txt", 4000, 2001),
    ("Letters/draft.txt", 700, 2020),
    ("list.txt", 9, 2024),
)
"""The name, size and year of what the drive saves, in this order."""
DELETED = "Letters/draft.txt"
SCANS = {f"{n % 3}/{n:02}.png": noise(f"scan {n}", 4000 if n % 2 else 100) for n in range(12)}
"""The folder that is being imported into the bucket `files`."""
SCANNED_AT = 1_500_000_000
IMPORTED_BY_RELEASE = 5
_READER_SECRET = bytes(range(32))
_HOLD = f"""
import asyncio, itertools
from garage_lite.services.transfer.importing.folder_job import FileDestination
store, calls = FileDestination.store, itertools.count()
async def held_store(self, *arguments):
    if next(calls) >= {IMPORTED_BY_RELEASE}:
        await asyncio.Event().wait()
    return await store(self, *arguments)
FileDestination.store = held_store
"""
"""Stops the import after its first files."""


def write_scans(folder: Path) -> Path:
    write_files(folder, SCANS)
    for name in SCANS:
        os.utime(folder / name, (SCANNED_AT, SCANNED_AT))
    return folder


@contextlib.contextmanager
def running_reader(folder: Path) -> Iterator[None]:
    """Serve the folder as `import FOLDER` does, with the secret that the pinned node has stored."""
    with patch("os.urandom", return_value=_READER_SECRET):
        reader = FolderReader(str(folder))
    thread = threading.Thread(target=reader.serve)
    thread.start()
    try:
        yield
    finally:
        reader.stop()
        thread.join()


def _fill_space(node: TreeNode) -> dict[str, Any]:
    """The index is built halfway, so some of its rows come from the build and some from writes."""
    member, bucket = with_space(node, MEMBER)
    key = member.ask("POST", "/api/drives", {"name": "Laptop"})
    drive = Dav(node, key, f"{SPACE}/")
    for folder in ("Letters", "Letters/Old"):
        drive.ok("MKCOL", folder)
    for number, (name, size, year) in enumerate(SAVED):
        drive.ok("PUT", name, noise(name, size))
        drive.ok("PROPPATCH", name, date_body(f"Mon, 01 Jan {year} 00:00:00 GMT"))
        if number == len(SAVED) // 2:
            until(lambda: member.ask("GET", f"/api/objects/{bucket}/size")["isWhole"])
    drive.ok("DELETE", DELETED)
    return {
        "account": {"name": MEMBER, "password": PASSWORD},
        "spaceId": bucket,
        "driveKey": {name: key[name] for name in ("accessKeyId", "secretAccessKey")},
    }


def _interrupt_import(node: TreeNode, folder: Path) -> str:
    reader = {"secret": _READER_SECRET.hex(), "name": str(folder), "origin": f"disk:{folder}"}
    with running_reader(folder):
        node.asked("StartFolderImport", {"bucket": "files", "reader": reader})
        until(lambda: node.asked("ListImports")[0]["counts"]["copied"] == IMPORTED_BY_RELEASE)
        (job,) = node.asked("ListImports")
        assert job["state"] == "running"
        node.kill()
    return job["id"]


def write_household(directory: Path) -> tuple[list[str], dict[str, Any]]:
    node = TreeNode(directory / "node", copies=1)
    node.preamble = _HOLD
    try:
        data = set_up(node)
        data._set_versioning("files", "Enabled")
        manifest = _fill_space(node) | {"credentials": data.credentials, "answers": []}
        manifest["import"] = _interrupt_import(node, write_scans(directory / "scans"))
    finally:
        node.kill()
    return ["node/meta", "node/data"], manifest
