"""What the node does at a scheduled destination. The service imports this when it first needs it.

Everything here raises GarageLiteError.
"""

from __future__ import annotations

import contextlib
import json
import logging
from collections.abc import Awaitable, Callable, Iterator, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from dataclasses import replace
from functools import partial
from typing import Any, Final, Literal, NamedTuple

from garage_lite.core.disk.monitor import Disk
from garage_lite.core.errors import DiskNotResponding, InvalidArgument
from garage_lite.core.health.backups import (
    FORMER_MEMBERS_STATE,
    INTERVAL_SECONDS_MAX,
    INTERVAL_SECONDS_MIN,
    OLDER_DAMAGE,
    BackupSchedule,
    CheckPass,
    DamagedGeneration,
    OldVersions,
    PassphraseRequired,
    Progress,
    ScheduleOptions,
)
from garage_lite.core.health.disks import DiskEvent
from garage_lite.core.text.message import joined, said, with_code
from garage_lite.node import Node
from garage_lite.services.backup.backends.folder import DAMAGE_FOUND
from garage_lite.services.backup.check.repair import VerifyLater
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.due import (
    check_share,
)
from garage_lite.services.backup.errors import needs_force
from garage_lite.services.backup.generations import set_retention
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.listing import generations_json
from garage_lite.services.backup.location import Location, Seen, Waiting, is_remote, normal_address
from garage_lite.services.backup.opening.connect import (
    Description,
    NoBackup,
    claim_repository,
    describe,
)
from garage_lite.services.backup.opening.roots import probable_ancestors
from garage_lite.services.backup.repository.backend import (
    BackupDamaged,
    BackupFailed,
    WrongPassphrase,
)
from garage_lite.services.backup.repository.retention import COUNT_MAX, Retention
from garage_lite.services.backup.repository.root import ROOT, Root
from garage_lite.services.backup.sources.mounts import remember_mount, remember_root
from garage_lite.services.backup.sources.running import metadata_disk, node_claimant
from garage_lite.services.backup.sources.source import BackupSource
from garage_lite.services.transfer.mirror.bandwidth import normal_bandwidth
lazy from garage_lite.services.backup.backends.versioning import expire_old_versions
lazy from garage_lite.services.backup.check.verify import verify
lazy from garage_lite.services.backup.check.walk import Resumable
lazy from garage_lite.web.admin.api.backup import BackupGenerations

log = logging.getLogger(__name__)

Save = Callable[[CheckPass], Awaitable[None]]
NoteDamaged = Callable[[str, Sequence[DamagedGeneration]], Awaitable[None]]
"""Receives the id of a backup, and all of its generations that no run can repair."""
_TEXT_CHARS_MAX: Final = 1024


class Finding(NamedTuple):
    """Why a verification has failed."""

    message: str
    is_damage: bool
    """Whether the destination has lost or altered something that the next run can repair."""


def check_request(address: str, interval_s: int | None, options: ScheduleOptions) -> str:
    """Return the normal form of the address. Raises InvalidArgument."""
    if interval_s is not None and not INTERVAL_SECONDS_MIN <= interval_s <= INTERVAL_SECONDS_MAX:
        raise InvalidArgument("The interval must be between one minute and 366 days.")
    if not is_remote(address) and (
        not address.startswith("/") or "\0" in address or ".." in address.split("/")
    ):
        raise InvalidArgument("The folder must be an absolute path, such as /mnt/disk/backup.")
    address = normal_address(address)
    if not address.startswith("http") and (options.credentials or options.region):
        raise InvalidArgument("Only an S3 address has an access key and a region.")
    texts = (
        options.passphrase,
        options.region,
        options.bandwidth,
        *(options.credentials or ())[:2],
    )
    if any(len(text or "") > _TEXT_CHARS_MAX for text in texts):
        raise InvalidArgument(said(t"A setting is longer than {_TEXT_CHARS_MAX} characters."))
    if options.passphrase == "":
        raise InvalidArgument("The passphrase must not be empty.")
    return address


