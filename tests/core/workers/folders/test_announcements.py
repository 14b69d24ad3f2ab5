"""Tests each rule by which the jobs of two nodes exclude each other.

The nodes share the settings of one simulated node, so that a test chooses the order of their steps.
test_claims.py has real clusters.
"""

import asyncio
from functools import partial
from types import SimpleNamespace

import pytest

from garage_lite.core.errors import DiskFull, InvalidArgument, OperationAborted
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.workers.folders.claims import LAPSE_MS, RENEW_MS, Claims
from tests.core.workers.folders.household import simulated
from tests.core.workers.folders.steps import around_next, raising

MOVE = ("move", "a/", "b/")
DELETE = ("delete", "a/")


class ClusterTables:
    single_node = False

    def __init__(self, tables, connected):
        self._tables = tables
        self._connected = connected

    def __getattr__(self, name):
        return getattr(self._tables, name)

    def connected_nodes(self):
        return [bytes([number]) * 32 for number in self._connected]


def claims_of(h, number, connected=(1, 2, 3)):
    services = h.jobs.services
    storage = SimpleNamespace(tables=ClusterTables(h.node.tables, connected))
    sharing = services.sharing._replace(node=bytes([number]) * 32)
    return Claims(services._replace(storage=storage, sharing=sharing))


async def added(h, claims, *request):
    record = h.jobs.draft(h.request(*request)).record
    record.created_clock = await h.node.tables.timestamps.next_durable()
    claims.add(record)
    return record


async def admitted(h, claims, *request):
    """Return the record of a new job, or None if it may not start."""
    record = await added(h, claims, *request)
    if await claims.hold(record):
        return record
    await claims.withdraw(record)
    return None


def skip(h, milliseconds):
    h.clock.skew_us += milliseconds * 1000


def announcements(h):
    return h.catalog.settings("folder-jobs:")


@simulated
async def test_a_job_keeps_other_nodes_out_of_its_places_until_it_ends(h):
    first = claims_of(h, 1)
    job = await admitted(h, first, *MOVE)
    for request in (MOVE, DELETE, ("delete", "b/file")):
        assert not await admitted(h, claims_of(h, 2), *request)
    assert await admitted(h, claims_of(h, 2), "delete", "c/file")
    assert len(announcements(h)) == 1
    await first.withdraw(job)
    assert announcements(h) == {}
    assert await admitted(h, claims_of(h, 2), *DELETE)


@simulated
async def test_a_job_on_one_file_writes_no_setting_and_overrules_nothing(h):
    first = claims_of(h, 1)
    second = claims_of(h, 2)
    lapsed = await admitted(h, first, *MOVE)
    skip(h, LAPSE_MS)
    job = await admitted(h, second, "delete", "a/file")
    assert await second.hold(job)
    await second.withdraw(job)
    assert h.catalog.settings_count == 1
    assert await first.hold(lapsed)


@simulated
async def test_a_new_job_gives_way_at_once_even_with_an_earlier_confirmation(h):
    first = claims_of(h, 1)
    continued = await added(h, first, *MOVE)
    await admitted(h, claims_of(h, 2), *DELETE)
    assert not await first.hold(continued)
    assert len(announcements(h)) == 1


@simulated
async def test_a_job_on_two_files_is_announced(h):
    await admitted(h, claims_of(h, 1), "delete", Selection.of_keys([b"a/1", b"a/2"]))
    assert not await admitted(h, claims_of(h, 2), *MOVE)


@simulated
async def test_a_single_node_neither_heeds_nor_makes_announcements(h):
    await admitted(h, claims_of(h, 1), *MOVE)
    assert (await h.run(*DELETE)).state == "finished"
    assert h.catalog.settings_count == 1


@simulated
async def test_only_the_same_request_continues_the_job_of_a_node_that_is_down(h):
    await admitted(h, claims_of(h, 1), *MOVE)
    second = claims_of(h, 2, connected=[2, 3])
    assert not await admitted(h, second, *DELETE)
    assert await admitted(h, second, *MOVE)


@simulated
async def test_a_job_stays_overruled_until_its_node_has_withdrawn_it(h):
    first = claims_of(h, 1)
    second = claims_of(h, 2)
    old = await admitted(h, first, *MOVE)
    skip(h, LAPSE_MS)
    await second.withdraw(await admitted(h, second, *DELETE))
    assert not await first.hold(old)
    assert not second.is_taken(old.request)
    await first.withdraw(old)
    await second.withdraw(await admitted(h, second, *DELETE))
    assert announcements(h) == {}


@simulated
async def test_an_overruled_job_that_resumes_overrules_no_other(h):
    old = await admitted(h, claims_of(h, 1), *MOVE)
    skip(h, LAPSE_MS)
    second = claims_of(h, 2)
    new = await admitted(h, second, *DELETE)
    skip(h, LAPSE_MS)
    restarted = claims_of(h, 1)
    restarted.add(old)
    assert not await restarted.hold(old)
    assert await second.hold(new)


