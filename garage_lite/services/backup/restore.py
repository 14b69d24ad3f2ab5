"""Fills an empty, stopped node from a backup.

The destination and the whole backup are checked before anything changes. The first change is the
file RESTORE_MARKER in the metadata directory, and its removal is the last. A node refuses to start
while it exists, and a restore that finds it may replace whatever an earlier attempt has left.
"""

from __future__ import annotations

import contextlib
import json
import shlex
from dataclasses import dataclass, replace
from typing import Final

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.block.pack_index import INDEX_TABLES
from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.disk.block.context import BlockOptions
from garage_lite.core.disk.block.directories import (
    BLOCKS_LOST,
    NO_SPACE_ERRNOS,
    forget_directories,
    forget_placement,
    is_unused,
    open_directories,
)
from garage_lite.core.disk.block.writes import BlockWrite
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.disk.high_water import forget_marks
from garage_lite.core.disk.losses import LOSSES_NAME, record_loss
from garage_lite.core.disk.lsm.recovery import SNAPSHOTS
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.disk.pack.index import PackIndex
from garage_lite.core.disk.pack.store import PackedBlocks
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import DataDirError, GarageLiteError
from garage_lite.core.health.backups import Progress
from garage_lite.core.ids import BlockHash
from garage_lite.core.limits import LOG_FILE_BYTES, MIB
from garage_lite.core.model.rowkeys import Table, after_prefix, local_row
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.node import METALOG, RESTORE_MARKER
from garage_lite.services.backup.create import Report
from garage_lite.services.backup.destination import Destination, Plan, plan_restore
from garage_lite.services.backup.folder import Folder, PieceDamaged
from garage_lite.services.backup.format import BackupFailed, Generation, Index
from garage_lite.services.backup.history import RESTORED_STATE, restored_state, saved_losses
from garage_lite.services.backup.host import (
    Host,
    InThread,
    User,
    is_within,
    nearest_existing,
    parent_of,
    threads,
)
from garage_lite.services.backup.source import (
    PARALLEL_BLOCKS_MAX,
    Metadata,
    stored_layout,
    table_rows,
)
from garage_lite.services.backup.verify import Damage, check_generation, stored_blocks
from garage_lite.units import format_size

_USER_TABLES: Final = (Table.BUCKET, Table.KEY, Table.TOKEN, Table.OBJECT, Table.BLOCK_REF)
_BATCH_BLOCKS: Final = 256
"""How many blocks share one sync of the packs and one WAL record."""


class DataMissing(BackupFailed):
    """The backup lacks data, so only a partial restore is possible."""

    def __init__(self, cause: str = "", options: str = "") -> None:
        """`options` names the command's options that would restore the rest."""
        super().__init__(f"{cause} {options}".rstrip())
        self.cause = cause


@dataclass(frozen=True, slots=True)
class Restored:
    node: str
    generation: Generation
    plan: Plan
    missing_blocks: int
    """Blocks that the node had lost or that are damaged in the backup."""


async def restore(
    host: Host,
    path: str,
    destination: Destination,
    report: Report,
    *,
    partial: bool = False,
    last_complete: bool = False,
    log_file_bytes: int = LOG_FILE_BYTES,
) -> Restored:
    """Restore the backup in `path`. On return the node is durable and may be started.

    `partial` accepts a backup that lacks blocks. `last_complete` chooses the newest generation for
    which the node had lost nothing. Raises GarageLiteError.
    """
    folder = Folder(host.files, path)
    async with threads(PARALLEL_BLOCKS_MAX) as (run, stack):
        with folder.explaining_errors():
            await run(folder.finished_index)
            await run(stack.enter_context, host.lock_folder(path, to_write=False))
            index = await run(folder.finished_index)
            generation = _choose(index, partial, last_complete)
            plan = await run(plan_restore, host, generation.settings, destination)
            target = _Target(host, plan, destination, stack)
            await run(target.check, generation, path)
            _check_damage(await check_generation(folder, generation, run, report), path, partial)
            await run(target.check, generation, path)
        try:
            await run(target.begin)
            for name, pieces in generation.metadata.items():
                report(Progress("restore", 0, generation.summary.blocks))
                await run(folder.extract, pieces, f"{target.metalog}/{name}")
            await run(host.files.sync_directory, target.metalog)
            copy = _BlockCopy(host, folder, generation, run, report, partial)
            await copy.into(plan, log_file_bytes)
            for loss in saved_losses(generation):
                await run(record_loss, host.files, plan.metadata_dir, loss)
            await run(target.finish)
        except (OSError, GarageLiteError) as error:
            raise _interrupted(error, await run(host.files.exists, target.marker)) from error
    return Restored(index.owner.node, generation, plan, copy.missing)


