"""What must hold for a backup at the end of a month, with bounds that follow from its design."""

import contextlib
import datetime
from collections import Counter

from garage_lite.services.backup.due import (
    pass_days,
)
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import describe
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.friends.recovery import recover
from tests.services.backup.world import FOLDER, SimHost
from tests.sim.harness.loop import SimEntropy
from tests.sim.year.model import distinct_bytes
from tests.sim.year.scale import PACK_BYTES, SHRINK
from tests.sim.year.story import DAY, HOUR, PASSPHRASE

KIB = 1024
UNUSED_SHARE = {True: 0.05, False: 0.25}
"""What pruning leaves in a local backup, and in one at a friend's."""
PADDED = 9 / 8 * 65 / 64
"""A pack is padded by up to an eighth, and each scaled segment has a tag."""
STEP_BYTES = 256 * KIB // SHRINK
"""A small pack is padded by up to this instead."""
SMALL_BYTES, SMALL_FILES = 512 * KIB // SHRINK, 32
"""Packs below this size are merged when there are more than so many, and so are index files."""
ENTRIES = 1.02
"""A blob has an entry of 37 bytes in its pack and in the index, and most blobs have 16 KiB."""
ROW_BYTES, SETTINGS_BYTES = 320, 4 * KIB
"""An object has a version of about 130 bytes, and a list of up to three blocks of 190."""
GENERATIONS = 3 + 7 + 4 + 12
ROOT_BYTES = GENERATIONS * 700 * 4 // 3
"""A generation takes up to 700 bytes of JSON, which an encrypted root has in base64."""
SHARE_BYTES = 16 * KIB * KIB // SHRINK
"""The least that a daily check reads. It ends with the pack in which it reaches that."""
CALL_BYTES, LISTED_BYTES = 250, 90
"""A call and its reply name a file and a version, and a listing has names and sizes."""
VAULT_SECONDS = (30 + 2) * DAY
"""The 30 days are rounded up to midnight, and the lifecycle rule is applied once a day."""
GAP_SECONDS = DAY + HOUR
"""The longest time between the starts of two daily runs, one of which a power cut may delay."""


@contextlib.asynccontextmanager
async def new_machine(backup):
    """Provide an empty machine, and the location with which it reads the backup."""
    if backup.is_local:
        machine, location = backup.host.host.new_machine(), Location(FOLDER)
    else:
        code = backup.home.friends.recovery_code(backup.host.name)
        found = await recover(code, PASSPHRASE, SimEntropy())
        assert found.earlier_ms is None
        machine, location = SimHost(), Location(code.address, PASSPHRASE, connect=found.connect)
    yield machine, location
    machine.files.discard()


async def generations_of(backup):
    async with new_machine(backup) as (machine, location):
        return (await describe(machine, location)).root.generations


async def check_restore(backup, made_ms):
    async with new_machine(backup) as (machine, location):
        await machine.restore(path=location, at_ms=made_ms)
        is_right = await machine.objects() in backup.model.at(made_ms)
    assert is_right, f"the generation of {made_ms} in {backup} differs from the model"


def _month_of(at_ms):
    return f"{datetime.datetime.fromtimestamp(at_ms // 1000, datetime.UTC):%Y-%m}"


