"""Encodes secrets and fingerprints as words that are easy to read aloud, write down and type.

    tibo ramu kosa luni doga fimo

A word has two syllables, each a consonant and a vowel that are pronounced alike in English and
French. This gives 3,136 words (11.6 bits each) without a stored list or a particular language.
Words with two identical syllables are excluded because they are easily misheard, and so are a few
offensive words. This module does no I/O.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from functools import cache
from typing import Final

from garage_lite.core.text.normalize import plain, unquote

CONSONANTS: Final = "bdfgklmnprstvz"
VOWELS: Final = "aiou"
_SYLLABLES: Final = [consonant + vowel for consonant in CONSONANTS for vowel in VOWELS]
_UNWANTED: Final = frozenset({"nazi", "puta", "puto", "bito", "bita", "pino", "foku", "koku"})
PHRASE_WORDS: Final = 6
"""69 bits, which is too many to guess even without the slow hash that is applied to the phrase."""
FINGERPRINT_WORDS: Final = 4
_FINGERPRINT_DOMAIN: Final = b"garage-lite name"


@cache
def all_words() -> list[str]:
    """Return every word. The list takes 200 kB, so it is built when it is first needed."""
    return [
        first + second
        for first in _SYLLABLES
        for second in _SYLLABLES
        if first != second and first + second not in _UNWANTED
    ]


def new_phrase(random: Callable[[int], bytes], words: int = PHRASE_WORDS) -> str:
    """Generate a phrase of uniformly random words. `random(n)` returns n random bytes."""
    limit = (1 << 16) - (1 << 16) % len(all_words())
    chosen: list[str] = []
    while len(chosen) < words:
        number = int.from_bytes(random(2), "big")
        if number < limit:
            chosen.append(all_words()[number % len(all_words())])
    return " ".join(chosen)


def normalize_phrase(text: str) -> str:
    """Return a typed phrase in canonical form, ignoring case, dashes and spacing."""
    letters = re.sub(r"[\s\-_.,;]+", "", plain(unquote(text)).lower())
    return " ".join(letters[at : at + 4] for at in range(0, len(letters), 4))


def fingerprint(key: bytes) -> str:
    """Return a four-word fingerprint (46 bits) for comparing public keys at a glance."""
    digest = hashlib.blake2b(key, digest_size=32, person=_FINGERPRINT_DOMAIN).digest()
    number = int.from_bytes(digest, "big")
    words = []
    for _ in range(FINGERPRINT_WORDS):
        number, index = divmod(number, len(all_words()))
        words.append(all_words()[index])
    return " ".join(words)
