"""How an alert about a mass change begins and ends, also with faults of nodes, disks and clocks."""

import asyncio
import random

import pytest

from garage_lite.core.errors import DiskFull
from garage_lite.core.model.authors import Period
from garage_lite.core.model.lifecycle import EMPTIED
from garage_lite.core.store.files.watched import Watched
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.workers import alert_checks
from tests.services.backup.round_trip import simulated
from tests.sim.harness.cluster import Cluster
from tests.sim.harness.network import LinkConditions
from tests.support.mass_changes import (
    alerts,
    answer,
    delete,
    files_of,
    make_home,
    names,
    restore,
    versions_of,
    write,
)
from tests.support.objects import Bytes

FILES = names("a", 30)
DAY = 86_400


async def started(count, *, versions=True, **options):
    cluster = Cluster(asyncio.get_running_loop(), 1, count, count, **options)
    await cluster.start()
    await cluster.up()[0].run(make_home, FILES, versions=versions)
    await asyncio.sleep(1)
    return cluster.up()


@pytest.mark.parametrize("cut", [False, True])
@simulated
async def test_a_restart_in_the_middle(cut):
    (box,) = await started(1)
    await box.run(write, names("a", 15), b"new")
    if cut:
        await asyncio.sleep(1.5)
        box.kill(power=True)
    else:
        await box.stop()
    await box.start()
    await box.run(delete, names("a", 15, 29))
    assert await box.run(alerts) == [("a/", 14, 15)]
    await box.run(write, names("new", 150))
    await box.run(delete, names("a", 29, 30))
    assert await box.run(alerts) == [("a/", 15, 15)]


@simulated
async def test_nodes_add_their_counts_and_one_that_returns_accepts_the_answer():
    first, second, third = await started(3)
    await first.run(delete, names("a", 15))
    await asyncio.sleep(2)
    first.kill(power=True)
    await second.run(delete, names("a", 15, 30))
    await asyncio.sleep(30)
    assert await third.run(alerts) == [("a/", 30, 0)]
    await third.run(answer)
    await first.start()
    await asyncio.sleep(30)
    for box in (third, second, first):
        await box.run(write, names("b", 3), box.id)
        await box.run(delete, names("b", 3))
        assert await box.run(alerts) == []


@simulated
async def test_saving_the_same_files_all_day():
    (box,) = await started(1)
    for turn in range(8):
        await box.run(write, names("a", 5), bytes(turn))
        await asyncio.sleep(400)
    assert await box.run(alerts) == []
    await box.run(delete, names("a", 30))
    assert await box.run(alerts) == [("a/", 30, 0)]


