"""The progress of long commands in a pipe."""

import asyncio
import re
from types import SimpleNamespace

from garage_lite.cli.local.backup_output import showing_progress
from garage_lite.cli.shell.follow import follow
from garage_lite.core.health.backups import Progress

MONTH = 30 * 86_400


def logged(capsys, reports):
    """Return the lines for pairs of a time in seconds and a report."""
    now_s = 0
    host = SimpleNamespace(clock=SimpleNamespace(monotonic_us=lambda: int(now_s * 1e6)))
    with showing_progress(host, estimate=False) as report:
        for now_s, progress in reports:  # noqa: B007 (the clock reads it)
            report(progress)
    out, err = capsys.readouterr()
    assert not out and "\r" not in err and "\x1b" not in err
    return err.splitlines()


def blocks(done, total):
    return Progress("blocks", done, total, done * 10**6, total * 10**6)


def test_a_quick_backup_names_each_phase_once(capsys):
    metadata = [Progress("metadata", rows, 0, 100 * rows) for rows in range(1, 5)]
    reports = [*metadata, Progress("verify"), *metadata, *(blocks(n, 12) for n in range(13))]
    assert logged(capsys, [(n / 8, each) for n, each in enumerate(reports)]) == [
        "Copying metadata",
        "Checking the backup",
        "Copying blocks: 0% (0 of 12, 0 B of 12.0 MB)",
        "Copying blocks: 100% (12 of 12, 12.0 MB of 12.0 MB)",
    ]


def test_a_run_of_a_minute_shows_each_tenth(capsys):
    lines = logged(capsys, [(n * 0.6, blocks(n, 100)) for n in range(101)])
    assert {int(n) // 10 for n in re.findall(r"(\d+)%", "".join(lines))} == set(range(11))
    assert len(lines) <= 13


def test_a_run_of_a_month_prints_few_lines_although_its_connection_keeps_failing(capsys):
    times = [*range(600), *range(600, MONTH + 1, 3000), MONTH]
    reports = [
        (t, Progress("connect") if n % 7 == 3 else blocks(t, MONTH)) for n, t in enumerate(times)
    ]
    lines = logged(capsys, [*reports, (MONTH + 1, blocks(MONTH, MONTH))])
    assert 11 <= len(lines) <= 35 and "100%" in lines[-1]


def test_100_percent_waits_for_the_last_block(capsys):
    reports = [(0, Progress("blocks", done, 17, 10**6, 10**6)) for done in (16, 17)]
    assert logged(capsys, reports) == [
        "Copying blocks: 99% (16 of 17, 1.0 MB of 1.0 MB)",
        "Copying blocks: 100% (17 of 17, 1.0 MB of 1.0 MB)",
    ]


def test_a_followed_job_prints_few_lines_and_says_at_once_that_it_waits(capsys, monkeypatch):
    async def no_sleep(_):
        pass

    async def refresh(polls):
        return polls + 1

    def run(last):
        waits = range(700, 703)
        followed = follow(
            0,
            lambda polls: polls < last,
            refresh,
            lambda polls: "Waiting" if polls in waits else f"{polls} copied",
            pause=2,
            logged=True,
            phase=lambda polls: polls in waits,
        )
        assert asyncio.run(followed) == last
        return capsys.readouterr().err.splitlines()

    monkeypatch.setattr(asyncio, "sleep", no_sleep)
    assert run(3) == []
    counts = [f"{3 * 2**n} copied" for n in range(8)]
    assert run(1500) == [*counts, "Waiting", "1400 copied"]