def changed_schedule(old: BackupSchedule, options: ScheduleOptions) -> BackupSchedule:
    """Apply the options that say how the destination is reached. Raises InvalidArgument."""
    bandwidth = old.bandwidth
    if options.bandwidth is not None:
        bandwidth = normal_bandwidth(options.bandwidth or "0")
    return old._replace(
        is_encrypted=old.is_encrypted or options.encrypt or not old.is_folder,
        region=old.region if options.region is None else options.region or None,
        bandwidth="" if bandwidth == "0" else bandwidth,
    )


def changed_retention(root: Root | None, changes: Mapping[str, int]) -> Retention:
    """Return the policy of a backup, or of a new one, with some of its numbers changed."""
    retention = (Retention() if root is None else root.retention)._replace(**changes)
    if not retention.is_valid:
        raise InvalidArgument(
            said(
                t"A backup keeps at least the last generation, and at most {COUNT_MAX} of each"
                t" kind."
            )
        )
    return retention


def retention_fields(
    old: BackupSchedule | None, root: Root | None, changes: Mapping[str, int]
) -> dict[str, Any]:
    """Return the schedule's fields about retention. The next run stores a new policy in the root.

    A new disk at a scheduled address gets the policy that the owner chose for the last one.
    """
    if old is not None and (old.is_retention_pending or (root is None and old.is_retention_chosen)):
        changes = {**Retention(*old.retention)._asdict(), **changes}
    retention = changed_retention(root, changes)
    return {
        "retention": tuple(retention),
        "is_retention_pending": retention != changed_retention(root, {}),
        "is_retention_chosen": bool(changes) or (old is not None and old.is_retention_chosen),
    }


async def old_versions(host: Host, location: Location) -> OldVersions | None:
    if not location.address.startswith("http"):
        return None
    return await expire_old_versions(location, host.clock)


