"""A run that did not fit leaves no destination full for good."""

import asyncio
import errno

import pytest

from garage_lite.services.backup import generations
from garage_lite.services.backup.generations import set_retention
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import keys, pack
from garage_lite.services.backup.repository.backend import ROOT, ROOT_COPY, DestinationFull
from garage_lite.services.backup.repository.caches import node_caches
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST
from tests.services.backup.packs import Offsite
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content

DAY, PACK = 86_400, 16 * BLOCK_BYTES
OLD, FILM, NEW = content(1, 16), content(2, 16 * 12), content(3, 16 * 2)


@pytest.fixture(autouse=True)
def small_packs(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, PACK)
    monkeypatch.setattr(pack, "_SMALLEST_STEP", 1 << 16)
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)


class Bucket(Offsite):
    """It has a quota, which it does not tell."""

    def __init__(self, quota):
        super().__init__()
        self.quota, self.sent, self.cache = quota, 0, None

    @property
    def location(self):
        return Location(self.address, "passphrase", connect=self.connect, cache=self.cache)

    @property
    def used(self):
        return sum(map(len, self.content.values()))

    async def write(self, name, buffers):
        if self.used + (size := sum(map(len, buffers))) > self.quota:
            raise DestinationFull("It is full.")
        self.sent += size
        await super().write(name, buffers)


class Vault(Bucket):
    """It counts removed and replaced files for 30 days."""

    keep_days = 30

    def __init__(self, quota):
        super().__init__(quota)
        self.removed = []

    @property
    def used(self):
        oldest = asyncio.get_running_loop().time() - self.keep_days * DAY
        return super().used + sum(size for at, size in self.removed if at > oldest)

    def _note_removal(self, content):
        self.removed.append((asyncio.get_running_loop().time(), len(content)))

    async def used_bytes(self):
        return self.used

    async def free_bytes(self):
        return max(self.quota - self.used - 2 * PACK, 0)

    async def write(self, name, buffers):
        if pack.name_in(name) and sum(map(len, buffers)) > await self.free_bytes():
            raise DestinationFull("It is full.")
        old = self.content.get(name, b"")
        await super().write(name, buffers)
        self._note_removal(old)

    async def remove(self, name):
        self._note_removal(self.content.pop(name, b""))


async def fail_to_fit(node, remote, *, is_first):
    remote.cache = node_caches(node.host, node.node)
    await node.put(old=OLD)
    if not is_first:
        await node.back_up(path=remote.location)
    await node.put(film=FILM, more=content(4, 16 * 12))
    quota, remote.quota = remote.quota, 1000 * PACK

    def lower_quota(progress):
        """Otherwise a friend's box would be found too small before anything is sent."""
        if progress.phase == "blocks":
            remote.quota = quota

    with pytest.raises(DestinationFull) as failure:
        await node.back_up(lower_quota, remote.location)
    assert (await node.host.root(remote.location)).generations[0].is_checkpoint == is_first
    return failure.value.message


async def replace_the_films(node):
    await node.delete("film")
    await node.delete("more")
    await node.put(new=NEW)


@pytest.mark.tier("medium")
@pytest.mark.parametrize("is_first", [False, True])
@simulated
async def test_the_next_run_that_fits_a_quota_removes_what_the_failed_one_sent(is_first):
    host, bucket = SimHost(), Bucket(18 * PACK)
    async with host.running() as node:
        await fail_to_fit(node, bucket, is_first=is_first)
        await replace_the_films(node)
        assert (await node.back_up(path=bucket.location)).generation.is_complete
        assert (await host.verify(bucket.location)).damage.count == 0
        async with open_repository(host, bucket.location) as repository:
            data = "SELECT total(length) FROM blobs JOIN packs ON id = pack WHERE kind = 0"
            assert await repository.blobs.scratch.query(data) == [(len(OLD) + len(NEW),)]


