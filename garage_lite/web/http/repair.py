"""Repairs harmless faults in request heads before aiohttp's parser, which would reject them.

- A repeated User-Agent or Content-Type is renamed, so that the first one applies. So is an exact
  copy of another header that has only one value. The copies remain available to signature checks.
- Bytes outside ASCII in the request line are percent-encoded.

Nothing here changes where a request ends, and a body is never modified. The filter follows
Content-Length to find the next head. After any other framing it passes the rest of the connection
through unchanged. This module does no I/O.
"""

from __future__ import annotations

import re
from typing import Final

REPEATED_PREFIX: Final = "x-repeated-"

_FIRST_APPLIES: Final = (b"user-agent", b"content-type")
_FIELD: Final = re.compile(
    rb"\r\n(user-agent|host|content-(?:type|length|md5)|x-amz-(?:date|content-sha256)"
    rb"|transfer-encoding|upgrade):([^\r]*)"
)
"""Finds the headers of interest in a head in lower case."""
_NON_ASCII: Final = re.compile(rb"[\x80-\xff]")
_LINE_END: Final = b"\r\n"
_HEAD_END: Final = b"\r\n\r\n"
_PASS_THROUGH: Final = 1 << 80
"""A body length that no connection reaches."""
_PIECES_MAX: Final = 64
"""Limits the work for one receive. A pipelined request has up to three pieces."""


class HeadRepair:
    """The filter for the bytes that one connection receives."""

    __slots__ = ("_body_left", "_head_bytes_max", "_held")

    def __init__(self, head_bytes_max: int) -> None:
        self._head_bytes_max = head_bytes_max
        self._body_left = 0
        self._held = bytearray()
        """The headers of an incomplete head, starting with the end of the request line."""

    def feed(self, data: bytes) -> bytes:
        """Return the bytes to parse. Headers are withheld until their head is complete or too
        large."""
        if len(data) <= self._body_left:
            self._body_left -= len(data)
            return data
        is_one_head = data.find(_HEAD_END) == len(data) - 4 >= 0
        if is_one_head and not self._body_left and not self._held and data.isascii():
            return self._repair(data)  # the usual request without a body
        pieces: list[bytes] = []
        position = 0
        while position < len(data):
            if len(pieces) == _PIECES_MAX:
                self._body_left = _PASS_THROUGH
            if self._body_left:
                piece = data[position : position + self._body_left]
                self._body_left -= len(piece)
                position += len(piece)
            elif self._held or data[position] == _LINE_END[0]:
                piece, position = self._headers(data, position)
            else:
                piece, position = _request_line(data, position)
            pieces.append(piece)
        return b"".join(pieces)

    def _headers(self, data: bytes, start: int) -> tuple[bytes, int]:
        """Consume header bytes. Return those to parse, and the next position in `data`."""
        held = self._held
        if not held and (end := data.find(_HEAD_END, start)) >= 0:
            return self._repair(data[start : end + 4]), end + 4
        before = len(held)
        held += data[start : start + self._head_bytes_max + 1]
        end = held.find(_HEAD_END, max(0, before - 3))
        if end >= 0:
            headers = self._repair(bytes(held[: end + 4]))
        elif len(held) > self._head_bytes_max or _has_bare_newline(held, before):
            headers, self._body_left = bytes(held), _PASS_THROUGH  # the parser will reject it
        else:
            return b"", len(data)
        position = start + (end + 4 if end >= 0 else len(held)) - before
        held.clear()
        return headers, position

    def _repair(self, headers: bytes) -> bytes:
        """Return the complete headers of a request, repaired, and note the length of its body.

        They may follow a request line.
        """
        lower = headers.lower()
        found = _FIELD.findall(lower)
        values = dict(found)
        is_plain = b"transfer-encoding" not in values and b"upgrade" not in values
        if is_plain and b"content-length" in values:
            length = values[b"content-length"].strip(b" \t")
            if is_plain := length.isdigit() and len(length) < 20:
                self._body_left = int(length)
        if not is_plain:
            self._body_left = _PASS_THROUGH
        if len(values) == len(found):
            return headers
        headers = _rename_repeated(headers, lower)
        # The client's next request would not be repaired, so make it use a new connection.
        return headers if is_plain else headers[:-2] + b"Connection: close\r\n\r\n"


def _request_line(data: bytes, start: int) -> tuple[bytes, int]:
    """Consume bytes of the request line. Return those to parse, and the next position."""
    end = data.find(b"\r", start)
    line = data[start:end] if end >= 0 else data[start:]
    position = start + len(line)
    if not line.isascii():
        line = _NON_ASCII.sub(lambda byte: b"%%%02X" % byte[0][0], line)
    return line, position


def _has_bare_newline(held: bytearray, start: int) -> bool:
    return held.count(b"\n", start) != held.count(_LINE_END, max(0, start - 1))


def _rename_repeated(headers: bytes, lower: bytes) -> bytes:
    first: dict[bytes, bytes] = {}
    pieces, position = [], 0
    for field in _FIELD.finditer(lower):
        name, value = field[1], headers[field.start(2) : field.end(2)].strip(b" \t")
        if name not in first:
            first[name] = value
        elif name in _FIRST_APPLIES or (value == first[name] and name != b"transfer-encoding"):
            pieces += [headers[position : field.start(1)], REPEATED_PREFIX.encode()]
            position = field.start(1)
    return b"".join([*pieces, headers[position:]])
