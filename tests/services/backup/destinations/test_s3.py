"""A backup on an S3 server, which is a node behind a proxy that injects faults."""

from dataclasses import replace

import pytest

from garage_lite.services.backup.backends import lease, s3
from garage_lite.services.backup.generations import set_retention
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.opening.connect import NoBackup, claim_repository, describe
from garage_lite.services.backup.repository.backend import KEY_FILE, BackupFailed, DestinationFull
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY
from garage_lite.services.backup.schedule.passphrase_change import change_without_node, visitor
from tests.services.backup.destinations.backups import (
    ME,
    OTHER,
    add_generation,
    back_up,
    block,
    blocks,
    read_back,
    verified,
)
from tests.services.backup.destinations.s3_server import FIRST, SECOND, w
from tests.services.transfer import proxy as faults
from tests.services.transfer.proxy import ALWAYS

__all__ = ["w"]

MEMBER = replace(OTHER, members=[ME.owner.node, OTHER.owner.node])


async def contents(w, directory=""):
    names = [name async for page in w.backend.files(directory) for name, _ in page]
    return {name: await w.backend.read(name, 0, 1 << 24) for name in names}


async def test_generations_are_stored_encrypted_and_pruned(w):
    await back_up(w.machine, blocks(3), replace(w.location, bandwidth="100M"), w.me)
    assert await read_back(w.machine, w.location) == [{block(3)}, set(FIRST)]
    before = await contents(w)
    assert lease.LOCK not in before
    assert not any(block(3)[:32] in data or b"attic" in data for data in before.values())
    await set_retention(w.machine, w.location, ME, ONLY_THE_LAST)
    assert len(await contents(w, "packs")) == 2
    assert (await verified(w.machine, w.location)).damage.count == 0
    assert await w.backend.read(ROOT, 1 << 22, 10) == b""


async def test_a_missing_bucket_holds_no_backup(w):
    with pytest.raises(NoBackup, match="no such bucket"):
        await describe(w.machine, replace(w.location, address=f"{w.proxy.url}/other"))


async def test_temporary_failures_are_retried(w):
    rules = [
        w.proxy.inject(faults.lose_response, method="PUT", target="/packs/"),
        w.proxy.inject(faults.s3_error(503, "SlowDown"), method="PUT", target="/indexes/", times=2),
        w.proxy.inject(faults.lose_response, method="PUT", target=ROOT),
        w.proxy.inject(faults.cut_response(100), method="GET", target="/indexes/"),
        w.proxy.inject(faults.disconnect, method="GET", target="list-type"),
    ]
    await back_up(w.machine, SECOND, w.location, w.me)
    assert all(rule.hits == rule.times for rule in rules)
    assert await read_back(w.machine, w.location) == [set(SECOND), set(FIRST)]


