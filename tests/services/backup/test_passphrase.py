"""Generated passphrases survive retyping, and chosen ones are left alone."""

import os

import pytest

from garage_lite.core.text.passwords import is_weak_passphrase
from garage_lite.services.backup.passphrase import new_passphrase, normal_passphrase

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
        *("one two three four five", "OneTwoThreeFourFive!", "ten nine eight seven six five 2026"),
        *("un, deux, trois, quatre, cinq, six", "a b c d e f g h i j k l", "z-y-x-w-v-u-t-s-r-q"),
        *("Monday Tuesday Wednesday Thursday", "janvier février mars avril mai juin"),
        *("lundi1 mardi2 mercredi3 jeudi4", "alpha bravo charlie delta echo"),
        *("anticonstitutionnellement " * 2, "qwertyuiop asdfghjkl zxcvbnm", "a z e r t y u i o p"),
        *(
            "poiuytrewq lkjhgfdsa mnbvcxz",
            "Correct-Horse-Battery-Staple",
            "ceci est ma phrase secrète",
        ),
        *(
            "The quick brown fox jumps over the lazy dog.",
            "Être ou ne pas être, telle est la question",
        ),
    ],
)
def test_a_short_or_predictable_passphrase_is_weak(chosen):
    assert is_weak_passphrase(chosen)


@pytest.mark.parametrize(
    "chosen",
    [
        *(WORDS, "vX9#kq2LmT0p-Zr7wYb4", "füße lampe öl zug wal", "k#9$;Q!2@x%^7&*(m)+"),
        *(
            "Nouvel été caillou fenêtre orange",
            "seven otters march past Monday",
            "cat fog ink pew jam",
        ),
    ],
)
def test_a_long_varied_passphrase_is_not_weak(chosen):
    assert not is_weak_passphrase(chosen)
