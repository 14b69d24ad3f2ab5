"""Tests of the functions with which all other tests wait."""

from __future__ import annotations

import asyncio
import subprocess
import sys

import pytest

from tests.sim.harness import loop
from tests.support.waiting import until, until_async


def test_until_returns_the_first_true_value():
    assert until(iter([None, [], "found", "later"]).__next__, pause=0) == "found"


def test_until_names_the_condition_and_shows_the_log():
    replies = []
    with pytest.raises(AssertionError, match=r"(?s)waited 0 s for:.*lambda: replies.*last line$"):
        until(lambda: replies, 0, log=lambda: "last line")


def test_until_fails_as_soon_as_the_process_ends():
    with (
        subprocess.Popen([sys.executable, "-c", "raise SystemExit(3)"]) as process,
        pytest.raises(AssertionError, match="ended with status 3"),
    ):
        until(list, process=process)


def test_until_async_uses_virtual_time():
    async def case():
        now = asyncio.get_running_loop().time

        async def late():
            return now() >= 3000 and "late"

        assert await until_async(late, 3600, pause=100) == "late"
        with pytest.raises(TimeoutError, match=r"(?s)waited 3600 s for:.*now\(\) < 0"):
            await until_async(lambda: now() < 0, 3600, pause=100)
        return now()

    assert loop.run(case(), seed=0) == pytest.approx(6600, abs=1)


async def test_until_async_passes_on_a_timeout_of_the_condition():
    def condition():
        raise TimeoutError("no reply")

    with pytest.raises(TimeoutError, match=r"^no reply$"):
        await until_async(condition)
