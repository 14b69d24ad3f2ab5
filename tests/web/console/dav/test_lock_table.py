"""What a lock covers, which locks exclude each other, and when a lost one may return."""

import pytest

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.web.console.dav import locks as module
from garage_lite.web.console.dav.locks import SHARED_MAX, Lock, Locks, signed_lock

ANN = AccessKey("ann", "her secret", 0)
BOB = AccessKey("bob", "his secret", 0)


@pytest.fixture
def locks():
    return Locks(b"now")


def signed(locks, full_path, kind="", key=ANN):
    lock = Lock(full_path, key, is_deep="deep" in kind, is_shared="shared" in kind)
    locks.sign(lock)
    return lock


def added(locks, full_path, kind="", key=ANN, now_s=0):
    lock = signed(locks, full_path, kind, key)
    locks.add(lock, now_s)
    return lock


@pytest.mark.parametrize("kind", ["", "deep", "shared", "deep shared"])
def test_a_token_stands_for_one_lock_of_one_key(locks, kind):
    lock = signed(locks, b"b/in/", kind)
    restored = signed_lock(lock.token, b"b/in/", ANN)
    assert (restored.is_deep, restored.is_shared) == (lock.is_deep, lock.is_shared)
    assert (signed_lock(lock.token, b"b/in/a/", ANN) is not None) is lock.is_deep
    assert signed_lock(lock.token, b"b/other/", ANN) is None
    assert signed_lock(lock.token, b"b/in/", BOB) is None
    assert signed_lock("DAV:no-lock", b"b/in/", ANN) is None


def test_the_locks_that_cover_a_full_path(locks):
    deep = added(locks, b"b/", "deep")
    added(locks, b"b/")
    added(locks, b"b/other/")
    exact = added(locks, b"b/in/")
    inside = [added(locks, b"b/in/1/"), added(locks, b"b/in/2/")]
    assert locks.covering(b"b/in/", 0) == [deep, exact]
    assert locks.covering(b"b/in/", 0, below=True) == [deep, exact, *inside]


def test_a_lock_ends_after_ten_minutes_unless_a_request_uses_it(locks):
    lock = added(locks, b"b/a/", now_s=100)
    assert locks.covering(b"b/a/", 699.5) == [lock]
    assert locks.covering(b"b/a/", 700) == []
    lock.requests = 1
    assert locks.covering(b"b/a/", 700) == [lock]


@pytest.mark.parametrize(
    ("full_path", "kind", "new_kind", "expected"),
    [
        (b"b/in/", "shared", "shared", True),
        (b"b/in/", "shared", "", False),
        (b"b/in/", "", "shared", False),
        (b"b/in/a/", "", "", True),
        (b"b/in/a/", "", "deep", False),
    ],
)
def test_the_locks_that_allow_another_on_a_folder(locks, full_path, kind, new_kind, expected):
    added(locks, full_path, kind)
    new = signed(locks, b"b/in/", new_kind)
    assert locks.is_free_for(new, 0, is_folder=True) is expected
    assert locks.may_return(new, 0) is expected


def test_shared_locks_are_limited(locks):
    for _ in range(SHARED_MAX):
        lock = signed(locks, b"b/a/", "shared")
        assert locks.is_free_for(lock, 0, is_folder=False)
        locks.add(lock, 0)
    assert not locks.is_free_for(signed(locks, b"b/a/", "shared"), 0, is_folder=False)


def test_a_lock_that_is_in_force_does_not_return_a_second_time(locks):
    assert not locks.may_return(added(locks, b"b/a/", "shared"), 0)


@pytest.mark.parametrize("options", [{}, {"may_return": True}])
def test_no_lock_returns_once_a_later_one_has_ended(locks, options):
    previous_process = Locks(b"old")
    before_restart = [signed(previous_process, b"b/a/") for _ in range(5)]
    earlier = signed(locks, b"b/a/")
    assert all(locks.may_return(lock, 0) for lock in [*before_restart, earlier])
    ended = added(locks, b"b/a/")
    locks.end(ended, **options)
    assert not any(locks.may_return(lock, 0) for lock in [*before_restart, earlier])
    assert locks.may_return(ended, 0) is bool(options)
    assert locks.may_return(signed(locks, b"b/a/"), 0)


def test_a_lock_from_before_a_restart_is_older_than_the_first_new_one(locks):
    locks.end(added(locks, b"b/a/"), may_return=True)
    assert not locks.may_return(signed(Locks(b"old"), b"b/a/"), 0)


def test_only_the_latest_ends_are_remembered(locks, monkeypatch):
    monkeypatch.setattr(module, "_ENDED_MAX", 2)
    ended = [signed(locks, full_path) for full_path in (b"b/1/", b"b/2/", b"b/1/", b"b/3/")]
    for lock in ended:
        locks.end(lock)
    assert [lock.full_path for lock in ended if locks.may_return(lock, 0)] == [b"b/2/"]


def test_a_shared_lock_outlasts_the_end_of_another(locks):
    kept = added(locks, b"b/a/", "shared")
    locks.end(added(locks, b"b/a/", "shared"))
    assert locks.covering(b"b/a/", 0) == [kept]


def test_a_full_table_takes_the_oldest_lock_of_the_account_that_has_most(locks, monkeypatch):
    devices = [AccessKey(name, "secret", 0, account="eve") for name in ("phone", "laptop", "pc")]
    monkeypatch.setattr(module, "LOCKS_BYTES_MAX", 4 * signed(locks, b"b/a/").size)
    for key in (ANN, BOB, *devices):
        added(locks, b"b/a/", "shared", key)
    assert [lock.key.id for lock in locks.covering(b"b/a/", 0)] == ["ann", "bob", "laptop", "pc"]


def test_a_lock_that_has_timed_out_makes_room_for_the_next_on_its_full_path(locks, monkeypatch):
    kept = added(locks, b"b/1/", now_s=500)
    monkeypatch.setattr(module, "LOCKS_BYTES_MAX", 2 * kept.size)
    added(locks, b"b/2/", now_s=0)
    added(locks, b"b/2/", now_s=600)
    assert locks.covering(b"b/1/", 600) == [kept]


def test_tokens_are_still_issued_after_the_last_serial_number(locks):
    locks._serial = 2**32 - 1
    assert signed_lock(signed(locks, b"b/a/").token, b"b/a/", ANN) is not None
