"""Streaming digests: MD5, the SHA and CRC checksums of S3, and the combination of CRCs. Pure.

MD5, SHA and CRC32 come from the standard library. CRC32C and CRC64NVME come from anycrc, which uses
carry-less multiplication. A table-driven CRC in pure Python reaches 8 MB/s, which is too slow for
the checksum that the AWS CLI sends by default.

Values are raw digests, with CRCs in big-endian order. These are the bytes that S3 encodes in
base64.
"""

from __future__ import annotations

import hashlib
import zlib
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Any, Final, Protocol

import anycrc

from garage_lite.core.ports import Buffer

MD5: Final = "MD5"
DIGEST_BYTES: Final[Mapping[str, int]] = {
    "CRC32": 4,
    "CRC32C": 4,
    "CRC64NVME": 8,
    "SHA1": 20,
    "SHA256": 32,
    "SHA512": 64,
    MD5: 16,
}
"""S3's additional checksum algorithms and their digest lengths.

XXHASH3, XXHASH64 and XXHASH128 are omitted. The standard library lacks them, and no client sends
them by default.
"""

_MODELS: Final[Mapping[str, Any]] = {
    "CRC32": anycrc.Model("CRC32"),
    "CRC32C": anycrc.Model("CRC32C"),
    "CRC64NVME": anycrc.Model("CRC64-NVME"),
}


class ByteSink(Protocol):
    def update(self, data: Buffer, /) -> None: ...


class RunningDigest(ByteSink, Protocol):
    def digest(self) -> bytes: ...


DigestSpec = str | ByteSink
"""The name of an algorithm, or the caller's own check of the stream. The latter is given all bytes
once and in order, on any thread, and does not appear in the results."""


class _Crc:
    """A running CRC, computed by a function that continues from a previous value."""

    __slots__ = ("_continue", "_length", "_value")

    def __init__(self, length: int, proceed: Callable[[Buffer, int], int]) -> None:
        self._length = length
        self._continue = proceed
        self._value = 0

    def update(self, data: Buffer, /) -> None:
        self._value = self._continue(data, self._value)

    def digest(self) -> bytes:
        return self._value.to_bytes(self._length, "big")


def _anycrc(name: str) -> Callable[[Buffer, int], int]:
    model = _MODELS[name]

    def proceed(data: Buffer, value: int) -> int:
        # Empty input must leave the value unchanged, including the initial value.
        result: int = model.calc(data, value) if len(data) else value
        return result

    return proceed


def new_digest(name: str) -> RunningDigest:
    """Return a new running digest. Raises KeyError if the name is not in DIGEST_BYTES."""
    if name == MD5:
        return hashlib.md5(usedforsecurity=False)
    if name == "SHA256":
        return hashlib.sha256()
    if name == "SHA512":
        return hashlib.sha512()
    if name == "SHA1":
        return hashlib.sha1(usedforsecurity=False)
    if name == "CRC32":
        return _Crc(4, zlib.crc32)
    return _Crc(DIGEST_BYTES[name], _anycrc(name))


class MultiDigest:
    """Several running digests of one stream, updated in order. Not thread-safe."""

    __slots__ = ("_named", "_running", "size")

    def __init__(self, specs: Iterable[DigestSpec]) -> None:
        self._named: dict[str, RunningDigest] = {}
        self._running: list[ByteSink] = []
        for spec in set(specs):
            if isinstance(spec, str):
                self._named[spec] = digest = new_digest(spec)
                self._running.append(digest)
            else:
                self._running.append(spec)
        self.size = 0
        """Number of bytes processed."""

    def update(self, parts: Iterable[Buffer]) -> None:
        """Process the next bytes. Each part passes through all digests while it is in the CPU
        cache."""
        for part in parts:
            self.size += len(part)
            for digest in self._running:
                digest.update(part)

    def split_update(self, parts: Sequence[Buffer]) -> list[Callable[[], None]]:
        """Return the work of `update` as one job per digest. The jobs may run on different threads,
        and must all finish before the next call of any method."""
        self.size += sum(map(len, parts))
        return [partial(_update, digest, parts) for digest in self._running]

    def results(self) -> dict[str, bytes]:
        return {name: digest.digest() for name, digest in self._named.items()}


def _update(digest: ByteSink, parts: Sequence[Buffer]) -> None:
    for part in parts:
        digest.update(part)


def digests_of(content: Buffer, specs: Iterable[DigestSpec]) -> dict[str, bytes]:
    """Return the MD5 and the named digests of content that is entirely in memory."""
    results = {MD5: hashlib.md5(content, usedforsecurity=False).digest()}
    for spec in specs:
        if isinstance(spec, str):
            digest = new_digest(spec)
            digest.update(content)
            results[spec] = digest.digest()
        else:
            spec.update(content)
    return results


def digests_of_parts(parts: Sequence[Buffer], specs: Iterable[DigestSpec]) -> dict[str, bytes]:
    """Like `digests_of`, for content in one or more parts."""
    if len(parts) == 1:
        return digests_of(parts[0], specs)
    digests = MultiDigest({MD5, *specs})
    digests.update(parts)
    return digests.results()


def is_combinable(algorithm: str) -> bool:
    """Return whether the checksum of an object can be computed from the checksums of its parts."""
    return algorithm in _MODELS


def combine(algorithm: str, parts: Sequence[tuple[bytes, int]]) -> bytes:
    """Return the CRC of a concatenation of parts, each given as (CRC, size).

    This multiplies by x^(8 size) modulo the polynomial, like zlib's crc32_combine (M. Adler).
    """
    model = _MODELS[algorithm]
    length = DIGEST_BYTES[algorithm]
    whole = 0
    for value, size in parts:
        part = int.from_bytes(value, "big")
        whole = model.combine(whole, part, size) if size else whole
    return whole.to_bytes(length, "big")


def composite(algorithm: str, values: Iterable[bytes]) -> bytes:
    """Return S3's composite checksum: the digest of the concatenated part checksums."""
    digest = new_digest(algorithm)
    for value in values:
        digest.update(value)
    return digest.digest()
