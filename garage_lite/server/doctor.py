"""An offline check and repair of a stopped node's key, metadata and blocks.

This module knows where a node stores its files, and the checks themselves are in `core`. It prints
nothing: the `doctor` command and the appliance's console show the result.

A repair never removes a block and never queues one for removal. The metadata may be damaged or
older than the blocks, so a missing reference proves nothing.

A replica may lack what another node also stores, or stored before a layout change. A wrong checksum
and a wrong counter are always damage. So is a block that this node stored and no longer has, or
that it found on no other node, until it is back or its objects are deleted.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import closing
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final, NamedTuple

from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.core.block.markers import (
    DataDirectory,
    KnownDirectory,
    decode_remembered,
    encode_remembered,
)
from garage_lite.core.block.refcount import block_refs_prefix, live_count
from garage_lite.core.block.resync import lost_key
from garage_lite.core.cluster.metadata_owner import foreign_metadata
from garage_lite.core.disk.block.doctor import CORRUPT_MAX, CopyCheck, DirectoryCheck
from garage_lite.core.disk.block.stopped import Presence, StoppedDirectories
from garage_lite.core.disk.block_files.doctor import FileCheck
from garage_lite.core.disk.high_water import forget_marks, older_metadata
from garage_lite.core.disk.losses import read_losses, record_loss
from garage_lite.core.disk.lsm.doctor import REDUNDANCY_CHECK, ExaminedStore, examine
from garage_lite.core.disk.lsm.repair import NewRows, repair
from garage_lite.core.disk.pack.doctor import INDEX_CHECK, PackCheck
from garage_lite.core.errors import DataDirError, NodeError, StorageFailed
from garage_lite.core.findings import Finding, Findings, Severity
from garage_lite.core.health.losses import (
    ACCEPTED_BLOCKS_STATE,
    AcceptedBlocks,
    Loss,
    LossKind,
    unaccepted,
    with_loss,
    without,
)
from garage_lite.core.ids import BlockHash, NodeId, partition_of
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.lookup import Lookup
from garage_lite.core.layout.takeover import is_alone
from garage_lite.core.lsm.manifest import FORMAT, Range
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.net.rpc.identity import SECRET_NAME, load_node_key
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.quorum import Consistency
from garage_lite.core.store.keyring.doctor import lost_records
from garage_lite.core.store.keyring.key_file import load_cluster_keys
from garage_lite.core.store.keyring.records import stored_records
from garage_lite.core.table.doctor import (
    DERIVED_CHECK,
    REFERENCE_CHECK,
    AddRows,
    BlockPresence,
    RowCheckResult,
    check_rows,
    tombstone_queue_rows,
)
from garage_lite.core.table.lost_ranges import describe_range, touches
from garage_lite.core.table.sound_data import SoundData
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.text.plurals import format_count
from garage_lite.node import METALOG, refuse_unfinished_restore
from garage_lite.server.volumes import SECRET_FILES

CLUSTER_KEY_CHECK: Final = "cluster key"
MANUAL_CHECKS: Final = frozenset({"node key", "secret", "data directory", "node state", "clock"})
"""The checks whose findings `--repair` does not fix."""
LOSSLESS_CHECKS: Final = frozenset({"counter", INDEX_CHECK, REFERENCE_CHECK, DERIVED_CHECK})
"""The checks whose findings `--repair` fixes completely."""
FILE_CHECKS: Final = frozenset({"manifest", "segment", "log", REDUNDANCY_CHECK})
"""The checks of the metadata's files. `DoctorResult.lost` says whether their findings cost rows."""
LAYOUT_CHECK: Final = "layout"
_DIRECTORIES_STATE: Final = "state/data_directories"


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
    lost: list[str] = field(default_factory=list)
    """Descriptions of the rows that this run found lost, and that can't be rebuilt."""
    unreadable: list[str] = field(default_factory=list)
    """The first objects that are listed, but that damage makes unreadable on this node."""
    unreadable_count: int = 0
    open_losses: Sequence[Loss] = ()
    """The recorded losses that the owner has not accepted yet."""

    @property
    def damaged_checks(self) -> set[str]:
        return {check for check, kind in self.findings.counts if kind == Severity.DAMAGE.value}

    @property
    def has_lost_data(self) -> bool:
        """Whether something is missing that only another node or a backup can supply."""
        harmless = MANUAL_CHECKS | LOSSLESS_CHECKS | FILE_CHECKS | {CLUSTER_KEY_CHECK, LAYOUT_CHECK}
        return bool(self.lost or self.damaged_checks - harmless)


