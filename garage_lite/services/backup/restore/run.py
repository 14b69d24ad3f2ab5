"""Restores an empty, stopped node from a backup.

The destination and the backup are checked before anything changes. A small folder is read in full
for that. Of any other backup, only the metadata is read and missing files are looked for, so that
its data is read once.

The first change is the file RESTORE_MARKER in the metadata directory, and its removal is the last.
A node refuses to start while it exists, and a restore that finds it may replace whatever an earlier
attempt has left. It keeps the blocks of that attempt, and its store if the marker has a line for
the same contents.
"""

from __future__ import annotations

import contextlib
import json
import shlex
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final

from blake3 import blake3

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.cluster.layout.state import ROW as LAYOUT_ROW
from garage_lite.core.disk.block.directories import is_unused
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.high_water import forget_marks
from garage_lite.core.disk.losses import LOSSES_NAME, record_loss
from garage_lite.core.disk.lsm.doctor import REDUNDANCY_CHECK, examine
from garage_lite.core.disk.lsm.recovery import MANIFEST, SNAPSHOTS
from garage_lite.core.disk.monitor import NO_SPACE_ERRNOS
from garage_lite.core.errors import DataDirError, GarageLiteError
from garage_lite.core.findings import Findings, Severity
from garage_lite.core.health.backups import SECRETS_NAME, Progress
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.limits import LOG_FILE_BYTES, MIB
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.text.message import said, without_period
from garage_lite.node import METALOG, RESTORE_MARKER
from garage_lite.services.backup.check.verify import check_generation
from garage_lite.services.backup.errors import VERIFY_ADVICE
from garage_lite.services.backup.generations import DataMissing, choose, reader_of
from garage_lite.services.backup.history import saved_losses
from garage_lite.services.backup.host import (
    Host,
    User,
    is_within,
    nearest_existing,
    parent_of,
    threads,
)
from garage_lite.services.backup.left_out import restore_notes
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import Repository, open_repository
from garage_lite.services.backup.read_progress import counting_reads
from garage_lite.services.backup.readers.survey import Survey
from garage_lite.services.backup.repository.backend import BackupDamaged, BackupFailed
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.restore.destination import (
    Destination,
    Plan,
    for_new_cluster,
    plan_restore,
)
from garage_lite.services.backup.restore.filling import Filling
from garage_lite.services.backup.restore.report import REPORT_NAME
from garage_lite.services.backup.secret_file import with_confirmed
from garage_lite.units import format_size

__all__ = ["DataMissing", "Restored", "restore"]

_USER_TABLES: Final = (
    Table.BUCKET,
    Table.KEY,
    Table.TOKEN,
    Table.ACCOUNT,
    Table.OBJECT,
    Table.BLOCK_REF,
)
READ_FIRST_BYTES_MAX: Final = 8192 * MIB
"""A folder up to this size is read in full before anything changes, which takes a few minutes."""
_CONTENTS: Final = b"contents "
_PARTIAL: Final = f"Pass --partial to restore everything else. {VERIFY_ADVICE}"


@dataclass(frozen=True, slots=True)
class Restored:
    node: str
    """The hex id of the node. It is a new one if the generation is a cluster's."""
    generation: Generation
    plan: Plan
    missing_blocks: int
    """Blocks and small values that the node had lost or that are damaged in the backup."""
    lacking: list[str]
    """What could not be restored, in a bounded number of lines."""

    @property
    def is_complete(self) -> bool:
        return self.generation.is_complete and not (self.missing_blocks or self.lacking)


