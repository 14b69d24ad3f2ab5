"""The rows of the node-local NOTIFICATION table.

    rest of the key                     value
    (empty)                             `Queues`
    queue name  | 00 | position (8)     `Event`

A queue's events have consecutive positions, so it is read without a scan. Each target has a queue
with its own name, and one for the events that it rejected while it accepted later ones.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.model.rowkeys import Table, local_row
from garage_lite.core.records import pack, unpack

TAG: Final = 1
QUEUES_ROW: Final = local_row(Table.NOTIFICATION, b"")
_REJECTED: Final = ":rejected"


def rejected_queue(target: str) -> str:
    return target + _REJECTED


def queue_target(queue: str) -> str:
    return queue.removesuffix(_REJECTED)


def event_row(queue: str, position: int) -> bytes:
    return local_row(Table.NOTIFICATION, queue.encode() + b"\x00" + position.to_bytes(8, "big"))


class Queues(NamedTuple):
    """The state of all of a node's queues."""

    spans: dict[str, tuple[int, int]]
    """For each queue that has events, the first position and the one after the last."""
    dropped: int
    """Events that this node has ever dropped."""

    def encode(self) -> bytes:
        return encode(TAG, pack(self))

    @classmethod
    @row_decoder
    def decode(cls, data: bytes | None) -> Queues:
        return cls({}, 0) if data is None else unpack(cls, decode(data, TAG))


class EventOrigin(NamedTuple):
    """The S3 request that caused an event. The console and lifecycle rules leave it empty."""

    access_key: str = ""
    address: str = ""
    request_id: str = ""
    user_agent: str = ""


class Event(NamedTuple):
    name: str
    at_ms: int
    rule: str
    bucket: str
    key: bytes
    sequence: int
    """A hybrid logical clock value that orders the events of one key."""
    version_id: str | None
    size: int | None
    etag: str | None
    origin: EventOrigin
    headers: dict[str, str] | None = None
    """The object's stored headers if the event is sent in MinIO's form, and otherwise None."""

    def encode(self) -> bytes:
        return encode(TAG, pack(self))

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Event:
        return unpack(cls, decode(data, TAG))
