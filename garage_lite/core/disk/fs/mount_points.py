"""Recognizes a path whose disk is not mounted, so that nothing is created in its mount point.

A mount point is known from /etc/fstab and from the administrator's mount units. This blocks.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import suppress
from typing import Final

from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.disk.fs.files import real_path
from garage_lite.core.errors import DataDirError
from garage_lite.core.limits import MIB
from garage_lite.core.ports import Files
from garage_lite.core.text.message import coded

FSTAB: Final = "/etc/fstab"
UNITS: Final = "/etc/systemd/system"
_OCTAL: Final = re.compile(r"\\([0-7]{3})")
_WHERE: Final = re.compile(r"^[ \t]*Where[ \t]*=[ \t]*(/.*?)[ \t]*$", re.MULTILINE)


def require_mounted(files: Files, path: str) -> None:
    """Raise DataDirError if a path belongs to a disk that is not mounted."""
    if (found := unmounted_point(files, path)) is not None:
        raise DataDirError(
            coded(
                "path.not_mounted",
                t"{path} is not used, because no disk is mounted at {found[0]}, although"
                t" {found[1]} names one. Mount it. If no disk belongs there any more, remove that"
                t" entry",
                names="path point source",
            )
        )


def unmounted_point(files: Files, path: str) -> tuple[str, str] | None:
    """Return the unused mount point that holds a path, and the file that declares it."""
    declared = list(_declared(files))
    mounted = _column(_text(files, "/proc/self/mountinfo"), 4) if declared else []
    if not mounted:
        return None
    real = real_path(path)
    deepest = max((len(point) for point in mounted if _holds(point, real)), default=1)
    for point, source in declared:
        # Only a point on the way to the path is resolved, because any other disk may hang.
        place = real_path(point) if _holds(point, path) else point.rstrip("/")
        if _holds(place, real) and len(place) > deepest:
            return point, source
    return None


def _declared(files: Files) -> Iterator[tuple[str, str]]:
    yield from ((point, FSTAB) for point in _column(_text(files, FSTAB), 1))
    with suppress(OSError):
        for unit in (f"{UNITS}/{name}" for name in files.names(UNITS) if name.endswith(".mount")):
            yield from ((point, unit) for point in _WHERE.findall(_text(files, unit)))


def _column(text: str, number: int) -> list[str]:
    """Return the absolute paths in a column of a table of mounts."""
    rows = (line.split() for line in text.splitlines() if not line.lstrip().startswith("#"))
    paths = (row[number] for row in rows if len(row) > number and row[number].startswith("/"))
    return [_OCTAL.sub(lambda match: chr(int(match[1], 8)), path) for path in paths]


def _holds(point: str, path: str) -> bool:
    return f"{path}/".startswith(f"{point.rstrip('/')}/")


def _text(files: Files, path: str) -> str:
    try:
        return read_file(files, path, MIB).decode("utf-8", "replace")
    except OSError:
        return ""
