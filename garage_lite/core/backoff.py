"""Exponential backoff. Pure."""

from __future__ import annotations


def backoff[N: (int, float)](failures: int, first: N, longest: N) -> N:
    """Return the pause after `failures` failures in a row, in the unit of the other arguments.

    It is `first` after one failure or none, and doubles with each further one up to `longest`.
    """
    return min(first * (1 << min(max(failures - 1, 0), 40)), longest)
