"""The password policy: a password must be long and must not be a common one. This module does no
I/O.

There are no rules about character classes, because they make passwords harder to remember but not
harder to guess.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

LENGTH_MIN: Final = 10
LENGTH_MAX: Final = 256
_DIFFERENT_MIN: Final = 5
_KEY_SEQUENCES: Final = (
    "01234567890123456789",
    "98765432109876543210",
    "abcdefghijklmnopqrstuvwxyz",
    "qwertyuiopasdfghjklzxcvbnm",
    "azertyuiopqsdfghjklmwxcvbn",
    "qwertzuiopasdfghjklyxcvbnm",
    "1q2w3e4r5t6y7u8i9o0p",
    "1qaz2wsx3edc4rfv5tgb",
    "q1w2e3r4t5y6u7i8o9p0",
    "zaq12wsxcde34rfvbgt5",
)
_COMMON_WORDS: Final = (
    "garage", "garagelite", "password", "passw0rd", "p@ssword", "p@ssw0rd", "motdepasse", "admin",
    "administrator", "administrateur", "qwerty", "azerty", "letmein", "welcome", "bienvenue",
    "changeme", "iloveyou", "jetaime", "football", "baseball", "basketball", "princess", "sunshine",
    "dragon", "monkey", "master", "superman", "batman", "starwars", "pokemon", "minecraft",
    "raspberry", "raspberrypi", "secret", "computer", "internet", "michael", "jennifer",
    "test", "root", "user", "minio", "minioadmin", "storage", "server", "login", "default", "abc",
)  # fmt: skip


def password_problem(password: str, names: Iterable[str] = ()) -> str | None:
    """Return why a password is rejected, or None if it is acceptable.

    The reason is the suffix of a translation key: "short", "long" or "common". `names` are the
    machine's names, which are public.
    """
    if len(password) < LENGTH_MIN:
        return "short"
    if len(password) > LENGTH_MAX:
        return "long"
    folded = password.lower()
    if len(set(folded)) < _DIFFERENT_MIN or any(folded in row for row in _KEY_SEQUENCES):
        return "common"
    rest = folded
    words = {*_COMMON_WORDS, *(name.partition(".")[0] for name in names)}
    for word in sorted(words, key=len, reverse=True):
        if word:
            rest = rest.replace(word, "")
    # Reject a known word with no more than a year or a few symbols around it.
    letters = "".join(character for character in rest if character.isalpha())
    if len(rest) < len(folded) and len(letters) < 3 and len(rest) <= 6:
        return "common"
    return None
