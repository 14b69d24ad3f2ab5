"""Names all that a partial restore lacks, in a text file in the node's metadata directory."""

from __future__ import annotations

import contextlib
from collections.abc import Iterable
from typing import Final

from garage_lite.core.block.pack_index import decode_location, location_row
from garage_lite.core.disk.lsm.doctor import examine
from garage_lite.core.findings import Findings
from garage_lite.core.health.losses import OBJECTS_MAX, Loss, LossKind
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.model.rowkeys import Table, table_of
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.table.doctor import BlockPresence, check_rows
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import printable
from garage_lite.core.text.plurals import format_count
from garage_lite.services.backup.host import Host

REPORT_NAME: Final = "restore-report.txt"
SHOWN_MAX: Final = 20
_BUFFER_BYTES: Final = 64 * KIB


class RestoreReport:
    """Methods block and raise OSError. One thread at a time may call them."""

    def __init__(self, files: Files, directory: str) -> None:
        self._files, self.path = files, f"{directory}/{REPORT_NAME}"
        self._buffer, self._written = bytearray(), 0
        self._shown: list[str] = []
        self._lines = self._unsent = self._outdated = self._unreadable = 0
        self._lost_rows: list[str] = []
        self._objects: list[str] = []
        self._last_unreadable = ""

    def _write(self, line: str) -> None:
        self._buffer += printable(line).encode(errors="backslashreplace") + b"\n"
        if len(self._buffer) >= _BUFFER_BYTES:
            self.flush()

    def flush(self, *, sync: bool = False) -> None:
        if self._buffer or (sync and self._written):
            mode = OpenMode.UPDATE if self._written else OpenMode.CREATE
            with contextlib.closing(self._files.open(self.path, mode)) as file:
                file.write_at(self._written, [bytes(self._buffer)])
                if sync:
                    file.sync()
            self._written += len(self._buffer)
            self._buffer.clear()

    def add(self, line: str) -> None:
        self._lines += 1
        if len(self._shown) < SHOWN_MAX:
            self._shown.append(line)
        self._write(line)

    def add_lost_rows(self, lines: Iterable[str]) -> None:
        for line in dict.fromkeys(lines):
            self._lost_rows += [line] if len(self._lost_rows) < SHOWN_MAX else []
            self.add(line)

    def add_unsent(self, name: str, older_version: str | None) -> None:
        self._unsent += 1
        self._write(f"Not sent yet: {name}" + (f" (version {older_version})" * bool(older_version)))

    def add_outdated(self, name: str) -> None:
        self._outdated += 1
        self._write(f"May be out of date or deleted: {name}")

    def add_unreadable(self, name: str, why: str) -> None:
        if name != self._last_unreadable:
            self._last_unreadable = name
            self._unreadable += 1
            self._objects += [name] if len(self._objects) < OBJECTS_MAX else []
            self.add(f"Can't be read: {name}: {why}")

    def _totals(self) -> list[str]:
        totals = (
            (self._unsent, "Left out, because the first backup had not sent them yet"),
            (self._outdated, "Restored, but they may be older versions, or deleted since"),
        )
        return [f"{text}: {format_count(count, 'object')}." for count, text in totals if count]

    def summary(self) -> list[str]:
        """Return a bounded number of lines for the screen. Without any, nothing is missing."""
        more = self._lines - len(self._shown)
        lines = [*self._shown, *([f"... and {more} more"] if more else []), *self._totals()]
        return [*lines, f"{self.path} names everything that is affected."] if lines else []

    def losses(self, missing_values: int, now_ms: int) -> list[Loss]:
        """Return the node's loss, except missing blocks, which it finds by itself."""
        values = said(t"small objects or K2V items that the backup lacked: {missing_values}")
        details = [*[values] * bool(missing_values), *self._totals(), *self._lost_rows]
        if not details:
            return []
        if self._written:
            details.insert(1, said(t"{self.path} names everything that the restore lacked."))
        names, count = tuple(self._objects), self._unreadable
        return [Loss(LossKind.ROWS_LOST, now_ms, tuple(details), names, count, is_final=True)]


class _NamingFindings(Findings):
    def __init__(self, report: RestoreReport) -> None:
        super().__init__()
        self._report = report

    def damage(self, check: str, where: str, text: str) -> None:
        if check in ("bucket", "object"):
            self._report.add(f"{where}: {text}")

    def incomplete(self, check: str, where: str, text: str, *, may_lag: bool) -> None:
        if check in ("object", "block"):
            self._report.add_unreadable(where, text)


def check_restored(host: Host, directory: str, report: RestoreReport) -> dict[bytes, bytes | None]:
    """Name the unreadable objects of a closed store. This blocks. Raises GarageLiteError, OSError.

    Return the rows that make it consistent, such as that of a bucket whose own row is lost.
    """
    corrections: dict[bytes, bytes | None] = {}
    new_id = host.entropy.token(16)
    found = examine(host.files, directory, SUFFIX_BYTES, new_id, Findings(), cache_bytes=MIB)

    def presence(block: BlockHash) -> BlockPresence:
        stored = found.get(location_row(block))
        is_here = stored is not None and not decode_location(stored).quarantined
        return BlockPresence.HERE if is_here else BlockPresence.MISSING

    def add(rows: Iterable[tuple[bytes, bytes | None]]) -> None:
        """The node queues its missing blocks by itself."""
        corrections.update(row for row in rows if table_of(row[0]) < Table.RESYNC_DUE)

    with contextlib.closing(found):
        check_rows(found, presence, host.clock.now_us(), _NamingFindings(report), add)
    return corrections
