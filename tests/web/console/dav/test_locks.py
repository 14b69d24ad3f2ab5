"""Whom a lock binds, how long it lasts, and how many there can be. litmus has the rest."""

import tracemalloc

from garage_lite.core.model.access_keys import AccessKey
from garage_lite.web.console.dav.locks import LOCK_SECONDS_MAX, LOCKS_BYTES_MAX, Lock, Locks
from tests.support.waiting import until
from tests.web.console.dav.client import EXPLORER, FINDER, OFFICE, date_body, lock_body
from tests.web.console.dav.habits import DATE


def test_a_lock_binds_other_drives_but_not_s3(space):
    space.store("in/caf\u00e9", "other")
    token, name = space.dav.lock("in/caf\u00e9"), "in/cafe\u0301"
    dav = space.drive(OFFICE, space.new_key("read", "write"))
    for stolen in ({}, {"If": f"({token})"}, {"Lock_Token": token}):
        assert dav.status("PUT", name, b"x", **stolen) == 423
    assert dav.status("PROPPATCH", name, date_body(DATE)) == dav.status("DELETE", "in") == 423
    assert dav.status("MOVE", "other", to=name) == dav.status("MOVE", "in", to="new") == 423
    assert dav.status("LOCK", "in", lock_body()) == 423
    assert dav.status("UNLOCK", name, Lock_Token=token) == 409
    assert space.drive(FINDER).status("UNLOCK", "other", Lock_Token=token) == 412
    shown = dav.properties(name, "0", "lockdiscovery")[name]["lockdiscovery"]
    assert "PC\\Ann & Bo" in shown and token.strip("<>") not in shown
    space.store("in/caf\u00e9")
    space.dav.ok("UNLOCK", name, Lock_Token=token)
    assert space.dav.status("PUT", name, b"x", If=f"({token})") == 412
    assert dav.status("PUT", name, b"x") == 204


def test_a_readers_lock_binds_nobody(space):
    space.store("file")
    reader = space.drive(EXPLORER, key := space.new_key("read"))
    token = reader.lock("file")
    assert reader.status("PUT", "file", b"x", If=f"({token})") == 403
    assert space.dav.status("PUT", "file", b"x") == 204
    assert reader.status("UNLOCK", "file", Lock_Token=token) == 204
    assert space.drive(key=key).status("LOCK", "file", lock_body()) == 403


def test_a_lock_times_out_but_not_during_its_upload(space):
    dav = space.dav
    token = dav.lock("slow", Timeout="Second-2")
    dav.lock("idle", Timeout="Second-2")

    def body():
        yield b"start"
        until(lambda: dav.status("PUT", "idle") == 204)
        assert dav.status("PUT", "slow") == 423
        yield b" end"

    dav.ok("PUT", "slow", body(), If=f"({token})")
    assert b"Second-600" in dav.ok("LOCK", "slow", If=f"({token})", Timeout="Infinite").body


def test_a_token_works_after_a_restart_if_its_file_is_free(space):
    dav, other = space.dav, space.drive(key=space.new_key("read", "write"))
    kept, lost = dav.lock("kept"), dav.lock("lost")
    space.node.kill()
    space.node.start()
    other.lock("lost")
    assert dav.status("PUT", "lost", b"x", If=f"({lost})") == 412
    assert dav.status("PUT", "kept", b"x", If=f"({lost})") == 412
    assert other.status("PUT", "kept", b"x", If=f"({kept})") == 412
    assert dav.status("PUT", "kept", b"x", If=f"({kept})") == 204
    assert other.status("PUT", "kept", b"x") == 423


def test_a_token_works_after_its_timeout_unless_another_program_has_had_the_file(space):
    dav = space.dav
    queued, edited = (dav.lock(name, Timeout="Second-1") for name in ("queued", "edited"))
    until(lambda: dav.status("PUT", "edited") == 204)
    dav.ok("UNLOCK", "edited", Lock_Token=dav.lock("edited"))
    assert dav.status("PUT", "queued", b"x", If=f"({queued})") == 204
    assert dav.status("PUT", "edited", b"x", If=f"({edited})") == 412


def test_the_table_is_bounded_and_nobody_can_push_out_the_locks_of_others():
    locks, (ann, bob) = Locks(b"abc"), (AccessKey(name, "secret", 0) for name in ("ann", "bob"))

    def take(key, name):
        lock = Lock(f"{'0' * 64}/{name}/".encode(), key, False, False)
        locks.sign(lock)
        locks.add(lock, 0)
        return lock

    document, oldest = take(ann, "document"), take(bob, "oldest")
    tracemalloc.start()
    try:
        for number in range(10_000):
            take(bob, number)
            assert number > 2500 or locks.covering(oldest.full_path, 0)
        assert tracemalloc.get_traced_memory()[0] < LOCKS_BYTES_MAX
    finally:
        tracemalloc.stop()
    assert locks.covering(document.full_path, 0) == [document]
    assert not locks.covering(oldest.full_path, 0) and locks.may_return(oldest, 0)
    assert not locks.covering(document.full_path, LOCK_SECONDS_MAX)
