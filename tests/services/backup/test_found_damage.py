"""Damage stays known, whichever job of a running node has found it."""

import asyncio
from collections import defaultdict
from unittest.mock import AsyncMock, Mock

import pytest

from garage_lite.cli.remote import backup_files
from garage_lite.core.health import backups
from garage_lite.core.health.backups import BackupRecord, BackupSchedule, DamagedGeneration
from garage_lite.core.health.conditions import conditions
from garage_lite.core.health.events import new_events, still_open
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS
from garage_lite.services.backup import due
from garage_lite.services.backup.api.conditions import HISTORY_DAMAGED
from garage_lite.services.backup.api.remote import SourceServer
from garage_lite.services.backup.due import is_sample_due
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.blobs import Blobs
from tests.core.health.services import observing
from tests.services.backup.file_jobs import start
from tests.services.backup.round_trip import first_block, simulated
from tests.services.backup.schedules import DAY, run_all, serving
from tests.services.backup.world import FOLDER, SimHost, content
from tests.support.waiting import until_async

BLOCK = first_block(content(1))


async def settled(service):
    await asyncio.sleep(2 * POLL_SECONDS + 1)
    await until_async(lambda: not service.is_running, 600)
    return service.record.schedule


async def backed_up(node, **retention):
    options = backups.ScheduleOptions(retention=retention)
    await node.service.set_schedule(FOLDER, DAY, False, options)
    await run_all(node.service)
    return await settled(node.service)


def alerts(service, events):
    """Make a health check, and return the kinds of all events so far."""
    seen, now_ms = observing(backups=service), 10 * len(events)
    events += new_events(conditions(seen, still_open(events)), events, now_ms, seen)
    return [each.about.kind for each in events]


@pytest.mark.tier("slow")
@pytest.mark.parametrize(
    ("finder", "end"),
    [("run", "put back"), ("verification", "expiry"), ("command", "put back"), ("check", "expiry")],
)
@simulated
async def test_lost_history_is_alerted_once_and_shown_while_it_lasts(finder, end):
    host, events = SimHost(), []
    async with serving(host) as (node, service):
        await node.put(old=content(1))
        await backed_up(node, last=9)
        old = {each.summary.made_ms for each in (await host.root()).generations}
        await node.delete("old")
        await run_all(service)
        path = await host.pack_of(BLOCK)
        saved = host.read(path)
        await host.damage(BLOCK) if finder == "command" else host.files.remove(path)
        if finder == "run":
            await run_all(service)
        elif finder == "verification":
            service.verify_now()
        elif finder == "check":
            await service.note_fields(FOLDER, is_check_requested=True)
        else:
            names = b"".join((await host.verify()).kept_packs)
            await SourceServer(service, host.entropy).handle([None, "older damage", FOLDER, names])
        for _ in range(2):
            found = await settled(service)
            assert {each.made_ms for each in found.damaged} == old and found.failure is None
            assert alerts(service, events) == [HISTORY_DAMAGED]
            assert not is_sample_due(found, host.clock.now_ms() + 1000 * DAY // 2)
            await run_all(service)
        assert BackupRecord.load(node.node.state.get) == service.record
        listed = (await service.generations(FOLDER))["generations"]
        assert sum(each["isDamaged"] for each in listed) == len(old) and not listed[0]["isDamaged"]
        if end == "expiry":
            found = await backed_up(node, last=1, daily=0, weekly=0, monthly=0)
        else:
            host.write(path, saved)
            service.verify_now() if finder == "command" else await run_all(service)
            found = await settled(service)
        assert not (found.damaged or found.has_only_older_damage or found.failure)
        assert len(alerts(service, events)) == 1


@pytest.mark.tier("medium")
@pytest.mark.parametrize("fault", ["flipped", "missing", "transient"])
@simulated
async def test_what_a_file_restore_cannot_read_is_alerted_and_repaired(fault, monkeypatch):
    monkeypatch.setattr(due, "SAMPLE_BYTES_MIN", 0)
    monkeypatch.setattr(due, "pass_days", lambda address: 10**9)
    host, read, failures = SimHost(), Blobs._read, [b""]

    async def fail_once(self, kind, *place):
        is_failing = kind == pack.Kind.DATA and failures
        return memoryview(failures.pop()) if is_failing else await read(self, kind, *place)

    async with serving(host) as (node, service):
        await node.put(a=content(1))
        await backed_up(node)
        path = await host.pack_of(BLOCK)
        if fault == "transient":
            monkeypatch.setattr(Blobs, "_read", fail_once)
        else:
            await host.damage(BLOCK) if fault == "flipped" else host.files.remove(path)
        target = await node.node.buckets.create(global_alias="copy")
        await start(node, target, FOLDER)
        found = await settled(service)
        assert found.verification.is_sample and not found.damaged
        assert (found.failure is None) == (fault == "transient")
        await run_all(service)
        found = await settled(service)
        assert not (found.failure or found.damaged)
        assert host.files.exists(path) == (fault == "transient")
    verified = await host.verify()
    assert not (verified.damage.count or verified.older_damage.count)


def test_a_rotated_disks_damage_is_news_only_once_or_if_it_grows():
    lost = DamagedGeneration("one", 5, 2)
    schedule = BackupSchedule(FOLDER, DAY, 0, disks=(("one", 0), ("two", 0)))
    for now_ms, backup, found in ((10, "one", [lost]), (20, "two", []), (30, "one", [lost])):
        schedule = schedule._replace(**schedule.damage_fields(backup, found, now_ms))
        assert (schedule.damaged, schedule.damage_news_ms(now_ms)) == ((lost,), 10)
    assert schedule.damage_news_ms(8000 * DAY) is None
    assert schedule.damage_fields("one", [lost._replace(lost=3)], 40)["damaged_ms"] == 40


def test_restore_files_names_its_list_of_skipped_objects_on_a_line_of_its_own(monkeypatch, capsys):
    job = {"id": "1", "restored": {}, "kept": {"objects": 0}, "unchanged": 0, "failed": 1}
    listing = {"madeAt": "2026-01-01T00:00:00.000Z", "bucketId": "ab"}
    for name, result in (("_listing", listing), ("_target_bucket", ("ab", False))):
        monkeypatch.setattr(backup_files, name, AsyncMock(return_value=result))
    ended = job | {"namesFile": "/meta/a\nb.txt"}
    monkeypatch.setattr(backup_files, "wait_for_job", AsyncMock(return_value=ended))
    for name in ("print_tallies", "check_outcome"):
        monkeypatch.setattr(backup_files, name, Mock())
    values = defaultdict(lambda: None, dest=FOLDER, bucket="photos")
    api = Mock(call=AsyncMock(return_value=job))
    asyncio.run(backup_files.restore_files(Mock(values=values), api))
    assert "\n\nOn the node, /meta/a\\x0ab.txt names" in capsys.readouterr().out