async def restore(
    host: Host,
    location: Location,
    destination: Destination,
    report: Callable[[Progress], None],
    *,
    partial: bool = False,
    last_complete: bool = False,
    at_ms: int | None = None,
    log_file_bytes: int = LOG_FILE_BYTES,
) -> Restored:
    """Restore a generation. On return the node is durable and may be started.

    `partial` accepts a backup that lacks data. See `choose` for the choice of the generation.
    Raises GarageLiteError.
    """
    async with open_repository(host, location) as repository, threads(1) as (run, locks):
        generation = choose(
            repository.root, at_ms=at_ms, last_complete=last_complete, partial=partial
        )
        if generation.is_checkpoint:  # Its size includes what was still to be sent.
            ((sent,),) = await repository.blobs.scratch.query("SELECT total(length) FROM blobs")
            generation = replace(generation, block_bytes=min(generation.block_bytes, int(sent)))
        try:
            settings = await reader_of(repository, generation).settings()
            if generation.members:
                settings = for_new_cluster(host, settings)
            plan = await run(plan_restore, host, settings, destination)
            plan.notes += restore_notes(generation)
            secrets = f"{plan.metadata_dir}/{SECRETS_NAME}"
            if location.passphrase and (content := plan.files.get(secrets)):
                plan.files[secrets] = with_confirmed(content, location.passphrase)
            target = _Target(host, plan, destination, locks)
            await run(target.check, generation, location)
            found = await _check_backup(repository, generation, report, partial, target.is_resumed)
            await run(target.check, generation, location)
        except BackupDamaged as error:
            raise _unusable(repository, error.message) from error
        except OSError as error:
            raise _interrupted(error, has_begun=False) from error
        try:
            contents = _contents_id(generation, found)
            is_kept = await run(target.begin, contents)
            with counting_reads(report) as show:
                filling = Filling(
                    host, repository, generation, plan, show, log_file_bytes, found, is_kept=is_kept
                )
                await filling.run(lambda: run(target.keep_store, contents))
            counts = filling.counts
            missing = counts.missing_blocks + counts.missing_values
            if counts.first_missing and missing > generation.lost_blocks and not partial:
                cause = await repository.blobs.describe_damage(counts.first_missing)
                raise DataMissing(
                    said(
                        t"The backup in {location.address} is damaged: {cause:message} (blocks"
                        t" affected: {missing}). The node will not start until a restore has"
                        t" finished."
                    ),
                    _PARTIAL,
                )
            lost = filling.lacking.losses(counts.missing_values, host.clock.now_ms())
            for loss in (*saved_losses(generation), *lost):
                await run(record_loss, host.files, plan.metadata_dir, loss)
            await run(target.finish)
        except DataMissing:
            raise
        except (OSError, GarageLiteError) as error:
            raise _interrupted(error, await run(host.files.exists, target.marker)) from error
    return Restored(plan.node.hex(), generation, plan, missing, filling.lacking.summary())


async def _check_backup(
    repository: Repository,
    generation: Generation,
    report: Callable[[Progress], None],
    partial: bool,
    is_resumed: bool,
) -> Survey:
    """Return what is lost. Without `partial`, raise DataMissing for it. Raises BackupDamaged."""
    report(Progress("verify"))
    blobs = repository.blobs
    blobs.keeps_metadata |= not repository.location.is_folder
    found = await reader_of(repository, generation).survey()
    is_small = repository.location.is_folder and generation.size <= READ_FIRST_BYTES_MAX
    if found.lost:
        cause = said(
            t"a part of its metadata can't be read."
            t" {without_period(next(found.describe_lost())):message}"
        )
    elif not is_resumed and (not found.is_conclusive or (is_small and not partial)):
        damage = await check_generation(repository, generation, report)
        if damage.metadata:
            raise BackupDamaged(damage.named[0])
        cause = (
            said(t"{damage.named[0]:message} (blocks affected: {damage.blocks})")
            if damage.blocks
            else ""
        )
    elif found.absent:
        cause = said(
            t"{await blobs.describe_damage(found.first_absent):message} (blocks affected:"
            t" {found.absent})"
        )
    else:
        cause = ""
    if cause and not partial:
        address = repository.location.address
        raise DataMissing(
            said(t"The backup in {address} is damaged: {cause:message}. Nothing was changed."),
            _PARTIAL,
        )
    return found


def _contents_id(generation: Generation, found: Survey) -> str:
    """Two attempts with the same id write the same rows."""
    lost = [each.first.hex() + each.cause for each in found.lost]
    return blake3(json.dumps([generation.manifest, lost, found.unsent]).encode()).hexdigest()


def _unusable(repository: Repository, cause: str) -> BackupFailed:
    address = repository.location.address
    if len(repository.root.generations) > 1:
        return BackupFailed(
            said(
                t"The backup in {address} can't be restored: {cause:message}. Nothing was changed."
                t" Choose another generation with --to."
            )
        )
    return BackupFailed(
        said(t"The backup in {address} can't be restored: {cause:message}. Nothing was changed.")
    )


