"""What a backup reads from, and the source for a single node.

A single node is read from metadata files that no longer change. For a running node they are a
snapshot (`running.py`). For a stopped node they are the metadata store itself. The files are
checked in full first, so that damage is never taken for a good backup.
"""

from __future__ import annotations

import contextlib
import struct
from collections.abc import (
    AsyncIterator,
    Awaitable,
    Callable,
    Collection,
    Iterable,
    Iterator,
    Sequence,
)
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple, Protocol

from garage_lite import __version__
from garage_lite.config import Config
from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.markers import MARKER_NAME, DataDirectory
from garage_lite.core.block.pack_format import ID_BYTES as PACK_ID_BYTES
from garage_lite.core.block.pack_index import decode_location, location_row
from garage_lite.core.block.read_ahead import LocationReadAhead
from garage_lite.core.block.resync import NOT_LOOKED_UP
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.cluster.table.node_state import state_row
from garage_lite.core.disk.block.directories import open_directories
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.disk.fs.causes import describe
from garage_lite.core.disk.high_water import is_snapshot, older_metadata, ran_last
from garage_lite.core.disk.losses import read_losses, record_loss
from garage_lite.core.disk.lsm.doctor import REDUNDANCY_CHECK, ExaminedStore, Thoroughness, examine
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.disk.moved_metadata import refuse_moved_metadata
from garage_lite.core.errors import DamagedRow, StorageFailed
from garage_lite.core.findings import Findings, Severity
from garage_lite.core.health.backups import IS_TRIAL, BackupRecord, GoodBackup
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.ids import BlockHash, NodeId
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.limits import (
    BACKUP_SNAPSHOT_CACHE_BYTES,
    KIB,
    LOG_FILE_BYTES,
    ROWS_RESPONSE_BYTES_MAX,
)
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.changes.record import PREFIX
from garage_lite.core.model.mass_changes import Hold
from garage_lite.core.model.rowkeys import Table, after_prefix, bucket_of, catalog_row
from garage_lite.core.model.settings import Setting
from garage_lite.core.net.rpc.identity import NodeKey, load_node_key
from garage_lite.core.store.keyring.records import KeyRecord, stored_records
from garage_lite.core.store.mass_changes import open_changes
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.text.message import said, with_code
from garage_lite.node import METALOG, refuse_unfinished_restore
from garage_lite.services.backup.history import (
    UNREADABLE_ADVICE,
    NodeHistory,
    Saved,
    ancestry_of,
    own_losses,
)
from garage_lite.services.backup.host import Host, InThread, is_trial_restore, threads
from garage_lite.services.backup.left_out import BucketChanges, choose, listed, own_buckets
from garage_lite.services.backup.location import Ancestry, Claimant, Seen
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.root import Owner
from garage_lite.services.backup.sources.cluster_keys import collect_keys
from garage_lite.services.backup.sources.mounts import (
    known_mounts,
    known_roots,
    remember_mount,
    remember_root,
)
from garage_lite.services.backup.sources.settings import collect
from garage_lite.services.backup.sources.snapshot import NO_LAYOUT
lazy from garage_lite.core.disk.block.stopped import Presence, StoppedDirectories
lazy from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
lazy from garage_lite.core.table.doctor import REFERENCE_CHECK, BlockPresence, check_rows

PAGE_ROWS: Final = 1024
BATCH_BLOCKS: Final = 16
PARALLEL_BLOCKS_MAX: Final = 4
"""How many batches of blocks are read at once."""
PROBLEMS_MAX: Final = 100
CATALOG: Final = catalog_row(Table.BUCKET, b""), catalog_row(Table.OBJECT, b"")
"""The start and the end of the catalog's keys."""
AFTER_ALL_BLOCKS: Final = b"\xff" * 64
"""It is greater than the position of any block."""
_POSITION: Final = struct.Struct(f">{PACK_ID_BYTES}sQI")

StoredRow = tuple[bytes, bytes]
Note = Callable[[Callable[[BackupRecord], BackupRecord]], Awaitable[None]]
"""Applies a change to the node's record of its backups."""
RecordLoss = Callable[[Loss], Awaitable[None]]


