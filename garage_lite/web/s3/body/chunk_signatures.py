"""Verifies the signatures of an aws-chunked body, mostly in the threads that hash it. No I/O.

A chunk's signature covers the SHA-256 of its content and the previous signature. The first is
chained to the request's signature. Each chunk is checked against the previous signature as the
client sent it, so the checks may run in any order, and the chain is intact once all have passed.

The decoder only records where a large chunk lies. Its content is hashed later, when the store
passes the same bytes to `update` along with the other digests of the stream. A small chunk is
checked at once, which bounds the number of records by the content that is waiting to be hashed.
"""

from __future__ import annotations

import hmac
from collections import deque
from dataclasses import dataclass
from hashlib import sha256
from typing import Final, NamedTuple

from garage_lite.core.errors import InvariantBroken
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Buffer
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.signature import SigningKey

DEFERRED_BYTES_MIN: Final = 8 * KIB
"""Smaller chunks are checked while they are decoded. AWS allows them only at the end of a body."""
_EMPTY_HASH: Final = sha256(b"").hexdigest()


@dataclass(frozen=True, slots=True)
class SeedSignature:
    """The request's own signature, which starts the chain of chunk signatures."""

    signing_key: SigningKey
    timestamp: str
    scope: str
    signature: str


class _Chunk(NamedTuple):
    """The bytes [start, end) of the content, and the signatures that the client sent."""

    start: int
    end: int
    previous: str
    claimed: str


class ChunkSignatures:
    """The signatures of one body. It is verified only when `finish` has returned.

    `update` may run on another thread while the decoder calls the other methods. They share only
    the queue of large chunks and the failure flag. All methods but `update` raise
    SignatureDoesNotMatch.
    """

    def __init__(self, seed: SeedSignature) -> None:
        self._seed = seed
        self._large: deque[_Chunk] = deque()
        self._has_failed = False
        # The decoder's state.
        self._latest = _Chunk(0, 0, "", seed.signature)
        self._small_left = 0
        self._small_hash = sha256()
        # The state of `update`.
        self._position = 0
        self._large_hash = sha256()

    def begin_chunk(self, size: int, claimed: str) -> None:
        """Record the header of the next chunk."""
        start = self._latest.end
        self._latest = _Chunk(start, start + size, self._latest.claimed, claimed)
        if size >= DEFERRED_BYTES_MIN:
            self._large.append(self._latest)
        elif size:
            self._small_left, self._small_hash = size, sha256()
        elif not self._matches(self._latest, _EMPTY_HASH):
            raise _mismatch("chunk")

    def decoded(self, piece: Buffer) -> None:
        """Record the next content of the latest chunk."""
        if self._small_left:
            self._small_hash.update(piece)
            self._small_left -= len(piece)
            if not (self._small_left or self._matches(self._latest, self._small_hash.hexdigest())):
                raise _mismatch("chunk")

    def check_trailers(self, lines: str, claimed: str) -> None:
        """Verify the signature of the trailers, which follow the last chunk."""
        signed = f"{self._latest.claimed}\n{sha256(lines.encode()).hexdigest()}"
        if not self._is_signature(claimed, "TRAILER", signed):
            raise _mismatch("trailer")

    def update(self, data: Buffer, /) -> None:
        """Hash the next bytes of the content, and verify the large chunks that they complete."""
        view, start = memoryview(data), self._position
        self._position = end = start + len(view)
        while self._large and (chunk := self._large[0]).start < end:
            self._large_hash.update(view[max(0, chunk.start - start) : chunk.end - start])
            if chunk.end > end:
                return
            if not self._matches(chunk, self._large_hash.hexdigest()):
                self._has_failed = True
            self._large_hash = sha256()
            self._large.popleft()

    def check(self) -> None:
        """Raise if `update` has found a wrong signature so far."""
        if self._has_failed:
            raise _mismatch("chunk")

    def finish(self) -> None:
        """Raise unless every chunk has been verified. Call it after the last `update`."""
        if self._large or self._position != self._latest.end:
            raise InvariantBroken(f"hashed {self._position} of {self._latest.end} signed bytes")
        self.check()

    def _matches(self, chunk: _Chunk, content_hash: str) -> bool:
        signed = f"{chunk.previous}\n{_EMPTY_HASH}\n{content_hash}"
        return self._is_signature(chunk.claimed, "PAYLOAD", signed)

    def _is_signature(self, claimed: str, kind: str, signed: str) -> bool:
        seed = self._seed
        text = f"AWS4-HMAC-SHA256-{kind}\n{seed.timestamp}\n{seed.scope}\n{signed}"
        return hmac.compare_digest(seed.signing_key.sign(text.encode()), claimed)


def _mismatch(what: str) -> S3Error:
    return S3Error(
        "SignatureDoesNotMatch",
        f"The {what} signature we calculated does not match the signature you provided.",
    )
