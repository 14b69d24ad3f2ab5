"""The names under which a server may store a key. Pure.

AWS stores a key as it is. MinIO and Garage drop its leading slashes, and a server that keeps
objects as files may also resolve dot segments, ignore case or normalize Unicode.
"""

from __future__ import annotations

import hashlib
import posixpath
import unicodedata
from typing import Final

_FILTER_BYTES: Final = 1 << 20
_HASHES: Final = 4


def as_path(key: str) -> str:
    """Return the key without leading and repeated slashes, and with its dot segments resolved."""
    path = posixpath.normpath("/" + key.lstrip("/"))[1:]
    return path + "/" if path and key.endswith("/") else path


def folded(key: str) -> str:
    """Return a form that is equal for keys that some server takes for the same."""
    return as_path(unicodedata.normalize("NFKD", key).casefold().replace("\\", "/")).rstrip("/")


class KeyFilter:
    """A Bloom filter of 1 MiB. With a million entries, 2 % of other texts seem to be in it.

    Which those are depends on `salt`, so they differ from run to run.
    """

    def __init__(self, salt: bytes) -> None:
        self._salt = salt
        self._bits = bytearray()

    def _positions(self, text: str) -> list[int]:
        data = self._salt + text.encode(errors="surrogatepass")
        digest = hashlib.blake2b(data, digest_size=4 * _HASHES).digest()
        return [each % (8 * _FILTER_BYTES) for each in memoryview(digest).cast("I")]

    def add(self, text: str) -> None:
        self._bits = self._bits or bytearray(_FILTER_BYTES)
        for position in self._positions(text):
            self._bits[position // 8] |= 1 << position % 8

    def __contains__(self, text: str) -> bool:
        bits = self._bits
        return bool(bits) and all(bits[at // 8] >> at % 8 & 1 for at in self._positions(text))