class Page(NamedTuple):
    rows: list[StoredRow]
    resume: bytes | None
    """The start of the next page, or None after the last."""


class Origin(NamedTuple):
    """What a generation records about its source, besides the rows."""

    made_ms: int
    hostname: str
    version: str
    run: int
    settings: dict[str, Any]
    history: dict[str, Any]
    problems: list[str]


class BackupSource(Protocol):
    """A node or a cluster that is being backed up. Every method may raise GarageLiteError.

    If `claimant.members` is empty, the rows and blocks are those of the moment of `begin`.
    """

    @property
    def claimant(self) -> Claimant: ...

    async def left_out(
        self, address: str, last: Collection[bytes], changes: BucketChanges
    ) -> dict[bytes, str]:
        """Return the names of the buckets that a run leaves out, by id. `changes` apply to the
        choice of the destination's schedule, or else to `last`."""
        ...

    async def compare(self, address: str, saved: Saved) -> bool:
        """Return whether the backup is ahead of the node. The node then has an unaccepted loss.

        It also has one, and this raises, if the backup has buckets that its restore left empty.
        """
        ...

    async def begin(self, address: str, mount: str | None) -> None:
        """Start a run. `mount` is the mount point that the destination is under, for a folder."""
        ...

    async def rows(self, start: bytes, end: bytes) -> Page:
        """Return the first rows of a range, as they are stored. For a cluster, the range must be in
        the catalog, in a local table, or in one partition of a table."""
        ...

    async def current(self, name: bytes) -> list[StoredRow]:
        """Return the newest versions of an `object_prefix`, with the current one's inline data,
        which an overwrite deletes at once. Only a cluster needs this."""
        ...

    async def positions(self, blocks: Sequence[BlockHash]) -> list[bytes]:
        """Return for each block a value by which blocks sort as they lie on the node's disks."""
        ...

    async def blocks(self, blocks: Sequence[BlockHash]) -> list[StoredBlock | None]:
        """Return up to BATCH_BLOCKS verified blocks, with None for each that has no good copy."""
        ...

    async def release(self, position: bytes) -> None:
        """Let the node delete blocks again. From now on, the run reads only blocks that it has
        passed to `positions`, and none that lies before `position`. A run that starts again calls
        `positions` again, and fails if a block has been deleted meanwhile."""
        ...

    async def origin(self) -> Origin:
        """Call this after the last rows, so that it has the cluster keys of all of them."""
        ...

    async def committed(self, address: str, seen: Seen) -> None:
        """Record the root that is now durable, so that its rollback is noticed."""
        ...

    async def succeeded(self, backup: GoodBackup) -> None:
        """Record that a complete generation is durable."""
        ...


def is_single_node(history: LayoutHistory, key: NodeKey) -> bool:
    """Return whether this node alone stores all data."""
    return history.storage_nodes() == (key.node,)


def claimant_of(
    host: Host,
    config: Config,
    key: NodeKey,
    store_id: bytes,
    ancestry: Ancestry,
    members: Sequence[NodeId] = (),
) -> Claimant:
    """This blocks. Raises BackupFailed for a node that must write no backup."""
    if is_trial_restore(host, config):
        raise BackupFailed(IS_TRIAL)
    return Claimant(
        Owner(key.node.hex(), store_id.hex()),
        [config.metadata_dir, *(each.path for each in config.data_dir)],
        known_mounts(host, config.metadata_dir),
        tuple(member.hex() for member in members),
        known_roots(host, config.metadata_dir),
        ancestry=ancestry,
    )


def position_of(get: Callable[[bytes], bytes | None], block: BlockHash) -> bytes:
    """Return a block's place in the packs of the node whose rows `get` reads, or nothing."""
    try:
        value = get(location_row(block))
        location = decode_location(value) if value else None
    except StorageFailed:  # The read of the block reports it.
        return b""
    return _POSITION.pack(location.pack, location.offset, location.length) if location else b""


def stored_size_in(position: bytes) -> int | None:
    """Return a block's size after compression, if its position tells. Only a pack's does."""
    return _POSITION.unpack(position)[2] if len(position) == _POSITION.size else None


def stored_layout(rows: ExaminedStore) -> LayoutHistory | None:
    row = rows.get(LAYOUT_ROW)
    return LayoutHistory.decode(row) if row else None


