"""Generated passphrases survive retyping, and chosen ones are left alone."""

import os

import pytest

from garage_lite.services.backup.passphrase import new_passphrase, normal_passphrase
from garage_lite.web.console.auth.passwords import is_weak_passphrase

WORDS = "tibo ramu kosa luni doga fimo lilo zuva"


@pytest.mark.parametrize(
    "typed",
    [
        WORDS.title() + ".\n",
        f" “{WORDS.upper()}” ",
        WORDS.replace(" ", ""),
        WORDS.replace(" ", " \u2013\u00a0"),
        "\r\n".join(f"{number}. {word}" for number, word in enumerate(WORDS.split(), 1)),
        " ".join(f"{number} {word}" for number, word in enumerate(WORDS.split(), 1)),
        "t1b0 ramu k0sa 1uni doga flmo IiIo zuva",
    ],
)
def test_a_generated_passphrase_is_accepted_as_people_retype_it(typed):
    assert normal_passphrase(typed) == WORDS


@pytest.mark.parametrize("chosen", [" Correct Horse ", "Tibo-Ramu", WORDS + "!", "1. é\u00a0"])
def test_a_chosen_passphrase_is_used_exactly(chosen):
    assert normal_passphrase(chosen) == chosen


def test_generated_passphrases_differ_and_are_recognized():
    generated = {new_passphrase(os.urandom) for _ in range(50)}
    assert {normal_passphrase(each.upper()) for each in generated} == generated
    assert len(generated) == 50


@pytest.mark.parametrize(
    "chosen",
    [
        *("1", "Tr0ub4dor&3", "a" * 40, "abcd" * 10, "passwordpassword2026!", "19850412199007231"),
        *("qwertyuiopasdfghjklzxcvbnm", "12345678901234567890123456", "garage-lite-admin-2026"),
    ],
)
def test_a_short_or_predictable_passphrase_is_weak(chosen):
    assert is_weak_passphrase(chosen)


@pytest.mark.parametrize(
    "chosen",
    [WORDS, "correct horse battery staple", "vX9#kq2LmT0p-Zr7wYb4", "füße lampe öl zug wal"],
)
def test_a_long_varied_passphrase_is_not_weak(chosen):
    assert not is_weak_passphrase(chosen)
