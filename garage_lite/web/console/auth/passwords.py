"""The password policy: a password must be long and must not be a common one. This module does no
I/O.

There are no rules about character classes, because they make passwords harder to remember but not
harder to guess.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from garage_lite.core.text.coded import coded

LENGTH_MIN: Final = 10
LENGTH_MAX: Final = 256
PASSPHRASE_LENGTH_MIN: Final = 16
TOO_WEAK: Final = coded(
    "backup.weak_passphrase",
    "This passphrase is easy to guess, and whoever has the backup can try for years. Use a"
    " generated one, or at least five unrelated words.",
)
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
    rest = _without_words(folded, names)
    # Reject a known word with no more than a year or a few symbols around it.
    letters = "".join(character for character in rest if character.isalpha())
    if len(rest) < len(folded) and len(letters) < 3 and len(rest) <= 6:
        return "common"
    return None


def _without_words(folded: str, names: Iterable[str] = ()) -> str:
    words = {*_COMMON_WORDS, *(name.partition(".")[0] for name in names)}
    for word in sorted(filter(None, words), key=len, reverse=True):
        folded = folded.replace(word, "")
    return folded


def is_weak_passphrase(passphrase: str) -> bool:
    """Return whether it is too weak for a backup, which can be attacked offline for years.

    Common words don't count towards its length, and neither does a character that continues a
    repetition or a row of keys. This can't recognize a well-known sentence.
    """
    rest = _without_words(passphrase.lower())
    counted = [
        character
        for at, character in enumerate(rest)
        if at < 2
        or not any(rest[at - 2 : at + 1] in known for known in (rest[:at], *_KEY_SEQUENCES))
    ]
    is_number = not any(character.isalpha() for character in counted)
    return len(counted) < PASSPHRASE_LENGTH_MIN * (1.5 if is_number else 1)
