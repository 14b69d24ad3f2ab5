"""Restores a backup for the wizard, in the background.

The restore writes the node's configuration to RESTORED_NAME, which no node reads. Once the data is
whole, `commit` adopts the old password, finishes the wizard, and renames that file to garage.toml.
The appliance also calls `commit` when it starts. After a power cut at any moment, the restore has
therefore either finished, or it continues by itself.

A plan has what the restore needs for that, which includes the backup's secrets. It lies in the
metadata directory that is being restored, which is about to hold the same secrets, and it is
removed when the restore ends in any way. A disk without the plan, or with that of another backup,
is never written to unasked. The functions for the plan block.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Awaitable, Callable, Mapping
from contextlib import AsyncExitStack
from dataclasses import replace
from functools import partial
from typing import Final

from garage_lite.appliance.backup_search import BackupSearch
from garage_lite.appliance.data_locations import METADATA
from garage_lite.config.paths import typed_path
from garage_lite.config.schema import parse_config
from garage_lite.console_files import ACCOUNT_NAME
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import Conflict, DataDirError, GarageLiteError
from garage_lite.core.health.backups import Progress
from garage_lite.core.limits import MIB
from garage_lite.core.net.rpc.identity import SECRET_NAME
from garage_lite.core.ports import Files
from garage_lite.core.records import dumps, loads, pack, unpack
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.node import RESTORE_MARKER
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import BACKUPS, Refused
from garage_lite.server.main import STOP_SECONDS_MAX
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Waiting
from garage_lite.services.backup.repository.backend import DestinationUnreachable, ReadRefused
from garage_lite.services.backup.sources.settings import CONFIG_NAME
from garage_lite.services.backup.time_left import Meter
from garage_lite.system import SystemClock
from garage_lite.web.console.state.context import Console
from garage_lite.web.console.state.machine import (
    BackupAccess,
    FoundBackup,
    RestoreFailure,
    RestorePlan,
)
from garage_lite.web.console.state.wizard_state import WizardEvent, WizardState
lazy from garage_lite.services.backup.restore.destination import Destination
lazy from garage_lite.services.backup.restore.run import DataMissing, restore
lazy from garage_lite.services.friends.codes import decode_recovery
lazy from garage_lite.services.friends.recovery import usable_history

log = logging.getLogger(__name__)

RESTORED_NAME: Final = f"{CONFIG_NAME}.restored"
START_SECONDS: Final = 120
"""After a reboot, the disks, the network and the clock may need this long."""
RETRY_SECONDS: Final = 5
PLAN_NAME: Final = "restore-plan.json"


def _now_s() -> float:
    return SystemClock().monotonic_us() / 1e6


class BackupRestore:
    """The appliance's `Restorer`. `start_node` starts the node from garage.toml, and
    `addresses` are this machine's; see `Destination`."""

    def __init__(
        self,
        console: Console,
        addresses: Mapping[str, str | None],
        start_node: Callable[[], Awaitable[None]],
    ) -> None:
        assert console.progress is not None
        self._wizard, self._account, self._files = console.progress, console.account, console.files
        self._privileged = console.privileged or PrivilegedClient()
        self._search = BackupSearch(self._files, self._privileged)
        self._addresses, self._start_node = addresses, start_node
        self._directory = console.account.directory
        self._restored = f"{self._directory}/{RESTORED_NAME}"
        self._runner = WorkerRunner(console.clock, bool)
        """There is no node yet whose runner could be used."""
        self._job: Job | None = None
        self._meter: Meter | None = None
        self._can_cancel = False
        self._cause: RestoreFailure | None = None
        """The details of the error that is ending the job."""
        self.failure: RestoreFailure | None = None
        self.waiting_for = ""

    @property
    def progress(self) -> Progress | None:
        return None if self._meter is None else self._meter.at(_now_s())

    async def find(self, disk: str = "") -> list[FoundBackup]:
        return await self._search.find(disk)

    async def find_in(self, folder: str) -> list[FoundBackup]:
        return await self._search.find_in(folder)

    async def generations(self, backup: FoundBackup, access: BackupAccess) -> list[FoundBackup]:
        return await self._search.generations(backup, access)

    async def states(self, recovery_code: str) -> list[tuple[int, bool]]:
        found = await usable_history(decode_recovery(recovery_code), Host().entropy)
        return [(each.time_us, each.size is None) for each in found]

    def start(self, plan: RestorePlan, *, is_continued: bool = False) -> None:
        if self.progress is None:
            self._meter, self.failure = Meter(Progress("verify")), None
            work, finish = partial(self._run, plan, is_continued), partial(self._end, plan)
            self._job = self._runner.start_job(Job("Restore", work, finish, expected=(OSError,)))

    def continue_interrupted(self) -> None:
        """Continue the restore that was running before this process, once its disk is there."""

        async def look() -> None:
            wizard = self._wizard
            for _ in range(START_SECONDS // RETRY_SECONDS):
                is_wanted = wizard.state is WizardState.CLAIMED and wizard.drafts.get("started")
                if not is_wanted or self._job or not (saved := wizard.drafts.get("backup")):
                    return
                into, backup = wizard.drafts.get("into", ""), unpack(FoundBackup, loads(saved))
                if plan := await asyncio.to_thread(load_plan, self._files, into, backup):
                    log.info("The interrupted restore into %s continues", into)
                    return self.start(plan, is_continued=True)
                await asyncio.sleep(RETRY_SECONDS)

        async def finish(state: JobState, error: str | None) -> None:
            if error is not None:
                log.error("The interrupted restore can't continue: %s", error)

        self._runner.start_job(Job("Search for an interrupted restore", look, finish))

    async def cancel(self) -> None:
        if self._can_cancel and self._job is not None:
            self._can_cancel = False
            self._job.cancel()
            await self._job.wait()
            await self._wizard.save_drafts(started="", stopped="yes")
            await self._remove_plan(self._wizard.drafts.get("into", ""))

    async def stop(self) -> None:
        await self._runner.stop(STOP_SECONDS_MAX)
        self._meter = None

    async def _remove_plan(self, into: str) -> None:
        try:
            await asyncio.to_thread(remove_plan, self._files, f"{into}/{METADATA}")
        except OSError as error:
            log.error("The plan of the restore in %s can't be removed: %s", into, error)

    def discard(self) -> None:
        """Forget an unfinished restore. This blocks. Raises OSError."""
        if self._files.exists(self._restored):
            self._files.remove(self._restored)
            self._files.sync_directory(self._directory)

    async def _run(self, plan: RestorePlan, is_continued: bool) -> None:
        try:
            if not await self.commit():
                await self._keep_trying(plan, is_continued)
                if not await self.commit():
                    raise DataDirError(said(t"{plan.into} is gone. Was its disk unplugged?"))
            await self._start_node()
        except DataMissing as error:
            self._cause = RestoreFailure(error.cause, is_partial_possible=True)
            raise
        except Refused as refused:
            self._cause = RestoreFailure(refused.message, is_disk_gone=refused.code == "changed")
            raise

    async def _end(self, plan: RestorePlan, state: JobState, error: str | None) -> None:
        cause, self._cause, self._meter = self._cause, None, None
        if error is not None:
            self.failure = cause or RestoreFailure(error)
            log.error("The restore failed: %s", self.failure.message)
            await self._remove_plan(plan.into)

    def _note_waiting(self, cause: str) -> None:
        if cause and not self.waiting_for:
            log.warning("The restore is waiting: %s", cause)
        self.waiting_for = cause

    async def _keep_trying(self, plan: RestorePlan, is_continued: bool) -> None:
        """A restore that continues also waits for a destination that it has not reached yet."""
        started_s, self._can_cancel = _now_s(), True
        try:
            while True:
                try:
                    return await self._restore(plan)
                except DataMissing:
                    raise
                except (GarageLiteError, Refused) as error:
                    is_outage = type(error) in (DestinationUnreachable, ReadRefused)
                    if not is_continued or not (is_outage or _now_s() - started_s < START_SECONDS):
                        raise
                    self._note_waiting(error.message)
                await asyncio.sleep(RETRY_SECONDS)
        finally:
            self._can_cancel, self.waiting_for = False, ""

    async def _save_plan(self, plan: RestorePlan) -> None:
        try:
            await asyncio.to_thread(save_plan, self._files, plan)
        except OSError as error:
            log.error("The restore will not continue by itself after a reboot: %s", error)

    async def _restore(self, plan: RestorePlan) -> None:
        saving: list[asyncio.Task[None]] = []

        def report(progress: Progress) -> None:
            assert self._meter is not None
            if progress.phase == "restore" and not saving:  # The directory is now the restore's.
                saving.append(asyncio.create_task(self._save_plan(plan)))
            self._meter.update(progress, _now_s())

        if await asyncio.to_thread(self._files.exists, f"{self._directory}/{CONFIG_NAME}"):
            raise Conflict("A node has been set up on this machine in the meantime.")
        await asyncio.to_thread(self.discard)
        backup = plan.backup
        destination = Destination(
            self._restored, plan.into, addresses=self._addresses, is_trial=plan.is_trial
        )
        async with self._search.located(backup, plan.access) as location, AsyncExitStack() as stack:
            stack.push_async_callback(lambda: asyncio.gather(*saving))
            self._note_waiting("")
            if not backup.volume:  # Such a disk is not mounted again when it returns.
                location = replace(location, waiting=Waiting(self._note_waiting))
            done = await restore(
                Host(), location, destination, report, partial=plan.partial, at_ms=backup.made_ms
            )
        self._can_cancel = False
        if not done.is_complete:
            await self._wizard.save_drafts(incomplete="yes")
        if backup.volume and backup.path.startswith(f"/{BACKUPS}/") and not plan.is_trial:
            try:  # The restored node's schedule names this disk.
                await self._privileged.call("attach_volume", volume=backup.volume)
            except Refused as refused:
                log.warning("The backup disk can't be mounted for writing: %s", refused.message)

    async def commit(self) -> bool:
        """Make a completely restored node this machine's node, and return whether there was one.

        Raises GarageLiteError or OSError.
        """
        metadata_dir = await asyncio.to_thread(self._restored_metadata_dir)
        if metadata_dir is None:
            return False
        account = f"{metadata_dir}/{ACCOUNT_NAME}"
        if self._wizard.state is WizardState.CLAIMED:
            if not await asyncio.to_thread(self._is_whole, metadata_dir):
                return False
            saved = await asyncio.to_thread(read_whole, self._files, account, MIB)
            password = json.loads(saved or b"{}").get("password")
            if password and not self._wizard.drafts.get("keep_password"):
                await self._account.restore_password(password)
                await self._wizard.save_drafts(old_password="yes")
            await self._wizard.advance(WizardEvent.RESTORED)
        await asyncio.to_thread(remove_plan, self._files, metadata_dir)
        await asyncio.to_thread(self._install, account)
        return True

    def _restored_metadata_dir(self) -> str | None:
        text = read_whole(self._files, self._restored, MIB)
        if text is None or self._files.exists(f"{self._directory}/{CONFIG_NAME}"):
            return None
        return typed_path(parse_config(text)["metadata_dir"])

    def _is_whole(self, metadata_dir: str) -> bool:
        has_key = self._files.exists(f"{metadata_dir}/{SECRET_NAME}")
        return has_key and not self._files.exists(f"{metadata_dir}/{RESTORE_MARKER}")

    def _install(self, account: str) -> None:
        if self._files.exists(account):  # An appliance keeps its account in its own directory.
            self._files.remove(account)
        self._files.rename(self._restored, f"{self._directory}/{CONFIG_NAME}")
        self._files.sync_directory(self._directory)


def save_plan(files: Files, plan: RestorePlan) -> None:
    """Raises OSError."""
    replace_whole(files, f"{plan.into}/{METADATA}", PLAN_NAME, dumps(pack(plan)))


def load_plan(files: Files, into: str, backup: FoundBackup) -> RestorePlan | None:
    """Return None unless `into` has a readable plan for this backup."""
    try:
        content = read_whole(files, f"{into}/{METADATA}/{PLAN_NAME}", MIB)
        plan = unpack(RestorePlan, loads(content or b""))
    except OSError, ValueError:
        return None
    return plan if (plan.backup, plan.into) == (backup, into) else None


def remove_plan(files: Files, metadata_dir: str) -> None:
    """Raises OSError."""
    if files.exists(path := f"{metadata_dir}/{PLAN_NAME}"):
        files.remove(path)
        files.sync_directory(metadata_dir)
