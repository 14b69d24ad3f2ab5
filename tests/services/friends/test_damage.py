"""The host's report of the files that it knows to be damaged."""

import os

import pytest
from blake3 import blake3

from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.friends import hosting, protocol
from tests.services.friends.boxes import pack_name
from tests.support.waiting import until_async


async def lose(host, content):
    block = blake3(content).digest()
    await host.node.storage.blocks.store.files.delete(block)
    host.node.workers.check_presence()
    await until_async(lambda: block in host.node.workers.resync.not_found)


@pytest.mark.tier("medium")
async def test_a_guest_is_told_only_its_own_damaged_files_also_after_a_restart(
    pair, new_box, monkeypatch
):
    (host, guest), other = pair, await new_box()
    await other.friends.add(await host.invite("other"), "host", 0)
    contents = [os.urandom(5000) for _ in range(3)]
    for number, box in enumerate((guest, guest, other)):
        await box.backend().write(pack_name(number), [contents[number]])
    assert await guest.backend().damaged_files() == []
    for content in contents[1:]:
        await lose(host, content)
    assert await other.backend().damaged_files() == [pack_name(2)]
    await host.stop()
    await host.start()
    assert await guest.backend().damaged_files() == [pack_name(1)]
    monkeypatch.setattr(hosting, "users_of", None)  # The bucket is not scanned again.
    assert await guest.backend().damaged_files() == [pack_name(1)]
    await guest.backend().remove(pack_name(1))
    assert await guest.backend().damaged_files() == []


async def test_an_older_host_reports_nothing(pair):
    host, guest = pair
    del host.friends.named("guest").files.handlers[protocol.DAMAGED]
    await guest.stop()
    assert await (await guest.start()).backend().damaged_files() == []


@pytest.mark.tier("medium")
@pytest.mark.parametrize("report", [["../a"], ["a"] * (protocol.PAGE_FILES + 1)])
async def test_a_malformed_report_fails_the_call(pair, report):
    host, guest = pair

    async def answer(request):
        return report

    host.friends.named("guest").files.handlers[protocol.DAMAGED] = answer
    await guest.stop()
    with pytest.raises(BackupFailed, match="a list of names can't be read"):
        await (await guest.start()).backend().damaged_files()
