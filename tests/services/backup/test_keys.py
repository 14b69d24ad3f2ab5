"""The key file, a change of the passphrase, and a trial restore, in virtual time."""

import asyncio
import json
import unicodedata
from dataclasses import replace

import pytest

from garage_lite.core.errors import CallerError, InvalidArgument
from garage_lite.core.health.backups import BackupSchedule, ScheduleOptions
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.backend import KEY_FILE, BackupFailed
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY, encode_root, parse_root
from garage_lite.services.backup.restore.filling import scheduled_address
from garage_lite.services.backup.schedule.passphrase_change import change_without_node, visitor
from garage_lite.services.backup.secret_file import Secrets
from tests.services.backup.round_trip import simulated
from tests.services.backup.schedules import (
    DAY,
    FRIEND,
    GENERATED,
    HOUR,
    OTHER_WORDS,
    SECRETS,
    WORDS,
    Box,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.world import (
    FOLDER,
    SimHost,
    content,
)

OLD, NEW = (Location(FOLDER, words, encrypt=True) for words in (WORDS, OTHER_WORDS))
FILES = (ROOT, ROOT_COPY, KEY_FILE)
KEY = f"{FOLDER}/{KEY_FILE}"
medium = pytest.mark.tier("medium")


def opened_by(read, passphrase):
    return [name for name in FILES if Keys.unwrap(parse_root(read(name)).wrapped, passphrase)]


def in_folder(host):
    return lambda name: host.read(f"{FOLDER}/{name}")


@medium
@pytest.mark.parametrize("is_removed", [False, True])
@simulated
async def test_without_both_roots_a_restore_finds_all_generations_and_the_node_continues(
    is_removed,
):
    host = SimHost()
    async with host.running() as node:
        for name in "ab":
            await node.put(**{name: content(name)})
            before = (await node.back_up(path=OLD)).root
            await asyncio.sleep(1)
        for path in (f"{FOLDER}/{ROOT}", f"{FOLDER}/{ROOT_COPY}"):
            host.files.remove(path) if is_removed else host.write(path, b"garbled")
        assert (await host.root(OLD)).generations == before.generations
        with pytest.raises(BackupFailed, match="does not open"):
            await host.root(NEW)
        other = host.new_machine()
        await other.restore(path=OLD)
        assert await other.objects() == {"a": content("a"), "b": content("b")}
        created = await node.back_up(path=OLD)
    assert created.copied_blocks == 0 and created.root.generations[1:] == before.generations
    assert created.root.id == before.id and (await host.verify(OLD)).damage.count == 0


@simulated
async def test_a_run_writes_the_key_file_only_if_it_is_lost_or_was_never_there():
    host = SimHost()
    async with host.running() as node:
        await node.put(a=content(1))
        root = (await node.back_up(path=OLD)).root
        written = host.read(KEY)
        await node.back_up(path=OLD)
        assert host.read(KEY) == written and len(written) < 1024
        host.files.remove(KEY)
        assert (await host.verify(OLD)).damage.named == [f"{KEY_FILE} is damaged or missing"]
        root = replace(await host.root(OLD), has_key_file=False)  # as an older release writes it
        keys = Keys.unwrap(parse_root(written).wrapped, WORDS)
        for name in (ROOT, ROOT_COPY):
            host.write(f"{FOLDER}/{name}", encode_root(root, keys, host.entropy.token))
        assert (await host.verify(OLD)).damage.count == 0
        assert (await node.back_up(path=OLD)).root.has_key_file
    assert opened_by(in_folder(host), WORDS) == list(FILES)


@medium
@simulated
async def test_a_changed_passphrase_reaches_a_rotated_disk_and_a_restored_node():
    host = SimHost()
    async with serving(host) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FOLDER, DAY, False, GENERATED)
        await run_all(service)
        host.files.rename(FOLDER, "/usb/away")
        await service.set_schedule(FOLDER, DAY, False, GENERATED)
        await run_all(service)
        packs = host.contents(f"{FOLDER}/packs")
        await service.change_passphrase(FOLDER, OTHER_WORDS, True)
        assert (
            service.observations()[0].is_unconfirmed and host.contents(f"{FOLDER}/packs") == packs
        )
        assert opened_by(in_folder(host), WORDS) == []
        other = host.new_machine()
        host.files.rename(FOLDER, "/usb/first")
        host.files.rename("/usb/away", FOLDER)
        await run_all(service)
        assert service.record.find(FOLDER).failure is None
        assert opened_by(in_folder(host), OTHER_WORDS) == list(FILES)
    for entry in json.loads(host.read(SECRETS)).values():  # An older release refuses other fields.
        assert entry.keys() <= {
            "passphrase",
            "is_unconfirmed",
            "access_key_id",
            "secret_access_key",
        }

    other.files.rename(FOLDER, "/usb/moved")
    await other.restore(path=replace(NEW, address="/usb/moved"))
    other.files.rename("/usb/moved", FOLDER)
    async with serving(other) as (node, service):
        await run_all(service)
        assert service.passphrase_of(FOLDER) == OTHER_WORDS
        assert service.record.find(FOLDER).failure is None and not node.node.losses.open
    assert opened_by(in_folder(other), OTHER_WORDS) == list(FILES)


