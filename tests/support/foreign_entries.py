"""Fills directories with what a NAS, a desktop and a file system driver leave there."""

from __future__ import annotations

import os
from pathlib import Path

FOLDERS = ("@eaDir", "#recycle", ".@__thumb", "System Volume Information", "$RECYCLE.BIN")
FILES = (".DS_Store", "Thumbs.db", "desktop.ini", ".nfs0000000000000001")
CONTENT = b"\x00\x05\x16\x07 not the node's"


def litter(top: Path, owner: int | None = None) -> list[Path]:
    """Add entries to `top` and every directory below it, also ones named after its files.

    With `owner`, they belong to that user, and nobody else can read them. Return the new files.
    """
    made: list[Path] = []
    for text, folders, names in os.walk(top):
        directory = Path(text)
        folders[:] = [name for name in folders if name not in FOLDERS]
        own = [name for name in names if name not in FILES and not name.startswith(".")]
        inside = ["log-0000000000000001", *(f"{name}/SYNOINDEX" for name in own[:3])]
        wanted = [*FILES, *(f"._{name}" for name in own), f"@eaDir/{inside[-1]}"]
        wanted += [f"{folder}/{inside[0]}" for folder in FOLDERS[1:]]
        for entry in (directory / name for name in wanted):
            if not os.path.lexists(entry):
                entry.parent.mkdir(parents=True, exist_ok=True)
                entry.write_bytes(CONTENT)
                made.append(entry)
        if owner is not None:
            for name in {name.partition("/")[0] for name in wanted}:
                os.chown(directory / name, owner, owner)
                os.chmod(directory / name, 0o700)
    return made
