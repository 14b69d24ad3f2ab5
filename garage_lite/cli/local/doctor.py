"""The `doctor` command: an offline check and repair of a stopped node's key, metadata and blocks.

The exit code is 0 if the node is intact, 1 if there is damage, and 2 if the check could not run.
This module knows where a node stores its files, and the checks themselves are in `core`.
`examine_node` prints nothing.
"""

from __future__ import annotations

import datetime
import json
import os
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from pathlib import Path
from typing import Any, Final

from garage_lite import __version__
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.block.markers import DataDirectory, Remembered, decode_remembered
from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.block.resync import entry_key, resync_rows
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.disk.block.doctor import BlockCheck
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.disk.lsm.doctor import Examined, examine
from garage_lite.core.disk.lsm.repair import repair
from garage_lite.core.errors import DataDirError, GarageLiteError, NodeError, StorageFailed
from garage_lite.core.findings import Findings, Gravity
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.model.rowkeys import SUFFIX_BYTES, Table, local_row
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, SECRET_NAME, load_node_key
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.quorum import Consistency
from garage_lite.core.table.doctor import Checked, Place, check_rows
from garage_lite.system import SystemClock, SystemEntropy

METALOG: Final = "metalog"
_REPAIR_ROWS_MAX: Final = 200_000
"""Maximum number of rows that one repair writes. They are all held in memory."""


@dataclass
class Patient:
    """A stopped node's directories and the system interfaces used to access them."""

    files: Files
    clock: Clock
    entropy: Entropy
    metadata_dir: str
    data_dirs: Sequence[DataDirectory]
    verify: bool = False
    """Whether to read and verify every block."""
    progress: Callable[[str], None] = lambda text: None


@dataclass
class Examination:
    """The findings of a check and the repairs that were made."""

    findings: Findings = field(default_factory=Findings)
    done: list[str] = field(default_factory=list)
    """A description of each repair that was made."""
    facts: dict[str, Any] = field(default_factory=dict)


def examine_node(patient: Patient, mend: bool) -> Examination:
    """Check the whole node, and repair it if `with_repair` is set.

    The caller must hold the lock on the metadata directory. Raises NodeError if the check could not
    run or the repair failed.
    """
    result = Examination()
    _check_secrets(patient, result.findings)
    found = _examine_metadata(patient, result.findings)
    try:
        if mend:
            done = repair(found)
            if done:  # run the remaining checks on the repaired metadata
                result.done += done
                found.close()
                found = _examine_metadata(patient, Findings())
        _check_contents(patient, found, result, mend)
    finally:
        found.close()
    return result


def _examine_metadata(patient: Patient, findings: Findings) -> Examined:
    patient.progress("Reading the metadata")
    directory = f"{patient.metadata_dir}/{METALOG}"
    return examine(patient.files, directory, SUFFIX_BYTES, patient.entropy.token(16), findings)


def _check_secrets(patient: Patient, findings: Findings) -> None:
    directory = patient.metadata_dir
    try:
        if load_node_key(patient.files, directory) is None:
            text = "it is missing: put it back from a backup, or this is a new node"
            findings.damage("node key", f"{directory}/{SECRET_NAME}", text)
    except (DataDirError, OSError) as error:
        findings.damage("node key", f"{directory}/{SECRET_NAME}", str(error))
    for name in patient.files.names(directory):
        path = f"{directory}/{name}"
        if not name.endswith("/") and name != PUBLIC_NAME and name != "lock":
            mode = patient.files.file_mode(path)
            if mode & 0o077:
                findings.damage("secret", path, f"others may read it (mode {mode:o}): chmod 600")


def _check_contents(patient: Patient, found: Examined, result: Examination, mend: bool) -> None:
    findings = result.findings
    blocks = BlockCheck(patient.files, patient.data_dirs, findings)
    blocks.check_markers(_remembered(found, findings))

    def tell(count: int) -> None:
        if count % 100 == 0:
            patient.progress(f"Looking at block files: {count}")

    look_again = blocks.walk(partial(_is_needed, found), patient.verify, tell)
    patient.progress("Checking the rows")
    owns = _ownership(found, findings)

    def place_of_block(block: BlockHash) -> Place:
        if not owns(block):
            return Place.ELSEWHERE
        if blocks.has(block):
            return Place.HERE
        return Place.CORRUPT if blocks.is_corrupt(block) else Place.MISSING

    now_us = patient.clock.now_us()
    checked = check_rows(found, place_of_block, now_us, findings)
    result.facts = {
        "storeId": found.manifest.store_id.hex(),
        "sequence": found.sequence,
        "segments": len(found.manifest.segments),
        "rows": dict(checked.rows),
        "blockFiles": blocks.counted,
        "verifiedBytes": blocks.verified_bytes,
        "newestStamp": checked.newest_stamp,
    }
    if mend:
        result.done += _mend_contents(found, blocks, checked, look_again, now_us)


