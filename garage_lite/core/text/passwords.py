"""The password policy: a password must be long and must not be a common one. This module does no
I/O.

There are no rules about character classes, because they make passwords harder to remember but not
harder to guess.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterable, Sequence
from typing import Final

from garage_lite.core.text.message import coded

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
_SERIES: Final = """
    zero one two three four five six seven eight nine ten eleven twelve thirteen fourteen fifteen
    sixteen seventeen eighteen nineteen twenty thirty forty fifty sixty seventy eighty ninety
    hundred thousand first second third fourth fifth sixth seventh eighth ninth tenth
    un deux trois quatre cinq sept huit neuf dix onze douze treize quatorze quinze seize vingt
    trente quarante cinquante soixante cent mille premier deuxieme troisieme quatrieme cinquieme
    monday tuesday wednesday thursday friday saturday sunday mon tue wed thu fri sat sun
    lundi mardi mercredi jeudi vendredi samedi dimanche
    january february march april may june july august september october november december
    jan feb mar apr jun jul aug sep oct nov dec
    janvier fevrier mars avril mai juin juillet aout septembre octobre novembre decembre
    spring summer autumn winter printemps ete automne hiver
    alpha alfa bravo charlie delta echo foxtrot golf hotel india juliet kilo lima mike
    beta gamma epsilon zeta and et
"""
"""Words that people recite in order. Two or more in a row count for nothing."""
_EXAMPLES: Final = """
    correct horse battery staple, correct cheval batterie agrafe, cheval correct agrafe batterie,
    the quick brown fox, jumps over the lazy dog, jumped over the lazy dog, lorem ipsum,
    dolor sit amet, consectetur adipiscing elit, to be or not to be, that is the question,
    etre ou ne pas etre, telle est la question, may the force be with you, open sesame,
    que la force soit avec toi, sesame ouvre toi, portez ce vieux whisky, au juge blond qui fume,
    liberte egalite fraternite, do re mi fa sol la si, this is my, this is a, ceci est ma,
    ceci est mon, ceci est une, ceci est un, passphrase, phrase secrete, phrase de passe
"""
_UNPREDICTABLE_MIN: Final = 12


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
    repetition or a row of keys. This recognizes only a few well-known sentences.
    """
    folded = unicodedata.normalize("NFC", passphrase).lower()
    counted = _counted(_without_words(folded), _KEY_SEQUENCES)
    is_number = not any(character.isalpha() for character in counted)
    return len(counted) < PASSPHRASE_LENGTH_MIN * (1.5 if is_number else 1) or _is_recited(folded)


def _counted(text: str, rows: Sequence[str]) -> list[str]:
    return [
        character
        for at, character in enumerate(text)
        if at < 2 or not any(text[at - 2 : at + 1] in known for known in (text[:at], *rows))
    ]


def _is_recited(folded: str) -> bool:
    """Return whether it is mostly a series, an example or one repeated word, whatever its accents
    and separators."""
    whole = "".join(filter(str.isalnum, unicodedata.normalize("NFD", folded)))
    letters = "".join(filter(str.isalpha, whole))
    if len(letters) >= _UNPREDICTABLE_MIN and letters in (letters * 2)[1:-1]:
        return True
    series = "|".join(sorted(_SERIES.split(), key=len, reverse=True))
    examples = "".join(_EXAMPLES.split()).replace(",", "|")
    rest = _without_words(re.sub(rf"{examples}|(?:(?:{series})\d*){{2,}}", "", whole))
    left = len(_counted(rest, [*_KEY_SEQUENCES, *(row[::-1] for row in _KEY_SEQUENCES)]))
    return left < _UNPREDICTABLE_MIN and 2 * left < len(whole)
