"""An offline check and repair of a stopped node's key, metadata and blocks.

This module knows where a node stores its files, and the checks themselves are in `core`. It prints
nothing: the `doctor` command and the appliance's console show the result.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.core.block.markers import DataDirectory, KnownDirectory, decode_remembered
from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.block.resync import entry_key, resync_rows
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.disk.block.doctor import BlockCheck
from garage_lite.core.disk.lsm.doctor import ExaminedStore, examine
from garage_lite.core.disk.lsm.repair import repair
from garage_lite.core.disk.pack.doctor import INDEX_CHECK, PackCheck
from garage_lite.core.errors import DataDirError, NodeError, StorageFailed
from garage_lite.core.findings import Findings
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.layout.takeover import is_alone
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, SECRET_NAME, load_node_key
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.quorum import Consistency
from garage_lite.core.store.keyring.key_file import load_cluster_keys
from garage_lite.core.store.keyring.records import stored_records
from garage_lite.core.table.doctor import BlockPresence, RowCheckResult, check_rows
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.text.plurals import format_count
from garage_lite.node import METALOG, foreign_metadata, refuse_unfinished_restore

_REPAIR_ROWS_MAX: Final = 200_000
"""Maximum number of rows that one repair writes. They are all held in memory."""
CLUSTER_KEY_CHECK: Final = "cluster key"
MANUAL_CHECKS: Final = frozenset({"node key", "secret", "data directory", "node state", "clock"})
"""The checks whose findings `--repair` does not fix."""
LOSSLESS_CHECKS: Final = frozenset({"counter", INDEX_CHECK})
"""The checks whose findings `--repair` fixes completely."""


@dataclass
class OfflineNode:
    """A stopped node's directories and the system interfaces used to access them."""

    files: Files
    clock: Clock
    entropy: Entropy
    metadata_dir: str
    data_dirs: Sequence[DataDirectory]
    verify: bool = False
    """Whether to read and verify every block."""
    progress: Callable[[str], None] = lambda text: None
    key_paths: Sequence[str] | None = None
    """The cluster key files, or None if the configuration is not known."""


@dataclass
class DoctorResult:
    """The findings of a check and the repairs that were made."""

    findings: Findings = field(default_factory=Findings)
    repairs: list[str] = field(default_factory=list)
    """A description of each repair that was made."""
    warnings: list[str] = field(default_factory=list)
    """Descriptions of what may be harmless, but may also mean that the last writes are lost."""
    facts: dict[str, Any] = field(default_factory=dict)
    has_other_copies: bool = False
    """Whether the layout keeps copies of all data on other nodes."""


def examine_node(offline_node: OfflineNode, with_repair: bool) -> DoctorResult:
    """Check the whole node, and repair it if `with_repair` is set.

    The caller must hold the lock on the metadata directory. Raises NodeError if the check could not
    run or the repair failed.
    """
    result = DoctorResult()
    refuse_unfinished_restore(offline_node.files, offline_node.metadata_dir)
    _check_modes(offline_node, result.findings)
    found = _examine_metadata(offline_node, result.findings)
    result.warnings = found.warnings
    try:
        if with_repair:
            done = repair(found)
            if done:  # run the remaining checks on the repaired metadata
                result.repairs += done
                found.close()
                found = _examine_metadata(offline_node, Findings())
        _check_contents(offline_node, found, result, with_repair)
    finally:
        found.close()
    return result


def _examine_metadata(offline_node: OfflineNode, findings: Findings) -> ExaminedStore:
    offline_node.progress("Reading the metadata")
    directory = f"{offline_node.metadata_dir}/{METALOG}"
    return examine(
        offline_node.files, directory, SUFFIX_BYTES, offline_node.entropy.token(16), findings
    )


def _check_key(
    offline_node: OfflineNode, found: ExaminedStore, findings: Findings
) -> NodeId | None:
    """Check that the node can start with its key. Return its id if it is a single node."""
    directory = offline_node.metadata_dir
    path = f"{directory}/{SECRET_NAME}"
    try:
        key = load_node_key(offline_node.files, directory)
    except (DataDirError, OSError) as error:
        findings.damage("node key", path, str(error))
        return None
    owner, row = (_state(found, name, Findings()) for name in ("state/owner", "cluster layout"))
    try:
        is_single = bool(owner and row and is_alone(LayoutHistory.decode(row), NodeId(owner)))
    except StorageFailed:  # `_ownership` reports it
        is_single = False
    if is_single and (key is None or key.node != owner):
        text = "the node key for this metadata is missing; a single node continues under a new id"
        findings.note("node key", path, text)
    elif key is None:
        text = "it is missing: restore it from a backup, or this node gets a new identity"
        findings.damage("node key", path, text)
    elif owner and owner != key.node:
        findings.damage("node key", path, foreign_metadata(directory, owner, key.node).message)
    return key.node if key is not None and is_single else None


def _check_cluster_keys(
    offline_node: OfflineNode, found: ExaminedStore, findings: Findings, has_other_copies: bool
) -> None:
    """Check that the key file is intact and has every key that objects were encrypted with."""
    files, default = offline_node.files, f"{offline_node.metadata_dir}/{CLUSTER_KEYS_NAME}"
    paths = offline_node.key_paths or [default]
    keys, problem = load_cluster_keys(files, paths)
    if problem:
        findings.damage(CLUSTER_KEY_CHECK, paths[0], problem)
    elif paths[0] != default and files.exists(paths[0]) and files.file_mode(paths[0]) & 0o077:
        findings.damage("secret", paths[0], "other users can read it: chmod 600")
    try:
        missing = [each.id for each in stored_records(found) if each.used and each.id not in keys]
    except StorageFailed:  # `check_rows` reports it
        return
    for key_id in missing:
        text = f"key {key_id} is missing, and encrypted objects can't be read without it"
        if offline_node.key_paths is None:
            findings.note(
                CLUSTER_KEY_CHECK, default, f"{text}; the configuration may name another file"
            )
        elif has_other_copies:
            findings.note(
                CLUSTER_KEY_CHECK, paths[0], f"{text}; the node will ask the others for it"
            )
        else:
            findings.damage(CLUSTER_KEY_CHECK, paths[0], text)


