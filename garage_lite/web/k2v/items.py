"""ReadItem, PollItem, InsertItem, DeleteItem."""

from __future__ import annotations

from enum import Enum
from typing import Final

from garage_lite.core.errors import NoSuchKey
from garage_lite.core.limits import K2V_VALUE_BYTES_MAX
from garage_lite.core.model.k2v import Context, Item, decode_token, encode_token
from garage_lite.core.store.k2v.service import Insert
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.k2v.context import K2vContext
from garage_lite.web.k2v.errors import K2vError, bad_request
from garage_lite.web.k2v.fields import TOKEN_HEADER, json_response, query_number, values_json
from garage_lite.web.s3.protocol.request import S3Request

TIMEOUT_SECONDS: Final = 300
TIMEOUT_SECONDS_MAX: Final = 600
JSON: Final = "application/json"
BINARY: Final = "application/octet-stream"


class AcceptedFormat(Enum):
    """The response formats that a client accepts."""

    JSON = "json"
    BINARY = "binary"
    EITHER = "either"


def accepted(header: str | None) -> AcceptedFormat:
    """Parse an Accept header. Quality values other than 0 are ignored.

    Raises K2vError if neither format is acceptable.
    """
    if header is None:
        return AcceptedFormat.JSON
    kinds = set()
    for one in header.split(","):
        kind, *parameters = one.replace(" ", "").replace("\t", "").lower().split(";")
        if not any(p.startswith("q=") and not p[2:].strip("0.") for p in parameters):
            kinds.add(kind)
    both = not kinds.isdisjoint(("*/*", "application/*"))
    if both or {JSON, BINARY} <= kinds:
        return AcceptedFormat.EITHER
    if JSON in kinds:
        return AcceptedFormat.JSON
    if BINARY in kinds:
        return AcceptedFormat.BINARY
    raise K2vError(406, "NotAcceptable", f"Accept must name {JSON} or {BINARY}, or both.")


def item_response(item: Item, form: AcceptedFormat) -> HttpResponse:
    """Return the response for an item, in a format that the client accepts."""
    token = (TOKEN_HEADER, encode_token(item.context))
    values = item.values()
    if form is AcceptedFormat.JSON or (form is AcceptedFormat.EITHER and len(values) > 1):
        return json_response(values_json(item), token)
    headers = [token, ("Content-Type", BINARY)]
    if len(values) > 1:
        return HttpResponse(409, headers, error_code="Conflict")
    value = values[0] if values else None
    return HttpResponse(204, headers) if value is None else HttpResponse(200, headers, value)


async def read_item(context: K2vContext, request: S3Request) -> HttpResponse:
    form = accepted(request.header("accept"))
    item = await context.k2v.get(request.bucket.id, request.key, _sort_key(request))
    if item is None:
        raise NoSuchKey
    return item_response(item, form)


async def poll_item(context: K2vContext, request: S3Request) -> HttpResponse:
    form = accepted(request.header("accept"))
    seen = decode_token(request.query["causality_token"])
    seconds = timeout(query_number(request.query, "timeout"))
    name = _sort_key(request)
    item = await context.k2v.poll(request.bucket.id, request.key, name, seen, seconds)
    return HttpResponse(304) if item is None else item_response(item, form)


async def insert_item(context: K2vContext, request: S3Request) -> HttpResponse:
    name, seen = _sort_key(request), _causal_context(request)
    value = await request.body.read_all(K2V_VALUE_BYTES_MAX)
    insert = Insert(request.key, name, value, seen or {})
    await context.k2v.insert(request.bucket.id, [insert])
    return HttpResponse(204)


async def delete_item(context: K2vContext, request: S3Request) -> HttpResponse:
    name, seen = _sort_key(request), _causal_context(request)
    if seen is None:
        raise bad_request(f"The header {TOKEN_HEADER} is required to delete an item.")
    await context.k2v.insert(request.bucket.id, [Insert(request.key, name, None, seen)])
    return HttpResponse(204)


def timeout(requested: int | None) -> float:
    """Return the poll timeout in seconds, with the default and limits applied."""
    return float(
        min(max(TIMEOUT_SECONDS if requested is None else requested, 1), TIMEOUT_SECONDS_MAX)
    )


def _sort_key(request: S3Request) -> bytes:
    name = request.query.get("sort_key")
    if name is None:
        raise bad_request("The parameter sort_key is missing.")
    return name.encode()


def _causal_context(request: S3Request) -> Context | None:
    token = request.header(TOKEN_HEADER.lower())
    return None if token is None else decode_token(token)