def _mend_contents(
    found: Examined,
    blocks: BlockCheck,
    checked: Checked,
    look_again: Sequence[BlockHash],
    now_us: int,
) -> list[str]:
    """Queue missing, corrupt and unreferenced blocks for resync, and correct the counters."""
    try:
        done = blocks.set_aside()
    except OSError as error:
        raise StorageFailed(f"a corrupt block could not be set aside: {error}") from error
    queued = [
        block
        for block in dict.fromkeys([*checked.wanted, *look_again])
        if not _queued(found, block)
    ][: _REPAIR_ROWS_MAX // 2]
    rows = [row for block in queued for row in resync_rows(block, now_us)]
    if queued:
        done.append(f"{len(queued)} blocks were queued to be fetched, checked or removed")
    if checked.counters:
        done.append(f"the counters of {len(checked.counters)} buckets were put right")
    return [*done, *repair(found, [*rows, *checked.counters])]


def _queued(found: Examined, block: BlockHash) -> bool:
    try:
        return found.get(entry_key(block)) is not None
    except StorageFailed:
        return False


def _is_needed(found: Examined, block: BlockHash) -> bool:
    """Return whether a block is referenced or already queued for resync. Return True if that is
    unknown."""
    try:
        refs = found.with_prefix(block_refs_prefix(block))
        return live_count(refs) > 0 or found.get(entry_key(block)) is not None
    except StorageFailed:
        return True


def _state(found: Examined, name: str, findings: Findings) -> bytes | None:
    key = local_row(Table.NODE, name.encode())
    try:
        return found.get(key)
    except StorageFailed:
        findings.damage("node state", name, "it can't be read")
        return None


def _remembered(found: Examined, findings: Findings) -> dict[bytes, Remembered]:
    try:
        return decode_remembered(_state(found, "state/data_directories", findings))
    except (NodeError, ValueError, TypeError):
        findings.damage("node state", "data_directories", "it can't be read")
        return {}


def _ownership(found: Examined, findings: Findings) -> Callable[[BlockHash], bool]:
    """Return a predicate for whether the active layouts assign a block to this node.

    Without a layout, the node owns every block.
    """
    try:
        stored = found.get(LAYOUT_ROW)
        node = _state(found, "state/owner", findings)
        if not stored or not node:
            return lambda block: True
        lookup = Lookup(LayoutHistory.decode(stored), Consistency.CONSISTENT)
    except StorageFailed as error:
        findings.damage("node state", "cluster layout", f"it can't be read: {error.message}")
        return lambda block: True
    here = NodeId(node)
    return lambda block: not lookup.ready or lookup.holds(here, partition_of(block), data=True)


SOUND: Final = 0
TROUBLE: Final = 1
COULD_NOT_RUN: Final = 2
_SHOWN_MAX: Final = 100
"""Maximum number of findings to print. The report file contains more."""
_NICENESS: Final = 10


def doctor(context: Context) -> int:
    """Check the node, repair it if requested, and return the exit code."""
    line = ProgressLine()
    try:
        patient = _patient(context, line)
        report = context.values["report"]
        if report is not None and Path(report).exists():
            raise CommandFailed(f"{report} is there already: name a new file for the report")
        os.nice(_NICENESS)
        if not Path(patient.metadata_dir).is_dir():
            raise CommandFailed(f"{patient.metadata_dir} is not there: no node has run on it")
        with locked(patient.metadata_dir, to_write=context.values["repair"]):
            result = examine_node(patient, context.values["repair"])
        line.clear()
        if report is not None:
            _write_report(report, patient, result)
    except (CommandFailed, GarageLiteError, OSError) as error:
        line.clear()
        sys.stdout.flush()
        print_error(error.message if isinstance(error, GarageLiteError) else str(error))
        return COULD_NOT_RUN
    _print(result, context.values["repair"])
    return SOUND if result.findings.sound else TROUBLE


def _patient(context: Context, line: ProgressLine) -> Patient:
    metadata_dir, data_dirs = context.values["metadata_dir"], context.values["data_dir"]
    if metadata_dir is not None and data_dirs:
        several = len(data_dirs) > 1
        directories = [DataDirectory(path, 1 if several else None) for path in data_dirs]
    elif metadata_dir is not None or data_dirs:
        raise CommandFailed("--metadata-dir and --data-dir go together")
    else:
        config = context.config
        metadata_dir, directories = config.metadata_dir, list(config.data_dir)
    return Patient(
        LocalFiles(),
        SystemClock(),
        SystemEntropy(),
        metadata_dir,
        directories,
        verify=context.values["blocks"],
        progress=line.show,
    )


def _print(result: Examination, mended: bool) -> None:
    findings = result.findings
    for finding in [f for f in findings.told if f.gravity is Gravity.DAMAGE][:_SHOWN_MAX]:
        print(f"{finding.check}: {finding.where}: {finding.text}")
    for (check, gravity), count in sorted(findings.counts.items()):
        print(f"{gravity}: {check}: {count}")
    for done in result.done:
        print(f"done: {done}")
    rows = sum(result.facts["rows"].values())
    looked = f"{rows} rows and {result.facts['blockFiles']} block files"
    if findings.sound:
        print(f"Sound: {looked}.")
    elif mended:
        print(f"Looked at {looked}. Repaired what can be: start the node, it fetches the rest.")
    else:
        print(f"Looked at {looked}. Not sound; --repair mends what can be mended.")


def _write_report(path: str, patient: Patient, result: Examination) -> None:
    """Write the JSON report. It contains no secrets, but it names damaged buckets and objects."""
    findings = result.findings
    document: dict[str, Any] = {
        "version": __version__,
        "time": datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds"),
        "metadataDir": patient.metadata_dir,
        "dataDirs": [directory.path for directory in patient.data_dirs],
        "blocksVerified": patient.verify,
        "sound": findings.sound,
        "facts": result.facts,
        "counts": [
            {"check": check, "gravity": gravity, "count": count}
            for (check, gravity), count in sorted(findings.counts.items())
        ],
        "findings": [
            {"gravity": f.gravity.value, "check": f.check, "where": f.where, "text": f.text}
            for f in findings.told
        ],
        "done": result.done,
    }
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with os.fdopen(descriptor, "w") as file:
        json.dump(document, file, indent=2)
        file.write("\n")
