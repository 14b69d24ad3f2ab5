"""Counts in messages."""

from __future__ import annotations


def format_count(count: int, noun: str) -> str:
    """Return "1 block" or "2 blocks". `noun` must form its plural with an s.

    Digits are not grouped, so that the number can be pasted into a command or read by a script.
    """
    return f"{count} {noun}{'' if count == 1 else 's'}"
