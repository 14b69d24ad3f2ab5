"""InsertBatch, ReadBatch, DeleteBatch, ReadIndex, PollRange."""

from __future__ import annotations

from typing import Any

from garage_lite.core.model.k2v import Item, decode_token, parse_marker
from garage_lite.core.store.k2v.ranges import K2vPage, K2vRange, ResponseReservation
from garage_lite.core.store.k2v.service import Insert, ItemFilter
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.k2v.context import K2vContext
from garage_lite.web.k2v.errors import bad_request
from garage_lite.web.k2v.fields import (
    K2vFields,
    decode_optional,
    decode_value,
    item_json,
    json_response,
    query_range,
    range_json,
    read_json,
    read_json_list,
)
from garage_lite.web.k2v.items import timeout
from garage_lite.web.s3.protocol.request import S3Request


async def insert_batch(context: K2vContext, request: S3Request) -> HttpResponse:
    inserts = [_insert(one) for one in await read_json_list(request)]
    await context.k2v.insert(request.bucket.id, inserts)
    return HttpResponse(204)


def _insert(sent: K2vFields) -> Insert:
    token, value = sent.text("ct"), sent.text("v")
    return Insert(
        sent.required("pk").encode(),
        sent.required("sk").encode(),
        None if value is None else decode_value(value),
        {} if token is None else decode_token(token),
    )


async def read_batch(context: K2vContext, request: S3Request) -> HttpResponse:
    searches = await read_json_list(request)
    with context.k2v.reserve_response() as room:
        return json_response([await _search(context, request, one, room) for one in searches])


async def _search(
    context: K2vContext, request: S3Request, sent: K2vFields, room: ResponseReservation
) -> dict[str, Any]:
    partition_key, wanted = sent.required("partitionKey"), sent.range()
    kind = ItemFilter(sent.flag("conflictsOnly"), sent.flag("tombstones"))
    single = sent.flag("singleItem")
    bucket = request.bucket.id
    if single:
        name = _single_sort_key(wanted)
        item = await context.k2v.get(bucket, partition_key.encode(), name)
        page: K2vPage[Item] = K2vPage([])
        if item is not None and kind.matches(item):
            room.take(sum([len(value or b"") for value in item.values()]))
            page = K2vPage([(name, item)])
    else:
        page = await context.k2v.items(bucket, partition_key.encode(), wanted, kind, room)
    return {
        "partitionKey": partition_key,
        **range_json(wanted),
        "limit": wanted.limit,
        "reverse": wanted.reverse,
        "singleItem": single,
        "conflictsOnly": kind.conflicts_only,
        "tombstones": kind.tombstones,
        "items": [item_json(name, item) for name, item in page.entries],
        "more": page.next_start is not None,
        "nextStart": decode_optional(page.next_start),
    }


def _single_sort_key(wanted: K2vRange) -> bytes:
    """Return the sort key of a single-item search. Raises K2vError."""
    if wanted.start is None:
        raise bad_request("start is missing: with singleItem it is the item's sort key.")
    if wanted != K2vRange(start=wanted.start):
        raise bad_request("prefix, end, limit and reverse can't be used with singleItem.")
    return wanted.start


async def delete_batch(context: K2vContext, request: S3Request) -> HttpResponse:
    searches = [_deletion(one) for one in await read_json_list(request)]
    return json_response([await _delete(context, request, *one) for one in searches])


def _deletion(sent: K2vFields) -> tuple[str, K2vRange, bool]:
    """Parse and validate one deletion. All are validated before anything is deleted."""
    requested, single = sent.range(), sent.flag("singleItem")
    wanted = K2vRange(requested.prefix, requested.start, requested.end)
    if single:
        _single_sort_key(wanted)
    wanted.check()
    return sent.required("partitionKey"), wanted, single


async def _delete(
    context: K2vContext, request: S3Request, partition_key: str, wanted: K2vRange, single: bool
) -> dict[str, Any]:
    bucket, pk = request.bucket.id, partition_key.encode()
    if single:
        name = _single_sort_key(wanted)
        item = await context.k2v.get(bucket, pk, name)
        count = int(item is not None and not item.deleted)
        if item is not None and count:
            await context.k2v.insert(bucket, [Insert(pk, name, None, item.context)])
    else:
        count = await context.k2v.delete(bucket, pk, wanted)
    return {
        "partitionKey": partition_key,
        **range_json(wanted),
        "singleItem": single,
        "deletedItems": count,
    }


async def read_index(context: K2vContext, request: S3Request) -> HttpResponse:
    wanted = query_range(request.query)
    with context.k2v.reserve_response() as room:
        page = await context.k2v.index(request.bucket.id, wanted, room)
        result = {
            **range_json(wanted),
            "limit": wanted.limit,
            "reverse": wanted.reverse,
            "partitionKeys": [
                {
                    "pk": name.decode(),
                    "entries": counts.entries,
                    "conflicts": counts.conflicts,
                    "values": counts.values,
                    "bytes": counts.total_bytes,
                }
                for name, counts in page.entries
            ],
            "more": page.next_start is not None,
            "nextStart": decode_optional(page.next_start),
        }
        return json_response(result)


async def poll_range(context: K2vContext, request: S3Request) -> HttpResponse:
    sent = K2vFields(await read_json(request))
    requested, text = sent.range(), sent.text("seenMarker")
    wanted = K2vRange(requested.prefix, requested.start, requested.end)
    marker = None if text is None else parse_marker(text)
    seconds = timeout(sent.number("timeout"))
    seen = await context.k2v.poll_range(request.bucket.id, request.key, wanted, marker, seconds)
    if seen is None:
        return HttpResponse(304)
    items = [item_json(name, item) for name, item in seen.items.items()]
    return json_response({"items": items, "seenMarker": seen.marker.text})