async def check_history(backup, chance):
    """Restore the newest generation, and one of the older ones that the retention keeps."""
    kept = [each.summary.made_ms for each in await generations_of(backup) if each.is_complete]
    assert kept[0] == backup.made_ms[-1], backup
    assert len(kept) <= GENERATIONS
    monthly = [*{_month_of(each): each for each in backup.made_ms}.values()][-12:]
    daily = [*{each // (1000 * DAY): each for each in backup.made_ms}.values()][-7:]
    assert {*monthly, *daily} <= {*kept}, backup
    await check_restore(backup, kept[0])
    await check_restore(backup, chance.choice(monthly[:-1] or daily[:-1]))


def _metadata_bytes(state):
    """Of a generation that shares none, with both copies."""
    return 2 * (ROW_BYTES * len(state) + SETTINGS_BYTES)


async def check_space(backup):
    """The files hold the kept generations, and what pruning may leave."""
    kept = [backup.model.at(each.summary.made_ms)[-1] for each in await generations_of(backup)]
    needed = distinct_bytes(kept) * ENTRIES + sum(map(_metadata_bytes, kept))
    most = needed / (1 - UNUSED_SHARE[backup.is_local]) + 2 * ROOT_BYTES
    if not backup.is_local:
        most = most * PADDED + 2 * SMALL_FILES * STEP_BYTES
    size = sum((await backup.files()).values())
    assert distinct_bytes(kept) <= size <= most, backup
    return size, most


async def check_vault(backup, now):
    """The host has no more than the files of 30 days ago, and what was sent since."""
    since = now - VAULT_SECONDS
    at, size, _ = max(each for each in [(0, 0, 0), *backup.sizes] if each[0] <= max(since, 0))
    writes = [each for each in backup.traffic.writes if each[0] >= at]
    usage = await backup.host.run(backup.host.node.storage.quotas.usage(backup.vault.bucket.id))
    unanswered = 2 * PACK_BYTES * PADDED * sum(each >= at for each in backup.interruptions)
    most = size + sum(size for _, size in writes) + unanswered
    assert usage.version_bytes <= most, backup
    return usage.version_bytes, most


def check_sent(backup, days):
    """Each content is sent once. The least used packs are rewritten first, so each byte that is
    freed costs at most three. A small pack is merged once, a repair sends one pack, and an
    interruption loses the two that were on their way."""
    states, sent = [state for _, state in backup.model.states], backup.traffic.sent
    stored = distinct_bytes(states) - backup.refused_bytes
    dropped = stored - distinct_bytes(states[-1:])
    again = (len(backup.harmed) + 2 * len(backup.interruptions)) * PACK_BYTES
    runs = days + len(backup.harmed) + len(backup.interruptions)
    data = ((stored + 3 * dropped) * ENTRIES + again) * PADDED + runs * (SMALL_BYTES + STEP_BYTES)
    assert sent[Kind.DATA] <= data, backup
    # Chunks are shared, so a run sends less than all metadata, even with pruning's rewrites.
    each_run = _metadata_bytes(states[-1]) + 2 * ROOT_BYTES + 4 * STEP_BYTES
    assert sent.total() - sent[Kind.DATA] <= runs * each_run, backup
    return sent[Kind.DATA], data, sent.total() - sent[Kind.DATA], runs * each_run


def _jobs(backup, days):
    """A run and a check each day, hourly attempts after a failure, and those that are repeated."""
    return 2 * (days + len(backup.interruptions) + len(backup.harmed)) + 24 * backup.failing_days


def check_received(backup, days):
    """A day has up to two checks and one repair, and pruning reads the segments of what it sends
    again. Besides the checks, only a new cache reads much metadata. A job reads each root once."""
    traffic, by_day = backup.traffic, Counter()
    for name, each in traffic.packs.items():
        if each.kind is Kind.DATA:
            by_day[each.at // DAY] -= 2 * each.size
            for at, start, end in traffic.reads[name]:
                by_day[at // DAY] += end - start
    daily = (2 * (SHARE_BYTES + PACK_BYTES) + 3 * PACK_BYTES) * PADDED
    assert max(by_day.values()) <= daily, backup
    states, sent, received = (
        [each for _, each in backup.model.states],
        traffic.sent,
        traffic.received,
    )
    rewritten = sent.total() - sent[None] - (distinct_bytes(states) - backup.refused_bytes)
    rebuilt = backup.lost_caches * GENERATIONS * _metadata_bytes(states[-1])
    checked = (days + len(backup.harmed)) * (SHARE_BYTES + PACK_BYTES) * PADDED
    packs = checked + 2 * rewritten + rebuilt + len(backup.interruptions) * PACK_BYTES
    most = packs + _jobs(backup, days) * 2 * ROOT_BYTES
    assert received.total() <= most, backup
    return received.total(), most, max(by_day.values()), daily


def check_link(world):
    """Besides the files, the link carries a call for each read, write and removal, a listing for
    each job, and what was on its way at an interruption."""
    most = 0
    for each in world.offsite.values():
        traffic, files = each.traffic, max(count for _, _, count in each.sizes)
        calls = sum(map(len, traffic.reads.values())) + 2 * len(traffic.writes)
        most += (traffic.sent.total() + traffic.received.total()) * 1.01 + calls * CALL_BYTES
        most += _jobs(each, world.day) * (files * LISTED_BYTES + 20 * CALL_BYTES)
        most += len(each.interruptions) * 2 * PACK_BYTES
    assert world.wire.carried_bytes <= most
    return world.wire.carried_bytes, most


def check_packs_stay(backup, files):
    """No pack of the first photos was sent twice or rewritten, unless it was harmed."""
    assert {*backup.archive_packs()} - {*backup.harmed} <= {*files}, backup
    assert {*backup.harmed} & {*files} <= backup.traffic.removed, backup
    blobs = [blob for name in backup.archive_packs() for blob in backup.traffic.packs[name].blobs]
    resent = len(blobs) - len({*blobs})
    assert resent <= sum(len(backup.traffic.packs[name].blobs) for name in backup.harmed), backup


def check_coverage(backup, files):
    """The last whole pass has read all of each pack that was there when it began."""
    passes = backup.passes
    assert passes, backup
    began, ended = max(passes.items())
    assert ended - began <= pass_days(backup.address) * DAY
    older = [name for name, each in backup.traffic.packs.items() if each.at < began]
    kept = sorted({*older} & {*files} - backup.traffic.removed)
    unread = [name for name in kept if not backup.traffic.is_read_since(name, began)]
    assert kept and not unread, (backup, began, [backup.traffic.packs[name] for name in unread])
