"""Which of the states at a friend's box a recovery chooses."""

import pytest

from garage_lite.services.backup.repository import keys
from garage_lite.services.backup.repository.backend import KEY_FILE
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import (
    ROOT,
    Owner,
    Root,
    encode_key_file,
    parse_root,
)
from garage_lite.services.friends.protocol import LATEST_US, Version
from garage_lite.services.friends.recovery import choose_state
from tests.services.friends.boxes import ENTROPY, PASSPHRASE, new_keys, root_file

WANTED_MS = 1000


class Vault:
    """The versions that a host has kept. The first was written at time 1, the next at time 2."""

    def __init__(self, writes):
        self.writes = dict(enumerate(writes, 1))

    async def history(self, name, before_us):
        return [
            Version(str(time_us), None if content is None else len(content), time_us)
            for time_us, (written, content) in reversed(self.writes.items())
            if written == name and time_us < before_us
        ]

    async def read_selected(self, name, version_id, offset, length):
        _, content = self.writes[int(version_id)]
        return content[offset : offset + length]


@pytest.fixture
def vault_with(monkeypatch):
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)
    ours = new_keys()
    stub = Root("id", 0, Owner("a", "b"), Retention())
    writes = {
        "good": (ROOT, root_file(ours, WANTED_MS + 1, WANTED_MS)),
        "recent": (ROOT, root_file(ours, WANTED_MS + 1)),
        "empty": (ROOT, root_file(ours)),
        "locked": (ROOT, root_file(ours.wrapped_with("other", ENTROPY.token), WANTED_MS)),
        "plain": (ROOT, root_file(Keys(), WANTED_MS)),
        "junk": (ROOT, b"junk"),
        "removed": (ROOT, None),
        "key": (KEY_FILE, encode_key_file(stub, ours, ENTROPY.token)),
        "foreign-key": (KEY_FILE, encode_key_file(stub, new_keys(), ENTROPY.token)),
        "locked-key": (KEY_FILE, encode_key_file(stub, new_keys("other"), ENTROPY.token)),
        "plain-key": (KEY_FILE, root_file(Keys())),
        "junk-key": (KEY_FILE, b"junk"),
    }
    return lambda history: Vault([writes[name] for name in history.split()])


@pytest.mark.parametrize(
    ("history", "chosen"),
    [
        ("good good", 2),
        ("good recent empty locked plain junk removed", 1),
        # A key file opens only earlier roots with the same master key.
        ("good locked key foreign-key locked-key plain-key junk-key", 2),
        ("good key locked", 1),
        ("good locked foreign-key", 1),
        # No state is suitable, so the one with the most helpful error is chosen.
        ("recent recent", 2),
        ("recent empty", 1),
        ("recent locked", 1),
        ("empty junk", 1),
        ("empty locked", 2),
        ("locked empty", 2),
        ("locked plain junk", 1),
        ("junk removed", 1),
    ],
)
async def test_the_chosen_state(vault_with, history, chosen):
    state = await choose_state(vault_with(history), PASSPHRASE, at_ms=WANTED_MS)
    assert state.time_us == chosen


@pytest.mark.parametrize(
    ("newest", "is_usable", "is_locked"),
    [
        ("recent", True, False),
        ("empty", False, False),
        ("locked", False, True),
        ("removed", False, False),
    ],
)
async def test_the_owner_learns_why_the_newest_was_skipped(
    vault_with, newest, is_usable, is_locked
):
    state = await choose_state(vault_with(f"good {newest}"), PASSPHRASE, at_ms=WANTED_MS)
    assert (state.is_newest, state.until_us) == (False, 2)
    assert (state.is_newest_usable, state.is_newer_locked) == (is_usable, is_locked)


@pytest.mark.parametrize(("before_us", "chosen", "until_us"), [(0, 4, LATEST_US), (3, 2, 3)])
async def test_a_time_hides_later_states(vault_with, before_us, chosen, until_us):
    state = await choose_state(vault_with("good recent key recent"), PASSPHRASE, before_us)
    assert (state.time_us, state.until_us) == (chosen, until_us)
    assert state.is_newest and state.is_newest_usable


@pytest.mark.parametrize("history", ["key good junk junk-key", "locked key"])
async def test_a_state_comes_with_a_matching_key_file(vault_with, history):
    state = await choose_state(vault_with(history), PASSPHRASE)
    wrapped = parse_root(state.root).wrapped
    assert parse_root(state.key_file).wrapped == wrapped and Keys.unwrap(wrapped, PASSPHRASE)


async def test_without_a_passphrase_the_newest_encrypted_state_is_chosen(vault_with):
    state = await choose_state(vault_with("good good junk"), "")
    assert (state.time_us, state.is_newest) == (2, False)


async def test_without_a_root_the_newest_key_file_is_shown(vault_with):
    state = await choose_state(vault_with("key junk-key removed"), PASSPHRASE)
    assert (state.root, state.key_file) == (None, b"junk")
