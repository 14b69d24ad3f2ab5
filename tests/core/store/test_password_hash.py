"""Slow hashes take up to 16 MiB each, so a process runs one at a time."""

import asyncio
import os

from nacl.pwhash import argon2id

from garage_lite.core.limits import SLOW_HASH_BYTES
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.password_hash import PasswordHasher
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.web.console.auth.account import PASSWORD_PASSES


async def test_a_login_and_the_keys_of_backups_are_not_hashed_at_once(monkeypatch):
    events = []

    def recorded(function):
        def call(*arguments):
            events.append("start")
            result = function(*arguments)
            events.append("end")
            return result

        return call

    for name in ("kdf", "str"):
        monkeypatch.setattr(argon2id, name, recorded(getattr(argon2id, name)))
    await asyncio.gather(
        *(asyncio.to_thread(Keys.new, "passphrase", os.urandom) for _ in range(2)),
        PasswordHasher(MemoryBudget(SLOW_HASH_BYTES)).make(b"password"),
    )
    assert events == ["start", "end"] * 3


async def test_a_password_that_an_earlier_release_stored_still_matches():
    stored = argon2id.str(b"password", 4, 16 * 2**20).decode()
    hasher = PasswordHasher(MemoryBudget(SLOW_HASH_BYTES))
    assert await hasher.matches(b"password", stored)
    assert not await hasher.matches(b"passw0rd", stored)


async def test_a_new_password_costs_as_much_as_the_stored_ones():
    """Those may have 16 MiB and 4 passes. Memory times passes must not fall below that."""
    made = await PasswordHasher(MemoryBudget(SLOW_HASH_BYTES)).make(b"password", PASSWORD_PASSES)
    assert made.startswith("$argon2id$v=19$m=12288,t=6,p=1$")
