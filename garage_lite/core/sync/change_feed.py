"""A feed of recently changed rows, so that a polling peer receives only what is new. Pure."""

from __future__ import annotations


class ChangeFeed:
    """Numbers row changes from 1 and remembers the most recent ones."""

    def __init__(self, rows_max: int) -> None:
        """`rows_max` is the number of rows whose last change is remembered."""
        self.number = 0
        """The number of the latest change."""
        self._rows_max = rows_max
        self._changes: dict[bytes, int] = {}
        """The number of each row's last change, by row key and in ascending order of number."""
        self._evicted = 0
        """The number of the latest change that was evicted."""

    def changed(self, key: bytes) -> None:
        self.number += 1
        self._changes.pop(key, None)
        self._changes[key] = self.number
        if len(self._changes) > self._rows_max:
            oldest = next(iter(self._changes))
            self._evicted = self._changes.pop(oldest)

    def since(self, number: int) -> list[bytes] | None:
        """Return the keys of the rows changed after change `number`, each once.

        Return None if that change is too old or does not exist.
        """
        if not self._evicted <= number <= self.number:
            return None
        found: list[bytes] = []
        for key, changed in reversed(self._changes.items()):
            if changed <= number:
                break
            found.append(key)
        return found
