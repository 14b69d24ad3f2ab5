"""Which backup jobs are active, and the estimate of their time left."""

import pytest

from garage_lite.cli.local.backup_output import progress_text
from garage_lite.core.health.backups import Progress
from garage_lite.core.limits import BACKUP_JOBS_MAX
from garage_lite.services.backup.schedule.priorities import (
    CHECK_WAIT_SECONDS,
    STALL_SECONDS,
    TURN_SECONDS,
    Claim,
    Kind,
    plan,
)
from garage_lite.services.backup.time_left import Meter

NOW, MB = 10**6, 10**6


def job(kind, address, age=0, idle=0, **fields):
    return Claim(kind, address, NOW - age, progressed_s=NOW - idle, **fields)


def all_places(age, idle=0):
    return [job(Kind.RUN, f"/{n}", age + n, idle) for n in range(BACKUP_JOBS_MAX)]


def test_each_destination_gets_one_job_and_the_longest_wait_goes_first():
    runs = [job(Kind.RUN, f"/{n}", age=n) for n in range(BACKUP_JOBS_MAX + 1)]
    check = job(Kind.CHECK, runs[-1].address, age=100)
    assert plan([], [check, *runs], NOW) == (runs[:0:-1], [])


def test_a_job_gives_up_its_place_only_if_it_stalls_or_has_had_its_turn():
    new, again = job(Kind.RUN, "/new"), job(Kind.RUN, "/new", stops=1)
    assert plan(all_places(100), [new], NOW) == ([], [])
    stalled = all_places(100, idle=STALL_SECONDS)
    assert plan(stalled, [new], NOW) == ([new], [stalled[0]])
    assert plan(stalled, [again], NOW) == ([], []), "slow jobs would never finish"
    long = all_places(TURN_SECONDS[0])
    assert plan(long, [again], NOW) == ([again], [long[-1]])
    for each in long:
        each.stops = 1
    assert plan(long, [again], NOW) == ([], [])


@pytest.mark.parametrize(
    ("active", "waiting", "stops"),
    [
        (job(Kind.VERIFICATION, "/a", TURN_SECONDS[0]), job(Kind.RUN, "/a"), True),
        (job(Kind.VERIFICATION, "/a", 5), job(Kind.RUN, "/a"), False),
        (job(Kind.VERIFICATION, "/a", 5), job(Kind.RUN, "/a", is_urgent=True), True),
        (job(Kind.RUN, "/a", 86_400), job(Kind.CHECK, "/a", 3600), False),
        (job(Kind.RUN, "/a", 86_400), job(Kind.CHECK, "/a", CHECK_WAIT_SECONDS), True),
    ],
)
def test_runs_and_checks_of_one_destination_do_not_starve_each_other(active, waiting, stops):
    assert plan([active], [waiting], NOW) == ([], [active] * stops)
    active = job(active.kind, "/a", is_stopping=True)
    assert plan([active], [waiting], NOW) == ([], []), "the next waits for the end of the last"


def test_a_late_check_goes_before_the_run_that_it_has_stopped():
    run, check = job(Kind.RUN, "/a", stops=1), job(Kind.CHECK, "/a", CHECK_WAIT_SECONDS)
    assert plan([], [run, check], NOW).start == [check]


def test_a_restore_stops_the_job_of_its_destination_and_other_downloads():
    restore, own = job(Kind.RESTORE, "friend:a"), job(Kind.RUN, "friend:a")
    download, local = job(Kind.VERIFICATION, "friend:b"), job(Kind.VERIFICATION, "/c")
    assert plan([own, download, local], [restore], NOW) == ([restore], [own, download])
    hung = job(Kind.RESTORE, "friend:a", 100, idle=100)
    assert plan([hung], [own, download], NOW) == ([download], [])


def test_restores_and_commands_are_bounded_and_leave_a_place_to_the_schedule():
    first = [job(kind, f"/{kind}{n}") for kind in (Kind.RESTORE, Kind.COMMAND) for n in (1, 2)]
    more = [job(Kind.RESTORE, "/r"), job(Kind.COMMAND, "")]
    runs = all_places(0)
    assert plan(first, [*more, *runs], NOW) == ([runs[-1]], [])
    hung = [job(Kind.RESTORE, "friend:a", 100, idle=100) for _ in range(2)]
    assert plan(hung, [job(Kind.RESTORE, "friend:a"), more[0]], NOW).start == [more[0]]


def test_only_a_young_job_puts_off_an_update():
    run = job(Kind.RUN, "/a")
    run.start(NOW)
    assert run.delays_update(NOW + 60)
    run.start(NOW + 7200)
    assert not run.delays_update(NOW + 7200)


def metered(sizes, step_s=10):
    meter = Meter(Progress("blocks"))
    for at, size in enumerate(sizes, 1):
        meter.update(Progress("blocks", size=size * MB, total_size=10_000 * MB), at * step_s)
    return meter, len(sizes) * step_s


def test_the_time_left_follows_a_steady_rate_and_ignores_earlier_attempts():
    meter, now_s = metered(range(4000, 4101, 10))
    assert meter.at(now_s).seconds_left == 5900
    assert progress_text(meter.at(now_s)) == (
        "Copying blocks: 41% (4.1 GB of 10.0 GB, about 99 minutes left)"
    )
    meter, now_s = metered(range(8, 81, 8), step_s=800)
    assert meter.at(now_s + 799).seconds_left == 992_000
    meter, now_s = metered([*range(100, 3001, 100), *range(3010, 3801, 10)])
    assert meter.at(now_s).seconds_left == 6200


@pytest.mark.parametrize(
    ("sizes", "later_s"),
    [([10, 20], 0), ([100, 200, 300, 301, 302, 303], 0), (range(10, 100, 10), 60)],
    ids=["too early", "the rate has changed", "stalled"],
)
def test_there_is_no_estimate_without_a_steady_rate(sizes, later_s):
    meter, now_s = metered(sizes)
    assert meter.at(now_s + later_s).seconds_left is None