def _interrupted(error: OSError | GarageLiteError, has_begun: bool) -> BackupFailed:
    if isinstance(error, GarageLiteError):
        cause = without_period(error.message)
    elif error.errno in NO_SPACE_ERRNOS:
        cause = "the node's disk is full"
    else:
        cause = (
            said(t"{error.filename}: {error.strerror:message}") if error.filename else str(error)
        )
    then = " The node will not start until a restore has finished: run it again." * has_begun
    return BackupFailed(said(t"The restore failed: {cause:message}.{then:message}"))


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
        self.is_resumed = False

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

    def check(self, generation: Generation, backup: Location) -> None:
        """Raise BackupFailed unless the node is stopped and empty, and the backup fits."""
        plan = self._plan
        for directory in (plan.metadata_dir, *self._data_paths):
            if backup.is_folder and is_within(directory, self._host.resolve(backup.address)):
                raise BackupFailed(said(t"{directory} is inside the backup. Choose another place."))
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
        self.is_resumed = earlier is not None
        if earlier is None:
            self._check_space(generation)

    def _is_metadata_empty(self) -> bool:
        """Return whether there is no store, or only that of a new node that was never used."""
        files = self._files
        if not files.exists(self.metalog) or not own_names(files, self.metalog):
            return True
        subdirectories = [name for name in own_names(files, self.metalog) if name.endswith("/")]
        if any(
            name != f"{SNAPSHOTS}/" or own_names(files, f"{self.metalog}/{SNAPSHOTS}")
            for name in subdirectories
        ):
            return False
        try:
            return _is_unused_store(self._host, self.metalog)
        except GarageLiteError:  # what can't be read may be data
            return False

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
                    said(
                        t"The restore needs {format_size(needed)} for {path}, but only"
                        t" {format_size(available)} is free. Nothing was changed."
                    )
                )

    def _make_directory(self, path: str) -> None:
        existing = nearest_existing(self._files, path)
        make_directory_durably(self._files, path)
        while self._user is not None and path != existing:
            self._host.give(path, self._user, recursive=False)
            path = parent_of(path)

    def keep_store(self, contents: str) -> None:
        """Let a later attempt with the same contents continue with the present store."""
        marker = (read_whole(self._files, self.marker, MIB) or b"") + _contents_line(contents)
        replace_whole(self._files, self._plan.metadata_dir, RESTORE_MARKER, marker)

    def begin(self, contents: str) -> bool:
        """Mark the node as being restored. Return whether its store is kept, or else remove it.

        Until `keep_store`, the next attempt removes it, in case it is what makes this one fail.
        """
        files, plan = self._files, self._plan
        for directory in list(self._unlocked):
            self._make_directory(directory)
            self._lock(directory)
        earlier = read_whole(files, self.marker, MIB) or b""
        lines = {*earlier.splitlines(keepends=True), *map(_marker_line, self._data_paths)}
        is_kept = _contents_line(contents) in lines and files.exists(f"{self.metalog}/{MANIFEST}")
        lines = {line for line in lines if not line.startswith(_CONTENTS)}
        replace_whole(files, plan.metadata_dir, RESTORE_MARKER, b"".join(sorted(lines)))
        self._make_directory(self.metalog)
        for name in (LOSSES_NAME, REPORT_NAME):  # they were another store's
            if files.exists(f"{plan.metadata_dir}/{name}"):
                files.remove(f"{plan.metadata_dir}/{name}")
        forget_marks(files, [plan.metadata_dir, *self._data_paths])
        for name in own_names(files, self.metalog):
            if not (name.endswith("/") or is_kept):
                files.remove(f"{self.metalog}/{name}")
        for path in self._data_paths:
            self._make_directory(path)
            replace_whole(files, path, MARKER_NAME, b"")
        return is_kept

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


def _is_unused_store(host: Host, directory: str) -> bool:
    """This blocks. Raises GarageLiteError."""
    findings, new_id = Findings(), host.entropy.token(16)
    found = examine(host.files, directory, SUFFIX_BYTES, new_id, findings, cache_bytes=MIB)
    with contextlib.closing(found) as rows:
        if any(
            each.severity is Severity.DAMAGE and each.check != REDUNDANCY_CHECK
            for each in findings.reported
        ):
            return False
        if (layout := rows.get(LAYOUT_ROW)) and len(LayoutHistory.decode(layout).nodes()) > 1:
            return False
        scans = (rows.scan(bytes((table,)), bytes((table + 1,))) for table in _USER_TABLES)
        return not any(keys for batches in scans for keys, _ in batches)


def _contents_line(contents: str) -> bytes:
    return _CONTENTS + contents.encode() + b"\n"


def _marker_line(path: str) -> bytes:
    """Return the line of RESTORE_MARKER that claims a data directory for the restore."""
    return json.dumps(path).encode() + b"\n"
