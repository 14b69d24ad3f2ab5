"""Tests for the engine, with both sides in memory."""

from __future__ import annotations

import asyncio
import stat

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.records import pack, unpack
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.engine import retry as retries
from garage_lite.services.transfer.engine.interfaces import (
    Entry,
    FatalError,
    ObjectChanged,
    ObjectConflict,
    ObjectError,
    TemporaryError,
)
from garage_lite.services.transfer.engine.report import (
    FAILURES_MAX,
    NOTES_MAX,
    Counts,
    Estimate,
    Report,
)
from garage_lite.services.transfer.engine.retry import retry
from garage_lite.services.transfer.engine.run import RunOptions, copy_bucket, count_source


class Side:
    """A source or a destination. `order` is the listing, and `faults` are raised by key."""

    def __init__(self, etags=None, order=None):
        self.etags = dict(etags or {})
        self.order = order
        self.faults = {}
        self.stored = []
        self.listed = self.active = self.peak = 0

    async def listing(self):
        for key in sorted(self.etags) if self.order is None else self.order:
            self.listed += 1
            yield await self.lookup(key) or (Entry(key, 10, "deleted since", 0),)

    async def lookup(self, key):
        return (Entry(key, 10, self.etags[key], 0),) if key in self.etags else ()

    def is_up_to_date(self, wanted, found):
        return wanted == found

    async def store(self, source, wanted, found, transfer):
        key, size, etag, *_ = wanted[0]

        async def step():
            self.active += 1
            self.peak = max(self.peak, self.active)
            await asyncio.sleep(0)
            self.active -= 1
            if self.faults.get(key):
                raise self.faults[key].pop(0)
            if source.etags.get(key) != etag:
                raise ObjectChanged("changed")

        await transfer.retry(step)
        transfer.advance(size)
        self.etags[key] = etag
        self.stored.append(key)
        return size


@pytest.fixture(scope="module", autouse=True)
def three_attempts_without_pauses():
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(retries, "STEP_BACKOFF", Backoff(attempts=3, first_s=0))
        yield


async def run(source, destination, report=None, **options):
    report = report or Report()
    await copy_bucket(source, destination, report, "b", RunOptions(**options))
    return report


CONTENTS = st.dictionaries(st.text("abé", min_size=1, max_size=3), st.sampled_from("xy"))


