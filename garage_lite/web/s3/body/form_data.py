"""A streaming parser for multipart/form-data, as sent by browser forms.

    preamble  CRLF--boundary CRLF  headers CRLF CRLF  content  ...  CRLF--boundary--  epilogue

The decoder turns bytes into events without I/O, and never buffers more than a part's headers or the
length of a delimiter. The reader collects the fields before the file, within limits, and streams
the file.

See RFC 2046, section 5.1, and RFC 7578. Field and file names follow HTML's form encoding algorithm.
"""

from __future__ import annotations

import re
from collections import deque
from collections.abc import Awaitable, Callable
from enum import Enum
from typing import Final, NamedTuple
from urllib.parse import unquote

from garage_lite.core.limits import (
    FORM_BYTES_MAX,
    FORM_FIELD_BYTES_MAX,
    FORM_FIELDS_MAX,
    FORM_POLICY_BYTES_MAX,
)
from garage_lite.web.s3.protocol.errors import S3Error

PART_HEADER_BYTES_MAX: Final = 8 * 1024
_PREAMBLE_BYTES_MAX: Final = 1024
_PADDING_BYTES_MAX: Final = 64
"""Maximum whitespace after a boundary."""

_BOUNDARY: Final = re.compile(r"[ -~]{0,199}[!-~]").fullmatch
"""Clients exceed RFC 2046, which allows only 70 characters and not all punctuation."""
_PARAMETER: Final = re.compile(r""";\s*([\w*-]+)\s*=\s*(?:"((?:[^"\\]|\\.)*)"|([^;"\s]+))""", re.S)
_ESCAPED: Final = re.compile(r'\\(["\\])')


class PartStart(NamedTuple):
    """The start of a part."""

    name: str
    file_name: str | None


class PartEnd(NamedTuple):
    """The end of a part."""


FormEvent = PartStart | PartEnd | bytes


class _State(Enum):
    PREAMBLE = 0
    BOUNDARY = 1
    """Immediately after a boundary."""
    HEADERS = 2
    CONTENT = 3
    EPILOGUE = 4


class FormDecoder:
    """An incremental decoder. Raises MalformedPOSTRequest on invalid input."""

    def __init__(self, boundary: bytes) -> None:
        self._delimiter = b"\r\n--" + boundary
        self._buffer = b"\r\n"  # the body may start with the first delimiter
        self._state = _State.PREAMBLE

    def feed(self, data: bytes) -> list[FormEvent]:
        """Decode the next bytes and return the resulting events. Content pieces are never empty."""
        self._buffer += data
        events: list[FormEvent] = []
        while self._advance(events):
            pass
        return events

    def finish(self) -> None:
        """Raise unless the form is complete. Call this at the end of the body."""
        if self._state is not _State.EPILOGUE:
            raise malformed()

    def _advance(self, events: list[FormEvent]) -> bool:
        """Take one decoding step, and return whether another may be possible without more input."""
        if self._state is _State.PREAMBLE or self._state is _State.CONTENT:
            return self._to_boundary(events)
        if self._state is _State.BOUNDARY:
            return self._past_boundary()
        if self._state is _State.HEADERS:
            return self._read_headers(events)
        self._buffer = b""
        return False

    def _to_boundary(self, events: list[FormEvent]) -> bool:
        buffer, delimiter = self._buffer, self._delimiter
        at = buffer.find(delimiter)
        keep = len(delimiter) - 1
        content = buffer[:at] if at >= 0 else buffer[:-keep] if len(buffer) > keep else b""
        if self._state is _State.CONTENT:
            if content:
                events.append(content)
            if at >= 0:
                events.append(PartEnd())
        elif len(content) > _PREAMBLE_BYTES_MAX:
            raise malformed()
        elif at < 0:
            return False  # keep the preamble buffered, since it is short
        if at < 0:
            self._buffer = buffer[len(content) :]
            return False
        self._buffer = buffer[at + len(delimiter) :]
        self._state = _State.BOUNDARY
        return True

    def _past_boundary(self) -> bool:
        buffer = self._buffer
        if buffer.startswith(b"--"):
            self._state = _State.EPILOGUE
            return True
        end = buffer.find(b"\r\n")
        padding = buffer if end < 0 else buffer[:end]
        if len(padding) > _PADDING_BYTES_MAX or padding.strip(b" \t\r-" if end < 0 else b" \t"):
            raise malformed()
        if end < 0:
            return False
        self._buffer = buffer[end + 2 :]
        self._state = _State.HEADERS
        return True

    def _read_headers(self, events: list[FormEvent]) -> bool:
        end = self._buffer.find(b"\r\n\r\n")
        if (len(self._buffer) if end < 0 else end) > PART_HEADER_BYTES_MAX:
            raise malformed()
        if end < 0:
            return False
        # In a part without content, the blank line may be the start of the next delimiter.
        following = self._buffer[end + 2 : end + 2 + len(self._delimiter)]
        is_empty = following == self._delimiter
        if not is_empty and self._delimiter.startswith(following):
            return False
        events.append(_part(self._buffer[:end]))
        self._buffer = self._buffer[end + (2 if is_empty else 4) :]
        self._state = _State.CONTENT
        return True