def examine_node(offline_node: OfflineNode, with_repair: bool) -> DoctorResult:
    """Check the whole node, and repair it if `with_repair` is set.

    The caller must hold the lock on the metadata directory. Raises NodeError if the check could not
    run or the repair failed.
    """
    result = DoctorResult()
    refuse_unfinished_restore(offline_node.files, offline_node.metadata_dir)
    _check_modes(offline_node, result.findings)
    new_id = offline_node.entropy.token(16)
    with closing(_examine_metadata(offline_node, new_id, result.findings)) as found:
        paths = [each.path for each in offline_node.data_dirs]
        node, _ = _check_key(offline_node, found, Findings())
        directories = StoppedDirectories(offline_node.files, paths, found.get, node)
        used = [each for each in offline_node.data_dirs if each.path in directories.to_read]
        marked = [each.path for each in used if not each.read_only]
        result.warnings = [*found.warnings, *_older_metadata(offline_node, found, marked)]
        check = partial(_check_contents, offline_node, directories, result, found.lost_ranges())
        if with_repair:
            if directories.missing and (found.losses or found.manifest.damage):
                raise DataDirError(
                    f"nothing was repaired: the blocks in {directories.missing[0]} are needed to"
                    " rebuild the metadata. Mount its disk. If that is gone for good, remove it"
                    " from data_dir"
                )
            done = repair(found, check)
            result.repairs += done
            if found.losses and found.manifest.store_id == new_id:
                _forget_old_store(offline_node, marked)
        else:
            check(found, None)
    losses = read_losses(offline_node.files, offline_node.metadata_dir)
    result.open_losses = without(losses, {LossKind.REPAIRED})
    return result


def _examine_metadata(
    offline_node: OfflineNode, new_id: bytes, findings: Findings
) -> ExaminedStore:
    offline_node.progress("Reading the metadata")
    directory = f"{offline_node.metadata_dir}/{METALOG}"
    return examine(offline_node.files, directory, SUFFIX_BYTES, new_id, findings)


def _forget_old_store(offline_node: OfflineNode, paths: Sequence[str]) -> None:
    """Remove the marks, which would take a store with a rebuilt manifest for another one."""
    try:
        forget_marks(offline_node.files, [offline_node.metadata_dir, *paths])
    except OSError as error:
        raise StorageFailed(
            f"the metadata is repaired, but a position file can't be removed: {error}"
        ) from error


def _older_metadata(
    offline_node: OfflineNode, found: ExaminedStore, paths: Sequence[str]
) -> list[str]:
    """Return why the node has run with newer metadata, if it has and no damage explains that."""
    if found.losses or found.manifest.damage:
        return []
    position = (found.manifest.store_id, found.sequence)
    reason = older_metadata(offline_node.files, offline_node.metadata_dir, paths, position)
    return [reason] if reason else []


def _check_key(
    offline_node: OfflineNode, found: ExaminedStore, findings: Findings
) -> tuple[NodeId | None, bool]:
    """Check that the node can start with its key. Return its id, and whether it is alone."""
    directory = offline_node.metadata_dir
    path = f"{directory}/{SECRET_NAME}"
    try:
        key = load_node_key(offline_node.files, directory)
    except (DataDirError, OSError) as error:
        findings.damage("node key", path, str(error))
        return None, False
    owner, row = (_state(found, name, Findings()) for name in ("state/owner", "cluster layout"))
    try:
        is_single = bool(owner and row and is_alone(LayoutHistory.decode(row), NodeId(owner)))
    except StorageFailed:  # `_layout` reports it
        is_single = False
    if is_single and (key is None or key.node != owner):
        text = "the node key for this metadata is missing; a single node continues under a new id"
        findings.note("node key", path, text)
    elif key is None:
        text = "it is missing: restore it from a backup, or this node gets a new identity"
        findings.damage("node key", path, text)
    elif owner and owner != key.node:
        findings.damage("node key", path, foreign_metadata(directory, owner, key.node).message)
    return None if key is None else key.node, is_single


def _check_cluster_keys(
    offline_node: OfflineNode, found: ExaminedStore, findings: Findings, has_other_copies: bool
) -> None:
    """Check that the key file is intact and has every key that objects were encrypted with."""
    files, default = offline_node.files, f"{offline_node.metadata_dir}/{CLUSTER_KEYS_NAME}"
    paths = offline_node.key_paths or [default]
    keys, problem = load_cluster_keys(files, paths)
    if problem:
        findings.damage(CLUSTER_KEY_CHECK, paths[0], problem)
    elif paths[0] != default:
        _note_mode(files, paths[0], findings)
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
    for name in SECRET_FILES:
        _note_mode(offline_node.files, f"{offline_node.metadata_dir}/{name}", findings)


