"""InsertBatch, ReadBatch, DeleteBatch, ReadIndex, PollRange."""

from __future__ import annotations

from typing import Any

from garage_lite.core.model.k2v import Item, decode_token, marker_from
from garage_lite.core.store.k2v.ranges import Page, Range, Room
from garage_lite.core.store.k2v.service import Insert, Kind
from garage_lite.web.http.response import Reply
from garage_lite.web.k2v.context import K2vContext
from garage_lite.web.k2v.errors import bad_request
from garage_lite.web.k2v.fields import (
    Fields,
    decode_value,
    item_json,
    json_reply,
    plain,
    query_range,
    range_json,
    sent_json,
    sent_list,
)
from garage_lite.web.k2v.items import timeout
from garage_lite.web.s3.protocol.request import S3Request


async def insert_batch(context: K2vContext, request: S3Request) -> Reply:
    inserts = [_insert(one) for one in await sent_list(request)]
    await context.k2v.insert(request.bucket.id, inserts)
    return Reply(204)


def _insert(sent: Fields) -> Insert:
    token, value = sent.text("ct"), sent.text("v")
    return Insert(
        sent.needed("pk").encode(),
        sent.needed("sk").encode(),
        None if value is None else decode_value(value),
        {} if token is None else decode_token(token),
    )


async def read_batch(context: K2vContext, request: S3Request) -> Reply:
    searches = await sent_list(request)
    with context.k2v.room() as room:
        return json_reply([await _search(context, request, one, room) for one in searches])


async def _search(
    context: K2vContext, request: S3Request, sent: Fields, room: Room
) -> dict[str, Any]:
    partition_key, wanted = sent.needed("partitionKey"), sent.range()
    kind = Kind(sent.flag("conflictsOnly"), sent.flag("tombstones"))
    single = sent.flag("singleItem")
    bucket = request.bucket.id
    if single:
        name = _only(wanted)
        item = await context.k2v.get(bucket, partition_key.encode(), name)
        page: Page[Item] = Page([])
        if item is not None and kind.takes(item):
            room.take(sum([len(value or b"") for value in item.values()]))
            page = Page([(name, item)])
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
        "nextStart": plain(page.next_start),
    }


def _only(wanted: Range) -> bytes:
    """Return the sort key of a single-item search. Raises K2vError."""
    if wanted.start is None:
        raise bad_request("start is missing: with singleItem it is the item's sort key.")
    if wanted != Range(start=wanted.start):
        raise bad_request("prefix, end, limit and reverse go not with singleItem.")
    return wanted.start


async def delete_batch(context: K2vContext, request: S3Request) -> Reply:
    searches = [_deletion(one) for one in await sent_list(request)]
    return json_reply([await _delete(context, request, *one) for one in searches])


def _deletion(sent: Fields) -> tuple[str, Range, bool]:
    """Parse and validate one deletion. All are validated before anything is deleted."""
    asked, single = sent.range(), sent.flag("singleItem")
    wanted = Range(asked.prefix, asked.start, asked.end)
    if single:
        _only(wanted)
    wanted.check()
    return sent.needed("partitionKey"), wanted, single


async def _delete(
    context: K2vContext, request: S3Request, partition_key: str, wanted: Range, single: bool
) -> dict[str, Any]:
    bucket, pk = request.bucket.id, partition_key.encode()
    if single:
        name = _only(wanted)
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


async def read_index(context: K2vContext, request: S3Request) -> Reply:
    wanted = query_range(request.query)
    with context.k2v.room() as room:
        page = await context.k2v.index(request.bucket.id, wanted, room)
        answer = {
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
            "nextStart": plain(page.next_start),
        }
        return json_reply(answer)


async def poll_range(context: K2vContext, request: S3Request) -> Reply:
    sent = Fields(await sent_json(request))
    asked, text = sent.range(), sent.text("seenMarker")
    wanted = Range(asked.prefix, asked.start, asked.end)
    marker = None if text is None else marker_from(text)
    seconds = timeout(sent.number("timeout"))
    seen = await context.k2v.poll_range(request.bucket.id, request.key, wanted, marker, seconds)
    if seen is None:
        return Reply(304)
    items = [item_json(name, item) for name, item in seen.items.items()]
    return json_reply({"items": items, "seenMarker": seen.marker.text})
