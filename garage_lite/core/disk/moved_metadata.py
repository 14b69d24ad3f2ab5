"""Marks a metadata directory that no node may start on. The functions block.

While the metadata moves to another disk, it exists twice. The copy has the file UNFINISHED_NAME
until it is complete, and the original then gets the file MOVED_NAME, which holds the copy's path.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import DataDirError
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.core.text.message import coded

MOVED_NAME: Final = "garage-lite-moved"
UNFINISHED_NAME: Final = "garage-lite-unfinished-copy"


def mark_moved(files: Files, directory: str, to: str) -> None:
    """Raises OSError, as a read-only or failing disk does."""
    replace_whole(files, directory, MOVED_NAME, f"{to}\n".encode("utf-8", "surrogateescape"))


def moved_to(files: Files, directory: str) -> str | None:
    """Return where a directory's metadata has moved, "?" if that can't be read, or None."""
    if not files.exists(path := f"{directory}/{MOVED_NAME}"):
        return None
    try:
        content = read_whole(files, path, 8 * KIB) or b""
    except OSError:
        content = b""
    return content.decode("utf-8", "surrogateescape").strip("\n\0") or "?"


def refuse_moved_metadata(files: Files, directory: str) -> None:
    """Raise DataDirError if the directory is not the one that a node should use."""
    if (to := moved_to(files, directory)) is not None:
        marker = f"{directory}/{MOVED_NAME}"
        text = coded(
            "replace.moved",
            t"The metadata in {directory} is out of date, because it was moved to {to}. Set"
            t" metadata_dir to that directory. Only if it is lost, delete the file"
            t" {marker} to use the old metadata, which lacks all later"
            t" changes",
            names="path to marker",
        )
        raise DataDirError(text)
    if files.exists(f"{directory}/{UNFINISHED_NAME}"):
        text = coded(
            "replace.unfinished",
            t"{directory} holds an unfinished copy of the metadata. Set metadata_dir to the"
            t" original, and replace the disk again",
            names="path",
        )
        raise DataDirError(text)
