"""What the scheduled jobs of a destination do, and what they leave in the node's record.

`runner.py` starts and stops them. Each can be cancelled at any moment, and is then started again.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import (
    INCOMPLETE,
    BackupRecord,
    CheckPass,
    DamagedGeneration,
    Progress,
    Verification,
)
from garage_lite.core.text.message import code_of, joined, said, shortened, with_code
from garage_lite.services.backup.repository.backend import BackupFailed, DestinationFull
from garage_lite.services.backup.schedule.destinations import MESSAGE_CHARS_MAX, Destinations
lazy from garage_lite.services.backup.check.repair import VerifyLater
lazy from garage_lite.services.backup.repository.root import Root
lazy from garage_lite.services.backup.schedule.rotation import with_disk
lazy from garage_lite.services.backup.schedule.scheduled import Destination
lazy from garage_lite.services.backup.sources.source import BackupSource

log = logging.getLogger(__name__)

Report = Callable[[Progress], None]
OpenSource = Callable[[], AbstractAsyncContextManager["BackupSource"]]


class Incomplete(BackupFailed):
    """The run has ended, but its generation lacks something."""


async def back_up(
    known: Destinations, address: str, source: OpenSource, report: Report, verify_later: VerifyLater
) -> None:
    """Raises GarageLiteError, also if the new generation is incomplete."""
    destination = await known.open(await known.location(address))
    if (schedule := known.scheduled(address)).is_retention_pending:
        # First, because this frees space on a destination that is full.
        root = await destination.set_retention(schedule.retention)
        await known.note(partial(with_root, address, root))
    try:
        root, copied_bytes = await destination.back_up(source(), report, verify_later)
    except DestinationFull:
        await _expire_old_versions(known, destination, address)
        raise
    await _expire_old_versions(known, destination, address)
    await known.note(partial(with_root, address, root))
    if found := root.generations[0].problems:
        # The message is shortened, so the advice goes before the names of the objects.
        problems = sorted(found, key=lambda each: code_of(each) == "backup.incomplete_object")
        text = said(t"The backup is incomplete. {joined(problems, '; ')}")
        codes = " ".join(sorted({code for each in found if (code := code_of(each))}))
        raise Incomplete(with_code(text, INCOMPLETE, problems=codes))
    if (last := schedule.verification) and last.error is not None and not last.is_sample:
        await known.note_fields(address, verification=None)  # it describes an earlier state
    log.info("Backed up into %s; %d bytes were copied", address, copied_bytes)


async def _expire_old_versions(known: Destinations, destination: Destination, address: str) -> None:
    """The owner may turn versioning on, or change the rules, at any time."""
    try:
        await known.note_fields(address, old_versions=await destination.expire_old_versions())
    except BackupFailed as error:  # The next run asks again.
        log.warning("%s", error.message)


async def verify(known: Destinations, address: str, report: Report, *, sample: bool) -> None:
    """Verify a backup, or make its daily check. Raises GarageLiteError if it finds a fault."""
    if sample:  # First, because a reader may see more meanwhile.
        await known.note_fields(address, is_check_requested=False)
    destination = await known.open(await known.location(address))

    async def note_damaged(backup: str, found: Sequence[DamagedGeneration]) -> None:
        fields = known.scheduled(address).damage_fields(backup, found, known.host.clock.now_ms())
        await known.note_fields(address, **fields)

    async def save(state: CheckPass) -> None:
        if not sample:
            ended = {"check": state} if state.position is None else {}
            await known.note_fields(address, full_check=state, **ended)
        elif known.scheduled(address).is_verification_requested:
            await known.note_fields(address, check=state)
        else:  # What a failed verification has read no longer counts.
            await known.note_fields(address, check=state, full_check=None)

    before = known.scheduled(address)
    found = await destination.verify(report, before, save, note_damaged, sample)
    if sample and known.scheduled(address).reported_packs == before.reported_packs:
        await known.note_fields(address, reported_packs=())
    if (full := known.scheduled(address).full_check) and full.position is None and not sample:
        await known.note_fields(address, full_check=None)
    if found is None:
        return
    if found.is_damage:  # A failure is alerted, and a run follows soon.
        await known.note_failure(address, found.message)
    raise BackupFailed(found.message)


async def end_verification(
    known: Destinations, address: str, error: str | None, *, sample: bool
) -> None:
    """Record the result of a `verify` that was not cancelled."""
    if error is not None:
        log.error("The verification of %s failed: %s", address, error)
    message = error and shortened(error, MESSAGE_CHARS_MAX)
    result = Verification(known.host.clock.now_ms(), message, sample)
    await known.note_fields(address, verification=result)


async def follow_command(known: Destinations, address: str) -> None:
    """Read what a scheduled destination keeps after `backup create` has written there."""
    try:
        found = await (await known.open(await known.location(address))).describe()
    except GarageLiteError as error:
        log.info("%s can't be read: %s", address, error.message)
    else:
        if found is not None and found.root is not None:
            await known.note(partial(with_root, address, found.root))


def with_root(address: str, root: Root, record: BackupRecord) -> BackupRecord:
    """Record what a destination keeps, unless the owner has chosen something else meanwhile."""
    if root.generations:
        record = with_disk(address, root, root.generations[0].summary.made_ms, record)
    record = _without_expired(address, root, record)
    record, found = record.changed(address, generations=len(root.generations)), record.find(address)
    if found is None or (found.is_retention_pending and found.retention != root.retention):
        return record
    return record.changed(address, retention=tuple(root.retention), is_retention_pending=False)


def _without_expired(address: str, root: Root, record: BackupRecord) -> BackupRecord:
    """Forget the damage of generations that no longer exist."""
    if (old := record.find(address)) is None:
        return record
    times = {each.summary.made_ms for each in root.generations}
    kept = [each for each in old.damaged if each.backup == root.id and each.made_ms in times]
    fields = old.damage_fields(root.id, kept, now_ms=0)  # None of them is new.
    if fields["damaged"] != old.damaged and old.has_only_older_damage:
        fields["verification"] = None
    return record.changed(address, **fields)
