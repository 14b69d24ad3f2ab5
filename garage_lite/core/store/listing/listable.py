"""Decides which keys a scan of a folder and all its subfolders may show. Pure.

A key is shown if the reader could have reached it by listing one folder after the other, starting
from the top of the scan or from a folder that was given to the reader. A scan skips the rest, and
never continues from a hidden key, because the reader gets its position.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from functools import lru_cache
from typing import Final

END: Final = b"\xff"
"""Greater than every key, since keys are UTF-8."""


class Listable:
    def __init__(
        self, prefix: bytes, own_folders: Iterable[bytes], may_list: Callable[[bytes], bool]
    ) -> None:
        self.prefix = prefix
        self._may_list = lru_cache(maxsize=64)(may_list)
        below = {each for each in own_folders if each.startswith(prefix)}
        self._starts = sorted(filter(may_list, below | {prefix}))
        self._allowed: bytes | None = None
        """The folder of the last key that was shown."""
        self._hidden = (END, END)
        """The last range of keys that was skipped."""

    def __bool__(self) -> bool:
        """Return whether anything below the prefix may be listed."""
        return bool(self._starts)

    @property
    def outermost(self) -> list[bytes]:
        """Sorted, disjoint prefixes below which all shown keys are."""
        starts = self._starts
        return [a for a in starts if not any(a != b and a.startswith(b) for b in starts)]

    def first_from(self, key: bytes) -> bytes:
        """Return `key` if it may be shown, or else a greater key before which none may, or END.
        `key` must begin with the prefix."""
        parent, slash, _ = key.rpartition(b"/")
        folder = max(parent + slash, self.prefix, key=len)
        if folder == self._allowed:
            return key
        if self._hidden[0] <= key < self._hidden[1]:
            return self._hidden[1]
        start = next((each for each in reversed(self._starts) if key.startswith(each)), None)
        past = END if start is None else self._past_denied(folder, len(start))
        if past is None:
            self._allowed = folder
            return key
        self._hidden = key, min(past, next((each for each in self._starts if each > key), END))
        return self._hidden[1]

    def shows(self, key: bytes) -> bool:
        return self.first_from(key) == key

    def _past_denied(self, folder: bytes, end: int) -> bytes | None:
        """Return the first key after the outermost folder that may not be listed, if any."""
        while end := folder.find(b"/", end) + 1:
            if not self._may_list(folder[:end]):
                return folder[: end - 1] + b"0"  # "0" follows "/"
        return None
