"""Parsing, validation and formatting of Garage's K2V JSON and query parameters."""

from __future__ import annotations

import json
from base64 import b64decode, b64encode
from binascii import Error
from collections.abc import Mapping
from typing import Any, Final

from garage_lite.core.limits import K2V_JSON_BYTES_MAX
from garage_lite.core.model.k2v import Item, encode_token
from garage_lite.core.store.k2v.ranges import K2vRange
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.k2v.errors import bad_request
from garage_lite.web.s3.protocol.request import S3Request

TOKEN_HEADER: Final = "X-Garage-Causality-Token"
NUMBER_MAX: Final = 2**64 - 1


class K2vFields:
    """A JSON object in a request.

    Names may be in camelCase, as in responses, or in snake_case. Unknown names are ignored, and
    null counts as absent. Every accessor raises K2vError if the value has the wrong type.
    """

    def __init__(self, sent: Any) -> None:
        if not isinstance(sent, dict):
            raise bad_request("An object was expected in the request's JSON.")
        self._sent: dict[str, Any] = sent

    def _get(self, name: str, kind: type) -> Any:
        value = self._sent.get(name)
        if value is None:
            value = self._sent.get(_with_underscores(name))
        if value is not None and type(value) is not kind:
            raise bad_request(f"The value of {name} has the wrong type.")
        return value

    def text(self, name: str) -> str | None:
        value: str | None = self._get(name, str)
        if value is not None and any("\ud800" <= letter <= "\udfff" for letter in value):
            raise bad_request(f"The value of {name} is not valid Unicode.")
        return value

    def required(self, name: str) -> str:
        value = self.text(name)
        if value is None:
            raise bad_request(f"{name} is missing.")
        return value

    def flag(self, name: str) -> bool:
        return bool(self._get(name, bool))

    def number(self, name: str) -> int | None:
        value: int | None = self._get(name, int)
        if value is not None and not 0 <= value <= NUMBER_MAX:
            raise bad_request(f"{name} must be a non-negative number.")
        return value

    def range(self) -> K2vRange:
        return K2vRange(
            encode_optional(self.text("prefix")),
            encode_optional(self.text("start")),
            encode_optional(self.text("end")),
            self.number("limit"),
            self.flag("reverse"),
        )


def _with_underscores(name: str) -> str:
    return "".join([f"_{letter.lower()}" if letter.isupper() else letter for letter in name])


def encode_optional(text: str | None) -> bytes | None:
    return None if text is None else text.encode()


def decode_optional(name: bytes | None) -> str | None:
    return None if name is None else name.decode()


def decode_value(text: str) -> bytes:
    """Decode a base64 value. Raises K2vError."""
    try:
        return b64decode(text, validate=True)
    except (Error, ValueError) as error:
        raise bad_request(f"A value is not base64: {error}") from error


async def read_json(request: S3Request) -> Any:
    """Parse the request body as JSON. Raises K2vError, BodyTooLarge or a digest mismatch error."""
    body = await request.body.read_all(K2V_JSON_BYTES_MAX)
    try:
        return json.loads(body)
    except (ValueError, RecursionError) as error:
        raise bad_request(f"The body is not JSON: {error}") from error


async def read_json_list(request: S3Request) -> list[K2vFields]:
    """Parse the request body as a list of objects. Raises the same errors as `read_json`."""
    sent = await read_json(request)
    if not isinstance(sent, list):
        raise bad_request("A list was expected in the request's JSON.")
    return [K2vFields(one) for one in sent]


def query_range(query: Mapping[str, str]) -> K2vRange:
    """Return the range in a listing's query parameters. Raises K2vError."""
    reverse = query.get("reverse") or "false"
    if reverse not in ("true", "false"):
        raise bad_request("reverse must be true or false.")
    prefix, start, end = (
        encode_optional(query.get(name) or None) for name in ("prefix", "start", "end")
    )
    return K2vRange(prefix, start, end, query_number(query, "limit"), reverse == "true")


def query_number(query: Mapping[str, str], name: str) -> int | None:
    """Return an integer query parameter, or None if it is absent. Raises K2vError."""
    text = query.get(name)
    if not text:
        return None
    if not text.isascii() or not text.isdigit() or len(text) > 20 or int(text) > NUMBER_MAX:
        raise bad_request(f"{name} must be a number.")
    return int(text)


# --- responses


def range_json(wanted: K2vRange) -> dict[str, Any]:
    """Return the fields with which a response echoes the requested range."""
    return {
        "prefix": decode_optional(wanted.prefix),
        "start": decode_optional(wanted.start),
        "end": decode_optional(wanted.end),
    }


def values_json(item: Item) -> list[str | None]:
    return [None if value is None else b64encode(value).decode() for value in item.values()]


def item_json(name: bytes, item: Item) -> dict[str, Any]:
    return {"sk": name.decode(), "ct": encode_token(item.context), "v": values_json(item)}


def json_response(content: Any, *headers: tuple[str, str]) -> HttpResponse:
    body = json.dumps(content, ensure_ascii=False, separators=(",", ":")).encode()
    return HttpResponse(200, [("Content-Type", "application/json"), *headers], body)
