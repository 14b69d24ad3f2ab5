"""The sort orders and the name search of the file browser. This module does no I/O.

Every entry of a folder gets a rank: bytes that compare in the wanted order. Entries with equal
ranks are in key order. The browser merges partial results by rank, so it needs no comparison rules
of its own.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator, Sequence
from typing import Final, NamedTuple

SORTS: Final = ("name", "size", "modified")
_NAME_BYTES_MAX: Final = 255
"""Names that agree for this long are in key order. This bounds the size of a rank."""
_NUMBER: Final = re.compile(rb"0*([0-9]{1,200})")
_ACCENTS: Final = re.compile("[\u0300-\u036f]")
_PLAIN: Final = {"œ": "oe", "æ": "ae", "ø": "o", "ł": "l", "đ": "d", "\u2019": "'"}
"""What people type for characters that Unicode does not decompose."""
INVERTED: Final = bytes(range(255, -1, -1))


def folded(name: bytes) -> bytes:
    """Return a UTF-8 name in lower case and without accents."""
    if name.isascii():
        return name.lower()
    text = unicodedata.normalize("NFKD", name.decode("utf-8", "replace")).casefold()
    for special, plain in _PLAIN.items():
        text = text.replace(special, plain)
    return _ACCENTS.sub("", text).encode()


def _with_length(number: re.Match[bytes]) -> bytes:
    digits = number[1]
    return b"0%c%b" % (len(digits), digits)


class Order(NamedTuple):
    """Folders come first. They have no size or date, so they are always sorted by name."""

    sort: str = "name"
    descending: bool = False

    def of_folder(self, name: bytes) -> bytes:
        rank = _natural(name.removesuffix(b"/"))
        reverse = self.descending and self.sort == "name"
        return b"\0" + (rank.translate(INVERTED) if reverse else rank)

    def of_file(self, name: bytes, size: int, mtime_ms: int) -> bytes:
        rank = _natural(name)
        if self.sort != "name":
            # The offset keeps times before 1970 positive.
            rank = ((size if self.sort == "size" else mtime_ms) + (1 << 63)).to_bytes(8) + rank
        return b"\1" + (rank.translate(INVERTED) if self.descending else rank)


def _natural(name: bytes) -> bytes:
    """Return bytes that order names without regard to case, and numbers by their value."""
    return _NUMBER.sub(_with_length, folded(name))[:_NAME_BYTES_MAX] + b"\0"


class Search:
    """Finds the names that contain every word of a query, ignoring case and accents."""

    def __init__(self, query: str) -> None:
        self.query = query.encode("utf-8", "replace").decode()
        self._words = folded(self.query.encode()).split()
        self._in_paths = any(b"/" in word for word in self._words)
        self._folder = b""

    def __bool__(self) -> bool:
        return bool(self._words)

    def continue_after(self, path: bytes) -> None:
        """Let `matches` leave out the folders that an earlier search has yielded for `path`."""
        self._folder = path[: path.rfind(b"/") + 1]

    def matches(self, path: bytes) -> Iterator[bytes]:
        """Yield the matching folders that `path` is in, and `path` itself if its name matches.

        Paths must be given in key order. Each folder is then yielded once. A query with a slash is
        compared with the whole path of each file.
        """
        if not self.is_in(path):
            return
        folder, slash, name = path.rpartition(b"/")
        folder += slash
        if folder != self._folder:
            start = 0
            while end := folder.find(b"/", start) + 1:
                if not self._folder.startswith(folder[:end]) and self.is_in(folder[start:end]):
                    yield folder[:end]
                start = end
            self._folder = folder
        if name and (self._in_paths or self.is_in(name)):
            yield path

    def matches_file(self, path: bytes) -> bool:
        """Return whether `matches` yields a file's path itself."""
        name = path[path.rfind(b"/") + 1 :]
        return bool(name) and self.is_in(path if self._in_paths else name)

    def candidates(self, names: Sequence[bytes]) -> Sequence[int]:
        """Return the indexes of the file names that may match. One test rules out most lists."""
        if self._in_paths:
            return range(len(names))
        if not self.is_in(b"/".join(names)):
            return ()
        return [at for at, name in enumerate(names) if self.is_in(name)]

    def is_in(self, name: bytes) -> bool:
        text = folded(name)
        return all(word in text for word in self._words)