def _check_modes(offline_node: OfflineNode, findings: Findings) -> None:
    directory = offline_node.metadata_dir
    for name in offline_node.files.names(directory):
        path = f"{directory}/{name}"
        if not name.endswith("/") and name != PUBLIC_NAME and name != "lock":
            mode = offline_node.files.file_mode(path)
            if mode & 0o077:
                findings.damage(
                    "secret", path, f"other users can read it (mode {mode:o}): chmod 600"
                )


def _check_contents(
    offline_node: OfflineNode, found: ExaminedStore, result: DoctorResult, with_repair: bool
) -> None:
    findings = result.findings
    blocks = BlockCheck(offline_node.files, offline_node.data_dirs, findings)
    remembered = _remembered(found, findings)
    blocks.check_markers(remembered, _check_key(offline_node, found, findings))

    def report_progress(count: int) -> None:
        if count % 100 == 0:
            offline_node.progress(f"Checking block files: {count}")

    needed = partial(_is_needed, found)
    to_resync = blocks.walk(needed, offline_node.verify, report_progress)
    packs = PackCheck(found, offline_node.data_dirs, needed, findings)
    to_resync += packs.walk(
        offline_node.verify, lambda count: offline_node.progress(f"Checking packs: {count}")
    )
    if (blocks.counted or packs.counted) and not found.sequence and findings.sound:
        findings.damage("log", found.directory, "there are block files, but all rows are missing")
    offline_node.progress("Checking the rows")
    owns = _ownership(found, findings)
    result.has_other_copies = _has_other_copies(found)
    _check_cluster_keys(offline_node, found, findings, result.has_other_copies)

    def place_of_block(block: BlockHash) -> BlockPresence:
        if not owns(block):
            return BlockPresence.ELSEWHERE
        if packs.has(block) or blocks.has(block) or packs.find(block):
            return BlockPresence.HERE
        is_corrupt = packs.is_corrupt(block) or blocks.is_corrupt(block)
        return BlockPresence.CORRUPT if is_corrupt else BlockPresence.MISSING

    now_us = offline_node.clock.now_us()
    checked = check_rows(found, place_of_block, now_us, findings)
    result.facts = {
        "storeId": found.manifest.store_id.hex(),
        "sequence": found.sequence,
        "segments": len(found.manifest.sstables),
        "rows": dict(checked.rows),
        "blockFiles": blocks.counted + packs.counted,
        "packFiles": packs.files,
        "packedBlocks": packs.counted,
        "verifiedBytes": blocks.verified_bytes + packs.verified_bytes,
        "newestStamp": checked.newest_stamp,
    }
    if with_repair:
        offline_node.progress("Repairing")
        result.repairs += _repair_contents(found, blocks, packs, checked, to_resync, now_us)


def _repair_contents(
    found: ExaminedStore,
    blocks: BlockCheck,
    packs: PackCheck,
    checked: RowCheckResult,
    to_resync: Sequence[BlockHash],
    now_us: int,
) -> list[str]:
    """Queue missing, corrupt and unreferenced blocks for resync, and correct the pack index and
    the counters."""
    try:
        done = blocks.quarantine()
    except OSError as error:
        raise StorageFailed(f"a corrupt block could not be quarantined: {error}") from error
    queued = [
        block for block in dict.fromkeys([*checked.wanted, *to_resync]) if not _queued(found, block)
    ][: _REPAIR_ROWS_MAX // 2]
    rows = [row for block in queued for row in resync_rows(block, now_us)]
    if queued:
        done.append(
            f"{format_count(len(queued), 'block')} queued to be fetched, checked or removed"
        )
    if checked.counters:
        done.append(
            f"the counters of {format_count(len(checked.counters), 'bucket')} were corrected"
        )
    written = repair(found, [*rows, *checked.counters], packs.repair_rows())
    return [*done, *packs.describe_repair(), *written]


def _queued(found: ExaminedStore, block: BlockHash) -> bool:
    try:
        return found.get(entry_key(block)) is not None
    except StorageFailed:
        return False


def _is_needed(found: ExaminedStore, block: BlockHash) -> bool:
    """Return whether a block is referenced or already queued for resync. Return True if that is
    unknown."""
    try:
        refs = found.with_prefix(block_refs_prefix(block))
        return live_count(refs) > 0 or found.get(entry_key(block)) is not None
    except StorageFailed:
        return True


def _state(found: ExaminedStore, name: str, findings: Findings) -> bytes | None:
    key = local_row(Table.NODE, name.encode())
    try:
        return found.get(key)
    except StorageFailed:
        findings.damage("node state", name, "it can't be read")
        return None


def _remembered(found: ExaminedStore, findings: Findings) -> dict[bytes, KnownDirectory]:
    try:
        return decode_remembered(_state(found, "state/data_directories", findings))
    except (NodeError, ValueError, TypeError):
        findings.damage("node state", "data_directories", "it can't be read")
        return {}


def _has_other_copies(found: ExaminedStore) -> bool:
    try:
        stored = found.get(LAYOUT_ROW)
        current = LayoutHistory.decode(stored).current if stored else None
    except StorageFailed:
        return False  # `_ownership` has reported this
    return current is not None and current.ready and min(current.copies, current.data_copies) > 1


def _ownership(found: ExaminedStore, findings: Findings) -> Callable[[BlockHash], bool]:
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
