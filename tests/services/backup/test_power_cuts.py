"""Cuts the power after every write of a run, of pruning, of a conversion and of a restore."""

import asyncio
import contextlib
import os

import pytest

from garage_lite.core.errors import DataDirError
from garage_lite.core.health.backups import SECRETS_NAME, ScheduleOptions
from garage_lite.node import RESTORE_MARKER
from garage_lite.services.backup.create import run as create
from garage_lite.services.backup.generations import set_retention
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import keys, pack, prune
from garage_lite.services.backup.repository.backend import KEY_FILE, BackupFailed, WrongPassphrase
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST, Retention
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY, parse_root
from tests.services.backup.format1_folder import with_folder_of_format_1
from tests.services.backup.packs import commit_once, fewest_metadata_copies
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

OLDEST = {"kept": content(1, 1), "removed": content(4, 1)}
OLD = {"kept": content(1, 1), "replaced": content(2, 1), "small": b"old"}
NEW = {"kept": content(1, 1), "replaced": content(3), "small": b"new"}
PLAIN, ENCRYPTED = Location(FOLDER), Location(FOLDER, "passphrase", encrypt=True)
LAST_TWO = Retention(2, 0, 0, 0)
IS_DEEP = os.environ.get("HYPOTHESIS_PROFILE") == "deep"
VARIANTS = 2 if IS_DEEP else 1
"""Random mixtures of the unsynced changes after each write, besides all lost and all kept."""


@pytest.fixture(autouse=True)
def small_packs_and_fast_keys(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, 2 * BLOCK_BYTES)
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)


def distinct_crashes(files, seed):
    """Yield a machine for each different disk that a power cut can leave, and whether it came after
    the last write."""
    seen = set()
    for crash in files.crashes(seed, VARIANTS):
        host, is_last = SimHost(crash.files, seed=2), crash.point == len(files.journal)
        state = hash((is_last, *sorted(host.contents().items())))
        if state not in seen:
            seen.add(state)
            yield host, is_last, crash.kind


def with_new_journal(host):
    return SimHost(SimFiles(host.files.disk.copy()), seed=3)


async def restored_generations(host, location):
    """Return the objects of each generation, newest first."""
    try:
        generations = (await host.root(location)).generations
    except BackupFailed:
        assert not host.contents(f"{FOLDER}/packs"), "there are packs without a root"
        return []
    found = []
    for generation in generations:
        other = host.new_machine()
        await other.restore(path=location, at_ms=generation.summary.made_ms)
        found.append(await other.objects())
    if (await host.root(location)).metadata_copies == 2:
        assert await fewest_metadata_copies(host, location) >= 2
    return found


def check_every_cut(prepared, location, before, after):
    """Each cut leaves the generations `before` or `after`, and the next run repairs the rest."""
    restored = {}

    async def check(host, is_last, kind):
        files = {p: d for p, d in host.contents("/usb").items() if not p.endswith(".new")}
        if (backup := frozenset(files.items())) not in restored:
            restored[backup] = await restored_generations(host, location)
        assert restored[backup] in ([after] if is_last else [before, after]), kind
        await asyncio.sleep(3600)
        async with host.running() as node:
            created = await node.back_up(path=location, retention=ONLY_THE_LAST)
        assert created.generation.is_complete and created.generation.summary.blocks == 3, kind
        assert (await host.verify(location)).damage.count == 0, kind
        async with open_repository(host, location) as repository:
            data = "SELECT count(*) FROM blobs JOIN packs ON id = pack WHERE kind = 0"
            assert await repository.blobs.scratch.query(data) == [(3,)], kind
        names = {path.split("/")[3] for path in host.contents(FOLDER)}
        assert names == {ROOT, ROOT_COPY, "packs", "indexes", *[KEY_FILE] * location.encrypt}, kind

    # Many cuts differ only on the node or in an unfinished file. By default, one of them is taken.
    taken = set()
    for host, is_last, kind in distinct_crashes(prepared.files, 1):
        files = host.contents("/usb").items()
        state = frozenset((path, path.endswith(".new") or data) for path, data in files)
        if IS_DEEP or (state, is_last) not in taken:
            taken.add((state, is_last))
            run(check(host, is_last, kind))
    assert before in restored.values() and after in restored.values()


async def with_history(location, *states):
    """Return a stopped node that has backed up these states, and now holds NEW."""
    host = SimHost()
    async with host.running() as node:
        for state in (*states, NEW):
            for key in (await node.objects()).keys() - state.keys():
                await node.delete(key)
            await node.put(**state)
            await asyncio.sleep(700 if state is NEW else 1)
            if state is not NEW:
                await node.back_up(path=location, retention=LAST_TWO)
    return host


async def after_a_run(host, location):
    host = with_new_journal(host)
    async with host.running() as node:
        await node.back_up(path=location)
    return host


def test_a_cut_first_run_leaves_nothing_or_the_new_state():
    async def prepare():
        return await after_a_run(await with_history(PLAIN), PLAIN)

    check_every_cut(run(prepare()), PLAIN, [], [NEW])


