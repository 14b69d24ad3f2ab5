"""Matches text against patterns in which `*` is any run of characters and `?` is one character.

A pattern is split at its stars. Each segment is searched once, starting where the previous one
ended. The leftmost match always leaves the most room for the rest, so nothing is ever retried.
"""

from __future__ import annotations

import re
from collections.abc import Iterable


class Patterns:
    """A set of patterns. Literal names and plain prefixes are each matched in a single call."""

    __slots__ = ("_exact", "_others", "prefixes", "texts")

    def __init__(self, patterns: Iterable[str]) -> None:
        self.texts = tuple(patterns)
        simple = [text for text in self.texts if is_simple(text)]
        self._exact = frozenset(text for text in simple if not text.endswith("*"))
        self.prefixes = tuple(text[:-1] for text in simple if text.endswith("*"))
        self._others = tuple(text.split("*") for text in self.texts if not is_simple(text))

    @classmethod
    def below(cls, prefix: str) -> Patterns:
        """Return the pattern of the texts that begin with `prefix`, in which `*` and `?` are
        ordinary characters."""
        made = cls(())
        made.texts, made.prefixes = (f"{prefix}*",), (prefix,)
        return made

    @property
    def literal_starts(self) -> list[str]:
        """For each pattern, the text with which all its matches begin."""
        others = (literal_start(segments[0]) for segments in self._others)
        return [*self.prefixes, *self._exact, *others]

    def matches(self, text: str) -> bool:
        """Return whether any pattern matches the whole text."""
        if text.startswith(self.prefixes) or text in self._exact:
            return True
        for segments in self._others:  # noqa: SIM110 (a generator costs more than the match)
            if _matches(segments, text):
                return True
        return False


def is_simple(pattern: str) -> bool:
    """Return whether the pattern is a literal name, or a literal prefix followed by `*`."""
    return "?" not in pattern and "*" not in pattern[:-1]


def literal_start(pattern: str) -> str:
    return pattern.partition("*")[0].partition("?")[0]


def remainders(pattern: str, start: str) -> list[str]:
    """Return the patterns of what can follow `start` in a text that `pattern` matches."""
    pattern = re.sub(r"\*+", "*", pattern)
    positions = {0}
    for character in start:
        stars = {at for at in positions if pattern[at : at + 1] == "*"}
        tried = (positions - stars) | {at + 1 for at in stars}
        positions = stars | {at + 1 for at in tried if pattern[at : at + 1] in (character, "?")}
    return [pattern[at:] for at in sorted(positions)]


def _matches(segments: list[str], text: str) -> bool:
    first, last = segments[0], segments[-1]
    if len(segments) == 1:
        return len(text) == len(first) and _is_at(first, text, 0)
    position, end = len(first), len(text) - len(last)
    if position > end or not _is_at(first, text, 0) or not _is_at(last, text, end):
        return False
    for segment in segments[1:-1]:
        found = _find(segment, text, position, end)
        if found < 0:
            return False
        position = found + len(segment)
    return True


def _is_at(segment: str, text: str, start: int) -> bool:
    if "?" not in segment:
        return text.startswith(segment, start)
    return all(wanted in ("?", text[start + index]) for index, wanted in enumerate(segment))


def _find(segment: str, text: str, start: int, end: int) -> int:
    """Return the first position of the segment in text[start:end], or -1.

    A segment with `?` is searched by the shift-and algorithm, which reads each character once.
    """
    if "?" not in segment:
        return text.find(segment, start, end)
    if len(segment) > end - start:
        return -1
    masks: dict[str, int] = {}
    for index, character in enumerate(segment):
        masks[character] = masks.get(character, 0) | 1 << index
    anything, complete, state = masks["?"], 1 << len(segment) - 1, 0
    for index in range(start, end):
        state = (state << 1 | 1) & (masks.get(text[index], 0) | anything)
        if state & complete:
            return index + 1 - len(segment)
    return -1
