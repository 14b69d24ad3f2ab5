"""Damages each kind of file in each way, on a single node and on one of three.

The owner then does what the product advises, a scheduled backup runs, and the clock passes every
delay. The remedy must never cost an object, the last complete backup must stay whole, and
`troubles` may be silent only if every acknowledged object is readable.

By default a single node gets each damage to each kind of file once, and a member of a cluster gets
some of them. DAMAGE_SEEDS=1 runs the full sweep, and a higher value multiplies its places. With an
odd seed the owner runs `doctor --repair` first, as the manual offers; with an even one only if the
node asks for it.
"""

from __future__ import annotations

import logging
import os
import random
import re

import pytest

from garage_lite.core.lsm.wal import PAGE_BYTES
from garage_lite.services.backup.repository.pack import Kind, contents_at_end
from tests.durability.damage_world import (
    DAY,
    EVERY_DELAY,
    MANIFEST_COPY,
    METALOG,
    PARITY_FILES,
    Name,
    Site,
    matching,
    readable,
    stored_on,
)
from tests.services.backup.world import FOLDER
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

SEEDS = int(os.environ.get("DAMAGE_SEEDS", "0"))
FILES = {
    "wal": rf"{METALOG}/log-\w+",
    "sstable": rf"{METALOG}/segment-\w+",
    "sstable-without-parity": rf"{METALOG}/segment-\w+",
    "parity": PARITY_FILES,
    "manifest": rf"{METALOG}/manifest[^/]*",
    "manifest-without-copy": rf"{METALOG}/manifest",
    "pack": r"/node/data/packs/.+",
    "marker": r"/node/data/garage-lite-marker",
    "position": r"/node/.+/garage-lite-position",
    "node-key": r"/node/meta/node_key",
    "cluster-keys": r"/node/meta/cluster_keys",
    "losses": r"/node/meta/losses",
    "backup-data": rf"{FOLDER}/packs/.+",
    "backup-metadata": rf"{FOLDER}/packs/.+",
    "backup-index": rf"{FOLDER}/indexes/.+",
    "backup-root": rf"{FOLDER}/[^/]+",
}
PACK_KINDS = {"backup-data": Kind.DATA, "backup-metadata": Kind.METADATA}
REDUNDANCY = {"sstable-without-parity": PARITY_FILES, "manifest-without-copy": MANIFEST_COPY}
"""The files to remove first, because the data of 0.1.0 (data format 2) does not have them."""
DAMAGES = ("bit", "page", "truncation", "deletion")
MORE_PLACES = {"wal": 2, "sstable": 2, "sstable-without-parity": 4, "pack": 2}
"""On a single node, where the place decides what is lost."""
MAY_LOSE = {"wal", "sstable", "sstable-without-parity", "manifest-without-copy", "pack"}
NEED_MANY_OBJECTS = {*MAY_LOSE, "parity"}
"""For the other kinds the number of objects does not matter, so by default there are few."""
IN_A_CLUSTER = {
    "wal": ("page", "truncation"),
    "sstable": ("bit", "deletion"),
    "sstable-without-parity": ("page", "truncation"),
    "parity": ("page",),
    "manifest": ("truncation",),
    "manifest-without-copy": ("bit", "deletion"),
    "pack": ("bit", "deletion"),
    "marker": ("deletion",),
    "position": ("bit",),
    "node-key": ("truncation",),
    "cluster-keys": ("bit", "deletion"),
    "losses": ("page",),
}
"""The damages that run by default on one of three nodes."""


def places(size: int, kind: str, damage: str) -> int:
    if size == 1:
        return SEEDS * MORE_PLACES.get(kind, 1) or 1
    if kind.startswith("backup"):
        return 0
    return SEEDS or int(damage in IN_A_CLUSTER[kind])


CASES = [
    pytest.param(size, kind, damage, seed, id=f"{size}-{kind}-{damage}-{seed}")
    for size in (1, 3)
    for kind in FILES
    for number, damage in enumerate(DAMAGES)
    for seed in range(number, number + places(size, kind, damage))
]


def inflict(files: SimFiles, kind: str, damage: str, chance: random.Random) -> str:
    """Damage a file of the kind, at a place that is in use, and describe the damage."""
    for path in matching(files, REDUNDANCY.get(kind, "")):
        files.remove(path)
    used = {
        path: len(files.disk.file(path).content.rstrip(b"\0"))
        for path in matching(files, FILES[kind])
        if kind not in PACK_KINDS
        or contents_at_end(files.disk.file(path).content)[0] == PACK_KINDS[kind]
    }
    assert any(used.values()), f"there is no {kind}"
    (path,) = chance.choices(list(used), [size**0.5 for size in used.values()])
    inode, place = files.disk.file(path), chance.randrange(used[path])
    if damage == "bit":
        inode.content[place] ^= 1 << chance.randrange(8)
    elif damage == "page":
        start = place - place % PAGE_BYTES
        length = min(PAGE_BYTES, len(inode.content) - start)
        garbage = chance.choice((bytes(length), chance.randbytes(length)))
        inode.content[start : start + length] = garbage
    elif damage == "truncation":
        del inode.content[place:]
    else:
        files.remove(path)
    inode.durable = inode.content.copy()
    return f"{damage} at byte {place} of {path}"


