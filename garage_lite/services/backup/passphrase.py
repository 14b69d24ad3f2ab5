"""The passphrases of encrypted backups. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.text.message import coded
from garage_lite.core.text.placeholders import is_placeholder
from garage_lite.core.wire.pairing.wordlist import all_words, new_phrase, normalize_phrase

PASSPHRASE_WORDS: Final = 8
"""92 bits, because whoever stores a backup can try passphrases for years."""
_NUMBERING: Final = re.compile(r"(?<!\w)[1-8][.):]?(?=\s)|(?<!\w)[1-8][.):]")
_AS_CONSONANT: Final = str.maketrans("1i", "ll")
_AS_VOWEL: Final = str.maketrans("01l", "oii")


def new_passphrase(random: Callable[[int], bytes]) -> str:
    """Generate a passphrase. `random(n)` returns n random bytes."""
    return new_phrase(random, PASSPHRASE_WORDS)


def as_generated(text: str) -> str | None:
    """Return the generated passphrase that `text` spells, or None if it spells none.

    Case, quotes, separators, numbers before the words and look-alike characters are ignored.
    """
    words = [
        "".join(
            letter.translate(_AS_VOWEL if at % 2 else _AS_CONSONANT)
            for at, letter in enumerate(word)
        )
        for word in normalize_phrase(_NUMBERING.sub(" ", text)).split()
    ]
    is_generated = len(words) == PASSPHRASE_WORDS and all(word in all_words() for word in words)
    return " ".join(words) if is_generated else None


def refuse_placeholder(passphrase: str) -> None:
    """Raise InvalidArgument if a new passphrase is a placeholder. Anyone could guess it, and the
    owner would try to restore with the text that it stands for."""
    if is_placeholder(passphrase):
        raise InvalidArgument(
            coded(
                "backup.placeholder",
                "The passphrase is a placeholder, such as $NAME or $(command), that nothing has"
                " replaced. Enter the passphrase itself.",
            )
        )


def normal_passphrase(text: str) -> str:
    """Return a generated passphrase as it was generated, and any other exactly as it is."""
    return as_generated(text) or text