def test_a_cut_run_that_prunes_leaves_every_generation_of_the_old_or_the_new_root():
    async def prepare():
        host = await with_history(ENCRYPTED, OLDEST, OLD)
        packs = set(host.contents(f"{FOLDER}/packs"))
        host = await after_a_run(host, ENCRYPTED)
        assert len(packs - set(host.contents(FOLDER))) >= 2, "no pack was rewritten"
        return host

    check_every_cut(run(prepare()), ENCRYPTED, [OLD, OLDEST], [NEW, OLD])


def test_a_cut_run_that_adds_the_second_copies_names_them_only_once_they_are_durable(monkeypatch):
    async def prepare():
        with monkeypatch.context() as patch:
            patch.setattr(create, "commit_generations", commit_once)
            host = await with_history(PLAIN, OLDEST, OLD)
        assert await fewest_metadata_copies(host, PLAIN) == 1
        host = await after_a_run(host, PLAIN)
        assert (await host.root()).metadata_copies == 2
        return host

    check_every_cut(run(prepare()), PLAIN, [OLD, OLDEST], [NEW, OLD])


def test_a_cut_change_of_the_retention_leaves_the_old_or_the_new_generations(monkeypatch):
    async def prepare():
        host = await with_history(PLAIN, OLDEST, OLD)
        async with host.running() as node, node.service.source() as source:
            claimant = source.claimant
        host = with_new_journal(host)
        with monkeypatch.context() as patch:
            patch.setattr(prune, "SMALL_FILES_MAX", 1)  # Packs and index files are merged too.
            await set_retention(host, PLAIN, claimant, ONLY_THE_LAST)
        assert len(host.contents(f"{FOLDER}/indexes")) == 1
        return host

    check_every_cut(run(prepare()), PLAIN, [OLD, OLDEST], [OLD])


def test_a_cut_change_of_the_passphrase_leaves_a_backup_that_the_node_and_the_owner_open():
    changed = Location(FOLDER, "another one", encrypt=True)

    async def prepare():
        host = await with_history(ENCRYPTED, OLD)
        async with host.running() as node:
            options = ScheduleOptions(passphrase=ENCRYPTED.passphrase)
            await node.service.set_schedule(FOLDER, 3600, False, options)
        host = with_new_journal(host)
        async with host.running() as node:
            await node.service.change_passphrase(FOLDER, changed.passphrase, False)
        return host

    async def opening(host):
        found = []
        for location in (ENCRYPTED, changed):
            with contextlib.suppress(WrongPassphrase):
                assert len((await host.root(location)).generations) == 1
                found.append(location)
        return found

    async def check(host, is_last, kind):
        found = await opening(host)
        assert found == [changed] if is_last else found, kind
        assert await restored_generations(host, found[0]) == [OLD], kind
        async with host.running() as node:
            location = await node.service.location(FOLDER)
            assert (await node.back_up(path=location)).generation.is_complete, kind
        for name in (ROOT, ROOT_COPY, KEY_FILE):
            wrapped = parse_root(host.read(f"{FOLDER}/{name}")).wrapped
            assert keys.Keys.unwrap(wrapped, location.passphrase), kind
        assert (await host.verify(location)).damage.count == 0, kind
        return found

    cuts = {}
    for cut in distinct_crashes(run(prepare()).files, 1):
        files = {**cut[0].contents("/usb"), "": cut[0].read(f"/node/meta/{SECRETS_NAME}")}
        state = frozenset((path, path.endswith(".new") or data) for path, data in files.items())
        cuts.setdefault((state, cut[1]), cut)
    outcomes = [run(check(*cut)) for cut in cuts.values()]
    assert all(each in outcomes for each in ([ENCRYPTED], [ENCRYPTED, changed], [changed]))


def test_a_cut_conversion_leaves_the_state_of_the_release_or_the_new_one(monkeypatch):
    async def prepare():
        return await after_a_run(await with_folder_of_format_1(OLD, NEW), PLAIN)

    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, BLOCK_BYTES)
    check_every_cut(run(prepare()), PLAIN, [OLD], [NEW])


@pytest.mark.parametrize("was_started", [False, True])
def test_a_cut_restore_never_starts_as_half_a_node_and_can_be_repeated(was_started):
    async def prepare():
        host = SimHost()
        async with host.running() as node:
            await node.put(**NEW)
            await node.back_up()
        other = host.new_machine()
        if was_started:
            async with other.running():
                pass
        other = with_new_journal(other)
        await other.restore()
        return other

    async def check(host, is_last, kind):
        trial = with_new_journal(host)
        try:
            found = await trial.objects()
        except DataDirError as error:
            assert "has not finished" in error.message and not is_last, kind
            found = None
        assert found in ([NEW] if is_last else [None, {}, NEW]), kind
        if found != NEW:
            await host.restore()
            assert not host.files.exists(f"/node/meta/{RESTORE_MARKER}")
            assert await host.objects() == NEW, kind
        return found

    outcomes = [run(check(*each)) for each in distinct_crashes(run(prepare()).files, 2)]
    assert all(outcome in outcomes for outcome in (None, {}, NEW))
