"""A consistent view of a node to copy from: metadata files that no longer change, and their blocks.

For a running node the files are a snapshot (`service.py`). For a stopped node they are the metadata
store itself. The files are checked in full first, so that damage is never taken for a good backup.
"""

from __future__ import annotations

import contextlib
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final, Protocol

from garage_lite import __version__
from garage_lite.config import Config
from garage_lite.core.block.format import StoredBlock
from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_index import decode_location, location_row
from garage_lite.core.block.refcount import Reference, references
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.cluster.table.node_state import state_row
from garage_lite.core.disk.block.directories import BlockDirectory, open_directories
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.disk.high_water import is_snapshot, older_metadata, ran_last
from garage_lite.core.disk.losses import read_losses, record_loss
from garage_lite.core.disk.lsm.doctor import REDUNDANCY_CHECK, ExaminedStore, examine
from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
from garage_lite.core.errors import DamagedRow, StorageFailed
from garage_lite.core.findings import Findings, Severity
from garage_lite.core.health.backups import STATE_NAME, BackupRecord, GoodBackup
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.ids import BlockHash
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.limits import BACKUP_BLOCK_BYTES, KIB, LOG_FILE_BYTES, MIB
from garage_lite.core.model.block_lists import BlockRef, Pending, PendingState
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.rowkeys import (
    Table,
    after_prefix,
    block_of,
    block_refs_prefix,
    bucket_of,
    pending_row,
)
from garage_lite.core.net.rpc.identity import NodeKey, load_node_key
from garage_lite.core.table.doctor import REFERENCE_CHECK, WANTED_MAX, BlockPresence, check_rows
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.node import METALOG, refuse_unfinished_restore
from garage_lite.services.backup.cluster_keys import collect_keys
from garage_lite.services.backup.folder import Claimant
from garage_lite.services.backup.format import PIECE_BYTES, BackupFailed, Owner, Summary
from garage_lite.services.backup.history import HISTORY, UNREADABLE_ADVICE, NodeHistory, Saved
from garage_lite.services.backup.host import Host, InThread, threads
from garage_lite.services.backup.mounts import known_mounts, remember_mount
from garage_lite.services.backup.settings import collect

PAGE_BLOCKS: Final = 512
PROBLEMS_MAX: Final = 100
PARALLEL_BLOCKS_MAX: Final = 4


@dataclass(frozen=True, slots=True)
class Contents:
    """What a source holds."""

    summary: Summary
    settings: dict[str, Any]
    files: dict[str, int]
    """The size of each file of the metadata store."""
    damage: list[str]
    parallel_blocks: int
    """How many blocks may be requested at once."""


class BackupSource(Protocol):
    """A node that is being backed up. Every method may raise GarageLiteError."""

    @property
    def claimant(self) -> Claimant: ...

    async def compare(self, folder: str, saved: Saved) -> bool:
        """Return whether the folder is ahead of the node. The node then has an unaccepted loss."""
        ...

    async def begin(self, folder: str, mount: str) -> Contents:
        """Fix the state to copy. `mount` is the mount point that the backup folder is under."""
        ...

    async def read(self, name: str, offset: int) -> bytes:
        """Return up to PIECE_BYTES of a metadata file."""
        ...

    async def blocks(self, after: BlockHash | None) -> list[BlockHash]:
        """Return the next referenced blocks in hash order, or none after the last."""
        ...

    async def positions(self, blocks: Sequence[BlockHash]) -> list[int]:
        """Return for each block a number by which blocks sort as they lie in the packs."""
        ...

    async def block(self, block: BlockHash) -> StoredBlock | None:
        """Return a verified block, or None if the node has no good copy."""
        ...

    async def is_loss(self, block: BlockHash) -> bool:
        """Return whether a block without a copy is needed. One of an unfinished write is not."""
        ...

    async def damaged_objects(self) -> list[str]:
        """Return the first names of the objects that need a block for which `is_loss` was true."""
        ...

    async def succeeded(self, backup: GoodBackup) -> None:
        """Record that a complete backup is durable."""
        ...