@simulated
async def test_a_full_disk():
    (box,) = await started(1)
    box.files.capacity = box.files.used_bytes() + 100_000
    with pytest.raises(DiskFull):
        for name in names("b", 3000):
            await box.run(write, [name], random.Random(name).randbytes(3000))
    await box.run(delete, names("a", 30) + names("b", 3000)[: names("b", 3000).index(name) // 4])
    assert await box.run(alerts)
    await box.run(answer)
    assert not await box.run(alerts)


# --- tidying


async def store_copies(node, suffix=b".copy"):
    for key in FILES:
        await files_of(node, by="phone").write(key + suffix, Bytes(key), ())
    return [key + suffix for key in FILES]


@pytest.mark.parametrize(
    ("then", "counted"),
    [
        ("kept", 0),
        ("deleted later", 30),
        ("deleted too", 60),
        ("deleted before", 30),
        ("temporary", 30),
        ("changed", 30),
    ],
)
@simulated
async def test_deleting_files_that_were_just_stored_elsewhere(then, counted):
    (box,) = await started(1)
    copies = await box.run(store_copies, b".tmp" if then == "temporary" else b".copy")
    if then == "deleted before":
        await box.run(lambda node: files_of(node, by="/").delete(copies))
    for key in copies if then == "changed" else ():
        await box.run(lambda node, k: files_of(node, by=k.decode()).write(k, Bytes(k[5:]), ()), key)
    await box.run(delete, FILES + copies if then == "deleted too" else FILES)
    if then == "deleted later":
        await box.run(delete, copies)
    assert await box.run(alerts) == ([("a/", counted, 0)] if counted else [])


@simulated
async def test_copies_that_overwrite_each_other_are_counted():
    (box,) = await started(1)
    for key in FILES:
        await box.run(lambda node, key: files_of(node).write(b"a/x", Bytes(key), ()), key)
        await box.run(delete, [key])
    assert await box.run(alerts) == [("a/", 0, 29)]


# --- the end of an alert


async def after_accident(count=1, **options):
    boxes = await started(count, **options)
    await boxes[0].run(delete, FILES)
    assert await is_open(boxes[0])
    return boxes


async def is_open(box, seconds=1.5):
    """Unlike `alerts`, this does not make the node share anything."""
    await asyncio.sleep(seconds)
    return bool(changes_of(box).open())


def changes_of(box):
    return box.running.storage.mass_changes


def home_of(box):
    return box.running.catalog.resolve("home").id.hex()


async def purge(node, keys):
    for key in keys:
        for each in reversed(await versions_of(node, key)):
            await node.objects.delete(node.catalog.resolve("home"), key, each.version_id)


async def restore_others(node):
    """The administrator deletes and restores other files of the same folder."""
    others = names("a", 100, 130)
    await write(node, others, by="/")
    await files_of(node, by="/").delete(others)
    await restore(node, others)


async def restore_oldest(node, keys):
    for key in keys:
        *_, oldest = await versions_of(node, key)
        await files_of(node, by="/").restore(key, oldest.version_id)


async def finish_undo(box, files_back=30, by="laptop", since_ms=0):
    period, changes = Period(by, since_ms, box.clock.now_ms()), changes_of(box)
    await box.run(lambda _: changes.note_undo(home_of(box), period))
    await box.run(
        lambda _: changes.undo_finished(
            home_of(box), period, files_back=files_back, has_earlier=False
        )
    )
    return period


@pytest.mark.parametrize(
    ("way", "versions"), [(restore, True), (restore_oldest, True), (write, True), (write, False)]
)
@simulated
async def test_it_ends_with_the_last_file_that_comes_back(way, versions):
    (box,) = await after_accident(versions=versions)
    await box.run(way, FILES[1:])
    assert await is_open(box)
    await box.run(way, FILES[:1])
    assert not await is_open(box, 0.5)
    assert [each.by for each in changes_of(box).undone(home_of(box))] == ["laptop"]
    await box.run(delete, FILES)
    assert await box.run(alerts) == [("a/", 30, 0)]


@pytest.mark.parametrize("versions", [True, False])
@simulated
async def test_uploading_the_originals_over_the_damage_raises_no_second_alert(versions):
    (box,) = await started(1, versions=versions)
    await box.run(write, FILES, b"scrambled")
    assert await is_open(box)
    await box.run(write, FILES, by="phone")
    assert not await is_open(box)


@pytest.mark.parametrize("skew", [0, -DAY, DAY])
@simulated
async def test_files_come_back_through_several_nodes_and_across_a_power_cut(skew):
    first, second, third = await after_accident(3)
    second.clock.skew_us += skew * 10**6
    await second.run(restore, FILES[:10])
    assert await is_open(third)
    first.kill(power=True)
    second.kill(power=True)
    await second.start()
    await asyncio.sleep(30)
    await asyncio.gather(second.run(restore, FILES[10:20]), third.run(restore, FILES[20:]))
    assert not await is_open(third, 30)
    await first.start()
    assert not await is_open(first, 30)


@simulated
async def test_a_restart_before_the_check():
    (box,) = await after_accident()
    await box.run(restore, FILES)
    await box.stop()
    await box.start()
    assert not await is_open(box)


@pytest.mark.parametrize("gone", [1, 30])
@simulated
async def test_other_files_do_not_make_up_for_versions_that_are_gone(gone):
    (box,) = await after_accident()
    await box.run(purge, FILES[:gone])
    await box.run(restore, FILES[gone:])
    await box.run(restore_others)
    await finish_undo(box)
    assert await is_open(box, 60)
    await box.run(write, FILES[:gone])
    assert not await is_open(box)


@simulated
async def test_without_versions_the_files_must_be_current():
    (box,) = await started(1)
    home = box.running.catalog.resolve("home")
    (only,) = await box.run(versions_of, FILES[0])
    by_id = [DeleteKey(FILES[0], only.version_id)]
    await box.run(lambda node: Watched.of(files_of(node)).delete_many(home, by_id))
    await box.run(delete, FILES[1:])
    await box.run(write, FILES[:1])
    await box.run(restore_others)
    assert await is_open(box)
    await box.run(restore, FILES[1:])
    assert not await is_open(box)


@pytest.mark.parametrize("is_emptied", [False, True])
@simulated
async def test_an_alert_of_0_5_0_ends_only_with_a_complete_bin(is_emptied):
    async def as_released(node):
        ((name, document),) = node.catalog.settings("mass-changes:").items()
        old = {"bursts": [row[:13] for row in document["bursts"]], "answered": []}
        await SharedSettings(node.tables, node.catalog).set(name, old)
        if is_emptied:
            await purge(node, FILES)
            await node.buckets.configure(
                node.catalog.resolve("home").id, {EMPTIED: box.clock.now_ms()}
            )

    (box,) = await after_accident()
    await box.run(as_released)
    await box.run(restore_others)
    assert await is_open(box)
    await box.run(restore, [] if is_emptied else FILES)
    assert await is_open(box) == is_emptied


@simulated
async def test_an_alert_with_a_sample_of_its_contents(monkeypatch):
    monkeypatch.setattr("garage_lite.core.model.changes.bursts.CONTENTS_MAX", 4)
    (box,) = await after_accident()
    for key in FILES:
        assert await is_open(box)
        await box.run(write, [key])
    assert not await is_open(box)


@simulated
async def test_earlier_changes_keep_it_open_until_they_are_accepted():
    (box,) = await started(1)
    await box.run(write, FILES[:2], b"edited")
    await asyncio.sleep(400)
    for _ in range(2):
        await box.run(delete, FILES)
        assert await is_open(box) and not changes_of(box).is_back(*changes_of(box).open())
        await box.run(restore, FILES)
        assert await is_open(box) and changes_of(box).is_back(*changes_of(box).open())
    await box.run(answer)
    await box.run(delete, FILES)
    await box.run(restore, FILES)
    assert not await is_open(box, 3)


@simulated
async def test_earlier_changes_that_have_left_the_bin_keep_it_open_until_they_are_undone():
    (box,) = await started(1)
    began_ms = box.clock.now_ms()
    for key in FILES[:2]:
        await box.run(write, [key], b"scrambled")
        await asyncio.sleep(5)
        box.clock.skew_us += 5 * DAY * 10**6
    await box.run(delete, FILES)
    assert await is_open(box)
    (change,) = changes_of(box).open()
    assert changes_of(box).expired_since(change) is None
    box.clock.skew_us += 22 * DAY * 10**6
    assert abs(changes_of(box).expired_since(change) - began_ms) < 1000
    stopped = Period("laptop", began_ms, box.clock.now_ms())
    await box.run(lambda _: changes_of(box).note_undo(home_of(box), stopped))
    await finish_undo(box, since_ms=began_ms + 4 * DAY * 1000)
    assert await is_open(box) and changes_of(box).is_back(change)
    await finish_undo(box, since_ms=began_ms)
    assert not await is_open(box, 0)


@simulated
async def test_a_clock_that_was_ahead_accepts_no_later_changes():
    (box,) = await started(1)
    box.clock.skew_us += DAY * 10**6
    await box.run(delete, FILES)
    box.clock.skew_us -= DAY * 10**6
    assert await is_open(box)
    await box.run(answer)
    assert 0 < changes_of(box).accepted_until(home_of(box), "laptop") <= box.clock.now_ms()
    assert changes_of(box).accepted_until(home_of(box), "phone") == 0


@simulated
async def test_an_undo_ends_only_an_alert_that_it_covers():
    (box,) = await after_accident()
    await finish_undo(box, 29)
    await finish_undo(box, by="phone")
    await finish_undo(box, since_ms=box.clock.now_ms() - 1)
    assert await is_open(box)
    await finish_undo(box)
    assert not await is_open(box, 0)


@simulated
async def test_an_undo_is_shared_when_the_quorum_returns():
    first, *others = await after_accident(3)
    await first.run(restore, FILES)
    for box in others:
        box.kill(power=False)
    period = await finish_undo(first)
    assert period in changes_of(first).undone(home_of(first))
    for box in others:
        await box.start()
    assert not await is_open(others[0], 600)
    assert period in changes_of(others[0]).undone(home_of(first))


@simulated
async def test_it_ends_on_a_full_disk():
    (box,) = await after_accident()
    box.files.capacity = box.files.used_bytes() + 100_000
    with pytest.raises(DiskFull):
        for name in names("b", 3000):
            await box.run(write, [name], random.Random(name).randbytes(3000))
    await box.run(restore, FILES[:10])
    assert await is_open(box)
    await box.run(restore, FILES[10:])
    assert not await is_open(box)


@pytest.fixture
def slow_checks(monkeypatch):
    """Each check takes 20 seconds, as in a large bucket. Return the list of their results."""
    results, check = [], alert_checks.check_undo

    async def slow(*arguments, **options):
        results.append(await check(*arguments, **options))
        await asyncio.sleep(20)
        return results[-1]

    monkeypatch.setattr(alert_checks, "check_undo", slow)
    return results


@simulated
async def test_checks_are_rare(slow_checks):
    (box,) = await after_accident()
    await box.run(write, names("a", 200, 240))
    await box.run(restore, FILES[2:])
    for _ in range(3):
        await box.run(restore_oldest, FILES[2:3])
    assert await is_open(box) and not slow_checks
    await box.run(restore_others)
    for _ in range(50):
        await box.run(restore_oldest, FILES[2:3])
        assert await is_open(box, 10)
    assert len(slow_checks) == 2


@simulated
async def test_files_are_deleted_again_during_the_check(slow_checks):
    (box,) = await after_accident()
    await box.run(restore, FILES)
    assert await is_open(box, 5) and slow_checks
    await box.run(delete, FILES)
    assert await is_open(box, 300)


# --- the cost


@simulated
async def test_watching_adds_no_round_trip_to_a_put():
    box, *_ = await started(3, link_conditions=LinkConditions(delay=0.1, jitter=0))
    begun = asyncio.get_running_loop().time()
    await box.run(write, FILES, b"new")
    assert (asyncio.get_running_loop().time() - begun) / 30 / 0.2 < 2.2
    assert await box.run(alerts) == [("a/", 0, 30)]


@simulated
async def test_a_put_that_overtakes_its_read_is_counted(monkeypatch):
    async def late(self, *keys):
        await asyncio.sleep(0.5)
        return await current(self, *keys)

    current = Watched.current
    monkeypatch.setattr(Watched, "current", late)
    box, *_ = await started(3)
    await box.run(write, FILES, b"new")
    assert await box.run(alerts) == [("a/", 0, 30)]