def _choose(index: Index, partial: bool, last_complete: bool) -> Generation:
    newest, oldest = index.generations[0], index.generations[-1]
    if last_complete:
        if not oldest.is_complete:
            raise BackupFailed("The folder holds no complete backup. Use --partial instead.")
        return oldest
    if not newest.is_complete and not partial:
        older = ", or --last-complete for the older, complete one" if oldest.is_complete else ""
        raise DataMissing(
            f"The newest backup is incomplete. {newest.problems[0]}. Nothing was changed.",
            f"Pass --partial to restore everything else{older}.",
        )
    return newest


def _check_damage(damage: Damage, path: str, partial: bool) -> None:
    if damage.metadata:
        raise BackupFailed(
            f"The backup in {path} can't be restored: {damage.named[0]}. Nothing was changed."
        )
    if damage.blocks and not partial:
        raise DataMissing(
            f"The backup in {path} is damaged: {damage.named[0]} (blocks affected:"
            f" {damage.blocks}). Nothing was changed.",
            "Pass --partial to restore everything else.",
        )


def _interrupted(error: OSError | GarageLiteError, has_begun: bool) -> BackupFailed:
    if isinstance(error, GarageLiteError):
        cause = error.message.rstrip(".")
    elif error.errno in NO_SPACE_ERRNOS:
        cause = "the node's disk is full"
    else:
        cause = f"{error.filename}: {error.strerror}" if error.filename else str(error)
    then = " The node will not start until a restore has finished: run it again." * has_begun
    return BackupFailed(f"The restore failed: {cause}.{then}")