@pytest.mark.tier("medium")
@given(CONTENTS, CONTENTS, st.randoms(use_true_random=False))
def test_any_order_and_repeats_copy_each_difference_once(wanted, found, random):
    order = [*wanted, *random.sample(sorted(wanted), len(wanted) // 2)]
    random.shuffle(order)
    destination = Side(found, sorted(found))
    extra = set()
    counts = asyncio.run(run(Side(wanted, order), destination, on_extra=extra.add)).counts("b")
    different = sorted(key for key in wanted if found.get(key) != wanted[key])
    assert destination.etags == found | wanted
    assert extra - wanted.keys() == found.keys() - wanted.keys()
    assert sorted(destination.stored) == different
    assert (counts.copied, counts.done, counts.total) == (len(different), len(wanted), len(wanted))
    assert counts.done_bytes == 10 * len(wanted)


async def test_the_listing_is_read_only_as_fast_as_keys_are_copied():
    source, destination = Side({f"{n:04}": "x" for n in range(500)}), Side()
    destination.faults["0100"] = [FatalError("the disk is full")]
    report = Report()
    with pytest.raises(FatalError, match="disk is full"):
        await run(source, destination, report, concurrency=4)
    assert destination.peak == 4 and source.listed < 110
    destination.order = sorted(destination.etags)
    counts = (await run(source, destination, report)).counts("b")
    assert (counts.copied, counts.copied_bytes, counts.unchanged) == (500, 5000, 0)


async def test_each_kind_of_error_has_its_outcome():
    keys = ["changing", "conflict", "denied", "flaky", "gone", "throttled"]
    source, destination = Side(dict.fromkeys(set(keys) - {"gone"}, "x"), keys), Side()
    destination.faults = {
        "changing": [ObjectChanged("again")] * 9,
        "conflict": [ObjectConflict("theirs")],
        "denied": [ObjectError("no access")],
        "flaky": [TemporaryError("reset"), TemporaryError("reset")],
        "throttled": [TemporaryError("slow down") for _ in range(3)],
    }
    report = await run(source, destination)
    counts = report.counts("b")
    assert (counts.copied, counts.conflicts, counts.failed, counts.gone) == (1, 1, 3, 1)
    assert destination.stored == ["flaky"]
    assert {each.key: each.message for each in report.failures} == {
        "changing": "The object is not as the listing describes it. again",
        "conflict": "theirs",
        "denied": "no access",
        "throttled": "slow down",
    }
    assert report.retryable == ["b"]


async def test_only_an_object_that_really_changes_is_worth_another_run():
    source, destination = Side({"a": "x"}), Side()
    destination.faults = {"a": [ObjectChanged("again")] * 20}
    assert not (await run(source, destination)).retryable
    (entry,), times = await source.lookup("a"), iter(range(9))

    async def changed(key):
        return (entry._replace(mtime_ms=next(times)),)

    source.lookup = changed
    report = await run(source, destination)
    assert report.retryable and "kept changing" in report.failures[0].message


async def test_an_outage_stops_the_run_instead_of_failing_every_key():
    source, destination = Side({f"{n:04}": "x" for n in range(500)}), Side()
    destination.faults = {key: [TemporaryError("down") for _ in range(3)] for key in source.etags}
    with pytest.raises(TemporaryError, match="down"):
        await run(source, destination)
    assert source.listed < 100


@pytest.mark.parametrize(("failing", "is_worth_repeating"), [("a", True), ("b", False)])
async def test_a_run_tells_whether_an_outage_has_ended(failing, is_worth_repeating):
    source, destination, report = Side({"a": "x", "b": "x"}), Side(), Report()
    destination.faults[failing] = [TemporaryError("down") for _ in range(3)]
    arguments = source, destination, report, "b", RunOptions(concurrency=1)
    assert await copy_bucket(*arguments) is is_worth_repeating
    destination.order = sorted(destination.etags)
    assert await copy_bucket(*arguments) is False
    assert (report.counts("b").copied, report.counts("b").failed, report.failures) == (2, 0, [])


async def test_nested_retries_do_not_multiply():
    report, attempts = Report(), []

    async def failing():
        attempts.append(report.retrying)
        raise TemporaryError("busy")

    with pytest.raises(TemporaryError):
        await retry(report, lambda: retry(report, failing))
    assert attempts == [None, "busy", "busy"]


def test_the_report_is_bounded_and_survives_saving():
    report = Report({"b": Counts(copied=3)})
    for number in range(3 * FAILURES_MAX):
        report.add_failure("b", "bad \udcff", "x" * 10_000)
        report.add_note("b", "first", "the same")
        report.add_note("b", "other", str(number))
    assert (len(report.failures), len(report.notes)) == (FAILURES_MAX, NOTES_MAX)
    assert (report.failures[0].key, len(report.failures[0].message)) == ("bad ?", 1024)
    assert report.notes[0].count == 3 * FAILURES_MAX
    assert unpack(Report, pack(report)) == report


async def test_the_time_left_follows_from_the_count_and_the_speed():
    report, estimate = Report(), Estimate()
    counts = report.counts("b")
    estimate.update(report, 0)
    counts.copied, counts.done_bytes, report.transferred_bytes = 25, 250, 250
    estimate.update(report, 5000)
    assert (estimate.bytes_per_second, estimate.seconds_left) == (50, None)
    await count_source(Side({str(n): "x" for n in range(100)}), report, "b")
    estimate.update(report, 10_000)
    assert (counts.total, counts.total_bytes, estimate.seconds_left) == (100, 1000, 30)


async def test_job_files_are_private_and_damage_is_marked(tmp_path):
    jobs = JobFiles(LocalFiles(), str(tmp_path / "jobs"))
    assert await jobs.load() == {}
    await jobs.save("one", {"secret": "s"})
    assert stat.S_IMODE((tmp_path / "jobs/one.json").stat().st_mode) == 0o600
    (tmp_path / "jobs/two.json").write_text("{")
    (tmp_path / "jobs/three.json.new").write_text("a secret from before a crash")
    assert await jobs.load() == {"one": {"secret": "s"}, "two": None}
    await jobs.remove("one")
    assert [path.name for path in (tmp_path / "jobs").iterdir()] == ["two.json"]
