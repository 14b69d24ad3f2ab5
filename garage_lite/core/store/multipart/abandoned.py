"""Counts the multipart uploads that their clients have abandoned, and aborts them on request.

Some applications never abort a cancelled upload, so its parts take space for ever in a bucket that
has no lifecycle rule for them. "Free space" aborts the uploads for which nothing had arrived for
seven days when the owner confirmed. That deletes their parts, and never a file or a version. These
rules keep it from aborting more:

- The start and every part count as an arrival, so a slow or resumed upload stays.
- An upload with a date in the future stays. A forward step of the clock does not count while the
  node runs, and in a cluster a majority of the nodes must agree that the days have passed. The
  caller also leaves out the days that lifecycle rules do not trust yet (model/trusted_days.py).
- An upload that is completed meanwhile is not aborted.

A part counts only once it is stored. A client that resumes an upload at this very moment may
therefore get NoSuchUpload, and must start again. It has not been told that its file is stored.
"""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final, NamedTuple

from garage_lite.core.cluster.table.coordinator import TableCoordinator
from garage_lite.core.errors import NoSuchUpload
from garage_lite.core.ids import BucketId
from garage_lite.core.model.lifecycle import ABORT_DAYS, DAY_MS
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    in_bucket,
    part_number_of,
    parts_prefix,
    upload_id_of,
    upload_name_of,
    upload_row,
)
from garage_lite.core.model.uploads import Upload, UploadPart, UploadState
from garage_lite.core.store.multipart.listing import UploadListMarker
from garage_lite.core.store.multipart.service import Uploads
from garage_lite.core.store.objects.quotas import read_counters
from garage_lite.core.tasks import map_bounded

IDLE_MS: Final = ABORT_DAYS * DAY_MS
STEP_ROWS: Final = 1000
"""Upload rows read in one step, including those of completed uploads."""
STEP_UPLOADS: Final = 8
"""Uploads whose parts are read in one step. Each can have 10,000."""


def is_abandoned(state: UploadState, last_arrival_ms: int, now_ms: int) -> bool:
    """Return whether an upload is unfinished, and had received nothing for seven days at `now_ms`.

    A fenced upload is unfinished too: its abort was interrupted, and its parts still take space.
    """
    is_unfinished = state in (UploadState.OPEN, UploadState.FENCED)
    return is_unfinished and last_arrival_ms + IDLE_MS <= now_ms


@dataclass(slots=True)
class UploadTotals:
    uploads: int = 0
    size: int = 0


class _Parts(NamedTuple):
    size: int
    last_arrival_ms: int


class AbandonedUploads:
    """Goes through a bucket in steps, and adds up in `totals` what it has counted or aborted."""

    def __init__(
        self, tables: TableCoordinator, bucket: BucketId, as_of_ms: int, aborter: Uploads | None
    ) -> None:
        """Without an `aborter`, the uploads are only counted."""
        self._tables = tables
        self._bucket = bucket
        self._now_ms = min(as_of_ms, tables.agreed_time.steady_ms())
        self._aborter = aborter
        self.totals = UploadTotals()

    async def step(self, after: UploadListMarker | None) -> UploadListMarker | None:
        """Do one step. Return the position for the next, or None at the end of the bucket."""
        if after is None and not (await read_counters(self._tables, self._bucket)).uploads:
            return None
        candidates, position = await self._started_long_ago(after)
        async for size in map_bounded(self._handle, candidates):
            if size is not None:
                self.totals.uploads += 1
                self.totals.size += size
        return position

    async def _started_long_ago(
        self, after: UploadListMarker | None
    ) -> tuple[list[tuple[bytes, Upload]], UploadListMarker | None]:
        """Return the next uploads that are abandoned unless a part is recent, and the position."""
        start = table = in_bucket(Table.UPLOAD, self._bucket)
        if after is not None and after.upload_id is not None:
            start = upload_row(self._bucket, after.key, after.upload_id) + b"\x00"
        found: list[tuple[bytes, Upload]] = []
        rows_read = 0
        async for rows, values in self._tables.scan(start, after_prefix(table)):
            for row, value in zip(rows, values, strict=True):
                upload = Upload.decode(value)
                if is_abandoned(upload.state, upload.started_ms, self._now_ms):
                    found.append((row, upload))
                rows_read += 1
                if len(found) == STEP_UPLOADS or rows_read == STEP_ROWS:
                    return found, UploadListMarker(upload_name_of(row), upload_id_of(row))
        return found, None

    async def _handle(self, row: bytes, upload: Upload) -> int | None:
        """Count or abort one upload if it is abandoned. Return its size, or None if it is not."""
        key, upload_id = upload_name_of(row), upload_id_of(row)
        parts = await self._read_parts(parts_prefix(self._bucket, upload_id))
        last_arrival_ms = max(upload.started_ms, parts.last_arrival_ms)
        if not is_abandoned(upload.state, last_arrival_ms, self._now_ms):
            return None
        if self._aborter is None:
            return parts.size
        if not await self._tables.agreed_time.has_passed(last_arrival_ms + IDLE_MS):
            return None
        try:
            await self._aborter.abort(self._bucket, key, upload_id)
        except NoSuchUpload:  # It has been completed or aborted meanwhile.
            return None
        return parts.size

    async def _read_parts(self, prefix: bytes) -> _Parts:
        counted: set[int] = set()
        size = last_arrival_ms = 0
        async for rows, values in self._tables.scan(prefix, after_prefix(prefix)):
            for row, value in zip(rows, values, strict=True):
                part = UploadPart.decode(value)
                last_arrival_ms = max(last_arrival_ms, part.mtime_ms)
                if part_number_of(row) not in counted:  # The newest row of a number sorts first.
                    counted.add(part_number_of(row))
                    size += part.size
        return _Parts(size, last_arrival_ms)
