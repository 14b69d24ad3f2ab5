"""What the `backup` commands print: progress, and the generations of a backup."""

from __future__ import annotations

import contextlib
import sys
from collections.abc import Callable, Iterator
from typing import Final

from garage_lite.cli.local.backup_space import names_of
from garage_lite.cli.shell.progress import ProgressLine, ProgressLog
from garage_lite.cli.shell.tables import Row, format_time, print_table
from garage_lite.cli.shell.terminal import is_terminal
from garage_lite.core.health.backups import Progress
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.time_left import Meter, amount_text
from garage_lite.units import format_size
lazy from garage_lite.web.admin.api.backup import BackupGenerations, BackupRetention

_REDRAW_SECONDS: Final = 0.1
_PHASES: Final = {
    "connect": "Waiting for the destination",
    "snapshot": "Taking and checking a snapshot",
    "metadata": "Copying metadata",
    "blocks": "Copying blocks",
    "cleanup": "Removing what is no longer needed",
    "verify": "Checking the backup",
    "restore": "Restoring",
}


def _percent(progress: Progress) -> int | None:
    """The last blocks may add next to no bytes, and 100% waits for them."""
    is_unfinished = progress.done < progress.total
    return 99 if progress.percent == 100 and is_unfinished else progress.percent


def progress_text(progress: Progress) -> str:
    text = _PHASES.get(progress.phase, progress.phase)
    if progress.percent is None:
        has_bytes = progress.phase in ("metadata", "verify", "restore") and progress.size
        return f"{text} ({amount_text(progress)})" if has_bytes else text
    counts = f"{progress.done} of {progress.total}" if progress.total else ""
    details = ", ".join(filter(None, (counts, amount_text(progress))))
    return f"{text}: {_percent(progress)}% ({details})"


@contextlib.contextmanager
def showing_progress(host: Host, *, estimate: bool = True) -> Iterator[Callable[[Progress], None]]:
    """Update one line on a terminal, or else print the lines that ProgressLog chooses. Without
    `estimate`, the reports already have the time left."""
    line, on_terminal = ProgressLine(), is_terminal(sys.stderr)
    log, meter = ProgressLog(host.clock.monotonic_us() / 1e6), Meter(Progress(""))
    shown, due_s = ("", False), 0.0

    def report(progress: Progress) -> None:
        nonlocal shown, due_s
        now_s = host.clock.monotonic_us() / 1e6
        meter.update(progress, now_s)
        step = progress.phase, _percent(progress) == 100
        if step == shown and now_s < due_s:
            return
        shown, due_s = step, now_s + _REDRAW_SECONDS
        text = progress_text(meter.at(now_s) if estimate else progress)
        if on_terminal:
            line.show(text)
            return
        if progress.percent is None and not log.has_shown(progress.phase):
            text = progress_text(Progress(progress.phase))  # Its first bytes would pass for all.
        if log.accepts(text, progress.phase, _percent(progress), now_s):
            print(text, file=sys.stderr, flush=True)

    try:
        yield report
    finally:
        line.clear()


def retention_text(retention: BackupRetention) -> str:
    periods = [f"{count} {name}" for name, count in retention.items() if count and name != "last"]
    last = "the last one" if retention["last"] == 1 else f"the last {retention['last']}"
    return ", ".join([last, *periods])


def print_generations(found: BackupGenerations) -> None:
    """Print a result of ListBackupGenerations. Each time selects its generation with --to."""
    rows: list[Row] = [("Time", "Made by", "Buckets", "Objects", "Size", "Stored", "State")]
    for each in found["generations"]:
        maker = each["hostname"] + (f" ({each['nodes']} nodes)" if each["nodes"] > 1 else "")
        totals = str(each["buckets"]), str(each["objects"]), format_size(each["objectBytes"])
        state = "complete" if each["isComplete"] else "incomplete"
        if each["isDamaged"]:
            state = "damaged"
        if left_out := each["leftOut"]:
            state += f"; left out: {names_of(left_out)}"
        rows.append(
            (format_time(each["madeAt"]), maker, *totals, format_size(each["bytes"]), state)
        )
    if found["generations"]:
        print_table(rows)
    else:
        print("No run into this destination has finished yet.")
    encrypted = "encrypted" if found["isEncrypted"] else "not encrypted"
    print(f"\nThe backup is {encrypted}. Generations kept: {retention_text(found['retention'])}.")
