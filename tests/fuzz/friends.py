"""Fuzz targets for what a friend sends: a code, and the messages of a link."""

from __future__ import annotations

from garage_lite.core.errors import InvalidArgument
from garage_lite.core.wire import address, peer_book
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.mux import pack_payload, unpack_payload
from garage_lite.core.wire.pairing import invitation
from garage_lite.services.friends import codes, protocol, record
from tests.fuzz.target import Target

# --- codes: the text, or the letter of a kind and a body that gets a valid checksum

START = [bytes(32), bytes(16), ["box.example:3901", "[fe80::1]:1"]]
CODES = [
    b"F" + pack_payload([*START, 10**11, "attic"]),
    b"R" + pack_payload([*START, bytes(16), "[::]:3901", 0]),
]


def _text(data):
    if data[:1] in (b"F", b"R"):
        return f"GL{data[:1].decode()}1{invitation.with_checksum(data[1:])}"
    return data.decode("utf-8", "surrogateescape")


def check_code(data):
    try:
        found = codes.decode(_text(data))
    except InvalidArgument as error:
        error.message.encode()
        return False
    assert codes.decode(found.encode()) == found
    if isinstance(found, codes.Invitation):
        name = record.suggested_name(found.name)
        assert record.normal_name(name) == name
    return True


# --- messages: the number of a reader, and a payload

VERSION = "00" * 26
READERS = [
    (protocol.read_request, ["packs/ab/cd", VERSION, 0, 4096]),
    (protocol.write_request, ["lock", 60]),
    (lambda payload: [protocol.remove_request(payload)], ["indexes/ab"]),
    (protocol.history_request, ["garage-lite-backup.copy", 1 << 50]),
    (protocol.list_request, ["packs/", "packs/ab/cd", 1 << 50]),
    (protocol.read_hello, [["192.0.2.7:3901"], True, False, ["aes"]]),
    (protocol.read_status, [10**11, 5, None]),
    (protocol.read_history, [[VERSION, 5], [VERSION, None]]),
    (lambda payload: protocol.read_files(payload, "packs/", ""), [["packs/a", 1], ["packs/b", 2]]),
]
_WITH_NAME = 4


def check_message(data):
    if not data or data[0] >= len(READERS):
        return False
    try:
        found = READERS[data[0]][0](unpack_payload(data[1:]))
    except WireDamaged:
        return False
    if data[0] < _WITH_NAME:
        assert found[0].isascii() and not {"", ".", ".."} & set(found[0].split("/"))
        assert all(0 <= each < 2**63 for each in found if isinstance(each, int))
    return True


TARGETS = {
    "friend-codes": Target(
        check_code, [codes, invitation, peer_book, address], [*CODES, _text(CODES[0]).encode()]
    ),
    "friend-messages": Target(
        check_message,
        [protocol, codes, peer_book, address],
        [bytes([at]) + pack_payload(seed) for at, (_, seed) in enumerate(READERS)],
    ),
}