@pytest.mark.parametrize(
    ("after_ms", "renew", "is_renewed"),
    [(RENEW_MS, True, True), (RENEW_MS, False, False), (RENEW_MS // 2, True, False)],
)
@simulated
async def test_an_announcement_lapses_unless_it_is_renewed(h, after_ms, renew, is_renewed):
    first = claims_of(h, 1)
    job = await admitted(h, first, *MOVE)
    skip(h, after_ms)
    assert await first.hold(job, renew=renew)
    skip(h, LAPSE_MS - after_ms)
    assert claims_of(h, 2).is_taken(job.request) is is_renewed


@pytest.mark.parametrize("gives_way", [True, False])
@simulated
async def test_a_resumed_job_works_only_once_a_later_one_has_given_way(h, gives_way):
    first = claims_of(h, 1)
    second = claims_of(h, 2)
    earlier = await added(h, first, *MOVE)
    earlier.was_interrupted = True
    later = await admitted(h, second, *DELETE)
    holding = asyncio.create_task(first.hold(earlier))
    await asyncio.sleep(1)
    if gives_way:
        await second.withdraw(later)
    assert await holding is gives_way


@simulated
async def test_the_earlier_of_two_simultaneous_jobs_works(h):
    first = claims_of(h, 1)
    second = claims_of(h, 2)
    earlier = await added(h, first, *MOVE)
    both = asyncio.gather(first.hold(earlier), admitted(h, second, *DELETE))
    assert await asyncio.wait_for(both, 2) == [True, None]


@simulated
async def test_a_job_learns_that_it_is_overruled_before_its_step(h):
    first = claims_of(h, 1)
    job = await admitted(h, first, *MOVE)
    skip(h, LAPSE_MS)
    around_next(h.catalog, "ensure_fresh", before=partial(admitted, h, claims_of(h, 2), *DELETE))
    assert not await first.hold(job, renew=False)


@simulated
async def test_a_job_fetches_the_announcements_after_it_has_made_its_own(h):
    first = claims_of(h, 1)
    second = claims_of(h, 2)
    earlier = await added(h, first, *MOVE)

    async def arrives_with_next_fetch():
        around_next(h.catalog, "ensure_fresh", before=partial(first._announce, earlier, []))

    around_next(second._settings, "change", after=arrives_with_next_fetch)
    assert not await admitted(h, second, *DELETE)


@simulated
async def test_on_full_disks_only_a_deletion_runs_unannounced(h):
    await admitted(h, claims_of(h, 2), *MOVE)
    skip(h, LAPSE_MS)
    claims = claims_of(h, 1)
    around_next(claims._settings, "change", before=raising(DiskFull))
    assert await admitted(h, claims, *DELETE)
    around_next(claims._settings, "change", before=raising(DiskFull))
    with pytest.raises(DiskFull):
        await admitted(h, claims, "move", "c/", "d/")


@simulated
async def test_any_job_runs_unannounced_if_the_settings_have_no_room(h):
    claims = claims_of(h, 1)
    around_next(claims._settings, "change", before=raising(InvalidArgument))
    assert await admitted(h, claims, *MOVE)


# --- with the node's real jobs


@simulated
async def test_a_job_does_not_start_if_another_node_was_just_faster(h):
    h.jobs._claims = claims_of(h, 1)
    around_next(h.jobs._claims, "hold", before=partial(admitted, h, claims_of(h, 2), *MOVE))
    with pytest.raises(OperationAborted):
        await h.start(*DELETE)
    assert isinstance(h.jobs.hindrance(h.request(*DELETE)), OperationAborted)


@simulated
async def test_an_overruled_move_takes_no_further_file_or_grant(h):
    h.jobs._claims = claims_of(h, 1)
    await h.put("a/1", "a/2", "a/3")
    await h.give("ann", "a/")
    job, go_on = await h.paused(*MOVE)
    skip(h, LAPSE_MS)
    assert await admitted(h, claims_of(h, 2), *DELETE)
    await h.give("later", "a/")
    go_on.set()
    assert (await h.ended(job)).stop == "overruled"
    assert await h.keys() == ["a/3", "b/1", "b/2"]
    assert h.grants("later") == {"a/": "read"}
    assert h.grants("ann") == {"a/": "read", "b/": "read"}


@pytest.mark.parametrize("is_waiting", [False, True])
@simulated
async def test_only_a_job_that_advances_keeps_its_place(h, is_waiting):
    async def take_long():
        skip(h, LAPSE_MS)
        around_next(task, "act", before=look)
        if is_waiting:
            raise DiskFull

    async def look():
        was_taken.append(claims_of(h, 2).is_taken(job.request))

    h.jobs._claims = claims_of(h, 1)
    was_taken = []
    await h.put("a/1", "a/2")
    job = await h.start(*DELETE)
    task = h.jobs.run_of(job).task
    task.width = 1
    around_next(task, "act", before=take_long)
    await h.ended(job)
    assert was_taken == [not is_waiting]