def table_rows(rows: ExaminedStore, table: Table) -> Iterator[StoredRow]:
    prefix = bytes((table,))
    return _rows_between(rows, prefix, after_prefix(prefix))


def _rows_between(rows: ExaminedStore, start: bytes, end: bytes) -> Iterator[StoredRow]:
    for keys, values in rows.scan(start, end):
        yield from zip(keys, values, strict=True)


class Metadata:
    """A checked metadata directory that does not change. Every method blocks."""

    def __init__(
        self, host: Host, directory: str, stack: contextlib.ExitStack, is_sound: bool = False
    ) -> None:
        """`is_sound` says that the node has just verified the SSTables, and found no damage."""
        self._host = host
        findings = Findings()
        new_id, cached = host.entropy.token(16), BACKUP_SNAPSHOT_CACHE_BYTES
        check = Thoroughness.FOOTERS if is_sound else Thoroughness.CHECKSUMS
        self.rows = examine(host.files, directory, SUFFIX_BYTES, new_id, findings, cached, check)
        stack.callback(self.rows.close)
        self.damage = [
            said(
                t"The node's metadata is damaged: {each.where.rpartition('/')[2]}:"
                t" {each.text:message}"
            )
            for each in findings.reported
            if each.severity is Severity.DAMAGE and each.check != REDUNDANCY_CHECK
        ][:PROBLEMS_MAX]
        self._open_scan: dict[tuple[bytes, bytes], Iterator[StoredRow]] = {}
        """The scan that the last page left off, by its remaining range."""

    def page(self, start: bytes, end: bytes) -> Page:
        scan = self._open_scan.pop((start, end), None) or _rows_between(self.rows, start, end)
        rows, size = [], 0
        for row in scan:
            rows.append(row)
            size += len(row[0]) + len(row[1])
            if len(rows) == PAGE_ROWS or size >= ROWS_RESPONSE_BYTES_MAX:
                resume = row[0] + b"\x00"
                self._open_scan = {(resume, end): scan}
                return Page(rows, resume)
        return Page(rows, None)

    def key_records(self) -> list[KeyRecord]:
        try:
            return stored_records(self.rows)
        except DamagedRow:  # `damage` reports it
            return []

    def unsound_objects(self) -> list[str]:
        """Describe the first objects whose rows are incomplete, for a backup of format 1. It
        lacks a block without a reference, although its object needs it."""
        found = self._check("object", REFERENCE_CHECK)
        problems: list[str] = [
            with_code(said(t"Incomplete object: {name} ({text})"), "backup.incomplete_object")
            for name, text in found.items()
        ]
        if found and self._check(REFERENCE_CHECK):
            problems.append(
                "To rebuild what can be derived, stop the node and run"
                " `garage-lite doctor --repair`"
            )
        return problems and [*problems, UNREADABLE_ADVICE]

    def _check(self, *checks: str) -> dict[str, str]:
        findings = Findings()
        check_rows(self.rows, lambda _: BlockPresence.HERE, self._host.clock.now_us(), findings)
        found = {each.where: each.text for each in findings.reported if each.check in checks}
        return dict(list(found.items())[:PROBLEMS_MAX])


@dataclass(frozen=True, slots=True)
class NodeParts:
    """The parts of a node that a backup reads, whether it runs or not."""

    host: Host
    config: Config
    key: NodeKey
    hostname: str
    console_directory: str
    history: NodeHistory
    record_loss: RecordLoss
    note: Note | None = None
    mark_keys_saved: Callable[[frozenset[str]], Awaitable[None]] | None = None
    """Receives the ids of the cluster keys in a complete backup."""
    buckets: Callable[[], Iterable[Bucket]] = tuple


