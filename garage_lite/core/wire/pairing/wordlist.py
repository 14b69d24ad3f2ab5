"""Secrets and fingerprints as words that people can read aloud, write down and type.

    tibo ramu kosa luni doga fimo

A word is two syllables, each a consonant and a vowel that English and French speak alike: no list,
no language, 3,136 words (11.6 bits). Words of two equal syllables are left out, for they are easily
heard as one, and so are a few that mean something unpleasant. Pure.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Callable
from typing import Final

CONSONANTS: Final = "bdfgklmnprstvz"
VOWELS: Final = "aiou"
_SYLLABLES: Final = [consonant + vowel for consonant in CONSONANTS for vowel in VOWELS]
_UNWANTED: Final = frozenset({"nazi", "puta", "puto", "bito", "bita", "pino", "foku", "koku"})
WORDS: Final = [
    first + second
    for first in _SYLLABLES
    for second in _SYLLABLES
    if first != second and first + second not in _UNWANTED
]
PHRASE_WORDS: Final = 6
"""69 bits: beyond guessing even without the slow hash that is made of them."""
FINGERPRINT_WORDS: Final = 4
_FINGERPRINT_DOMAIN: Final = b"garage-lite name"


def new_phrase(random: Callable[[int], bytes], words: int = PHRASE_WORDS) -> str:
    """`random(n)` gives n random bytes. Every word is equally likely."""
    limit = (1 << 16) - (1 << 16) % len(WORDS)
    chosen: list[str] = []
    while len(chosen) < words:
        number = int.from_bytes(random(2), "big")
        if number < limit:
            chosen.append(WORDS[number % len(WORDS)])
    return " ".join(chosen)


def normal_phrase(text: str) -> str:
    """As it was made, however it was typed: in any case, with dashes, several spaces or none."""
    letters = re.sub(r"[\s\-_.,]+", "", text.lower())
    return " ".join(letters[at : at + 4] for at in range(0, len(letters), 4))


def fingerprint(key: bytes) -> str:
    """Four words that tell a public key from others at a glance (46 bits)."""
    digest = hashlib.blake2b(key, digest_size=32, person=_FINGERPRINT_DOMAIN).digest()
    number = int.from_bytes(digest, "big")
    words = []
    for _ in range(FINGERPRINT_WORDS):
        number, index = divmod(number, len(WORDS))
        words.append(WORDS[index])
    return " ".join(words)
