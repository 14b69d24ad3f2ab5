"""A run calls a generation complete only if the destination has every file that it needs."""

import pytest

from garage_lite.core.health.backups import ScheduleOptions
from garage_lite.services.backup.backends.lease import LOCK
from garage_lite.services.backup.create import run
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.opening.damage_note import NAMES_MAX
from garage_lite.services.backup.repository import pack, prune
from garage_lite.services.backup.repository.backend import ROOT, ROOT_COPY, FilesLost
from tests.services.backup.packs import Offsite, pack_with
from tests.services.backup.round_trip import first_block, simulated
from tests.services.backup.schedules import (
    DAY,
    fast_key_derivation,  # noqa: F401
    run_all,
    serving,
)
from tests.services.backup.world import FOLDER, LOCATION, SimHost, content

pytestmark = pytest.mark.tier("medium")

HARMS = {
    "emptied": lambda data: b"",
    "cut": lambda data: data[:10_000],
    "grown in front": lambda data: b"x" + data,
    "removed": lambda data: None,
}


class Losing(Offsite):
    """Calls `after_write` with the name of each file that it has stored."""

    def __init__(self):
        super().__init__()
        self.after_write = lambda name: None

    async def write(self, name, buffers):
        await super().write(name, buffers)
        if name != LOCK:
            self.after_write(name)

    def harm(self, name, how):
        if (data := HARMS[how](self.content.pop(name))) is not None:
            self.content[name] = data


def at(friend, **options):
    return Location(friend.address, passphrase="p", connect=friend.connect, **options)


async def restored(location):
    host = SimHost(seed=1)
    assert (await host.restore(path=location)).is_complete
    return await host.objects()


@pytest.mark.parametrize("how", HARMS)
@pytest.mark.parametrize("victims", ["earlier", "data", "metadata", "second copy", "root"])
@simulated
async def test_what_is_lost_during_a_small_run_is_sent_again(victims, how):
    host, friend, objects = SimHost(), Losing(), {"a": content(1), "b": content(2)}
    async with host.running() as node:
        location = at(friend, cache=node.service.caches)
        await node.put(a=objects["a"])
        await node.back_up(path=location)
        earlier, written = [name for name in friend.content if "/" in name], []

        def lose(name):
            written.append(name)
            if victims == "earlier":
                names = earlier if len(written) == 1 else []
            elif victims == "root":
                names = [name] * (name in (ROOT, ROOT_COPY) and written.count(name) == 1)
            else:
                count = ("data", "metadata", "second copy").index(victims) + 1
                names = written[count > 1 :] if len(written) == count else []
            for each in names:
                friend.harm(each, how)

        friend.after_write = lose
        await node.put(b=objects["b"])
        assert (await node.back_up(path=location)).generation.is_complete
    assert friend.content[ROOT] == friend.content[ROOT_COPY]
    assert await restored(at(friend)) == objects


@pytest.mark.parametrize("prefix", [pack.PACKS, ROOT])
@simulated
async def test_a_destination_that_keeps_cutting_files_fails_the_run_and_keeps_the_last(prefix):
    host, friend = SimHost(), Losing()
    async with host.running() as node:
        await node.put(a=content(1))
        await node.back_up(path=at(friend))
        good = node.service.record.last_good
        friend.after_write = lambda name: name.startswith(prefix) and friend.harm(name, "cut")
        await node.put(b=content(2))
        with pytest.raises(FilesLost):
            await node.back_up(path=at(friend))
        assert node.service.record.last_good == good
    assert await restored(at(friend)) == {"a": content(1)}


@simulated
async def test_a_run_fails_if_a_pack_that_pruning_wrote_is_lost(monkeypatch):
    host, friend, objects = SimHost(), Losing(), {"a": content(1), "b": content(2)}

    def lose(progress):
        if progress.phase == "cleanup":
            friend.after_write = lambda name: "/" in name and friend.harm(name, "emptied")

    async with host.running() as node:
        for key, data in objects.items():
            await node.put(**{key: data})
            await node.back_up(path=at(friend))
        good = node.service.record.last_good
        with monkeypatch.context() as patch, pytest.raises(FilesLost):
            patch.setattr(prune, "SMALL_FILES_MAX", 0)
            await node.back_up(lose, at(friend))
        assert node.service.record.last_good == good
        friend.after_write = lambda name: None
        assert (await node.back_up(path=at(friend))).generation.is_complete
    assert await restored(at(friend)) == objects


@simulated
async def test_a_blob_beyond_the_listed_size_does_not_count_before_its_pack_is_read():
    host = SimHost()
    async with host.running() as node:
        await node.put(a=content(1))
        await node.back_up()
    host.write(pack_with(host, content(1)), b"")
    async with open_repository(host, LOCATION) as repository:
        blobs = repository.blobs
        assert not await blobs.scratch.run(blobs.has, first_block(content(1)))


@simulated
async def test_a_scheduled_run_reads_all_suspects_before_it_records_a_success(monkeypatch):
    monkeypatch.setattr(pack, "BLOBS_MAX", 1)
    host, data = SimHost(), content(1, NAMES_MAX + 20)
    copied, create = [], run._Run.add_generation

    async def counting(self, repair):
        generation = await create(self, repair)
        copied.append(self.copied_blocks)
        return generation

    monkeypatch.setattr(run._Run, "add_generation", counting)
    async with serving(host) as (node, service):
        await node.put(a=data)
        await service.set_schedule(FOLDER, DAY, False, ScheduleOptions())
        await run_all(service)
        for path, file in host.contents(f"{FOLDER}/packs").items():
            if file[:64] in data:
                host.write(path, b"x" + file)
        await run_all(service)
    assert copied[:2] == [NAMES_MAX + 20] * 2
    other = host.new_machine()
    assert (await other.restore()).is_complete and await other.objects() == {"a": data}