class LocalSource:
    """What the sources in this process have in common. See `BackupSource`."""

    def __init__(self, parts: NodeParts, claimant: Claimant, run: InThread) -> None:
        """`run` must use a single thread."""
        self.claimant = claimant
        self._parts, self._run = parts, run
        self._made_ms = self._run_number = 0
        self._settings: dict[str, Any] = {}
        self._key_ids: frozenset[str] = frozenset()

    async def left_out(
        self, address: str, last: Collection[bytes], changes: BucketChanges
    ) -> dict[bytes, str]:
        scheduled = self._parts.history.left_out(address)
        before = last if scheduled is None else scheduled
        return self._choose(before, changes)

    def _choose(self, before: Collection[bytes], changes: BucketChanges) -> dict[bytes, str]:
        buckets = own_buckets(self._parts.buckets()) if before or any(changes) else []
        return choose(buckets, before, changes)

    async def compare(self, address: str, saved: Saved) -> bool:
        empty = self._choose(self._parts.history.unrestored(saved), BucketChanges())
        if not empty and not self._parts.history.is_behind(address, saved):
            return False
        # Accepting the loss must cover this backup, also if the clock is behind.
        at_ms = max(saved.made_ms, self._parts.host.clock.now_ms())
        detail = f"{address} holds a newer backup of this node, or of another copy of it"
        if empty:
            detail = f"{address} may hold buckets that the restore left empty: {listed(empty)}"
        await self._parts.record_loss(
            Loss(LossKind.OLDER_METADATA, at_ms, (detail,), is_final=True)
        )
        if empty:  # Even an incomplete generation would hide their files from `restore-files`.
            raise BackupFailed(
                f"{detail}. It was left unchanged. Get their files with `garage-lite backup"
                " restore-files`, then run `garage-lite loss accept --yes`."
            )
        return True

    async def begin(self, address: str, mount: str | None) -> None:
        parts = self._parts
        if mount is not None:
            await self._run(remember_mount, parts.host, parts.config.metadata_dir, address, mount)
        made_ms = self._made_ms = parts.host.clock.now_ms()
        if parts.note is not None:
            await parts.note(lambda record: record.begun(address, made_ms))
        self._run_number = parts.history.run_of(address)
        with _explaining_errors():
            self._settings = await self._run(
                collect, parts.host, parts.config, parts.key, parts.console_directory
            )

    def _origin(self, history: dict[str, Any], problems: list[str]) -> Origin:
        made_ms, hostname, run = self._made_ms, self._parts.hostname, self._run_number
        return Origin(made_ms, hostname, __version__, run, self._settings, history, problems)

    async def release(self, position: bytes) -> None:
        """Only a running single node holds blocks."""

    async def committed(self, address: str, seen: Seen) -> None:
        host, directory = self._parts.host, self._parts.config.metadata_dir
        await self._run(remember_root, host, directory, address, seen)

    async def succeeded(self, backup: GoodBackup) -> None:
        if self._parts.note is not None:
            await self._parts.note(lambda record: record.succeeded(backup))
        if self._parts.mark_keys_saved is not None:
            await self._parts.mark_keys_saved(self._key_ids)


class SnapshotSource(LocalSource):
    """A single node at one moment."""

    def __init__(
        self,
        parts: NodeParts,
        claimant: Claimant,
        run: InThread,
        open_metadata: Callable[[], Awaitable[Metadata]],
        read_blocks: Callable[[Sequence[BlockHash]], Awaitable[list[StoredBlock | None]]],
    ) -> None:
        super().__init__(parts, claimant, run)
        self._open_metadata, self._read_blocks = open_metadata, read_blocks
        self._begun: tuple[Metadata, Origin] | None = None

    @property
    def _state(self) -> tuple[Metadata, Origin]:
        if self._begun is None:
            raise BackupFailed("The backup has not begun.")
        return self._begun

    async def rows(self, start: bytes, end: bytes) -> Page:
        with _explaining_errors():
            return await self._run(self._state[0].page, start, end)

    async def current(self, name: bytes) -> list[StoredRow]:
        return []

    async def positions(self, blocks: Sequence[BlockHash]) -> list[bytes]:
        get = self._state[0].rows.get
        return await self._run(lambda: [position_of(get, block) for block in blocks])

    async def origin(self) -> Origin:
        return self._state[1]

    async def begin(self, address: str, mount: str | None) -> None:
        await super().begin(address, mount)
        parts = self._parts
        with _explaining_errors():
            metadata = await self._open_metadata()
            layout = None if metadata.damage else await self._run(stored_layout, metadata.rows)
            if layout is not None and not is_single_node(layout, parts.key):
                raise BackupFailed("The node joined a cluster as the backup began. Run it again.")
            # After the snapshot, so that no object in it has a newer key.
            records = await self._run(metadata.key_records)
            self._key_ids, lacking = await self._run(
                collect_keys, parts.host, parts.config, records, self._settings
            )
            found = await self._run(own_losses, parts.history.losses(), metadata.rows.get)
        history, losses = parts.history.describe(metadata.rows.sequence, found)
        self._begun = metadata, self._origin(history, [*metadata.damage, *lacking, *losses])

    async def blocks(self, blocks: Sequence[BlockHash]) -> list[StoredBlock | None]:
        return await self._read_blocks(blocks)