def check_single_node(history: LayoutHistory | None, key: NodeKey) -> None:
    """Raise BackupFailed unless this node alone stores all data."""
    if history is None or not history.current.ready:
        raise BackupFailed("This node has no layout yet, so it has no data to back up.")
    if history.storage_nodes() != (key.node,):
        raise BackupFailed(
            "This node is a member of a cluster, so its disks are not a whole copy of the data."
            " `garage-lite backup` is for a single node. In a cluster, save each bucket with"
            " `garage-lite export`, and each node's identity with"
            " `garage-lite recovery-kit create`."
        )


def stored_layout(rows: ExaminedStore) -> LayoutHistory | None:
    row = rows.get(LAYOUT_ROW)
    return LayoutHistory.decode(row) if row else None


def table_rows(
    rows: ExaminedStore, table: Table, start: bytes = b""
) -> Iterator[tuple[bytes, bytes]]:
    prefix = bytes((table,))
    for keys, values in rows.scan(start or prefix, after_prefix(prefix)):
        yield from zip(keys, values, strict=True)


class Metadata:
    """A checked metadata directory that does not change. Every method blocks."""

    def __init__(self, host: Host, directory: str, stack: contextlib.ExitStack) -> None:
        self._host = host
        findings = Findings()
        new_id = host.entropy.token(16)
        self.rows = examine(host.files, directory, SUFFIX_BYTES, new_id, findings, cache_bytes=MIB)
        stack.callback(self.rows.close)
        self.damage = [
            f"The node's metadata is damaged: {each.where.rpartition('/')[2]}: {each.text}"
            for each in findings.reported
            if each.severity is Severity.DAMAGE and each.check != REDUNDANCY_CHECK
        ][:PROBLEMS_MAX]
        self._lost: set[BlockHash] = set()

    def summary(self, made_ms: int, hostname: str) -> Summary:
        total = Counters()
        for _, value in table_rows(self.rows, Table.COUNTER):
            total = total.plus(Counters.decode(value))
        rows = table_rows(self.rows, Table.BUCKET)
        buckets = sum(not Bucket.decode(bucket_of(key), value).deleted for key, value in rows)
        blocks = sum(1 for _ in self._referenced(None))
        try:
            run = BackupRecord.decode(self.rows.get(state_row(STATE_NAME)) or None).run
        except DamagedRow:  # `damage` reports it
            run = 0
        return Summary(
            made_ms, hostname, __version__, buckets, total.objects, total.total_bytes, blocks, run
        )

    def _referenced(self, after: BlockHash | None) -> Iterator[BlockHash]:
        start = b"" if after is None else after_prefix(block_refs_prefix(after))
        for key, value in table_rows(self.rows, Table.BLOCK_REF, start):
            if block_of(key) != after and not BlockRef.decode(value).deleted:
                after = block_of(key)
                yield after

    def blocks(self, after: BlockHash | None) -> list[BlockHash]:
        return list(islice(self._referenced(after), PAGE_BLOCKS))

    def position(self, block: BlockHash) -> int:
        try:
            value = self.rows.get(location_row(block))
            location = decode_location(value) if value else None
        except StorageFailed:  # `damage` reports it
            return 0
        return int.from_bytes(location.pack[:4], "big") << 32 | location.offset if location else 0

    def is_loss(self, block: BlockHash) -> bool:
        """A write adds each reference before its block, so an unfinished one may lack blocks."""
        try:
            found = references(self.rows.with_prefix(block_refs_prefix(block)))
            is_needed = any(not each.deleted and self._is_committed(each) for each in found)
        except StorageFailed:
            is_needed = True
        if is_needed and len(self._lost) < WANTED_MAX:
            self._lost.add(block)
        return is_needed

    def _is_committed(self, reference: Reference) -> bool:
        pending = self.rows.get(pending_row(reference.bucket, reference.data))
        return not pending or Pending.decode(pending).state is PendingState.DONE

    def damaged_objects(self) -> list[str]:
        return list(self._check("block"))

    def unsound_objects(self) -> list[str]:
        """Describe the first objects whose rows are incomplete. A block without a reference is
        not in the backup, although its object needs it."""
        found = self._check("object", REFERENCE_CHECK)
        problems = [f"Incomplete object: {name} ({text})" for name, text in found.items()]
        if found and self._check(REFERENCE_CHECK):
            problems.append(
                "To rebuild what can be derived, stop the node and run"
                " `garage-lite doctor --repair`"
            )
        return problems and [*problems, UNREADABLE_ADVICE]

    def _check(self, *checks: str) -> dict[str, str]:
        def presence(block: BlockHash) -> BlockPresence:
            return BlockPresence.MISSING if block in self._lost else BlockPresence.HERE

        findings = Findings()
        check_rows(self.rows, presence, self._host.clock.now_us(), findings)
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
    directories: Sequence[BlockDirectory]
    history: NodeHistory
    read_block: Callable[[BlockHash], Awaitable[StoredBlock]]
    """Returns a verified block. Raises StorageFailed if the node has no good copy."""

    def claimant(self, store_id: bytes) -> Claimant:
        """Describe the node for `claim`. This blocks."""
        mounts = known_mounts(self.host, self.config.metadata_dir)
        directories = [self.config.metadata_dir, *(each.path for each in self.config.data_dir)]
        return Claimant(Owner(self.key.node.hex(), store_id.hex()), directories, mounts)