def _note_mode(files: Files, path: str, findings: Findings) -> None:
    if files.exists(path) and (mode := files.file_mode(path)) & 0o077:
        text = f"other users can read it (mode {mode:o}); a start makes it private where possible"
        findings.note("secret", path, text)


class _BlockChecks(NamedTuple):
    packs: PackCheck
    files: FileCheck

    @property
    def all(self) -> tuple[CopyCheck, ...]:
        return self.packs, self.files


def _check_contents(
    offline_node: OfflineNode,
    directories: StoppedDirectories,
    result: DoctorResult,
    lost_ranges: Sequence[Range],
    found: ExaminedStore,
    new: NewRows | None,
) -> None:
    """Check the blocks and the rows. With `new`, repair them and record what is lost."""
    findings = result.findings
    add: AddRows = (lambda rows: None) if new is None else new.add
    _check_directories(offline_node, directories, found, findings, add)
    blocks = _check_blocks(offline_node, directories, found, findings)
    offline_node.progress("Checking the rows")
    history = _layout(found, findings)
    owner = _state(found, "state/owner", findings)
    lookup = None
    has_peers = False
    if history is not None:
        lookup = Lookup(history, Consistency.CONSISTENT)
        has_peers = len(lookup.nodes) > 1
        result.has_other_copies = min(history.current.copies, history.current.data_copies) > 1
    _check_cluster_keys(offline_node, found, findings, result.has_other_copies)
    may_have_lost_rows = bool(found.losses or found.manifest.damage)
    if may_have_lost_rows and not has_peers:
        _rebuild_key_records(found, findings, add)

    open_loss = unaccepted(read_losses(offline_node.files, offline_node.metadata_dir))
    duties = _Duties(lookup, owner, has_loss=may_have_lost_rows or open_loss is not None)
    locator = _BlockLocator(found, blocks, duties, lacks_disk=bool(directories.missing))
    now_us = offline_node.clock.now_us()
    checked = check_rows(
        found,
        locator.presence,
        now_us,
        findings,
        add,
        has_peers=has_peers,
        may_lag=duties.may_lag,
        sound=None if found.gaps else SoundData(duties.should_store, locator.has),
    )
    if history is None and _touch_table(lost_ranges, Table.NODE):
        text = "the cluster layout is lost, so a node without peers needs its role again"
        findings.damage(LAYOUT_CHECK, found.directory, text)
    result.lost = _describe_losses(found, lost_ranges, checked)
    result.unreadable = checked.unreadable
    result.unreadable_count = checked.unreadable_count
    result.facts = _facts(found, blocks, checked)
    if new is None:
        return

    offline_node.progress("Repairing")
    result.repairs += [f"{what}: {count}" for what, count in checked.corrected.items()]
    if found.lost and _touch_table(lost_ranges, Table.TOMBSTONE):
        new.add(tombstone_queue_rows(found, now_us))
    result.repairs += _repair_blocks(blocks, new)
    # This node cannot rebuild the references of objects whose rows are on other nodes.
    new.replace_all_lost = not (result.lost or has_peers)
    new.flush()
    _record_loss(offline_node, found, result, is_rebuilt=new.replace_all_lost)


def _touch_table(ranges: Sequence[Range], table: Table) -> bool:
    return any(touches(*each, table) for each in ranges)


def _rebuild_key_records(found: ExaminedStore, findings: Findings, add: AddRows) -> None:
    """Report the lost records of cluster keys, and pass their replacements to `add`."""
    for key_id, record in lost_records(found).items():
        findings.damage(DERIVED_CHECK, f"cluster key {key_id}", "its record is lost")
        add([record])


def _repair_blocks(blocks: _BlockChecks, new: NewRows) -> list[str]:
    """Correct the index of the packs, quarantine corrupt block files, and say what was done."""
    for row in blocks.packs.repair_rows():
        new.add([row])
        new.format = FORMAT
    return [*blocks.packs.describe_repair(), *blocks.files.quarantine()]


