"""The rows of the node-local NOTIFICATION table, and S3's event format.

    rest of the key                     value
    (empty)                             `Queues`
    target name | 00 | position (8)     `Event`

A target's events have consecutive positions, so its queue is read without a scan.
"""

from __future__ import annotations

from datetime import UTC, datetime, timedelta
from typing import Any, Final, NamedTuple
from urllib.parse import quote_plus

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.model.rowkeys import Table, local_row

TAG: Final = 1
QUEUES_ROW: Final = local_row(Table.NOTIFICATION, b"")
_EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)


def event_row(target: str, position: int) -> bytes:
    return local_row(Table.NOTIFICATION, target.encode() + b"\x00" + position.to_bytes(8, "big"))


class Queues(NamedTuple):
    """The state of all of a node's queues."""

    spans: dict[str, tuple[int, int]]
    """For each target with queued events, the first position and the one after the last."""
    dropped: int
    """Events that this node has ever dropped."""

    def encode(self) -> bytes:
        return encode(TAG, [dict(sorted(self.spans.items())), self.dropped])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes | None) -> Queues:
        spans, dropped = ({}, 0) if data is None else decode(data, TAG)
        return cls({name: (first, end) for name, (first, end) in spans.items()}, dropped)


class EventOrigin(NamedTuple):
    """The S3 request that caused an event. The console and lifecycle rules leave it empty."""

    access_key: str = ""
    address: str = ""
    request_id: str = ""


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

    def encode(self) -> bytes:
        return encode(TAG, [*self[:-1], list(self.origin)])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> Event:
        event = cls(*decode(data, TAG))
        return event._replace(origin=EventOrigin(*event.origin))


def event_message(event: Event, region: str, host_id: str) -> dict[str, Any]:
    """Return the JSON message for an event, in version 2.1 of S3's format, or 2.3 for lifecycle."""
    about = {
        "key": quote_plus(event.key, safe="/"),
        "size": event.size,
        "eTag": event.etag,
        "versionId": event.version_id,
        "sequencer": f"{event.sequence:020X}",
    }
    origin = event.origin
    record = {
        "eventVersion": "2.3" if event.name.startswith("Lifecycle") else "2.1",
        "eventSource": "aws:s3",
        "awsRegion": region,
        "eventTime": _time_text(event.at_ms),
        "eventName": event.name,
        "userIdentity": {"principalId": origin.access_key},
        "requestParameters": {"sourceIPAddress": origin.address},
        "responseElements": {"x-amz-request-id": origin.request_id, "x-amz-id-2": host_id},
        "s3": {
            "s3SchemaVersion": "1.0",
            "configurationId": event.rule,
            "bucket": {
                "name": event.bucket,
                "ownerIdentity": {"principalId": ""},
                "arn": f"arn:aws:s3:::{event.bucket}",
            },
            "object": {name: value for name, value in about.items() if value is not None},
        },
    }
    return {"Records": [record]}


def trial_message(now_ms: int, host_id: str) -> dict[str, Any]:
    """Return the message of a test delivery. As in S3, it has no `Records`."""
    time = _time_text(now_ms)
    return {"Service": "Garage Lite", "Event": "s3:TestEvent", "Time": time, "HostId": host_id}


def _time_text(at_ms: int) -> str:
    when = _EPOCH + timedelta(milliseconds=at_ms)
    return when.isoformat(timespec="milliseconds").replace("+00:00", "Z")
