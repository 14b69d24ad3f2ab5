"""Sample rows for the tests of replicated tables."""

from __future__ import annotations

import inspect
from collections.abc import Callable, Coroutine
from typing import Any

from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.block_lists import BlockRef
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import (
    VersionTimestamp,
    inline_row,
    object_prefix,
    object_row,
    timestamp_of,
)
from garage_lite.core.table.schema import Update
from tests.sim.harness.loop import run

BUCKET = BucketId(b"\x42" * 32)
KEY = b"photo.jpg"
PREFIX = object_prefix(BUCKET, KEY)
REF = BlockRef(BUCKET).encode()


def ident(number: int) -> VersionId:
    return VersionId(number.to_bytes(16, "big"))


def stamp(number: int) -> VersionTimestamp:
    return VersionTimestamp(1_700_000_000_000_000 + number, 0, ident(number))


def version(
    number: int,
    *,
    floor: Supersedes = Supersedes.ALL,
    kind: VersionKind = VersionKind.INLINE,
    key: bytes = KEY,
) -> Update:
    made = ObjectVersion(stamp(number), kind, 0, size=3, etag=bytes(16), supersedes=floor)
    return Update(object_row(object_prefix(BUCKET, key), made.timestamp), made.encode())


def removed(row: Update) -> Update:
    gone = ObjectVersion.decode(timestamp_of(row.key), row.value)._replace(removed=True)
    return Update(row.key, gone.encode())


def decoded(rows: list[tuple[bytes, bytes]]) -> list[ObjectVersion]:
    return [ObjectVersion.decode(timestamp_of(key), value) for key, value in rows]


def inline(number: int) -> Update:
    return Update(inline_row(BUCKET, ident(number)), b"abc")


def small(number: int) -> list[Update]:
    return [version(number), inline(number)]


def simulated(test: Callable[..., Coroutine[Any, Any, None]]) -> Callable[..., None]:
    """Run a test in a simulated loop."""

    def wrapped(**arguments: Any) -> None:
        run(test(**arguments), seed=7)

    wrapped.__name__ = test.__name__
    wrapped.__doc__ = test.__doc__
    wrapped.__signature__ = inspect.signature(test)  # type: ignore[attr-defined]
    return wrapped