@pytest.mark.tier("slow")
@simulated
async def test_what_was_sent_stays_for_a_larger_quota_and_retries_are_cheap(monkeypatch):
    host, bucket = SimHost(), Bucket(18 * PACK)
    async with host.running() as node:
        await fail_to_fit(node, bucket, is_first=False)
        location = bucket.location
        kept = {name for name in bucket.content if name.startswith(pack.PACKS)}
        bucket.sent = 0
        with pytest.raises(DestinationFull):
            await node.back_up(path=location)
        with monkeypatch.context() as patch, pytest.raises(DestinationFull):
            patch.delattr(generations, "mark")
            await node.back_up(path=location)
        assert bucket.sent < PACK
        bucket.quota *= 5
        assert (await node.back_up(path=location)).copied_blocks <= 16 * (24 - 4)
        assert kept <= set(bucket.content)


@pytest.mark.tier("slow")
@pytest.mark.parametrize("is_first", [False, True])
@simulated
async def test_a_friends_space_comes_back_when_the_message_says(is_first):
    host, vault = SimHost(), Vault(22 * PACK)
    async with host.running() as node:
        message = await fail_to_fit(node, vault, is_first=is_first)
        assert "Only " in message and "are lacking" in message
        await replace_the_films(node)
        with pytest.raises(DestinationFull, match=r"\. [\d.]+ \w+ of .* back in about 31 days"):
            await node.back_up(path=vault.location)
    vault.cache = None
    await asyncio.sleep(31 * DAY)
    async with host.running() as node:
        assert (await node.back_up(path=vault.location)).generation.is_complete
    assert (await host.verify(vault.location)).damage.count == 0


@pytest.mark.tier("slow")
@pytest.mark.parametrize(("kind", "roots"), [(Bucket, 0), (Vault, 2), (Vault, 1), (Vault, 0)])
@simulated
async def test_a_full_destination_drops_generations_if_one_root_fits(kind, roots):
    host, remote = SimHost(), kind(100 * PACK)
    async with host.running() as node:
        for data in (FILM, NEW):
            await node.put(file=data)
            await node.back_up(path=remote.location)
        async with node.service.source() as source:
            claimant = source.claimant
    remote.quota = remote.used + roots * (len(remote.content[ROOT]) + 200)
    if kind is Vault and not roots:
        with pytest.raises(DestinationFull):
            await set_retention(host, remote.location, claimant, ONLY_THE_LAST)
    else:
        await set_retention(host, remote.location, claimant, ONLY_THE_LAST)
        await asyncio.sleep(31 * DAY)
        assert remote.used < len(FILM)
    assert {ROOT, ROOT_COPY} <= set(remote.content)
    assert (await host.verify(remote.location)).damage.count == 0


@pytest.mark.tier("slow")
@pytest.mark.parametrize("is_first", [False, True])
@simulated
async def test_a_server_that_went_past_its_quota_gets_room_without_a_write(is_first):
    host, bucket = SimHost(), Bucket(30 * PACK)
    async with host.running() as node:
        await fail_to_fit(node, bucket, is_first=is_first)
        bucket.quota = 20 * PACK
        await replace_the_films(node)
        assert (await node.back_up(path=bucket.location)).generation.is_complete


@pytest.mark.tier("medium")
@simulated
async def test_a_folder_gets_back_the_space_of_a_checkpoint_that_cannot_finish():
    def fill_up(call, path):
        is_pack = call == "write" and path.startswith(f"{FOLDER}/packs")
        return errno.ENOSPC * (is_pack and len(host.contents(f"{FOLDER}/packs")) > 4)

    host = SimHost()
    async with host.running() as node:
        await node.put(film=FILM)
        host.files.fail_if(fill_up)
        with pytest.raises(DestinationFull, match="that no generation needs were removed"):
            await node.back_up()
        assert set(host.contents(FOLDER)) == {f"{FOLDER}/{ROOT}", f"{FOLDER}/{ROOT_COPY}"}
        host.files.fail_if(None)
        assert (await node.back_up()).generation.is_complete