class _Target:
    """The node's directories and settings files. Every method blocks."""

    def __init__(
        self, host: Host, plan: Plan, destination: Destination, locks: contextlib.ExitStack
    ) -> None:
        self._host, self._files, self._plan = host, host.files, plan
        self._destination, self._locks = destination, locks
        self.metalog = f"{plan.metadata_dir}/{METALOG}"
        self.marker = f"{plan.metadata_dir}/{RESTORE_MARKER}"
        self._data_paths = [directory.path for directory in plan.data_dirs]
        self._unlocked = [plan.metadata_dir]
        if plan.appliance not in (None, plan.metadata_dir):
            self._unlocked.append(str(plan.appliance))
        self._user: User | None = None

    def _lock(self, directory: str) -> None:
        try:
            self._locks.enter_context(self._host.lock_node(directory))
        except DataDirError as error:
            if error.__cause__ is not None:
                raise
            raise BackupFailed(
                f"A node is running on {directory}. Stop it first. If it is the installed service:"
                " systemctl stop garage-lite"
            ) from error
        self._unlocked.remove(directory)

    def check(self, generation: Generation, backup: str) -> None:
        """Raise BackupFailed unless the node is stopped and empty, and the backup fits."""
        plan = self._plan
        for directory in (plan.metadata_dir, *self._data_paths):
            if is_within(directory, self._host.resolve(backup)):
                raise BackupFailed(f"{directory} is inside the backup. Choose another place.")
        for directory in list(self._unlocked):
            if self._files.exists(f"{directory}/lock"):
                self._lock(directory)
        owned = [*filter(None, [plan.appliance]), plan.metadata_dir, *self._data_paths]
        self._user = self._host.user_for(self._destination.owner, owned)
        earlier = read_whole(self._files, self.marker, MIB)
        used = [] if earlier is not None or self._is_metadata_empty() else [plan.metadata_dir]
        used += [
            path
            for path in self._data_paths
            if _marker_line(path) not in (earlier or b"") and not is_unused(self._files, path)
        ]
        if used:
            moves = "; ".join(f"mv {shlex.quote(p)} {shlex.quote(p + '.old')}" for p in used)
            raise BackupFailed(
                f"{' and '.join(used)} already {'hold' if used[1:] else 'holds'} data, which a"
                " restore never overwrites. Restore to another place, or move the data away first:"
                f" {moves}"
            )
        written = [parent_of(path) for path, content in plan.files.items() if content is not None]
        for directory in (plan.metadata_dir, *self._data_paths, *written):
            if not self._host.may_write(nearest_existing(self._files, directory)):
                raise BackupFailed(
                    f"The restore needs to write to {directory}, which this user can't. Run it as"
                    " root, or restore to another place with --into. Nothing was changed."
                )
        if earlier is None:
            self._check_space(generation)

    def _is_metadata_empty(self) -> bool:
        """Return whether there is no store, or only that of a new node that was never used."""
        files = self._files
        if not files.exists(self.metalog) or not files.names(self.metalog):
            return True
        subdirectories = [name for name in files.names(self.metalog) if name.endswith("/")]
        if any(
            name != f"{SNAPSHOTS}/" or files.names(f"{self.metalog}/{SNAPSHOTS}")
            for name in subdirectories
        ):
            return False
        with contextlib.ExitStack() as stack:
            try:
                metadata = Metadata(self._host, self.metalog, stack)
                layout = stored_layout(metadata.rows)
            except GarageLiteError:  # what can't be read may be data
                return False
            if metadata.damage or (layout is not None and len(layout.nodes()) > 1):
                return False
            return not any(next(table_rows(metadata.rows, table), None) for table in _USER_TABLES)

    def _check_space(self, generation: Generation) -> None:
        files = self._files
        places = [
            nearest_existing(files, each.path)
            for each in self._plan.data_dirs
            if not each.read_only
        ]
        free = {files.device(path): files.free_bytes(path) for path in places}
        metadata_place = nearest_existing(files, self._plan.metadata_dir)
        shared = generation.metadata_bytes if files.device(metadata_place) in free else 0
        for path, needed, available in (
            (self._plan.metadata_dir, generation.metadata_bytes, files.free_bytes(metadata_place)),
            (self._data_paths[0], generation.block_bytes + shared, sum(free.values())),
        ):
            if needed > available:
                raise BackupFailed(
                    f"The restore needs {format_size(needed)} for {path}, but only"
                    f" {format_size(available)} is free. Nothing was changed."
                )

    def _make_directory(self, path: str) -> None:
        existing = nearest_existing(self._files, path)
        make_directory_durably(self._files, path)
        while self._user is not None and path != existing:
            self._host.give(path, self._user, recursive=False)
            path = parent_of(path)

    def begin(self) -> None:
        """Mark the node as being restored, and remove its empty or partly restored store."""
        files, plan = self._files, self._plan
        for directory in list(self._unlocked):
            self._make_directory(directory)
            self._lock(directory)
        earlier = read_whole(files, self.marker, MIB) or b""
        lines = {*earlier.splitlines(keepends=True), *map(_marker_line, self._data_paths)}
        replace_whole(files, plan.metadata_dir, RESTORE_MARKER, b"".join(sorted(lines)))
        self._make_directory(self.metalog)
        if files.exists(f"{plan.metadata_dir}/{LOSSES_NAME}"):  # they were another store's
            files.remove(f"{plan.metadata_dir}/{LOSSES_NAME}")
        forget_marks(files, [plan.metadata_dir, *self._data_paths])
        for name in files.names(self.metalog):
            if not name.endswith("/"):
                files.remove(f"{self.metalog}/{name}")
        for path in self._data_paths:
            self._make_directory(path)
            replace_whole(files, path, MARKER_NAME, b"")

    def finish(self) -> None:
        """Write the settings, give everything to its user, and allow the node to start."""
        files, plan = self._files, self._plan
        for path, content in plan.files.items():
            directory, name = parent_of(path), path.rpartition("/")[2]
            if content is not None:
                self._make_directory(directory)
                replace_whole(files, directory, name, content)
                if self._user is not None:
                    self._host.give(path, self._user, recursive=False)
            elif files.exists(path):
                files.remove(path)
                files.sync_directory(directory)
        if self._user is not None:
            for path in (plan.metadata_dir, *self._data_paths):
                self._host.give(path, self._user, recursive=True)
            if plan.appliance is not None:
                self._host.give(f"{plan.appliance}/lock", self._user, recursive=False)
            self._host.sync()
        files.remove(self.marker)
        files.sync_directory(plan.metadata_dir)


