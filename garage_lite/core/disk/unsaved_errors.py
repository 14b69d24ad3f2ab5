"""Remembers the I/O errors of disks while the metadata store can't hold their states.

An error on the metadata's own disk stops the store until the node restarts. Without this file, that
disk would then count as working. An appliance keeps it in its own directory, because the errors may
leave that disk read-only. These calls block.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import Final

from garage_lite.core.codec import decode, encode
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import StorageFailed
from garage_lite.core.health.disks import Evidence
from garage_lite.core.ports import Files

log = logging.getLogger(__name__)

NAME: Final = "unsaved-disk-errors"
_TAG: Final = 1


def read_errors(files: Files, directory: str) -> dict[str, Evidence]:
    """Return the evidence for each disk, by its id. A damaged file has none."""
    try:
        stored = read_whole(files, f"{directory}/{NAME}")
        rows = decode(stored, _TAG) if stored else ()
        return {str(id): Evidence(int(at_ms), str(reason)) for id, at_ms, reason in rows}
    except (OSError, StorageFailed, TypeError, ValueError) as error:
        log.warning("%s/%s is ignored: %s", directory, NAME, error)
        return {}


def write_errors(files: Files, directory: str, errors: Mapping[str, Evidence]) -> None:
    """Replace the file durably, or remove it if there are no errors. Raises OSError."""
    if errors:
        rows = [[id, *evidence] for id, evidence in sorted(errors.items())]
        replace_whole(files, directory, NAME, encode(_TAG, rows))
    else:
        with suppress(FileNotFoundError):
            files.remove(f"{directory}/{NAME}")
