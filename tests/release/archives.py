"""Where the pinned releases are kept, and how their data directories are packed and unpacked."""

import json
import tarfile
from pathlib import Path

PINNED = Path(__file__).resolve().parent / "pinned"
RELEASES = sorted(path.name for path in PINNED.glob("*") if path.is_dir())
"""The commits that are pinned."""
BACKUP_FOLDER = "released-backup"


def version_of(release):
    return (PINNED / release / "version.txt").read_text().strip()


def pack(directory, names, target):
    """Archive the entries `names` of a directory, without their owners."""

    def without_owner(member):
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        return member

    with tarfile.open(target, "w:xz") as archive:
        for name in names:
            archive.add(directory / name, name, filter=without_owner)


def extract(archive, directory):
    """Extract an open tar file."""
    archive.extraction_filter = getattr(tarfile, "data_filter", None)  # new in Python 3.11.4
    archive.extractall(directory)


def unpack(release, name, directory):
    """Extract the archive `name` of a release, and return its manifest."""
    with tarfile.open(PINNED / release / f"{name}.tar.xz") as archive:
        extract(archive, directory)
    return json.loads((PINNED / release / f"{name}.json").read_text())