def _part(headers: bytes) -> PartStart:
    for line in headers.decode(errors="surrogateescape").split("\r\n"):
        header, _, value = line.partition(":")
        if header.strip().lower() == "content-disposition":
            return _disposition(value.strip())
    raise malformed()


def _disposition(value: str) -> PartStart:
    parameters = {
        found[1].lower(): _unescaped(found[2]) if found[2] is not None else found[3]
        for found in _PARAMETER.finditer(value)
    }
    name = parameters.get("name")
    if not name:
        raise malformed()
    encoded_name(name)
    file_name = parameters.get("filename")
    extended = parameters.get("filename*", "")
    if file_name is None and extended.lower().startswith("utf-8''"):
        file_name = unquote(extended[7:])
    return PartStart(name, file_name)


def encoded_name(name: str) -> bytes:
    """Return a name from a form in UTF-8. Raises InvalidArgument if it was sent in another form."""
    try:
        return name.encode()
    except UnicodeEncodeError:
        message = 'A name in the form is not UTF-8. Give the form accept-charset="UTF-8".'
        raise S3Error("InvalidArgument", message) from None


def _unescaped(text: str) -> str:
    """Unescape a name. Browsers percent-encode quotes, CR and LF; older ones use a backslash."""
    text = _ESCAPED.sub(r"\1", text)
    return text.replace("%22", '"').replace("%0D", "\r").replace("%0A", "\n")


def boundary_of(content_type: str | None) -> bytes:
    """Return the form's boundary. Raises PreconditionFailed for another content type, as AWS
    does."""
    kind, _, _ = (content_type or "").partition(";")
    if kind.strip().lower() != "multipart/form-data":
        raise S3Error(
            "PreconditionFailed",
            "At least one of the pre-conditions you specified did not hold",
            ("Condition", "Bucket POST must be of the enclosure-type multipart/form-data"),
        )
    for found in _PARAMETER.finditer(content_type or ""):
        text = found[2] if found[2] is not None else found[3]
        if found[1].lower() == "boundary" and _BOUNDARY(text):
            return text.encode()
    raise malformed()


class FormReader:
    """A reader for one form. Call `fields` first, then `chunk` until the file ends."""

    def __init__(self, read: Callable[[], Awaitable[bytes]], boundary: bytes) -> None:
        """`read` returns the next bytes of the body, or b"" at its end."""
        self._read = read
        self._decoder = FormDecoder(boundary)
        self._events: deque[FormEvent] = deque()
        self._file_ended = False

    async def fields(self) -> tuple[dict[str, str], str]:
        """Return the fields that precede the file, by lower-case name, and the file name.

        Raises MalformedPOSTRequest, MaxPostPreDataLengthExceeded, InvalidArgument (for a repeated
        field) or IncorrectNumberOfFilesInPostRequest.
        """
        fields: dict[str, str] = {}
        total = 0
        while True:
            event = await self._next()
            if event is None:
                raise _no_single_file()
            assert isinstance(event, PartStart)
            name = event.name.lower()
            if name == "file":
                return fields, event.file_name or ""
            value = await self._value(name)
            total += len(name) + len(value)
            if total > FORM_BYTES_MAX or len(fields) >= FORM_FIELDS_MAX:
                raise _too_large()
            if name in fields:
                raise S3Error(
                    "InvalidArgument",
                    "A form field was given more than once.",
                    ("ArgumentName", event.name),
                )
            try:
                fields[name] = value.decode()
            except UnicodeDecodeError as error:
                raise malformed() from error

    async def _value(self, name: str) -> bytes:
        most = FORM_POLICY_BYTES_MAX if name == "policy" else FORM_FIELD_BYTES_MAX
        value = b""
        while isinstance(piece := await self._next(), bytes):
            value += piece
            if len(value) > most:
                raise _too_large()
        return value

    async def chunk(self) -> bytes:
        """Return the next piece of the file, or b"" once the file and the rest of the form are
        read."""
        if self._file_ended:
            return b""
        event = await self._next()
        if isinstance(event, bytes):
            return event
        self._file_ended = True
        await self._discard_rest()
        return b""

    async def _discard_rest(self) -> None:
        """Discard the fields after the file, and reject a second file."""
        passed = 0
        while (event := await self._next()) is not None:
            if isinstance(event, PartStart) and event.name.lower() == "file":
                raise _no_single_file()
            passed += len(event) if isinstance(event, bytes) else 1
            if passed > FORM_BYTES_MAX:
                raise malformed()

    async def _next(self) -> FormEvent | None:
        """Return the next event, or None at the end of the body."""
        while not self._events:
            data = await self._read()
            if not data:
                self._decoder.finish()
                return None
            self._events.extend(self._decoder.feed(data))
        return self._events.popleft()


def malformed() -> S3Error:
    return S3Error(
        "MalformedPOSTRequest",
        "The body of your POST request is not well-formed multipart/form-data.",
    )


def _too_large() -> S3Error:
    return S3Error(
        "MaxPostPreDataLengthExceeded",
        "Your POST request fields preceding the upload file were too large.",
    )


def _no_single_file() -> S3Error:
    return S3Error(
        "IncorrectNumberOfFilesInPostRequest",
        "POST requires exactly one file upload per request.",
    )
