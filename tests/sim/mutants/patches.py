"""Ways to leave out or bend one rule of the product while a run of the simulator lasts."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.sim.mutants.runner import Patch

MP = pytest.MonkeyPatch


def setting(target: object, name: str, value: object) -> Patch:
    """A patch that puts `value` in the place of an attribute."""
    return lambda patching: patching.setattr(target, name, value)


def named(path: str, value: object) -> Patch:
    """The same, by the dotted name of a module's attribute."""
    return lambda patching: patching.setattr(path, value)


def around(target: Any, name: str, wrap: Callable[[Any], Any]) -> Patch:
    """A patch that wraps what is there."""

    def patch(patching: MP) -> None:
        patching.setattr(target, name, wrap(getattr(target, name)))

    return patch


def both(*patches: Patch) -> Patch:
    """Where two rules keep off one fault, both are left out."""

    def patch(patching: MP) -> None:
        for each in patches:
            each(patching)

    return patch


async def nothing(*_: object, **__: object) -> None:
    """In the place of something that should have been done."""


def pass_over(*_: object, **__: object) -> None:
    """In the place of a check."""
