"""Keeps track of the data that "Set up again" sets aside, and deletes it when the owner asks.

    <directory>/old-data.json    an `OldDataRecord`

The record is saved before anything moves. A move that a power cut or a missing disk has prevented
is therefore done later, as soon as the very same directory is found again. Folders that an earlier
release or card has left are added to the record when they are seen.

The cluster keys stay in the appliance's directory, where keys are only ever added. `export` needs
them for encrypted buckets, and a stolen disk must not have them.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import itertools
import logging
from collections.abc import AsyncIterator, Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Final

from garage_lite.appliance import old_folders
from garage_lite.appliance.data_locations import DATA, METADATA
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.fs.files import changed_ms, real_path
from garage_lite.core.disk.fs.lock import is_locked
from garage_lite.core.errors import ConfigError, Conflict
from garage_lite.core.ports import Clock, Files
from garage_lite.core.text.message import coded
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles, JobStore
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.services.backup.host import nearest_existing, parent_of
from garage_lite.web.console.state.machine import DataLocation
from garage_lite.web.console.state.old_data import OldFolder, OldNode

log = logging.getLogger(__name__)


RECORD_NAME: Final = "old-data"
POLL_SECONDS: Final = 60.0
"""How soon a returning disk is noticed. The system answers from its cache, so disks can sleep."""
_STOP_SECONDS: Final = 1.0


@dataclass(slots=True)
class Abandoned:
    """One node whose directories are set aside."""

    name: str
    at_ms: int
    folders: list[str] = field(default_factory=list)
    pending: dict[str, str] = field(default_factory=dict)
    """The directories that have yet to move, each with its `identity_of`."""
    metadata_dir: str = ""
    is_partly_deleted: bool = False


@dataclass(slots=True)
class OldDataRecord:
    nodes: list[Abandoned] = field(default_factory=list)


class OldDataKeeper:
    """The appliance's `OldData`. A disk that fails or hangs counts as missing."""

    def __init__(
        self, files: Files, clock: Clock, directory: str, in_use: Callable[[], list[str]]
    ) -> None:
        """`in_use` returns the directories of the node that runs or is configured. It may block,
        and raise ConfigError or OSError."""
        self._files, self._clock, self._in_use = files, clock, in_use
        self._store = JobStore(OldDataRecord, JobFiles(files, directory))
        self._runner = WorkerRunner(clock, clock_is_sane=bool)  # Nothing is scheduled.
        self._record = OldDataRecord()
        self._saved = OldDataRecord()
        self._lock = asyncio.Lock()
        self._survey = DirectorySurvey()
        self._sizes: dict[str, int] = {}
        self._deletion: Job | None = None
        self.nodes: list[OldNode] | None = None
        self.failure = ""

    @property
    def is_deleting(self) -> bool:
        return self._deletion is not None

    def dates(self) -> list[int] | None:
        """See `NodeServices.old_data_dates`."""
        return None if self.nodes is None else [each.at_ms for each in self.nodes]

    async def with_old_bytes(self, place: DataLocation) -> DataLocation:
        """Add what the folders of the last `refresh` use of a location's disk."""
        folders = [folder for node in self.nodes or () for folder in node.folders]
        device = await self._ask(place.path, _device) if folders else None
        used = sum(folder.size or 0 for folder in folders if folder.device == device)
        return replace(place, old_bytes=used)

    async def load(self) -> None:
        try:
            self._record = await self._store.read(RECORD_NAME) or OldDataRecord()
        except (OSError, ValueError) as error:  # The folders are found again by their names.
            log.error("%s.json can't be used: %s", RECORD_NAME, error)
        self._saved = copy.deepcopy(self._record)

    async def run(self) -> None:
        """Follow the disks until cancelled, and then interrupt a deletion."""
        try:
            await self.refresh()
            while True:
                await asyncio.sleep(POLL_SECONDS)
                if self._record.nodes:
                    async with self._lock:
                        await self._update(search=())
        finally:
            await self._runner.stop(_STOP_SECONDS)

    # --- setting aside

    @contextlib.asynccontextmanager
    async def setting_aside(
        self, node: str, metadata_dir: str, data_dirs: Mapping[str, str]
    ) -> AsyncIterator[None]:
        """Set a node's directories aside after the block, which must end their use.

        `data_dirs` has the id of each data directory. Raises OSError before the block.
        """
        async with self._lock:
            taken = {each.name for each in self._record.nodes}
            numbered = (f"{node[:16]}-{number}" for number in itertools.count(2))
            names = itertools.chain([node[:16]], numbered)
            name = next(each for each in names if each not in taken)
            identities = {metadata_dir: node, **data_dirs}
            # A directory inside another one moves with it.
            pending = {
                path: identity
                for path, identity in identities.items()
                if not any(path.startswith(f"{other}/") for other in identities)
            }
            new = Abandoned(name, self._clock.now_ms(), [], pending, metadata_dir)
            await self._write(OldDataRecord([*self._record.nodes, new]))
            self._record.nodes.append(new)
            yield
        await self.refresh()

    def is_pending(self, directory: str) -> bool:
        """Return whether a directory was given up, and has not moved yet."""
        return any(directory in each.pending for each in self._record.nodes)

    async def _move_pending(self, node: Abandoned, in_use: Collection[str]) -> None:
        if node.metadata_dir in node.pending:
            await self._move(node, node.metadata_dir, in_use)
        # While its metadata is in place, the node can be continued, and then needs its blocks.
        if node.metadata_dir not in node.pending:
            for directory in list(node.pending):
                await self._move(node, directory, in_use)

    async def _move(self, node: Abandoned, directory: str, in_use: Collection[str]) -> None:
        is_same = await self._ask(directory, old_folders.identity_of) == node.pending[directory]
        if is_same and directory in in_use:  # The node goes on after all.
            node.pending.clear()
            return
        if is_same and not await self._ask(directory, partial(_set_aside, name=node.name)):
            return
        # After a power cut, the directory may have moved without a record of that.
        for path in old_folders.possible_paths(directory, node.name):
            if await self._ask(path, _exists):
                log.info("%s was set aside as %s.", directory, path)
                del node.pending[directory]
                node.folders = sorted({*node.folders, path})
                return

    # --- finding

    async def refresh(self, places: Iterable[str] = ()) -> list[OldNode]:
        async with self._lock:
            self._survey = DirectorySurvey()  # A disk that has hung gets another chance.
            own = await self._directories_in_use() or []
            search = [*own, *map(parent_of, own)]
            for place in places:
                search += [place, f"{place}/{METADATA}", f"{place}/{DATA}"]
            return await self._update(search)

    async def _update(self, search: Iterable[str]) -> list[OldNode]:
        if (in_use := await self._directories_in_use()) is not None:
            for node in self._record.nodes:
                await self._move_pending(node, in_use)
        for directory in dict.fromkeys(search):
            for path, at_ms in (await self._ask(directory, _dated_folders) or {}).items():
                self._add(path, at_ms)
        await self._save()
        described = [await self._describe(each) for each in self._record.nodes]
        self.nodes = [each for each in described if each.folders]
        return self.nodes

    def _add(self, path: str, at_ms: int) -> None:
        name = old_folders.name_in(path) or ""
        node = next((each for each in self._record.nodes if each.name == name), None)
        if node is None:
            self._record.nodes.append(Abandoned(name, at_ms, [path]))
            self._record.nodes.sort(key=lambda each: each.at_ms)
        elif parent_of(path) not in node.pending:  # It would be only half filled.
            node.folders = sorted({*node.folders, path})

    async def _describe(self, node: Abandoned) -> OldNode:
        folders, absent = [], list(node.pending)
        for path in node.folders:
            if (folder := await self._ask(path, _unmeasured)) is None:
                absent.append(path)
                continue
            folders.append(folder._replace(size=await self._size(path)))
        return OldNode(node.name, node.at_ms, tuple(folders), tuple(absent), node.is_partly_deleted)

    async def _size(self, path: str) -> int | None:
        if path not in self._sizes and not self.is_deleting:
            # Under another path, a slow measurement does not make the folder count as missing.
            size = await self._ask(f"{path}/.", old_folders.size_of)
            if size is not None:
                self._sizes[path] = size
        return self._sizes.get(path)

    async def _directories_in_use(self) -> list[str] | None:
        try:
            return await asyncio.to_thread(self._in_use)
        except (ConfigError, OSError) as error:  # The console shows why the node does not start.
            log.debug("the node's directories are unknown: %s", error)
            return None

    async def _ask[T](self, path: str, job: Callable[[Files, str], T]) -> T | None:
        """Return the result of a blocking job, or None if it fails or its disk hangs."""
        try:
            return (await self._survey.run([path], partial(job, self._files))).get(path)
        except OSError as error:
            log.debug("%s can't be examined: %s", path, error)
            return None

    async def _save(self) -> None:
        self._record.nodes = [each for each in self._record.nodes if each.folders or each.pending]
        try:
            if self._record != self._saved:
                await self._write(self._record)
        except OSError as error:  # What has changed is found again after a restart.
            log.warning("%s.json can't be saved: %s", RECORD_NAME, error)

    async def _write(self, record: OldDataRecord) -> None:
        written = copy.deepcopy(record)
        await self._store.save(RECORD_NAME, written)
        self._saved = written

    # --- deleting

    async def delete(self, name: str, at_ms: int, paths: Collection[str]) -> None:
        async with self._lock:
            if self.is_deleting:
                raise Conflict(coded("old_data.busy", "Old data is already being deleted."))
            await self._update(search=())
            node = next((each for each in self._record.nodes if each.name == name), None)
            shown = next((each for each in self.nodes or () if each.name == name), None)
            present = {folder.path for folder in shown.folders} if shown else set()
            if node is None or node.at_ms != at_ms or not paths or set(paths) != present:
                text = "Nothing was deleted, because the folders have changed. Check them again."
                raise Conflict(coded("old_data.changed", text))
            await self._refuse_if_used(present)
            node.is_partly_deleted = True
            await self._save()
            self.failure = ""
            work = partial(self._delete, node, sorted(present))
            self._deletion = Job(
                "deletion of old data", work, self._finish, expected=(OSError,), is_cooperative=True
            )
            self._runner.start_job(self._deletion)

    async def _refuse_if_used(self, paths: Iterable[str]) -> None:
        in_use = await asyncio.to_thread(self._in_use)
        for path in sorted(paths):
            if await self._ask(path, partial(_is_unused, in_use=in_use)) is not True:
                raise Conflict(
                    coded(
                        "old_data.in_use",
                        t"Nothing was deleted, because a node or an export uses {path}.",
                    )
                )

    async def _delete(self, node: Abandoned, paths: list[str]) -> None:
        assert self._deletion is not None
        check_canceled = self._deletion.check_canceled
        for path in paths:
            self._sizes.pop(path, None)
            await asyncio.to_thread(old_folders.delete_folder, self._files, path, check_canceled)
            log.info("Deleted %s.", path)
            async with self._lock:
                node.folders.remove(path)
                await self._save()

    async def _finish(self, state: JobState, error: str | None) -> None:
        if error is not None:
            log.error("The old data was not deleted completely: %s", error)
        self.failure, self._deletion = error or "", None
        await self.refresh()


def _set_aside(files: Files, directory: str, name: str) -> bool:
    """Return whether the directory has moved. One in which a node is just starting stays."""
    if is_locked(directory):
        return False
    try:
        old_folders.set_aside(files, directory, name)
    except OSError as error:
        log.warning("%s can't be set aside yet: %s", directory, error)
        return False
    return True


def _exists(files: Files, path: str) -> bool:
    return files.exists(path)


def _device(files: Files, path: str) -> int:
    return files.device(nearest_existing(files, path))


def _dated_folders(files: Files, directory: str) -> dict[str, int]:
    """The time of a folder's last change is that of its rename, since nothing writes to it."""
    return {path: changed_ms(path) for path in old_folders.folders_in(files, directory)}


def _unmeasured(files: Files, path: str) -> OldFolder:
    return OldFolder(path, None, files.device(path), files.free_bytes(path))


def _is_unused(files: Files, folder: str, in_use: Collection[str]) -> bool:
    """The owner may have edited garage.toml to use the folder again, even through a link."""
    prefix = f"{real_path(folder)}/"
    is_configured = any(f"{real_path(each)}/".startswith(prefix) for each in in_use)
    return not is_configured and not is_locked(folder)
