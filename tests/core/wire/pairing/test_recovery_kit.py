"""Tests that a recovery kit can be decrypted only with its six-word phrase."""

from __future__ import annotations

import base64

import msgpack
import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.wire.pairing.recovery_kit import (
    KIT_CHARS_MAX,
    RecoveryKit,
    WrongPhrase,
    seal,
    unseal,
)
from garage_lite.system import SystemEntropy

PHRASE = "tibo ramu kosa luni doga fimo"
KIT = RecoveryKit(
    made_s=1_764_000_000,
    hostname="nantes-1",
    cluster="Maison",
    node_key=b"k" * 64,
    rpc_secret="5e" * 32,
    rpc_admission="explicit",
    peers=[f"{'ab' * 32}@192.0.2.1:3901"],
    layout_version=3,
    roles=[["ab" * 32, "nantes", 10**12, []], ["cd" * 32, "lyon", None, ["lat:45.7"]]],
    data_dirs=["/var/lib/garage-lite/data"],
    config="",
)
RANDOM = SystemEntropy().token


@pytest.fixture(scope="module")
def text() -> str:
    return seal(KIT, PHRASE, "Recovery kit of nantes-1", RANDOM)


def test_its_words_open_it_however_they_are_typed(text: str) -> None:
    assert text.startswith("Recovery kit of nantes-1\n")
    assert unseal(text, PHRASE) == KIT
    sent_by_mail = "> hello\n" + text.replace("\n", "\r\n") + "\n\n"
    assert unseal(sent_by_mail, PHRASE.replace(" ", "-").upper()) == KIT


def test_it_tells_nothing_without_them(text: str) -> None:
    for wrong in (PHRASE[:-1] + "a", "", PHRASE + " tibo"):
        with pytest.raises(WrongPhrase):
            unseal(text, wrong)
    raw = base64.b64decode("".join(text.split("GLK1")[1].split()))
    for secret in (KIT.node_key, b"5e5e", b"nantes", b"192.0.2"):
        assert secret not in raw
    shown = repr(KIT)
    assert "kkkk" not in shown and "5e5e" not in shown


def test_a_damaged_one_says_so(text: str) -> None:
    for damaged, told in (
        (text[:-40], "damaged"),
        (text.replace("GLK1", "GLK"), "not a Garage Lite recovery kit"),
        ("x" * (KIT_CHARS_MAX + 1), "not a Garage Lite recovery kit"),
        ("\nGLK1\né", "damaged"),
        (_with([2, b""]), "newer"),
        (_with([1, bytes(16), 10**9, 16384, bytes(99)]), "damaged"),
        (_with([1, bytes(16), 1, 10**9, bytes(99)]), "damaged"),
    ):
        with pytest.raises(InvalidArgument, match=told):
            unseal(damaged, PHRASE)


def _with(outside: object) -> str:
    return f"\nGLK1\n{base64.b64encode(msgpack.packb(outside)).decode()}"
