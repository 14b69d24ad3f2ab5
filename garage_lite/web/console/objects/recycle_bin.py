"""Lists the bin of a folder, one range of keys at a time, and frees the space of a bucket."""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.lifecycle import bin_days
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files.bin import ROWS_MAX, BinView, RankedRow
from garage_lite.core.store.files.rights import not_yours
from garage_lite.core.store.versions.deleted import DeletedPosition
from garage_lite.core.store.versions.deletions import DELETION_PATTERN, Deletion, Row
from garage_lite.core.text.message import coded
from garage_lite.web.admin.handlers import old_uploads
from garage_lite.web.admin.handlers.versioning import (
    empty_some,
    emptying_start,
    format_cursor,
    parse_cursor,
)
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.handlers.credentials import require_password
from garage_lite.web.console.objects.request import (
    folder_from,
    hides_system,
    object_handler,
    requested_files,
)
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.rights import manages


def parse_position(text: str | None) -> DeletedPosition:
    """Invert `format_position`. Raises AdminError."""
    marker, pending = parse_cursor(text, f"(?:{DELETION_PATTERN})?")
    return DeletedPosition(marker, Deletion.parse(pending) if pending else None)


def format_position(at: DeletedPosition | None) -> str | None:
    return None if at is None else format_cursor(at.marker, at.deletion.text if at.deletion else "")


async def list_bin(ctx: RequestContext) -> web.StreamResponse:
    """Return the first rows of one range of keys of the bin of `folder`.

    `search` filters by path, and `deletion` by the deletion of a row. `from` is the `next` token of
    the previous response. `afterRank` skips the whole rows up to that one.
    """
    files, query = await requested_files(ctx), ctx.request.query
    within = Deletion.parse(query["deletion"]) if query.get("deletion") else None
    search = Search(query.get("search", ""))
    view = BinView(folder_from(query.get("folder", "")), search, within, hides_system(ctx))
    try:
        after_rank = bytes.fromhex(query.get("afterRank", ""))
    except ValueError as error:
        raise bad_request("`afterRank` and `afterName` must be those of an entry") from error
    result = await files.bin(view, after_rank, parse_position(query.get("from")))

    def expiry(row: Row) -> dict[str, int | None]:
        days = bin_days(files.bucket.lifecycle.value, row.path, row.size)
        return {"expires": days and ctx.node.s3.calendar.after(row.deletion.first_ms, days)}

    return as_json(
        {
            "entries": [_as_json(each) | expiry(each.row) for each in result.rows],
            "limit": ROWS_MAX,
            "found": result.found,
            "parts": [_part_json(each) | expiry(each.row) for each in result.parts],
            "unfinished": result.unfinished and result.unfinished.decode("utf-8", "replace"),
            "read": result.read,
            "next": format_position(result.next),
        }
    )


async def empty(ctx: RequestContext) -> web.StreamResponse:
    """Like EmptyBucket, for the deleted files and with `history` for all old versions. It needs the
    `password`, so that neither a key nor a browser that is left open can do it. The first
    response's `start` is the `after` for further buckets under the same confirmation."""
    bucket, fields = await _confirmed_request(ctx)
    admin, is_all = ctx.node.admin, bool(fields.get("history"))
    after = str(fields.get("after") or emptying_start(admin))
    done = await empty_some(admin, bucket, after, "history" if is_all else "bin")
    return as_json({**done, "start": after})


async def abort_old_uploads(ctx: RequestContext) -> web.StreamResponse:
    """Abort the uploads for which nothing had arrived for seven days at the confirmation.

    The rights, `password`, `after` and `start` are as for `empty`.
    """
    bucket, fields = await _confirmed_request(ctx)
    after = str(fields.get("after") or old_uploads.start_cursor(ctx.node.admin))
    done = await old_uploads.abort_some(ctx.node.admin, bucket, after)
    return as_json({**done, "start": after})


async def _confirmed_request(ctx: RequestContext) -> tuple[Bucket, dict[str, Any]]:
    """Return the bucket and the fields, if the user may free its space and gave the password."""
    bucket, fields = (await requested_files(ctx)).bucket, await ctx.json()
    if ctx.is_member and not ctx.node.s3.catalog.identity(ctx.account_id).may_empty_bin(bucket):
        raise not_yours()
    await require_password(ctx, str(fields.get("password", "")))
    alerts = (each.bucket for each in ctx.node.admin.storage.mass_changes.open())
    if bucket.id.hex() in alerts and not manages(ctx, bucket.id.hex()):
        raise AccessDenied(
            coded("bin.alert", "Many files here were changed. Ask the administrator.")
        )
    return bucket, fields


def _as_json(ranked: RankedRow) -> dict[str, Any]:
    deletion, path, files, size = ranked.row
    return {
        "key": f"{deletion.text} {path.decode('utf-8', 'replace')}",
        "cause": deletion.cause,
        "first": deletion.first_ms,
        "last": deletion.last_ms,
        "files": files,
        "size": size,
        "rank": ranked.rank.hex(),
    }


def _part_json(ranked: RankedRow) -> dict[str, Any]:
    name, cause = ranked.name.decode("utf-8", "replace"), ranked.row.deletion.cause
    return _as_json(ranked) | {"name": name, "pauseMax": cause.pause_ms_max}


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/bin", object_handler(list_bin), AccessLevel.MEMBER),
    Route("POST", "/api/objects/{bucket}/bin/empty", object_handler(empty), AccessLevel.MEMBER),
    Route(
        "POST",
        "/api/objects/{bucket}/old-uploads/abort",
        object_handler(abort_old_uploads),
        AccessLevel.MEMBER,
    ),
)