@medium
@simulated
async def test_a_change_stops_a_run_and_outlasts_a_lost_link():
    host, box = SimHost(), Box()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        box.pack_seconds = HOUR
        await service.set_schedule(FRIEND, DAY, False, GENERATED)
        await asyncio.sleep(60)
        assert service.state_of(FRIEND) == "running"
        box.pack_seconds = 0
        await service.change_passphrase(FRIEND, "chosen", False)
        await asyncio.sleep(60)
        assert service.record.find(FRIEND).good_ms and not service.secrets.of(FRIEND).former

        box.is_off = True
        with pytest.raises(InvalidArgument, match="does not respond"):
            await service.change_passphrase(FRIEND, OTHER_WORDS, True)
        assert service.passphrase_of(FRIEND) == "chosen"
        box.is_off, write = False, box.write

        async def failing(name, buffers):
            if name == ROOT:
                raise BackupFailed("The link was lost.")
            await write(name, buffers)

        box.write = failing
        await service.set_paused(FRIEND, True)
        with pytest.raises(InvalidArgument, match="Keep both"):
            await service.change_passphrase(FRIEND, OTHER_WORDS, True)
        assert opened_by(box.stored.get, "chosen") == [ROOT]
        box.write = write
        await service.set_paused(FRIEND, False)
        await run_all(service)
        assert opened_by(box.stored.get, OTHER_WORDS) == list(FILES)


@simulated
async def test_a_change_without_the_node_keeps_the_owner_and_needs_the_old_passphrase():
    host = SimHost()
    async with host.running() as node:
        before = (await node.back_up(path=OLD)).root
        await node.back_up(path="/usb/plain")
        for location, cause in ((NEW, "does not open"), (Location("/usb/plain"), "not encrypted")):
            with pytest.raises((BackupFailed, InvalidArgument), match=cause):
                await visitor(host, location)
        await change_without_node(host, OLD, await visitor(host, OLD), OTHER_WORDS)
        assert replace(await host.root(NEW), sequence=before.sequence) == before
        assert opened_by(in_folder(host), WORDS) == []
        with pytest.raises(InvalidArgument, match="easy to guess"):
            weak = ScheduleOptions(encrypt=True, passphrase="1", refuse_weak=True)
            await node.service.set_schedule("/usb/new", DAY, False, weak)
        await node.service.set_schedule("/usb/new", DAY, False, replace(weak, refuse_weak=False))
        await node.service.set_schedule("/usb/new", DAY, False, weak)


def test_a_mistyped_passphrase_never_replaces_the_right_one():
    secrets = Secrets("old").succeeded_by("new", is_unconfirmed=False)
    assert secrets.changed(ScheduleOptions(passphrase="new")).former == ("old",)
    assert secrets.changed(ScheduleOptions(passphrase="typo")).former == ()


def test_a_typed_passphrase_goes_only_to_the_destination_that_it_opened():
    runs = {"/a": 5, "/b": 5, FRIEND: 5, "friend:other": 6}
    known = [BackupSchedule(a, 1, 1, run=run, is_encrypted=True) for a, run in runs.items()]
    for run, read_at, expected in (
        (6, "/carried", "friend:other"),
        (5, "/b", "/b"),
        (5, "friend:192.0.2.1", FRIEND),
        (5, "/moved", None),
        (0, "/a", None),
    ):
        assert scheduled_address(known, run, read_at) == expected


async def with_schedules(box):
    host = SimHost()
    async with serving(host, box) as (node, service):
        await node.put(a=content(1))
        await service.set_schedule(FOLDER, HOUR, False, ScheduleOptions())
        await service.set_schedule(FRIEND, HOUR, False, GENERATED)
        await run_all(service)
        await run_all(service, FOLDER)  # This generation has both schedules.
    return host


@medium
@simulated
async def test_a_trial_writes_nothing_until_it_is_made_the_real_node():
    box = Box()
    other = (await with_schedules(box)).new_machine()
    await other.restore(is_trial=True)
    other.clock.skew_us = DAY * 10**6
    before = other.contents("/usb"), dict(box.stored)
    async with serving(other, box) as (node, service):
        await asyncio.sleep(120)
        assert await node.objects() == {"a": content(1)}
        assert not service.is_running and service.observations() == ()
        for request in (service.run_now, service.verify_now):
            with pytest.raises(CallerError, match="trial restore"):
                request()
        for request in (
            node.back_up(),
            service.set_paused(None, False),
            service.set_schedule(FOLDER),
            service.change_passphrase(FRIEND, OTHER_WORDS, True),
        ):
            with pytest.raises((CallerError, BackupFailed), match="trial restore"):
                await request
        assert (other.contents("/usb"), box.stored) == before
        await service.end_trial()
    async with serving(other, box) as (node, service):
        await asyncio.sleep(120)
        assert other.contents("/usb") != before[0]
        with pytest.raises(CallerError, match="not a trial"):
            await service.end_trial()


@medium
@pytest.mark.parametrize("forms", [("NFC", "NFD"), ("NFD", "NFC")])
@simulated
async def test_accents_open_a_backup_in_either_form_and_the_node_keeps_the_one_that_works(forms):
    stored, typed = (unicodedata.normalize(form, "été fenêtre caillou") for form in forms)
    host = SimHost()
    async with serving(host) as (node, service):
        await node.put(a=content(1))
        await node.back_up(path=Location(FOLDER, stored, encrypt=True))
        await service.set_schedule(FOLDER, DAY, False, ScheduleOptions(passphrase=typed))
        await run_all(service)
        good = service.record.last_good
        assert service.passphrase_of(FOLDER) == stored and good is not None
        other = host.new_machine()
    await other.restore(path=Location(FOLDER, typed, encrypt=True))
    async with serving(other) as (node, service):
        assert service.passphrase_of(FOLDER) == stored
        assert service.record.last_good == good
        assert service.record.find(FOLDER).good_ms == good.made_ms
    assert Keys.unwrap(parse_root(in_folder(other)(ROOT)).wrapped, typed).opened_with == stored
