"""Counts in messages."""

from __future__ import annotations

from garage_lite.core.text.message import from_template


def format_count(count: int, noun: str) -> str:
    """Return "1 block" or "2 blocks". `noun` must form its plural with an s.

    Digits are not grouped, so that the number can be pasted into a command or read by a script.
    """
    return from_template(f"{{}} {noun}{'' if count == 1 else 's'}", count)
