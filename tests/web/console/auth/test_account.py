"""Tests that the admin password and sessions survive a restart, and that sessions expire."""

from __future__ import annotations

import json

import pytest

from garage_lite.console_files import ACCOUNT_NAME
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import DataDirError
from garage_lite.core.limits import SLOW_HASH_BYTES
from garage_lite.core.ports import OpenMode
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.password_hash import PasswordHasher
from garage_lite.core.text.passwords import password_problem
from garage_lite.web.console.auth.account import RESET_NAME, NodeAccount
from garage_lite.web.console.auth.sessions import IDLE_SECONDS_MAX, SESSIONS_MAX, Sessions
from garage_lite.web.console.auth.setup_code import normalize_code
from tests.disks.faulty_files import FaultyFiles
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, SimEntropy

WHERE = "/state"


class Box:
    """The state of one machine, which persists across restarts."""

    def __init__(self) -> None:
        self.files, self.clock, self.entropy = SimFiles(), SimClock(), SimEntropy(7)

    def account(self) -> NodeAccount:
        slow_hash = PasswordHasher(MemoryBudget(SLOW_HASH_BYTES))
        return NodeAccount(self.files, WHERE, self.clock, self.entropy, lambda: slow_hash)


async def test_the_file_keeps_a_newer_releases_field_until_a_reset() -> None:
    box = Box()

    def stored() -> dict[str, object]:
        return json.loads(read_whole(box.files, f"{WHERE}/{ACCOUNT_NAME}"))

    await box.account().claim("a long password")
    replace_whole(box.files, WHERE, ACCOUNT_NAME, json.dumps(stored() | {"newer": 1}).encode())
    account = box.account()
    await account.set_password("another long password")
    assert stored()["newer"] == 1
    replace_whole(box.files, WHERE, RESET_NAME, b"AAAA-AAAA")
    await account.apply_reset()
    await account.claim("a third long password")
    assert "newer" not in stored()


async def test_the_first_password_needs_the_code_and_voids_it() -> None:
    box = Box()
    account = box.account()
    code = account.setup_code()
    assert code is not None and box.account().setup_code() == code, "the same after a restart"
    assert account.is_setup_code(code.lower().replace("-", "").replace("0", "o"))
    assert not account.is_setup_code("") and not account.is_setup_code("AAAA-AAAA")
    assert await account.claim("a long password")
    assert not await account.claim("somebody else's"), "he was too late"
    assert not account.is_setup_code(code)
    again = box.account()
    assert again.is_claimed and await again.is_password("a long password")
    assert not await again.is_password("somebody else's")


async def test_a_login_does_not_wait_for_a_disk_that_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("garage_lite.web.console.auth.account.SESSION_WRITE_SECONDS", 0.01)
    box = Box()
    box.files = FaultyFiles(box.files)
    disk, account = box.files.disk(WHERE), box.account()
    disk.hang()
    try:
        for _ in range(2):
            await account.apply_reset()
            cookie = await account.log_in("", "")
            assert account.session(cookie) is not None
    finally:
        disk.recover()
    await account._session_writes.wait()
    kept = json.loads(read_whole(box.files, f"{WHERE}/{ACCOUNT_NAME}", 9999))
    assert len(kept["sessions"]) == 2


async def test_sessions_are_kept_as_hashes_and_end() -> None:
    box = Box()
    account = box.account()
    account.setup_code()
    await account.claim("a long password")
    cookie = await account.log_in("10.0.0.1", "Firefox")
    kept = box.files.open(f"{WHERE}/{ACCOUNT_NAME}", OpenMode.READ).read_at(0, 9999)
    assert cookie.encode() not in kept and b"a long password" not in kept
    again = box.account()
    found = again.session(cookie)
    assert found is not None and found.agent == "Firefox"
    await again.set_password("another password")
    assert again.session(cookie) is None and box.account().session(cookie) is None


async def test_the_owner_can_log_in_on_a_full_disk() -> None:
    box = Box()
    account = box.account()
    await account.claim("a long password")
    box.files.capacity = box.files.used_bytes()
    cookie = await account.log_in("10.0.0.1", "Firefox")
    assert account.session(cookie) is not None and box.account().session(cookie) is None
    assert await box.account().is_password("a long password")


async def test_a_reset_makes_the_next_one_set_a_password() -> None:
    box = Box()
    account = box.account()
    account.setup_code()
    await account.claim("a long password")
    cookie = await account.log_in("10.0.0.1", "Firefox")
    replace_whole(box.files, WHERE, "reset-admin", b"7KQ2-9MXV\n")
    await account.apply_reset()
    assert not account.is_claimed and account.session(cookie) is None
    assert account.is_setup_code("7kq29mxv")
    await account.apply_reset()
    assert await account.claim("yet another one")


def test_a_damaged_file_is_told() -> None:
    box = Box()
    box.files.make_directory(WHERE)
    replace_whole(box.files, WHERE, ACCOUNT_NAME, b'{"password": 1}')
    with pytest.raises(DataDirError, match=r"console\.json can't be read"):
        box.account()


def test_idle_sessions_end_and_the_oldest_gives_way() -> None:
    sessions = Sessions()
    tokens = [bytes([n]) * 32 for n in range(SESSIONS_MAX + 1)]
    for n, token in enumerate(tokens):
        sessions.begin(token, n, "10.0.0.1", "")
    assert sessions.find(tokens[0].hex(), SESSIONS_MAX) is None
    last = tokens[-1].hex()
    used = SESSIONS_MAX + IDLE_SECONDS_MAX
    assert sessions.find(last, used) is not None
    assert sessions.find(last, used + IDLE_SECONDS_MAX) is not None, "it was used meanwhile"
    assert sessions.find(last, used + 2 * IDLE_SECONDS_MAX + 1) is None
    assert sessions.find("no hex", 0) is None


@pytest.mark.parametrize(
    ("password", "found"),
    [
        ("short", "short"),
        ("1234567890", "common"),
        ("aaaaaaaaaaaaa", "common"),
        ("password2026!", "common"),
        ("garage-pi4-42", "common"),
        ("correct horse battery", None),
        ("Xk3v-99pQ-tz", None),
        ("x" * 257, "long"),
    ],
)
def test_passwords(password: str, found: str | None) -> None:
    assert password_problem(password, ["pi4.local"]) == found


def test_codes_are_read_as_people_write_them() -> None:
    assert normalize_code("7kq2 9mxv") == normalize_code("7KQ2-9MXV") == "7KQ2-9MXV"
    assert normalize_code("ILO0-1111") == "1100-1111"
    assert normalize_code("7KQ2-9MX") == normalize_code("7KQ2-9MXU") == ""
