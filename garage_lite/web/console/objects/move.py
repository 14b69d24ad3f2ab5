"""Copies and moves files for a client that repeats its request until all items are finished.

Each request starts or joins a job (jobs.py) and reports what that has done since the last one.
"""

from __future__ import annotations

import re
from typing import Any, Final

from aiohttp import web

from garage_lite.core.store.files.selection import Item, Selection
from garage_lite.core.store.files.transfer import Reason
from garage_lite.core.workers.folders.record import Kind, Problem, Record, Request, Stop
from garage_lite.core.workers.folders.service import FolderJobs
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.objects.jobs import (
    KEYS_MAX,
    access_choice,
    access_json,
    folder_jobs,
    left_json,
    started,
)
from garage_lite.web.console.objects.request import (
    files_in,
    key_from,
    object_handler,
    requested_files,
)
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json

WAIT_SECONDS: Final = 10.0
"""How long a request waits for other jobs that are in its way, and then for a folder's job."""
_POLL_SECONDS: Final = 0.5
_AFTER: Final = re.compile(r"job:(\w{16}):(\d{1,18}):(\d{1,20})")


def _pairs(items: Any) -> list[Item]:
    if not isinstance(items, list) or not 0 < len(items) <= KEYS_MAX:
        raise bad_request(f"`items` must be a list of 1 to {KEYS_MAX} items")
    if not all(isinstance(item, dict) for item in items):
        raise bad_request("each item must have `from` and `to`")
    pairs = [Item(key_from(item.get("from")), key_from(item.get("to"))) for item in items]
    if any(pair.source.endswith(b"/") != pair.target.endswith(b"/") for pair in pairs):
        raise bad_request("`from` and `to` must both be files or both be folders")
    if len(pairs) > 1 and any(pair.source.endswith(b"/") for pair in pairs):
        raise bad_request("a folder must be the only item")
    return pairs


async def _handle(ctx: RequestContext, kind: Kind) -> web.StreamResponse:
    source, fields = await requested_files(ctx), await ctx.json()
    pairs, after = _pairs(fields.get("items")), _AFTER.fullmatch(str(fields.get("after")))
    target = await files_in(ctx, str(fields["bucket"])) if "bucket" in fields else source
    is_folder, chosen = pairs[0].is_folder, Selection(tuple(sorted(pairs)))
    buckets, replace = (source.bucket.id, target.bucket.id), fields.get("replace") is True
    skip, access = fields.get("skip") is True or not is_folder, access_choice(ctx, fields)
    asked = Request(kind, source.rights.principal, *buckets, chosen, replace, skip, access)
    jobs = await folder_jobs(ctx)
    own = jobs.records(ctx.account_id)
    record = next((each for each in own if after and each.id == after[1]), None)
    files, size = (int(after[2]), int(after[3])) if after and record else (0, 0)
    record = record or await started(ctx, asked, WAIT_SECONDS)
    error = await _follow(jobs, record, is_folder)
    is_running, done = record.is_active and error is None, record.done
    problems = [] if is_running else _problems(ctx, record, error)
    is_missing = record.stop is Stop.OBSTACLES and set(record.total.reasons) == {Reason.GONE}
    is_stopped = not is_running and record.stop is not None and not is_missing
    shown = {
        "finished": 0 if is_running or is_stopped else len(pairs),
        "after": f"job:{record.id}:{done.files}:{done.size}" if is_running else None,
        "files": max(done.files - files, 0),
        "bytes": max(done.size - size, 0),
        "problems": [each._asdict() for each in problems],
        "stopped": is_stopped or error is not None,
        "access": access_json(ctx, record),
        "leftBehind": left_json(ctx, record.left_behind),
    }
    await jobs.dismiss(record)
    return as_json(shown)


async def _follow(jobs: FolderJobs, record: Record, is_folder: bool) -> str | None:
    """Wait for the job. If it has to wait itself, cancel it and return the reason."""
    waited = 0.0
    while (run := jobs.run_of(record)) is not None and not (is_folder and waited >= WAIT_SECONDS):
        if (error := run.waiting) is not None:
            await jobs.cancel(record)
            await jobs.wait(record, _POLL_SECONDS)
            return error.message
        await jobs.wait(record, _POLL_SECONDS)
        waited += _POLL_SECONDS
    return None


def _problems(ctx: RequestContext, record: Record, error: str | None) -> list[Problem]:
    """Return the job's problems, and last the one that stopped it."""
    problems, stop = record.report.problems, record.stop
    key = record.request.chosen.items[0].source.decode()
    if stop is Stop.QUOTA and Reason.QUOTA not in record.done.reasons:
        return [*problems, Problem(key, Reason.QUOTA, record.message)]
    if error is not None or stop not in (None, Stop.OBSTACLES, Stop.QUOTA):
        message = error or record.message or ctx.t(f"folders.stop_{stop}")
        problems = [*problems, Problem(key, Reason.ERROR, message)]
    # These clients know a denial as an error with its message.
    return [
        one._replace(reason=Reason.ERROR) if one.reason == Reason.DENIED else one
        for one in problems
    ]


async def copy(ctx: RequestContext) -> web.StreamResponse:
    """Copy the JSON `items`, each with `from` and `to`, within this bucket or to `bucket`.

    The items are files or one folder. Existing files are only overwritten with `replace`. The
    response says how many items are `finished`. For a folder that is not, the client sends the
    request again with the `after` of the response.
    """
    return await _handle(ctx, Kind.COPY)


async def move(ctx: RequestContext) -> web.StreamResponse:
    """Like `copy`. A folder moves only if all its files can, or with `skip`. See jobs.py for
    `access`, without which a move that needs the choice is refused."""
    return await _handle(ctx, Kind.MOVE)


ROUTES: Final = (
    Route("POST", "/api/objects/{bucket}/copy", object_handler(copy), AccessLevel.MEMBER),
    Route("POST", "/api/objects/{bucket}/move", object_handler(move), AccessLevel.MEMBER),
)
