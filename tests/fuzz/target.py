"""The definition of a fuzz target."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from types import ModuleType
from typing import NamedTuple


class Target(NamedTuple):
    check: Callable[[bytes], bool]
    """Parses one input and returns whether it was accepted. Any exception is a finding."""
    modules: Sequence[ModuleType]
    """The modules whose coverage guides the search."""
    seeds: Sequence[bytes]
    """Valid inputs, from which the search starts."""
    regressions: Sequence[bytes] = ()
    """Inputs that once raised an unexpected exception."""


def pieces(data: bytes, size: int) -> list[bytes]:
    return [data[at : at + size] for at in range(0, len(data), size)]