@contextlib.contextmanager
def _explaining_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BackupFailed(said(t"Can't read the node's files: {error:message}.")) from error


def fail_if_denied(error: StorageFailed) -> None:
    """Raise BackupFailed if a block only lacks a permission, so that it is not reported as lost.

    This blocks.
    """
    if isinstance(cause := error.__cause__, PermissionError) and cause.filename:
        raise BackupFailed(describe(cause, cause.filename)) from error


class _UnsavedState:
    """The `SmallState` of a stopped node, whose metadata must not change."""

    def __init__(self, rows: ExaminedStore) -> None:
        self._rows = rows
        self._changed: dict[str, bytes | None] = {}

    def get(self, name: str) -> bytes | None:
        return self._changed[name] if name in self._changed else self._rows.get(state_row(name))

    async def set(self, name: str, value: bytes | None) -> None:
        self._changed[name] = value


def _used_directories(host: Host, config: Config, rows: ExaminedStore) -> list[DataDirectory]:
    """Return the data directories that have not been emptied. Raises BackupFailed if one is
    missing, or if opening it would write a marker, which the node would not know afterwards."""
    found = StoppedDirectories(host.files, [each.path for each in config.data_dir], rows.get)
    if absent := found.paths(Presence.ABSENT):
        raise BackupFailed(
            said(t"{absent[0]} is missing, so the backup would be incomplete. Is its disk mounted?")
        )
    used = [each for each in config.data_dir if found.presence[each.path] is not Presence.EMPTIED]
    for directory in used:
        if not (read_whole(host.files, f"{directory.path}/{MARKER_NAME}", KIB) or b"").strip():
            raise BackupFailed(
                said(
                    t"{directory.path} is not one of the node's data directories yet. Is its disk"
                    t" mounted? If it is new, start the node first."
                )
            )
    return used


def _stopped_history(
    host: Host, config: Config, used: Sequence[DataDirectory], rows: ExaminedStore, run: InThread
) -> tuple[NodeHistory, RecordLoss]:
    """This blocks. The losses include those that the node will record when it starts."""
    files, directory, now_ms = host.files, config.metadata_dir, host.clock.now_ms()
    losses = list(read_losses(files, directory, now_ms))
    writable = [each.path for each in used if not each.read_only]
    position = rows.manifest.store_id, rows.sequence
    older = older_metadata(files, directory, writable, position)
    if not ran_last(files, directory, position):
        if is_snapshot(files, rows.directory, LOG_FILE_BYTES):
            older = older or "the metadata is a snapshot"
        if rows.manifest.damage and not losses:
            losses.append(Loss(LossKind.ROWS_LOST, now_ms, tuple(rows.manifest.damage[:1])))
    if older is not None:
        losses.append(Loss(LossKind.OLDER_METADATA, now_ms, (older,)))

    async def record(loss: Loss) -> None:
        with _explaining_errors():
            await run(record_loss, files, directory, loss)
        losses.append(loss)

    return NodeHistory(_UnsavedState(rows).get, lambda: rows.sequence, lambda: losses), record


def _awaits_repair(rows: ExaminedStore) -> bool:
    """Return whether a stopped node will look blocks up in its backups once it runs."""
    try:
        marks = (mark for _, mark in table_rows(rows, Table.LOST_BLOCK))
        return (
            bool(BackupRecord.load(_UnsavedState(rows).get).readable()) and NOT_LOOKED_UP in marks
        )
    except DamagedRow:  # The damage makes the generation incomplete, which keeps the others.
        return False