@pytest.mark.parametrize(
    ("fault", "method", "cause"),
    [
        (faults.stall, "PUT", "did not respond in time"),
        (faults.cut_response(100, then_stall=True), "GET", "stopped sending|did not respond"),
        (faults.s3_error(500, "InternalError"), "GET", "failed to handle"),
        (faults.s3_error(404, "NoSuchBucket"), "GET", "no such bucket"),
        (faults.s3_error(507, "XMinioStorageFull"), "PUT", "is full"),
    ],
)
async def test_a_failing_server_is_named_and_loses_nothing(w, fault, method, cause, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(s3, "STALL_SECONDS", 0.1 if "respond" in cause else 60)
        w.proxy.inject(fault, method=method, times=ALWAYS)
        async with s3.open_s3(w.location, w.clock) as backend:
            with pytest.raises(BackupFailed, match=cause):
                await (
                    backend.read(ROOT, 0, 1000) if method == "GET" else backend.write("a", [b"a"])
                )
    w.proxy.heal()
    assert await read_back(w.machine, w.location) == [set(FIRST)]


async def test_a_full_bucket_fails_the_run_and_can_be_pruned(w):
    await back_up(w.machine, blocks(3), w.location)
    full = faults.s3_error(403, "QuotaExceeded")
    w.proxy.inject(full, method="PUT", target="/(packs/|indexes/|lock)", times=ALWAYS)
    with pytest.raises(DestinationFull, match="is full"):
        await back_up(w.machine, blocks(4), w.location)
    assert await read_back(w.machine, w.location) == [{block(3)}, set(FIRST)]
    await set_retention(w.machine, w.location, ME, ONLY_THE_LAST)
    assert len(await contents(w, "packs")) == 2


async def test_bad_destinations_are_refused_and_left_unchanged(w):
    await w.backend.write("letter", [b"text"])
    before, location = await contents(w), w.location
    other_place = replace(location, address=f"{w.proxy.url}/bucket")
    for changed, claimant, cause in [
        (replace(location, credentials=(w.key.id, "wrong")), ME, "does not accept the access key"),
        (replace(location, passphrase="wrong"), ME, "does not open"),
        (location, OTHER, "another node"),
        (other_place, ME, "is not empty"),
    ]:
        with pytest.raises(BackupFailed, match=cause):
            await back_up(w.machine, SECOND, changed, claimant)
    own = faults.rewrite(lambda response: response.set_header("x-amz-id-2", ME.owner.node[:16]))
    w.proxy.inject(own, method="GET", target="max-keys=1&", times=ALWAYS)
    with pytest.raises(BackupFailed, match="served by this node or its cluster"):
        await back_up(w.machine, SECOND, location, MEMBER)
    missing = replace(location, address=f"{w.proxy.url}/missing/box")
    w.proxy.inject(faults.stall, method="PUT", times=ALWAYS)  # so it must not create the bucket
    with pytest.raises(BackupFailed, match="served by this node or its cluster"):
        await back_up(w.machine, SECOND, missing, MEMBER)
    assert await contents(w) == before


async def test_a_rolled_back_deleted_or_replaced_backup_needs_force(w):
    old = await contents(w)
    me = await back_up(w.machine, SECOND, w.location, w.me)
    for name in (ROOT, ROOT_COPY):
        await w.backend.write(name, [old[name]])
    with pytest.raises(BackupFailed, match="rolled back"):
        await back_up(w.machine, SECOND, w.location, me)
    for names, cause in (
        ((ROOT, ROOT_COPY, KEY_FILE), "are missing"),
        (await contents(w), "is gone"),
    ):
        for name in names:
            await w.backend.remove(name)
        with pytest.raises(BackupFailed, match=cause):
            await back_up(w.machine, SECOND, w.location, me)
    me = await back_up(w.machine, SECOND, w.location, me, force=True)
    for name in (ROOT, ROOT_COPY):
        await w.backend.write(name, [old[name]])
    with pytest.raises(BackupFailed, match="was replaced"):
        await back_up(w.machine, SECOND, w.location, me)


@pytest.mark.tier("slow")
async def test_a_passphrase_is_changed_without_the_node_unless_that_is_writing(w):
    claimant, changed = await visitor(w.machine, w.location), replace(w.location, passphrase="new")
    async with claim_repository(w.machine, w.location, w.me):
        with pytest.raises(BackupFailed, match="in use"):
            await change_without_node(w.machine, w.location, claimant, "new")
    await change_without_node(w.machine, w.location, claimant, "new")
    with pytest.raises(BackupFailed, match="does not open"):
        await describe(w.machine, w.location)
    for name in (ROOT, ROOT_COPY):
        await w.backend.remove(name)
    await back_up(w.machine, SECOND, changed, w.me)
    assert (await verified(w.machine, changed)).damage.count == 0


async def test_altered_data_is_noted_and_repaired(w):
    for name, data in (await contents(w, "packs")).items():
        await w.backend.write(name, [bytes([data[0] ^ 1]), data[1:]])
    found = await verified(w.machine, w.location)
    assert found.damage.packs == 2 and (await describe(w.machine, w.location)).damage_found
    await back_up(w.machine, FIRST, w.location)
    assert not (await describe(w.machine, w.location)).damage_found
    found = await verified(w.machine, w.location)
    assert (found.damage.count, found.older_damage.count) == (0, 0)


async def test_a_verification_does_not_take_pruning_for_damage(w):
    await back_up(w.machine, blocks(3), w.location)
    direct = replace(
        w.location, address=w.location.address.replace(w.proxy.url, f"http://{w.host}")
    )
    prune = faults.before(lambda: set_retention(w.machine, direct, ME, ONLY_THE_LAST))
    w.proxy.inject(prune, method="GET", target="/indexes/")
    with pytest.raises(BackupFailed, match="during the verification"):
        await verified(w.machine, w.location)
    assert not (await describe(w.machine, w.location)).damage_found


@pytest.mark.parametrize("second", [ME, MEMBER], ids=["same node", "other member"])
async def test_a_writer_whose_lock_was_taken_over_changes_nothing(w, second):
    later = Host()
    async with claim_repository(w.machine, w.location, ME) as repository:
        if second is MEMBER:
            with pytest.raises(BackupFailed, match="in use by the backup of another node"):
                await back_up(later, SECOND, w.location, MEMBER)
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr(lease, "LEASE_MS", 1000)  # as if the first one's clock were ahead
                await back_up(later, SECOND, w.location, MEMBER)
        else:
            await back_up(later, SECOND, w.location)
        with pytest.raises(BackupFailed, match="changed by something else"):
            await add_generation(repository, blocks(4))
        with pytest.raises(BackupFailed, match="has begun to write"):
            await repository.backend.remove(ROOT)
    assert await read_back(w.machine, w.location) == [set(SECOND), set(FIRST)]
