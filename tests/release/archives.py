"""Where the pinned releases are kept, and how their data directories are packed and unpacked."""

import json
import tarfile
from pathlib import Path

from garage_lite.updates.manifest import version_key

PINNED = Path(__file__).resolve().parent / "pinned"
RELEASES = sorted(path.name for path in PINNED.glob("*") if path.is_dir())
"""The commits that are pinned."""
PREVIOUS_RELEASE = "d64b92f2"
"""The only release whose program runs beside this tree's, or after it."""
LAST_REFUSED_RELEASE = "036da13a"
"""The release before that one."""
BACKUP_FOLDER = "released-backup"
FORMAT_1_RELEASE = "1225d80"
"""The only release with data format 1. All others have format 2."""
FORMAT_2_RELEASES = [each for each in RELEASES if each != FORMAT_1_RELEASE]


def manifest_of(release, name):
    return json.loads((PINNED / release / f"{name}.json").read_text())


def releases_with(name, fact=None):
    """Return the releases that have the archive `name`, and `fact` among its features."""
    found = [each for each in RELEASES if (PINNED / each / f"{name}.json").exists()]
    return [x for x in found if not fact or fact in manifest_of(x, name).get("features", ())]


def version_of(release):
    return (PINNED / release / "version.txt").read_text().strip()


def releases_from(version):
    """Return the releases that have this version or a later one."""
    return [each for each in RELEASES if version_key(version_of(each)) >= version_key(version)]


def pack(directory, names, target):
    """Archive the entries `names` of a directory, without their owners."""

    def without_owner(member):
        member.uid = member.gid = 0
        member.uname = member.gname = ""
        return member

    with tarfile.open(target, "w:xz") as archive:
        for name in names:
            archive.add(directory / name, name, filter=without_owner)


def unpack(release, name, directory):
    """Extract the archive `name` of a release, and return its manifest."""
    with tarfile.open(PINNED / release / f"{name}.tar.xz") as archive:
        archive.extractall(directory)
    return manifest_of(release, name)
