"""DNS messages as multicast DNS uses them (RFC 1035, 6762): bytes to records and back.

Anybody on the network can send such bytes, so reading is strict and bounded: names only point
backwards, a message holds a limited number of records, and anything odd raises BadMessage. Names
are tuples of labels, for a label may hold dots. Pure.
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Final

from garage_lite.core.errors import BadContent

Name = tuple[str, ...]

A: Final = 1
PTR: Final = 12
TXT: Final = 16
AAAA: Final = 28
SRV: Final = 33
ANY: Final = 255

MESSAGE_BYTES_MAX: Final = 9000
"""RFC 6762, section 17."""
RECORDS_MAX: Final = 64
_CLASS_IN: Final = 1
_TOP_BIT: Final = 0x8000
"""Of a record's class: others are to be forgotten; of a question's: a unicast answer will do."""
_IS_ANSWER: Final = 0x8000
_AUTHORITATIVE: Final = 0x0400
_NAME_BYTES_MAX: Final = 255
_POINTER: Final = 0xC0


class BadMessage(BadContent):
    """This is no DNS message."""


@dataclass(frozen=True, slots=True)
class Question:
    name: Name
    type: int
    unicast: bool = False


@dataclass(frozen=True, slots=True)
class Record:
    """`data` is as on the wire, but for names in it, which are written whole."""

    name: Name
    type: int
    data: bytes
    ttl: int
    unique: bool = False
    """Whether nobody else may have a record of this name and type."""


@dataclass(frozen=True, slots=True)
class Message:
    questions: tuple[Question, ...] = ()
    answers: tuple[Record, ...] = ()
    proposed: tuple[Record, ...] = ()
    """In a question (its authority section): what the asker is about to claim."""
    more: tuple[Record, ...] = ()
    is_answer: bool = False
    id: int = 0


def same_name(one: Name, other: Name) -> bool:
    """Case does not matter in ASCII letters."""
    return _folded(one) == _folded(other)


def _folded(name: Name) -> tuple[bytes, ...]:
    return tuple(label.encode("utf-8", "replace").lower() for label in name)


# --- writing


def name_bytes(name: Name) -> bytes:
    """Raises ValueError on a label that is empty or too long."""
    packed = bytearray()
    for label in name:
        encoded = label.encode()
        if not 0 < len(encoded) < 64:
            raise ValueError(f"{label!r} is no label")
        packed += bytes([len(encoded)]) + encoded
    if len(packed) >= _NAME_BYTES_MAX:
        raise ValueError("the name is too long")
    return bytes(packed) + b"\0"


def encode(message: Message) -> bytes:
    flags = _IS_ANSWER | _AUTHORITATIVE if message.is_answer else 0
    sections = (message.answers, message.proposed, message.more)
    counts = (len(message.questions), *map(len, sections))
    packed = bytearray(struct.pack("!6H", message.id, flags, *counts))
    for question in message.questions:
        top = _TOP_BIT if question.unicast else 0
        packed += name_bytes(question.name) + struct.pack("!HH", question.type, _CLASS_IN | top)
    for record in (record for section in sections for record in section):
        top = _TOP_BIT if record.unique else 0
        head = struct.pack("!HHIH", record.type, _CLASS_IN | top, record.ttl, len(record.data))
        packed += name_bytes(record.name) + head + record.data
    return bytes(packed)


def srv_data(port: int, target: Name) -> bytes:
    return struct.pack("!HHH", 0, 0, port) + name_bytes(target)


def txt_data(values: dict[str, str]) -> bytes:
    strings = [f"{key}={value}".encode()[:255] for key, value in values.items()]
    return b"".join(bytes([len(text)]) + text for text in strings) or b"\0"


def address_record(name: Name, host: str, ttl: int) -> Record:
    if ":" in host:
        return Record(name, AAAA, IPv6Address(host).packed, ttl, unique=True)
    return Record(name, A, IPv4Address(host).packed, ttl, unique=True)


# --- reading


def decode(data: bytes) -> Message:
    """Raises BadMessage."""
    try:
        return _decode(data)
    except (struct.error, IndexError, ValueError) as error:
        raise BadMessage from error


def _decode(data: bytes) -> Message:
    if len(data) > MESSAGE_BYTES_MAX:
        raise BadMessage
    id, flags, *counts = struct.unpack_from("!6H", data)
    if sum(counts) > RECORDS_MAX:
        raise BadMessage
    at = 12
    questions = []
    for _ in range(counts[0]):
        name, at = _read_name(data, at)
        type, kind = struct.unpack_from("!HH", data, at)
        questions.append(Question(name, type, bool(kind & _TOP_BIT)))
        at += 4
    sections = []
    for count in counts[1:]:
        records = []
        for _ in range(count):
            record, at = _read_record(data, at)
            records.append(record)
        sections.append(tuple(records))
    answers, proposed, more = sections
    return Message(tuple(questions), answers, proposed, more, bool(flags & _IS_ANSWER), id)


def _read_record(data: bytes, at: int) -> tuple[Record, int]:
    name, at = _read_name(data, at)
    type, kind, ttl, length = struct.unpack_from("!HHIH", data, at)
    begin = at + 10
    end = begin + length
    if end > len(data):
        raise BadMessage
    found = data[begin:end]
    if type == PTR:
        target, after = _read_name(data, begin)
        found = name_bytes(target)
    elif type == SRV:
        target, after = _read_name(data, begin + 6)
        found = data[begin : begin + 6] + name_bytes(target)
    else:
        after = end
    if after != end:
        raise BadMessage
    return Record(name, type, found, ttl, bool(kind & _TOP_BIT)), end


def _read_name(data: bytes, at: int) -> tuple[Name, int]:
    """A name, and where what follows it begins. Each pointer leads to before the last one, so that
    none leads round in a circle."""
    labels: list[str] = []
    end = None
    before = at
    size = 0
    while length := data[at]:
        if length & _POINTER == _POINTER:
            end = end or at + 2
            at = (length & ~_POINTER) << 8 | data[at + 1]
            if at >= before:
                raise BadMessage
            before = at
            continue
        size += length + 1
        if length & _POINTER or size >= _NAME_BYTES_MAX or at + 1 + length > len(data):
            raise BadMessage
        labels.append(data[at + 1 : at + 1 + length].decode())
        at += 1 + length
    return tuple(labels), end or at + 1


def target_of(record: Record) -> tuple[int, Name]:
    """Port and host of an SRV record, or (0, name) of a PTR one. Raises BadMessage."""
    try:
        if record.type == PTR:
            return 0, _read_name(record.data, 0)[0]
        return int.from_bytes(record.data[4:6], "big"), _read_name(record.data, 6)[0]
    except (IndexError, ValueError) as error:
        raise BadMessage from error


def host_of(record: Record) -> str | None:
    """The IP address in an A or AAAA record; None of what is none."""
    if record.type == A and len(record.data) == 4:
        return str(IPv4Address(record.data))
    if record.type == AAAA and len(record.data) == 16:
        return str(IPv6Address(record.data))
    return None


def txt_of(record: Record) -> dict[str, str]:
    """The `key=value` strings of a TXT record; what is none is passed over."""
    values: dict[str, str] = {}
    at, data = 0, record.data
    while at < len(data):
        text = data[at + 1 : at + 1 + data[at]].decode("utf-8", "replace")
        at += 1 + data[at]
        key, equals, value = text.partition("=")
        if equals:
            values.setdefault(key, value)
    return values