def keys(names: set[Name]) -> list[bytes]:
    return sorted(name.key for name in names)


async def readable_with_the_damage(site: Site) -> set[Name]:
    """Read on a copy, because a read shows the node damage that it must find by itself."""
    other = site.clone()
    await other.start_others()
    found = set() if await other.first.try_start() else await other.readable()
    await other.stop()
    return found


BACKUP_ACTIONS = {
    "check_backup",
    "backup_after_loss",
    "backup_after_repair",
    "backup_with_all_nodes",
}


async def repair_backup(site: Site) -> None:
    """Verify the backup, and begin a new one if that is the advice."""
    machine = site.first

    async def verify(_) -> None:
        machine.backups.verify_now()

    await machine.run(verify)
    await site.until(lambda: machine.backups.record.schedule.verification is not None)
    await machine.back_up()
    if (failure := machine.backups.record.schedule.failure) is not None:
        assert BACKUP_ACTIONS.intersection(await machine.troubles())
        assert re.search("schedule again|new or empty folder", failure.message), failure.message
        machine.files.rename(FOLDER, "/usb/earlier")
        await machine.run(lambda _: machine.backups.set_schedule(FOLDER, DAY, force=False))
        await machine.back_up()


async def sweep(size: int, kind: str, damage: str, seed: int, stored) -> None:
    site = Site(size, seed, stored)
    machine, everything = site.first, set(stored.objects)
    logging.getLogger(__name__).warning(
        inflict(machine.files, kind, damage, random.Random(f"{size} {kind} {damage} {seed}"))
    )
    before = await readable_with_the_damage(site) if size == 1 else everything

    await site.start_others()
    if seed % 2:
        machine.doctor(repair=True, verify=True)
    await site.start_as_advised()
    await site.follow_troubles()
    if kind.startswith("backup"):
        await repair_backup(site)
        found = await machine.host.verify()
        assert not found.damage.count, found.damage.named
    if size == 1 and machine.backups.record.schedule is not None:
        await machine.back_up()
    await site.pass_time()
    await site.follow_troubles()

    troubles, after = await machine.troubles(), await site.readable()
    assert not keys(before - after), "the remedy has cost these objects"
    assert troubles or not keys(everything - after), "`troubles` is silent about these"
    is_repairable = kind not in MAY_LOSE or (kind == "sstable" and damage in ("bit", "page"))
    if size > 1 or is_repairable:
        assert not keys(everything - after)
    if size == 1:
        assert not keys(set(stored.backed_up) - await site.restorable()), "the backup lacks these"
        await accept_and_go_on(site, after)
    else:
        await check_healed(site)


async def check_healed(site: Site) -> None:
    """The peers restore everything, so the node is whole, and accepting ends all reports."""
    await site.accept_losses()
    await site.pass_time((0,))
    assert not await site.first.troubles()
    await site.stop()
    result = site.first.doctor(repair=False, verify=True)
    assert not result.unreadable and result.facts["rows"]["object"] >= len(site.stored.objects)


async def accept_and_go_on(site: Site, expected: set[Name]) -> None:
    """Accepting the loss frees blocks, but none of an object that is still readable."""
    await site.accept_losses()
    await site.pass_time(EVERY_DELAY[3:])
    assert not keys(expected - await site.readable()), "accepting the loss has cost these"
    # Backups stay incomplete for as long as an unreadable object is listed.
    is_whole = expected == set(site.stored.objects)
    if is_whole and BACKUP_ACTIONS.intersection(await site.first.troubles()):
        await repair_backup(site)
    finished = await site.finish_upload()
    if expected == set(site.stored.objects):
        assert not await site.first.troubles(), "nothing is lost, but the reports never end"
    if finished and expected == set(site.stored.objects):
        assert await site.first.run(lambda node: readable(node, dict([finished])))
    saved = expected & set(site.stored.backed_up)
    assert not keys(saved - await site.restorable()), "the next backup lacks these"
    await site.stop()


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("size", "kind", "damage", "seed"), CASES)
def test_the_remedy_costs_nothing(size: int, kind: str, damage: str, seed: int) -> None:
    stored = stored_on(size, few=not SEEDS and kind not in NEED_MANY_OBJECTS)
    run(sweep(size, kind, damage, seed, stored), seed)