def _facts(found: ExaminedStore, blocks: _BlockChecks, checked: RowCheckResult) -> dict[str, Any]:
    return {
        "storeId": found.manifest.store_id.hex(),
        "sequence": found.sequence,
        "segments": len(found.manifest.sstables),
        "rows": dict(checked.rows),
        "blockFiles": sum(each.counted for each in blocks.all),
        "packFiles": blocks.packs.files,
        "packedBlocks": blocks.packs.counted,
        "verifiedBytes": sum(each.verified_bytes for each in blocks.all),
        "newestStamp": checked.newest_stamp,
    }


class _Duties(NamedTuple):
    """What the layout requires of this node, and what it may lack because it is only behind."""

    lookup: Lookup | None
    node: bytes | None
    """Each of these two is None if the metadata does not have it."""
    has_loss: bool
    """A loss may explain whatever is absent, so that nothing counts as behind."""

    def should_store(self, block: BlockHash) -> bool:
        """Return whether the node is a replica of a block. If that is unknown, it counts as one."""
        if self.lookup is None or not self.node:
            return True
        return self.lookup.holds(NodeId(self.node), partition_of(block), data=True)

    def may_lag(self, partition: int, data: bool) -> bool:
        """Return whether another node stores a partition's rows or data in any active version."""
        if self.has_loss or self.lookup is None or self.node is None:
            return False
        others = (node for node in self.lookup.nodes if node != self.node)
        return any(self.lookup.holds(node, partition, data=data) for node in others)

    def may_arrive(self, block: BlockHash) -> bool:
        """Return whether another node may still send a block.

        Blocks keep moving after a layout change has ended, so former replicas count too.
        """
        if self.has_loss or self.lookup is None or self.node is None:
            return False
        sources = self.lookup.block_readers(partition_of(block), lambda _: 0.0)
        return any(node != self.node for node in sources)


class _BlockLocator:
    """Tells the check of the rows where each block is that they refer to."""

    def __init__(
        self,
        store: ExaminedStore,
        blocks: _BlockChecks,
        duties: _Duties,
        *,
        lacks_disk: bool,
    ) -> None:
        self._store = store
        self._checks, self._packs = blocks.all, blocks.packs
        self._duties = duties
        self._lacks_disk = lacks_disk
        accepted = _state(store, f"state/{ACCEPTED_BLOCKS_STATE}", Findings())
        self._accepted = AcceptedBlocks(accepted or b"")

    def has(self, block: BlockHash) -> bool:
        return any(each.has(block) for each in self._checks)

    def presence(self, block: BlockHash) -> BlockPresence:
        """Return where a block is. No block counts as lost while it may be on a missing disk."""
        if not self._duties.should_store(block):
            return BlockPresence.ELSEWHERE
        presence = self._on_connected_disks(block)
        if self._lacks_disk and presence is not BlockPresence.CORRUPT:
            return BlockPresence.HERE
        return presence

    def _on_connected_disks(self, block: BlockHash) -> BlockPresence:
        packs = self._packs
        if self.has(block) or packs.find(block, may_lag=self._duties.may_arrive(block)):
            return BlockPresence.HERE
        if any(each.is_corrupt(block) for each in self._checks):
            return BlockPresence.CORRUPT
        if (
            packs.is_indexed(block)
            or block in self._accepted
            or _is_marked_lost(self._store, block)
        ):
            return BlockPresence.GONE
        return BlockPresence.AWAITED if self._duties.may_arrive(block) else BlockPresence.MISSING


def _is_marked_lost(found: ExaminedStore, block: BlockHash) -> bool:
    try:
        return found.get(lost_key(block)) is not None
    except StorageFailed:  # The check of the files reports it, and then nothing counts as behind.
        return False


def _check_directories(
    offline_node: OfflineNode,
    directories: StoppedDirectories,
    found: ExaminedStore,
    findings: Findings,
    add: AddRows,
) -> None:
    skipped = directories.paths(Presence.EMPTIED, Presence.REPLACED)
    check = DirectoryCheck(offline_node.files, offline_node.data_dirs, findings, skipped)
    remembered = _remembered(found, findings)
    node, is_single = _check_key(offline_node, found, findings)
    if node is not None and found.losses:
        own = check.own_directories(node)
        if not own.keys() <= remembered.keys():
            findings.damage(DERIVED_CHECK, found.directory, "the list of data directories is lost")
            remembered |= own
            add([(_state_row(_DIRECTORIES_STATE), encode_remembered(remembered))])
    check.check_markers(remembered, node if is_single else None, directories.emptied_ids)
    for path in directories.missing:
        text = "its blocks were not checked, and no block is taken for lost while it is missing"
        findings.damage("data directory", path, text)
    check.check_temporary()