Change = Callable[[BackupRecord], BackupRecord]


class LocalSource:
    """A `BackupSource` in this process."""

    def __init__(
        self,
        parts: NodeParts,
        claimant: Claimant,
        run: InThread,
        open_metadata: Callable[[], Awaitable[Metadata]],
        record: Callable[[Change], Awaitable[None]] | None,
        mark_keys_saved: Callable[[frozenset[str]], Awaitable[None]] | None = None,
    ) -> None:
        """`run` must use a single thread. `record` changes the node's record of its backups.
        `mark_keys_saved` receives the ids of the cluster keys in a complete backup."""
        self.claimant = claimant
        self._parts = parts
        self._run = run
        self._open_metadata = open_metadata
        self._record = record
        self._mark_keys_saved = mark_keys_saved
        self._key_ids: frozenset[str] = frozenset()
        self._opened: Metadata | None = None
        self._files: dict[str, int] = {}

    @property
    def _metadata(self) -> Metadata:
        if self._opened is None:
            raise BackupFailed("The backup has not begun.")
        return self._opened

    async def compare(self, folder: str, saved: Saved) -> bool:
        history = self._parts.history
        if not history.is_behind(folder, saved):
            return False
        # Accepting the loss must cover this backup, also if the clock is behind.
        at_ms = max(saved.made_ms, self._parts.host.clock.now_ms())
        detail = f"{folder} holds a newer backup of this node, or of another copy of it"
        await history.record(Loss(LossKind.OLDER_METADATA, at_ms, (detail,), is_final=True))
        return True

    async def begin(self, folder: str, mount: str) -> Contents:
        parts = self._parts
        await self._run(remember_mount, parts.host, parts.config.metadata_dir, folder, mount)
        made_ms = parts.host.clock.now_ms()
        if self._record is not None:
            await self._record(lambda record: record.begun(folder, made_ms))
        with _explaining_errors():
            settings = await self._run(
                collect, parts.host, parts.config, parts.key, parts.console_directory
            )
            metadata = self._opened = await self._open_metadata()
            if not metadata.damage:  # the layout may have changed since the source was opened
                check_single_node(await self._run(stored_layout, metadata.rows), parts.key)
            # After the snapshot, so that no object in it has a newer key.
            self._key_ids, lacking = await self._run(
                collect_keys, parts.host, parts.config, metadata.rows, settings
            )
            self._files = await self._run(metadata.rows.file_sizes)
            summary = await self._run(metadata.summary, made_ms, parts.hostname)
            unsound = [] if metadata.damage else await self._run(metadata.unsound_objects)
        settings[HISTORY], losses = parts.history.describe(metadata.rows.sequence)
        parallel = min(PARALLEL_BLOCKS_MAX, BACKUP_BLOCK_BYTES // parts.config.block_size)
        damage = [*metadata.damage, *lacking, *losses, *unsound]
        return Contents(summary, settings, self._files, damage, max(1, parallel))

    async def read(self, name: str, offset: int) -> bytes:
        if name not in self._files:
            raise BackupFailed("The snapshot has no such file.")
        with _explaining_errors():
            return await self._run(self._metadata.rows.read_file, name, offset, PIECE_BYTES)

    async def blocks(self, after: BlockHash | None) -> list[BlockHash]:
        return await self._run(self._metadata.blocks, after)

    async def positions(self, blocks: Sequence[BlockHash]) -> list[int]:
        return await self._run(lambda: [self._metadata.position(block) for block in blocks])

    async def block(self, block: BlockHash) -> StoredBlock | None:
        try:
            return await self._parts.read_block(block)
        except StorageFailed:
            for directory in self._parts.directories:
                await self._run(directory.check_mounted)
            return None

    async def is_loss(self, block: BlockHash) -> bool:
        return await self._run(self._metadata.is_loss, block)

    async def damaged_objects(self) -> list[str]:
        return await self._run(self._metadata.damaged_objects)

    async def succeeded(self, backup: GoodBackup) -> None:
        if self._record is not None:
            await self._record(lambda record: record.succeeded(backup))
        if self._mark_keys_saved is not None:
            await self._mark_keys_saved(self._key_ids)


@contextlib.contextmanager
def _explaining_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise BackupFailed(f"Can't read the node's files: {error}.") from error


class _UnsavedState:
    """The `SmallState` of a stopped node, whose metadata must not change."""

    def __init__(self, rows: ExaminedStore) -> None:
        self._rows = rows
        self._changed: dict[str, bytes | None] = {}

    def get(self, name: str) -> bytes | None:
        return self._changed[name] if name in self._changed else self._rows.get(state_row(name))

    async def set(self, name: str, value: bytes | None) -> None:
        self._changed[name] = value


def _check_markers(host: Host, config: Config) -> None:
    """Raise BackupFailed if opening the data directories would write a marker. The node would not
    know that marker afterwards."""
    for directory in config.data_dir:
        if not (read_whole(host.files, f"{directory.path}/{MARKER_NAME}", KIB) or b"").strip():
            raise BackupFailed(
                f"{directory.path} is not one of the node's data directories yet. Is its disk"
                " mounted? If it is new, start the node first."
            )


def _stopped_history(host: Host, config: Config, rows: ExaminedStore, run: InThread) -> NodeHistory:
    """This blocks. The losses include those that the node will record when it starts."""
    files, directory, now_ms = host.files, config.metadata_dir, host.clock.now_ms()
    losses = list(read_losses(files, directory, now_ms))
    writable = [each.path for each in config.data_dir if not each.read_only]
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

    return NodeHistory(_UnsavedState(rows).get, lambda: rows.sequence, lambda: losses, record)


@contextlib.asynccontextmanager
async def stopped_node(
    host: Host, config: Config, hostname: str, console_directory: str
) -> AsyncIterator[BackupSource]:
    """Use the files of a stopped node as a source. The caller must hold the node's lock."""
    async with threads(1) as (run, stack):
        with _explaining_errors():
            refuse_unfinished_restore(host.files, config.metadata_dir)
            key = await run(load_node_key, host.files, config.metadata_dir)
            directory = f"{config.metadata_dir}/{METALOG}"
            if key is None or not host.files.exists(directory):
                raise BackupFailed(f"There is no node to back up in {config.metadata_dir}.")
            await run(_check_markers, host, config)
            metadata = await run(Metadata, host, directory, stack)
        if metadata.damage:
            raise BackupFailed(
                f"{metadata.damage[0]}. Run `garage-lite doctor`, or start the node and back up"
                " what it can read."
            )
        state = _UnsavedState(metadata.rows)
        if state.get("owner") != key.node:
            raise BackupFailed("The node has not run with this metadata yet. Start it first.")
        check_single_node(stored_layout(metadata.rows), key)

        async def open_metadata() -> Metadata:
            return metadata

        directories, _ = await open_directories(
            host.files, config.data_dir, state, host.entropy, key.node.hex(), None
        )
        paths = [each.path for each in directories]
        blocks = await run(ReadOnlyBlocks, host.files, paths, metadata.rows.get)
        if unusable := await run(blocks.unusable_directories):
            raise BackupFailed(unusable[0])

        async def read_block(block: BlockHash) -> StoredBlock:
            return (await run(blocks.get, block)).stored

        history = await run(_stopped_history, host, config, metadata.rows, run)
        parts = NodeParts(
            host, config, key, hostname, console_directory, directories, history, read_block
        )
        claimant = await run(parts.claimant, metadata.rows.manifest.store_id)
        yield LocalSource(parts, claimant, run, open_metadata, None)
