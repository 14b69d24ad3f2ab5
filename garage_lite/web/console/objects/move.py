"""Copies, moves and renames files and folders, in batches that the browser requests in turn."""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite.core.store.files.batch import BATCH_KEYS_MAX, Batch, Pair, Problem, overlap
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.objects.request import (
    files_in,
    key_from,
    object_handler,
    requested_files,
)
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.s3.protocol.errors import as_s3_error


def _pairs(items: Any) -> list[Pair]:
    if not isinstance(items, list) or not 0 < len(items) <= BATCH_KEYS_MAX:
        raise bad_request(f"`items` must be a list of 1 to {BATCH_KEYS_MAX} items")
    if not all(isinstance(item, dict) for item in items):
        raise bad_request("each item must have `from` and `to`")
    pairs = [Pair(key_from(item.get("from")), key_from(item.get("to"))) for item in items]
    if any(pair.source.endswith(b"/") != pair.target.endswith(b"/") for pair in pairs):
        raise bad_request("`from` and `to` must both be files or both be folders")
    if len(pairs) > 1 and any(pair.source.endswith(b"/") for pair in pairs):
        raise bad_request("a folder must be the only item")
    return pairs


def _problem_json(problem: Problem) -> dict[str, str]:
    message = "" if problem.error is None else as_s3_error(problem.error).message
    key = problem.key.decode("utf-8", "replace")
    return {"key": key, "reason": problem.reason, "message": message}


async def _handle(ctx: RequestContext, *, is_move: bool) -> web.StreamResponse:
    source, fields = await requested_files(ctx), await ctx.json()
    pairs, after = _pairs(fields.get("items")), fields.get("after")
    target = await files_in(ctx, str(fields["bucket"])) if "bucket" in fields else source
    batch = Batch(source, target, is_move, fields.get("replace") is True)
    await batch.authorize(pairs)
    if reason := overlap(pairs, batch.is_same_bucket):
        raise AdminError("InvalidRequest", ctx.t(f"browser.{reason}"))
    last = None
    if pairs[0].source.endswith(b"/"):
        last = await batch.run_folder(pairs[0], b"" if after is None else key_from(after))
        finished = int(last is None)
    else:
        finished = await batch.run_files(pairs)
    return as_json(
        {
            "finished": finished,
            "after": None if last is None else last.decode(),
            "files": batch.files,
            "bytes": batch.size,
            "problems": [_problem_json(each) for each in batch.problems],
            "stopped": batch.stopped,
        }
    )


async def copy(ctx: RequestContext) -> web.StreamResponse:
    """Copy the JSON `items`, each with `from` and `to`, within this bucket or to `bucket`.

    The items are files or one folder. Existing files are only overwritten with `replace`. The
    response says how many items are `finished`. The browser sends the others again, and for a
    folder also the `after` of the response.
    """
    return await _handle(ctx, is_move=False)


async def move(ctx: RequestContext) -> web.StreamResponse:
    """Like `copy`, and delete each source after its copy is committed."""
    return await _handle(ctx, is_move=True)


ROUTES: Final = (
    Route("POST", "/api/objects/{bucket}/copy", object_handler(copy), AccessLevel.MEMBER),
    Route("POST", "/api/objects/{bucket}/move", object_handler(move), AccessLevel.MEMBER),
)