def _check_blocks(
    offline_node: OfflineNode,
    directories: StoppedDirectories,
    found: ExaminedStore,
    findings: Findings,
) -> _BlockChecks:
    def report_progress(count: int) -> None:
        if count % 100 == 0:
            offline_node.progress(f"Checking block files: {count}")

    used = [each for each in offline_node.data_dirs if each.path in directories.to_read]
    files = FileCheck(offline_node.files, used, findings)
    files.walk(offline_node.verify, report_progress)
    packs = PackCheck(found, used, partial(_is_referenced, found), findings)
    packs.walk(offline_node.verify, lambda count: offline_node.progress(f"Checking packs: {count}"))
    blocks = _BlockChecks(packs, files)
    if any(each.counted for each in blocks.all) and not found.sequence and findings.sound:
        findings.damage("row", found.directory, "there are block files, but all rows are missing")
    if any(each.unusable >= CORRUPT_MAX for each in blocks.all):
        text = f"one run handles {CORRUPT_MAX} unusable blocks: repeat the repair for the others"
        findings.damage("block file", offline_node.data_dirs[0].path, text)
    return blocks


def _describe_losses(
    found: ExaminedStore, lost_ranges: Sequence[Range], checked: RowCheckResult
) -> list[str]:
    """Describe what the damage to the metadata's files has cost, once all else is rebuilt."""
    lines = [*found.damage, *found.possible_losses]
    if found.lost:
        ranges = [line for r in lost_ranges for line in describe_range(*r, checked.bucket_name)]
        lines += dict.fromkeys(ranges)
    if found.losses and checked.vanished_count:
        lines.insert(0, f"{format_count(checked.vanished_count, 'object')} no longer listed")
    if found.losses and checked.unreadable_count:
        lines.insert(0, f"{format_count(checked.unreadable_count, 'object')} listed but unreadable")
    return lines


def _record_loss(
    offline_node: OfflineNode, found: ExaminedStore, result: DoctorResult, *, is_rebuilt: bool
) -> None:
    """Leave the outcome for the running node to report, before the repair takes effect."""
    files, directory = offline_node.files, offline_node.metadata_dir
    now_ms = offline_node.clock.now_ms()
    # Stored metadata may have had a repair that rebuilt no references and recorded no loss.
    was_repaired = bool(found.manifest.damage) or REFERENCE_CHECK in result.damaged_checks
    if (found.losses and not is_rebuilt) or (was_repaired and result.unreadable):
        details = (*result.lost, *found.manifest.damage, *found.losses)
        names, count = tuple(result.unreadable), result.unreadable_count
        loss = Loss(LossKind.ROWS_LOST, now_ms, details, names, count)
    elif damaged := [each for each in result.findings.reported if _is_file_damage(each)]:
        loss = Loss(LossKind.REPAIRED, now_ms, tuple(f"{f.where}: {f.text}" for f in damaged))
    else:
        return
    before, ended = read_losses(files, directory, now_ms), {LossKind.DAMAGED_METADATA}
    if with_loss(without(before, ended), loss) != before:
        record_loss(files, directory, loss, ended)


def _is_file_damage(finding: Finding) -> bool:
    return finding.severity is Severity.DAMAGE and finding.check in FILE_CHECKS


def _is_referenced(found: ExaminedStore, block: BlockHash) -> bool:
    """Return whether a block has a live reference, or True if that is unknown."""
    try:
        return live_count(found.with_prefix(block_refs_prefix(block))) > 0
    except StorageFailed:
        return True


def _state_row(name: str) -> bytes:
    return local_row(Table.NODE, name.encode())


def _state(found: ExaminedStore, name: str, findings: Findings) -> bytes | None:
    try:
        return found.get(_state_row(name))
    except StorageFailed:
        findings.note("node state", name, "it is in a damaged segment")
        return None


def _remembered(found: ExaminedStore, findings: Findings) -> dict[bytes, KnownDirectory]:
    try:
        return decode_remembered(_state(found, _DIRECTORIES_STATE, findings))
    except NodeError, ValueError, TypeError:
        findings.damage("node state", "data_directories", "it can't be read")
        return {}


def _layout(found: ExaminedStore, findings: Findings) -> LayoutHistory | None:
    """Return the layout, or None if none was applied or it is lost."""
    stored = _state(found, "cluster layout", findings)
    try:
        history = LayoutHistory.decode(stored) if stored else None
    except StorageFailed as error:
        findings.damage("node state", "cluster layout", f"it can't be read: {error.message}")
        return None
    return history if history is not None and history.current.ready else None
