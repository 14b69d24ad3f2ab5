"""Tests the lifetime, the storage and the bounds of the sessions of remembered devices."""

import json
from collections import Counter

import pytest

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.services.backup.sources.settings import _without_sessions
from garage_lite.web.console.auth.account import ACCOUNT_NAME, SESSIONS_NAME, NodeAccount
from garage_lite.web.console.auth.sessions import (
    DAY_SECONDS,
    NAMED_SESSIONS_MAX,
    SESSIONS_MAX,
    LoginSession,
    Sessions,
)
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimEntropy

WHERE = "/state"
NOW = 1_800_000_000
YEARS = 3650 * DAY_SECONDS


class Clock:
    def __init__(self):
        self.wall_s, self.running_s = NOW, 0

    def now_us(self):
        return self.wall_s * 10**6

    def monotonic_us(self):
        return self.running_s * 10**6

    def wait(self, days):
        self.wall_s += int(days * DAY_SECONDS)
        self.running_s += int(days * DAY_SECONDS)


class Box:
    def __init__(self):
        self.files, self.clock, self.entropy = SimFiles(), Clock(), SimEntropy(7)

    def account(self):
        return NodeAccount(self.files, WHERE, self.clock, self.entropy, hashing=None)


@pytest.fixture
def box():
    return Box()


def stored(box, name):
    return read_whole(box.files, f"{WHERE}/{name}", 10**6)


async def visit(box, cookie):
    """Restart the console, and return whether the cookie works."""
    account = box.account()
    found = account.session(cookie)
    await account._session_writes.wait()
    return found is not None


@pytest.mark.parametrize("owner", ["", "1:ann"])
async def test_occasional_use_lasts_a_year_across_restarts(box, owner):
    account = box.account()
    plain = await account.log_in("", "", owner)
    used, unused = [await account.log_in("", "", owner, is_remembered=True) for _ in range(2)]
    box.clock.wait(29)
    assert not await visit(box, plain)
    for _ in range(12):
        assert await visit(box, used)
        box.clock.wait(29)
        assert not await visit(box, unused)
    assert not await visit(box, used)


async def test_constant_use_is_written_once_a_day(box, monkeypatch):
    account, writes = box.account(), []
    cookie = await account.log_in("", "", is_remembered=True)
    monkeypatch.setattr(account, "_write", lambda name, text: writes.append(name))
    for _ in range(3 * 96):
        box.clock.wait(1 / 96)
        assert account.session(cookie) is not None
        await account._session_writes.wait()
    assert writes == [ACCOUNT_NAME] * 3


@pytest.mark.parametrize("wrong_s", [0, NOW - 400 * DAY_SECONDS])
async def test_a_start_with_the_clock_behind_ends_no_login(box, wrong_s):
    cookie = await box.account().log_in("", "", is_remembered=True)
    box.clock.wall_s = wrong_s
    account = box.account()
    box.clock.wait(1)
    assert account.session(cookie) is not None
    await account.log_in("", "")  # stores the sessions
    box.clock.wall_s = NOW + DAY_SECONDS
    assert await visit(box, cookie)


async def test_a_login_before_the_clock_was_set_lasts_and_expires(box):
    box.clock.wall_s = 0
    cookie = await box.account().log_in("", "", is_remembered=True)
    box.clock.wall_s = NOW
    assert await visit(box, cookie)
    box.clock.wait(31)
    assert not await visit(box, cookie)


async def test_a_clock_that_was_ahead_neither_ends_nor_prolongs_a_login(box):
    account = box.account()
    before = await account.log_in("", "", is_remembered=True)
    box.clock.wall_s += YEARS
    during = await account.log_in("", "", is_remembered=True)
    assert account.session(before) is None
    box.clock.wall_s = NOW
    box.clock.wait(29)
    assert account.session(before) is not None and account.session(during) is not None
    box.clock.wait(31)
    assert account.session(during) is None


async def test_the_files_have_no_token_and_only_the_expected_fields(box):
    account = box.account()
    cookies = [await account.log_in("", "", each, is_remembered=True) for each in ("", "1:ann")]
    own, named = stored(box, ACCOUNT_NAME), stored(box, SESSIONS_NAME)
    assert not any(cookie.encode() in own + named for cookie in cookies)
    known = ["digest", "since_s", "seen_s", "address", "agent"]
    assert list(json.loads(own)["sessions"][0]) == known
    assert list(json.loads(named)[0]) == [*known, "account"]
    assert json.loads(_without_sessions(own)) == {"password": None, "sessions": []}
    replace_whole(box.files, WHERE, ACCOUNT_NAME, _without_sessions(own))
    assert not await visit(box, cookies[0])


async def test_the_longest_browser_names_leave_the_file_readable(box):
    account = box.account()
    for n in range(SESSIONS_MAX):
        account._sessions.begin(bytes([n]), NOW, "f" * 45, "\U0001f600" * 999, is_remembered=True)
    assert await visit(box, await account.log_in("", ""))


async def test_a_logout_on_a_full_disk_is_stored_when_there_is_room(box):
    account = box.account()
    lost, own = [await account.log_in("", "", is_remembered=True) for _ in range(2)]
    capacity, box.files.capacity = box.files.capacity, box.files.used_bytes()
    with pytest.raises(OSError):
        await account.end_session(account.session(lost).id)
    assert account.session(lost) is None
    box.files.capacity = capacity
    box.clock.wait(0.01)
    assert account.session(own) is not None
    await account._session_writes.wait()
    assert not await visit(box, lost)


def test_many_logins_push_out_neither_other_accounts_nor_a_remembered_device():
    others = NAMED_SESSIONS_MAX - 5
    sessions = Sessions(LoginSession(f"{n}", NOW, NOW, "", "", f"{n // 5}") for n in range(others))
    for owner in ("", "busy"):
        phone = sessions.begin(owner.encode(), NOW, "", "", owner, is_remembered=True)
        for n in range(SESSIONS_MAX + 1):
            sessions.begin(f"{owner}{n}".encode(), NOW + 1, "", "", owner)
        assert phone in sessions.active(NOW, 0)
    counts = Counter(each.account for each in sessions.active(NOW, 0))
    assert (counts.pop(""), counts.pop("busy"), counts.total()) == (SESSIONS_MAX, 5, others)
