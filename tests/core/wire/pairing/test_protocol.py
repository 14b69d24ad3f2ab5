"""Tests that an appliance pairs only with its code, however steps are repeated or reordered."""

from __future__ import annotations

import pytest

from garage_lite.core.errors import TooBusy
from garage_lite.core.wire.pairing.protocol import (
    ATTEMPT_TIMEOUT_MS,
    SPACING_MS,
    NoRun,
    PairingResponder,
    seal,
    unseal,
)
from garage_lite.core.wire.pairing.spake2 import Spake2Exchange, Spake2Result, Spake2Role, WrongCode
from garage_lite.system import SystemEntropy

CODE = "7KQ29MXV"
RANDOM = SystemEntropy().token


def begun(box: PairingResponder, code: str = CODE, now_ms: int = 0) -> Spake2Result:
    """Run the first exchange and return the result on the administrator's side."""
    names = (b"admin", box.id)
    admin = Spake2Exchange(Spake2Role.A, code, names, RANDOM)
    answer = box.begin(Spake2Exchange(Spake2Role.B, CODE, names, RANDOM), admin.message, now_ms)
    return admin.finish(answer)


def test_a_box_is_taken_in_once() -> None:
    box = PairingResponder(RANDOM)
    agreed = begun(box)
    agreed.check(box.confirm(agreed.confirmation, 1))
    sealed = seal(agreed.key, b"A", {"join": "GL1..."}, RANDOM)
    value, key = box.open_request(sealed, 2)
    assert value == {"join": "GL1..."}
    assert unseal(agreed.key, b"B", seal(key, b"B", "done", RANDOM)) == "done"
    with pytest.raises(NoRun):
        box.open_request(sealed, 3)
    with pytest.raises(WrongCode):
        unseal(agreed.key, b"B", sealed)


def test_a_wrong_code_has_one_try() -> None:
    box = PairingResponder(RANDOM)
    agreed = begun(box, "7KQ29MXW")
    with pytest.raises(WrongCode):
        box.confirm(agreed.confirmation, 1)
    with pytest.raises(NoRun):
        box.confirm(agreed.confirmation, 1)


def test_no_step_can_be_left_out_or_come_late() -> None:
    box = PairingResponder(RANDOM)
    with pytest.raises(NoRun):
        box.confirm(b"", 0)
    agreed = begun(box)
    with pytest.raises(NoRun):
        box.open_request(seal(agreed.key, b"A", 1, RANDOM), 1)
    agreed = begun(box)
    with pytest.raises(NoRun):
        box.confirm(agreed.confirmation, ATTEMPT_TIMEOUT_MS + 1)
    agreed = begun(box)
    box.confirm(agreed.confirmation, 1)
    for forged in (b"", b"x" * 99, b"x" * 99_999, seal(b"k" * 32, b"A", 1, RANDOM)):
        with pytest.raises((NoRun, WrongCode)):
            box.open_request(forged, 1)


def test_runs_are_spaced() -> None:
    box = PairingResponder(RANDOM)
    box.check_rate_limit(0)
    with pytest.raises(TooBusy):
        box.check_rate_limit(SPACING_MS - 1)
    box.check_rate_limit(SPACING_MS)
