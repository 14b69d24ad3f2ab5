"""Patch constructors that omit or weaken one rule of the product during a simulator run."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from tests.sim.mutants.runner import Patch

MP = pytest.MonkeyPatch


def setting(target: object, name: str, value: object) -> Patch:
    """Return a patch that replaces an attribute with `value`."""
    return lambda patching: patching.setattr(target, name, value)


def named(path: str, value: object) -> Patch:
    """Return a patch that replaces the module attribute at the dotted `path` with `value`."""
    return lambda patching: patching.setattr(path, value)


def around(target: Any, name: str, wrap: Callable[[Any], Any]) -> Patch:
    """Return a patch that replaces an attribute with `wrap(original)`."""

    def patch(patching: MP) -> None:
        patching.setattr(target, name, wrap(getattr(target, name)))

    return patch


def both(*patches: Patch) -> Patch:
    """Combine patches, for a failure that two rules prevent independently."""

    def patch(patching: MP) -> None:
        for each in patches:
            each(patching)

    return patch


async def nothing(*_: object, **__: object) -> None:
    """Do nothing. This replaces an action that should have been performed."""


def pass_over(*_: object, **__: object) -> None:
    """Do nothing. This replaces a check."""