class Destination:
    """One destination of a running node."""

    def __init__(self, host: Host, node: Node, location: Location) -> None:
        self._host, self._node, self._location = host, node, location
        self._directory = node.config.metadata_dir

    async def describe(self) -> Description | None:
        """Return None if it holds no backup. Raises PassphraseRequired."""
        try:
            found = await describe(self._host, self._location)
        except NoBackup:
            return None
        except WrongPassphrase as error:
            raise PassphraseRequired(error.message) from error
        if found.root is None:
            raise PassphraseRequired(
                said(t"The backup in {found.address} is encrypted, and its passphrase is needed.")
            )
        return found

    async def prepare(self, force: bool) -> Root:
        """Check that the node may write here, and start an empty backup if there is none."""
        host, location = self._host, self._location
        claimant = await node_claimant(host, self._node)
        async with claim_repository(host, location, claimant, force=force, load=False) as claimed:
            if location.is_folder:
                mount = claimed.mount
                await claimed.run(remember_mount, host, self._directory, location.address, mount)
            if force and (former := probable_ancestors(claimed.root, claimant)):
                await self._node.state.set(FORMER_MEMBERS_STATE, json.dumps(former).encode())
            if force or claimed.is_new:
                await self._remember(claimed.seen)
            return claimed.root

    async def _remember(self, seen: Seen) -> None:
        address = self._location.address
        await metadata_disk(self._node).run(
            remember_root, self._host, self._directory, address, seen
        )

    async def _ask_folder[T](self, question: Callable[[Disk], T]) -> T | Literal[False]:
        assert self._location.on is not None
        disk = self._location.on.disk
        try:
            return await disk.run(question, disk)
        except OSError, DiskNotResponding:  # A run reports the failing disk.
            return False

    async def is_folder_there(self) -> bool:
        return await self._ask_folder(lambda disk: disk.look())

    async def root_stamp(self) -> object:
        """Return a value that changes with a folder's root file, or None if it can't be read."""
        stamp = self._host.file_stamp
        return await self._ask_folder(lambda disk: stamp(f"{disk.path}/{ROOT}")) or None

    async def expire_old_versions(self) -> OldVersions | None:
        """See `backends/versioning.py`. Other destinations have no old versions to expire."""
        return await old_versions(self._host, self._location)

    async def is_folder_damaged(self) -> bool:
        """Return whether a verification has left a note of damage."""
        exists = self._host.files.exists
        return await self._ask_folder(lambda disk: exists(f"{disk.path}/{DAMAGE_FOUND}"))

    def _note(self, event: DiskEvent) -> None:
        if self._location.on is not None:
            self._location.on.disk.note(event)

    @contextlib.contextmanager
    def _explaining_absence(self) -> Iterator[None]:
        """A scheduled run never starts a new backup, which could hide the loss of the old one."""
        address = self._location.address
        try:
            yield
        except NoBackup as error:
            if self._location.is_folder:
                raise BackupFailed(
                    said(
                        t"The backup folder {address} is missing or empty. Connect and mount its"
                        t" disk. For a new disk, set the schedule again."
                    )
                ) from error
            raise needs_force(
                said(
                    t"The backup in {address} is gone: its files were deleted there. Get them back"
                    t" if you can. To start a new backup, set the schedule again with --force."
                )
            ) from error

    async def set_retention(self, retention: tuple[int, ...]) -> Root:
        host, location = self._host, self._location
        await self._node.catalog.ensure_fresh()  # It has the mass changes.
        claimant = await node_claimant(host, self._node)
        with self._explaining_absence():
            root = await set_retention(host, location, claimant, Retention(*retention))
        await self._remember(Seen(root.id, root.sequence, location.must_be_encrypted))
        return root

    async def back_up(
        self,
        source: AbstractAsyncContextManager[BackupSource],
        report: Callable[[Progress], None],
        verify_later: VerifyLater | None = None,
    ) -> tuple[Root, int]:
        """Return the new root and the bytes copied."""
        async with source as opened:
            with self._explaining_absence():
                created = await create(
                    self._host,
                    opened,
                    self._location,
                    report,
                    may_create=False,
                    verify_later=verify_later,
                )
        if self._location.on is not None:
            await self._location.on.disk.examine()  # while it is awake
        return created.root, created.copied_bytes

    async def verify(
        self,
        report: Callable[[Progress], None],
        schedule: BackupSchedule,
        save: Save,
        note_damaged: NoteDamaged,
        sample: bool,
    ) -> Finding | None:
        """Make the daily check, or continue the verification. `save` records its position."""
        passes = list[CheckPass]()

        async def saving(state: CheckPass) -> None:
            if state.position == b"":
                self._note(DiskEvent.SCRUB_STARTED)
            passes[:] = [state]
            await save(state)

        last_ms = None if schedule.verification is None else schedule.verification.at_ms
        now_ms = self._host.clock.now_ms()
        share = partial(check_share, schedule.address, last_ms=last_ms, now_ms=now_ms)
        resumable = Resumable(schedule.check, saving, share, schedule.reported_packs)
        if not sample:
            resumable = Resumable(schedule.full_check, saving)
        waiting = Waiting(self._log_outage, from_start=not sample and bool(schedule.full_check))
        location = replace(self._location, waiting=waiting)
        try:
            found = await verify(self._host, location, report, resumable)
        except (BackupDamaged, NoBackup, WrongPassphrase) as error:
            is_unplugged = isinstance(error, NoBackup) and self._location.is_folder
            return Finding(error.message, is_damage=not is_unplugged)
        if found.damaged is not None:
            await note_damaged(found.root.id, found.damaged)
        if count := found.damage.count:
            then = "The next backup repairs it." if found.is_noted else "Check its disk."
            message = said(
                t"The backup is damaged (files or blocks affected: {count}). {then:message}"
            )
            return Finding(message, True)
        if passes[0].position is None and passes[0].is_clean:
            self._note(DiskEvent.SCRUB_FINISHED)
        if found.problems and not sample:
            return Finding(said(t"The backup is incomplete. {found.problems[0]:message}."), False)
        advice = with_code(joined(found.advice), OLDER_DAMAGE)
        return Finding(advice, False) if advice else None

    def _log_outage(self, cause: str) -> None:
        if cause:
            log.warning("The verification of %s waits: %s", self._location.address, cause)

    async def generations(self, damaged: Sequence[DamagedGeneration]) -> BackupGenerations:
        return generations_json(await describe(self._host, self._location), damaged)