def _marker_line(path: str) -> bytes:
    """Return the line of RESTORE_MARKER that claims a data directory for the restore."""
    return json.dumps(path).encode() + b"\n"


class _BlockCopy:
    """Opens the restored metadata, attaches the data directories to it, and stores the blocks."""

    def __init__(
        self,
        host: Host,
        folder: Folder,
        generation: Generation,
        run: InThread,
        report: Report,
        partial: bool,
    ) -> None:
        self._host, self._folder, self._generation = host, folder, generation
        self._run, self._report, self._partial = run, report, partial
        self.missing = generation.lost_blocks
        self._done = self._size = 0

    async def into(self, plan: Plan, log_file_bytes: int) -> None:
        host = self._host
        options = MetadataOptions(suffix_bytes=SUFFIX_BYTES, log_file_bytes=log_file_bytes)
        directory = f"{plan.metadata_dir}/{METALOG}"
        store = await MetadataStore.open(host.files, directory, host.clock, host.entropy, options)
        async with contextlib.AsyncExitStack() as stack:
            stack.push_async_callback(store.close)
            await store.raise_format()
            for table in INDEX_TABLES:  # they describe the packs of the node that was backed up
                start = local_row(table, b"")
                await store.drop_range(start, after_prefix(start))
            replica = Replica(store)
            state, index = NodeState(replica, host.clock), PackIndex(replica, host.clock)
            named = BlockOptions(node=(state.get("owner") or b"").hex())
            await forget_directories(state)
            # A node accepts a read-only directory only if it has been writable before.
            writable = [replace(each, capacity=1, read_only=False) for each in plan.data_dirs]
            await open_directories(host.files, writable, state, host.entropy, named.node, None)
            await forget_placement(state)
            blocks = await PackedBlocks.open(
                host.files, plan.data_dirs, state, index, host.entropy, named
            )
            stack.push_async_callback(blocks.close)
            async for _ in blocks.rescan.steps():  # the packs of an interrupted restore
                self._report(Progress("restore", 0, self._generation.summary.blocks))
            await blocks.enable_packs()
            blocks.space.limit = None  # It applies again when the node starts.
            batches = stored_blocks(self._folder, self._generation, self._run, _BATCH_BLOCKS)
            async for batch in batches:
                with blocks.begin_write() as write:
                    await gather_or_cancel(
                        self._copy(batch, write) for _ in range(PARALLEL_BLOCKS_MAX)
                    )
                    await write.sync()
                    await index.write(write.rows())
            await state.set(RESTORED_STATE, restored_state(self._generation, host.entropy.token(8)))
            if self.missing:
                await state.set(BLOCKS_LOST, b"\x01")

    async def _copy(self, waiting: list[BlockHash], write: BlockWrite) -> None:
        while waiting:
            block = waiting.pop()
            try:
                stored = await self._run(self._folder.read_block, block)
            except PieceDamaged:
                if not self._partial:
                    raise
                self.missing += 1
                continue
            await write.add_stored([(block, stored)], verify=False, sync=False)
            self._done += 1
            self._size += stored.size
            total = self._generation.summary.blocks
            self._report(Progress("restore", self._done, total, self._size))