def _stored_buckets(rows: ExaminedStore) -> list[Bucket]:
    """A row that can't be decoded is skipped, and the run reports it."""
    buckets = []
    for key, value in table_rows(rows, Table.BUCKET):
        with contextlib.suppress(StorageFailed):
            buckets.append(Bucket.decode(bucket_of(key), value))
    return buckets


def _stored_holds(rows: ExaminedStore, buckets: list[Bucket]) -> list[Hold]:
    settings = {}
    with contextlib.suppress(DamagedRow, StorageFailed):  # See `_awaits_repair`.
        for key, value in table_rows(rows, Table.SETTING):
            if key.startswith(catalog_row(Table.SETTING, PREFIX.encode())):
                settings[key.hex()] = Setting.decode(value).value.value
    return [*open_changes(settings, buckets).values()]


def _check_stopped_layout(history: LayoutHistory | None, key: NodeKey) -> None:
    if history is None or not history.current.ready:
        raise BackupFailed(NO_LAYOUT)
    if not is_single_node(history, key):
        raise BackupFailed(
            "This node is a member of a cluster and is not running. Its disks alone are not a whole"
            " copy of the data. Start it, or run the backup on a node that is running."
        )


@contextlib.asynccontextmanager
async def stopped_node(
    host: Host, config: Config, hostname: str, console_directory: str
) -> AsyncIterator[BackupSource]:
    """Use the files of a stopped node as a source. The caller must hold the node's lock."""
    async with threads(1) as (run, stack):
        with _explaining_errors():
            refuse_unfinished_restore(host.files, config.metadata_dir)
            refuse_moved_metadata(host.files, config.metadata_dir)
            key = await run(load_node_key, host.files, config.metadata_dir)
            directory = f"{config.metadata_dir}/{METALOG}"
            if key is None or not host.files.exists(directory):
                raise BackupFailed(f"There is no node to back up in {config.metadata_dir}.")
            metadata = await run(Metadata, host, directory, stack)
            used = await run(_used_directories, host, config, metadata.rows)
        if metadata.damage:
            raise BackupFailed(
                f"{metadata.damage[0]}. Run `garage-lite doctor`, or start the node and back up"
                " what it can read."
            )
        state = _UnsavedState(metadata.rows)
        if state.get("owner") != key.node:
            raise BackupFailed("The node has not run with this metadata yet. Start it first.")
        _check_stopped_layout(stored_layout(metadata.rows), key)

        async def open_metadata() -> Metadata:
            return metadata

        directories, _ = await open_directories(
            Disks(host.files, host.clock),
            used,
            state,
            host.entropy,
            key.node.hex(),
            None,
        )
        paths = [each.path for each in directories]
        blocks = await run(ReadOnlyBlocks, host.files, paths, metadata.rows.get)
        if unusable := await run(blocks.unusable_directories):
            raise BackupFailed(unusable[0])
        ahead = LocationReadAhead(metadata.rows.get, metadata.rows.scan)

        def read(block: BlockHash) -> StoredBlock | None:
            with contextlib.suppress(StorageFailed):  # `get` tries every copy.
                return blocks.get_at(block, ahead.location(block)).stored
            try:
                return blocks.get(block).stored
            except StorageFailed as error:
                fail_if_denied(error)
                for each in directories:
                    each.check_mounted()
                return None

        async def read_blocks(wanted: Sequence[BlockHash]) -> list[StoredBlock | None]:
            return await run(lambda: list(map(read, wanted)))

        history, record = await run(_stopped_history, host, config, used, metadata.rows, run)
        buckets = await run(_stored_buckets, metadata.rows)
        names = hostname, console_directory
        parts = NodeParts(host, config, key, *names, history, record, buckets=lambda: buckets)
        store, ancestry = metadata.rows.manifest.store_id, ancestry_of(state.get)
        claimant = await run(claimant_of, host, config, key, store, ancestry)
        claimant = replace(claimant, is_repairing=await run(_awaits_repair, metadata.rows))
        claimant = replace(claimant, holds=await run(_stored_holds, metadata.rows, buckets))
        yield SnapshotSource(parts, claimant, run, open_metadata, read_blocks)
