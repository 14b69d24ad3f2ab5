"""Tests that word phrases are uniformly distributed and are parsed however people type them."""

from __future__ import annotations

import hashlib
from collections import Counter

from garage_lite.core.wire.pairing.wordlist import (
    all_words,
    fingerprint,
    new_phrase,
    normalize_phrase,
)


class SeededBytes:
    """A source of pseudorandom bytes that are the same in every run."""

    def __init__(self) -> None:
        self.thrown = 0

    def __call__(self, count: int) -> bytes:
        self.thrown += 1
        return hashlib.blake2b(self.thrown.to_bytes(8, "big")).digest()[:count]


def test_six_words_are_beyond_guessing() -> None:
    assert len(set(all_words())) == len(all_words()) and len(all_words()) ** 6 > 2**69
    seen = Counter(new_phrase(SeededBytes(), 30_000).split())
    assert len(seen) > 0.99 * len(all_words()) and max(seen.values()) < 35, "none is favoured"


def test_a_phrase_is_read_as_people_type_it() -> None:
    phrase = new_phrase(SeededBytes())
    words = phrase.split()
    assert len(words) == 6
    for typed in (phrase.upper(), "-".join(words), "".join(words), f"  {'  '.join(words)}\n"):
        assert normalize_phrase(typed) == phrase


def test_a_fingerprint_names_one_key() -> None:
    names = {fingerprint(bytes([number]) * 32) for number in range(256)}
    assert len(names) == 256 and all(len(name.split()) == 4 for name in names)
