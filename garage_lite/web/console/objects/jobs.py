"""Previews, starts, shows and cancels the jobs that move, copy, delete or restore files.

    POST   /api/objects/<bucket>/jobs           start one
    POST   /api/objects/<bucket>/jobs/preview   what the same request would do
    GET    /api/jobs                            the user's jobs; for an administrator, all
    GET    /api/jobs/<id>[?wait=1]              one, after waiting briefly for its end
    POST   /api/jobs/<id>/cancel
    DELETE /api/jobs/<id>                       forget one that has ended

A request has `kind`, and either `keys` or `everything`: {folder, search, except}.

    move, copy   `to` is the folder, in `bucket` if that is another. `name` renames a single key.
                 `replace` overwrites files, `skip` starts a move although some files must stay,
                 and `access` is "follows" or "ends" for the grants and links that are in doubt.
                 `keepBoth` adds a number to each selected file or folder whose name is taken.
                 `targets` has the whole new name of each of `keys`, in place of `to`.
    delete       `toBin` refuses the request, or stops the job, unless the bucket has a bin.
    restore      `deletions` names the row of the bin for each of `keys` or `except`. Without it,
                 `period` limits `keys` to what was deleted in [first, last], in ms. `deletion`
                 limits `everything` to one deletion.

With `withUndo`, the response to a move or deletion has `undo` (undo.py). It is null, or the
`bucketId` and the `fields` of the request that takes the job back.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from posixpath import splitext
from typing import Any, Final

from aiohttp import web

from garage_lite.core.errors import DiskUnavailable, OperationAborted
from garage_lite.core.model.confirmation import Moment
from garage_lite.core.store.files.bin import BinSelection
from garage_lite.core.store.files.effects import Comparison, Party, devices_at, party_of
from garage_lite.core.store.files.following_rules import LOWERED, Fate, Plan
from garage_lite.core.store.files.selection import Item, Selection, outermost, parent_of
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.versions.deletions import Cause, Deletion
from garage_lite.core.tasks import yielding
from garage_lite.core.text.message import coded
from garage_lite.web.admin.protocol.errors import AdminError, available, bad_request
from garage_lite.web.console.handlers.audit import bucket_name
from garage_lite.web.console.objects.request import (
    files_in,
    folder_from,
    key_from,
    object_handler,
    requested_files,
)
from garage_lite.web.console.objects.undo import (
    MOVED_ITEMS_MAX,
    has_bin,
    undo_of_deletion,
    undo_of_move,
)
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
lazy from garage_lite.core.workers.folders.record import (
    EXAMPLES_MAX,
    Kind,
    Record,
    Request,
    Stop,
    Tally,
)
lazy from garage_lite.core.workers.folders.run import NAMED_MAX
lazy from garage_lite.core.workers.folders.service import FolderJobs

KEYS_MAX: Final = 5000
PREVIEW_US: Final = 1_000_000
"""How long a preview checks files. The job checks all of them before it changes any."""
WAIT_SECONDS: Final = 0.5
_SEARCH_CHARS_MAX: Final = 200
_TIME_MS_MAX: Final = 10**17


async def folder_jobs(ctx: RequestContext) -> FolderJobs:
    try:
        return await available(ctx.node.admin.services.folder_jobs).get()
    except OSError as error:
        raise DiskUnavailable(
            coded(
                "folder_job.unread", t"The saved jobs can't be read: {error:message}", names="why"
            )
        ) from error


def _invalid(ctx: RequestContext, field: str) -> AdminError:
    return bad_request(ctx.t("folders.invalid", field=field))


def _keys(ctx: RequestContext, names: Any, field: str) -> list[bytes]:
    if not isinstance(names, list):
        raise _invalid(ctx, field)
    if len(names) > KEYS_MAX:
        raise bad_request(ctx.t("folders.too_many_names", n=KEYS_MAX))
    return [key_from(name) for name in names]


def _folder(ctx: RequestContext, text: Any, field: str) -> bytes:
    if not isinstance(text, str):
        raise _invalid(ctx, field)
    return folder_from(text)


def _access_choice(ctx: RequestContext, fields: dict[str, Any]) -> Fate | None:
    if (access := fields.get("access")) not in (None, Fate.FOLLOWS, Fate.ENDS):
        raise _invalid(ctx, "access")
    return access and Fate(access)


def _chosen(ctx: RequestContext, fields: dict[str, Any]) -> tuple[list[bytes], bytes | None, str]:
    """Return the selected keys or, with a folder and a search, those that are left out."""
    if (everything := fields.get("everything")) is None:
        if not (keys := _keys(ctx, fields.get("keys"), "keys")):
            raise _invalid(ctx, "keys")
        return keys, None, ""
    if not isinstance(everything, dict) or fields.get("keys"):
        raise _invalid(ctx, "everything")
    search = everything.get("search") or ""
    if not isinstance(search, str) or len(search) > _SEARCH_CHARS_MAX:
        raise _invalid(ctx, "search")
    folder = _folder(ctx, everything.get("folder"), "folder")
    return _keys(ctx, everything.get("except", []), "except"), folder, search


def contents_from(ctx: RequestContext, everything: Any) -> Selection:
    """Parse the field `everything`. Raises AdminError."""
    keys, folder, search = _chosen(ctx, {"everything": everything})
    return Selection.of_contents(folder or b"", search, keys)


def _bin_selection(ctx: RequestContext, fields: dict[str, Any]) -> BinSelection:
    (keys, folder, search), deletions = _chosen(ctx, fields), fields.get("deletions")
    within = None if fields.get("deletion") is None else Deletion.parse(fields["deletion"])
    period = fields.get("period", [0, _TIME_MS_MAX])
    if "period" in fields and (folder is not None or deletions is not None):
        raise _invalid(ctx, "period")
    if deletions is not None:
        if not isinstance(deletions, list) or len(deletions) != len(keys):
            raise _invalid(ctx, "deletions")
        rows = tuple(zip(keys, map(Deletion.parse, deletions), strict=True))
    else:
        if not isinstance(period, list) or [*map(type, period)] != [int, int]:
            raise _invalid(ctx, "period")
        if not 0 <= period[0] <= period[1] <= _TIME_MS_MAX:
            raise _invalid(ctx, "period")
        causes = list(Cause) if folder is not None else [Cause.JOB, Cause.OTHER]
        rows = tuple((key, Deletion(cause, *period)) for key in keys for cause in causes)
    if folder is None:
        return BinSelection(selected=rows, search=search, within=within)
    return BinSelection(folder=folder, search=search, within=within, excluded=rows)


def _with_targets(ctx: RequestContext, fields: dict[str, Any]) -> Selection:
    keys = _keys(ctx, fields.get("keys"), "keys")
    targets = _keys(ctx, fields["targets"], "targets")
    if not keys or len(keys) != len(targets):
        raise _invalid(ctx, "targets")
    items = sorted(map(Item, keys, targets, strict=True))
    changes_type = any(item.is_folder != item.target.endswith(b"/") for item in items)
    is_nested = any(len(outermost(names)) < len(names) for names in (keys, targets))
    if changes_type or is_nested:
        raise _invalid(ctx, "targets")
    return Selection(tuple(items))


async def _transferred(
    ctx: RequestContext, fields: dict[str, Any], target: Files, *, is_same_bucket: bool
) -> Selection:
    (keys, folder, search), to = _chosen(ctx, fields), _folder(ctx, fields.get("to"), "to")
    name = None if fields.get("name") is None else key_from(fields["name"])
    if name is not None and (folder is not None or len(keys) > 1 or b"/" in name):
        raise _invalid(ctx, "name")
    if folder is not None:
        return Selection.of_contents(folder, search, keys, to)
    chosen = Selection.of_keys(keys, to, name and name + b"/" * keys[0].endswith(b"/"))
    names, items = target.folder_names(), []
    for item in chosen.items:
        found = item.target
        if item.is_folder:  # It joins an existing folder whose name has another spelling.
            found = (await names.uploaded(to.decode(), found[len(to) :].decode())).folder.encode()
        is_itself = is_same_bucket and found == item.source
        items.append(item if is_itself else item._replace(target=found))
    is_distinct = len({item.target for item in items}) == len(items)
    return Selection(tuple(items)) if is_distinct else chosen


async def _named_items(files: Files, chosen: Selection, limit: int) -> Sequence[Item]:
    """Return the selected entries by name, or none for a search or a folder with more entries."""
    if not chosen.is_contents:
        return chosen.items
    if chosen.search:
        return ()
    page = await files.list_folder(chosen.items[0].source, limit=limit)
    keys = sorted([*page.prefixes, *(each.key for each in page.entries)])
    return () if page.next else [Item(key, new) for key in keys if (new := chosen.target_of(key))]


async def _by_name_if_possible(files: Files, chosen: Selection) -> Selection:
    """Undo can tell moved entries from the destination's own only if they are selected by name."""
    if not (chosen.is_contents and files.rights.may_list(chosen.items[0].source, deep=True)):
        return chosen
    items = await _named_items(files, chosen, MOVED_ITEMS_MAX)
    return Selection(tuple(items)) if items else chosen


async def _with_free_names(items: Sequence[Item], target: Files) -> Selection:
    """The names are chosen before the job starts, so that grants and links follow to them."""
    used, free = {item.target.removesuffix(b"/") for item in items}, []
    async for item in yielding(items, 20):
        name, number = item.target.removesuffix(b"/"), 1
        stem, extension = (name, b"") if item.is_folder else splitext(name)
        while (await target.namesake(name)).version or await target.shows_folder(name + b"/"):
            while name in used:
                number += 1
                name = b"%s (%d)%s" % (stem, number, extension)
            used.add(name)
        free.append(item._replace(target=name + b"/" * item.is_folder))
    return Selection(tuple(free))


def _deleted(ctx: RequestContext, files: Files, fields: dict[str, Any]) -> Selection:
    if fields.get("toBin") and not has_bin(files):
        raise AdminError("InvalidRequest", ctx.t("folders.no_bin"))
    keys, folder, search = _chosen(ctx, fields)
    if folder is None:
        return Selection.of_keys(keys)
    return Selection.of_contents(folder, search, keys)


async def _request(ctx: RequestContext, files: Files, fields: dict[str, Any]) -> Request:
    if fields.get("kind") not in list(Kind):
        raise _invalid(ctx, "kind")
    kind, source = Kind(fields["kind"]), files.bucket.id
    asked = partial(Request, kind, files.rights.principal, source)
    if kind is Kind.RESTORE:
        deleted = _bin_selection(ctx, fields)
        return asked(source, Selection(tuple(map(Item, deleted.prefixes))), deleted=deleted)
    if kind is Kind.DELETE:
        return asked(source, _deleted(ctx, files, fields), to_bin=bool(fields.get("toBin")))
    target = await files_in(ctx, str(fields["bucket"])) if "bucket" in fields else files
    if "targets" in fields:
        chosen = _with_targets(ctx, fields)
    else:
        chosen = await _transferred(ctx, fields, target, is_same_bucket=target.bucket.id == source)
    if fields.get("keepBoth") is True:
        if not (items := await _named_items(files, chosen, KEYS_MAX)):
            raise bad_request(ctx.t("folders.both_by_name"))
        chosen = await _with_free_names(items, target)
    elif fields.get("withUndo"):
        chosen = await _by_name_if_possible(files, chosen)
    replace, skip = (fields.get(name) is True for name in ("replace", "skip"))
    whole = asked(target.bucket.id, chosen, replace, skip, _access_choice(ctx, fields))
    return await _apart_from_target(ctx, files, whole) if whole.target == source else whole


async def _apart_from_target(ctx: RequestContext, files: Files, asked: Request) -> Request:
    """A request for a folder that would go into itself stays as it is, and is then refused."""
    chosen, around = asked.chosen.apart_from_target()
    apart = asked._replace(chosen=chosen)
    if around is None or (await folder_jobs(ctx)).repeated(apart):
        return apart
    return asked if await files.shows_folder(around) else apart


def _refusal(ctx: RequestContext, asked: Request) -> str | None:
    is_same_bucket = asked.source == asked.target
    reason = asked.chosen.refusal(is_same_bucket=is_same_bucket) if asked.has_targets else None
    return reason and ctx.t(f"browser.{reason}")


async def _started(ctx: RequestContext, asked: Request, confirmed: Moment | None) -> Record:
    """Start a job, or return the user's active one that does the same."""
    jobs = await folder_jobs(ctx)
    if (record := jobs.repeated(asked)) is not None:
        return record
    run = jobs.draft(asked)
    await run.authorize()
    if refusal := _refusal(ctx, asked):
        raise AdminError("InvalidRequest", refusal)
    if asked.kind is Kind.MOVE and (plan := await run.plan()).undecided:
        if (hindrance := jobs.hindrance(asked)) is not None:
            raise hindrance
        raise OperationAborted(
            ctx.t("folders.undecided" if plan.may_decide else "folders.not_yours")
        )
    run.record.owner_name = ctx.user_name
    run.record.audited = _first_names(ctx.audited)
    await jobs.start(run.record, confirmed=confirmed)
    return run.record


def _first_names(details: dict[str, Any]) -> dict[str, Any]:
    return {
        name: value[:3] if isinstance(value, list) else value for name, value in details.items()
    }


async def start(ctx: RequestContext) -> web.StreamResponse:
    files, fields = await requested_files(ctx), await ctx.json()
    asked, confirmed = await _request(ctx, files, fields), fields.get("confirmed", [])
    is_pair = isinstance(confirmed, list) and [*map(type, confirmed)] == [int, int]
    if confirmed and not (is_pair and min(confirmed) > 0 and asked.replace):
        raise _invalid(ctx, "confirmed")
    jobs, undo = await folder_jobs(ctx), None
    if fields.get("withUndo") and asked.kind is Kind.MOVE:
        undo = await undo_of_move(jobs, asked)
    record = await _started(ctx, asked, Moment(*confirmed) if confirmed else None)
    if fields.get("withUndo") and asked.kind is Kind.DELETE:
        undo = undo_of_deletion(files, record)
    return as_json({"job": _job_json(ctx, jobs, record), "undo": undo})


async def preview(ctx: RequestContext) -> web.StreamResponse:
    """Respond with a `refusal`, or with the counted files, their obstacles and the effects."""
    files, fields = await requested_files(ctx), await ctx.json()
    jobs, asked = await folder_jobs(ctx), await _request(ctx, files, fields)
    run, hindrance = jobs.draft(asked), jobs.hindrance(asked)
    await run.authorize()
    if refusal := _refusal(ctx, asked) or (hindrance and ctx.message(hindrance.message)):
        return as_json({"refusal": refusal})
    is_whole, total = await run.preview(PREVIEW_US), run.record.total
    shown = {"complete": is_whole, "files": total.files, "bytes": total.size} | _problems(total)
    devices = devices_at(ctx.node.s3.catalog, run.task.files.bucket, asked.chosen)
    removes = asked.kind in (Kind.MOVE, Kind.DELETE)
    shown["devices"] = [{"kind": "device", "name": name} for name in devices[:NAMED_MAX] if removes]
    if not asked.has_targets:
        return as_json(shown | {"stays": _parties(ctx, run.shared_with())})
    buckets = run.task.files.bucket, run.task.target.bucket
    plan = await run.plan() if asked.kind is Kind.MOVE else None
    found = await Comparison(jobs.services.sharing, *buckets, asked.chosen, plan).effects()
    plan = plan or Plan()
    staying = [party_of(each.holder) for each, fate in plan.fates.items() if fate is Fate.STAYS]
    doubts = {doubt: list[Party]() for doubt in plan.doubts.values()}
    for each, doubt in plan.doubts.items():
        doubts[doubt].append(party_of(each.holder))
    mentions = [each._replace(name="") if ctx.is_member else each for each in found.mentions]
    return as_json(
        shown
        | {name: _parties(ctx, getattr(found, name)) for name in ("gains", "loses", "follows")}
        | {
            "gainsWriting": _parties(ctx, found.gains_writing),
            "losesWriting": _parties(ctx, found.loses_writing),
            "stays": _parties(ctx, staying),
            "lowered": _parties(ctx, [party_of(each.holder) for each in plan.lowered]),
            "partlyCompared": found.is_partial,
            "merges": plan.is_merge and not (plan.is_continued or asked.chosen.is_contents),
            "overQuota": run.record.stop is Stop.QUOTA,
            "versionsStay": run.record.cost.without_history,
            "leftBehind": _left_json(ctx, await run.left_behind(plan)),
            "doubts": {doubt: _parties(ctx, parties) for doubt, parties in doubts.items()},
            "mayDecide": plan.may_decide,
            "mentions": [
                {"kind": each.kind, "name": each.name, "ofTarget": each.is_of_target}
                for each in list(dict.fromkeys(mentions))[:NAMED_MAX]
            ],
        }
    )


def _parties(ctx: RequestContext, parties: list[Party]) -> list[dict[str, Any]]:
    """Name them, or count them by kind: those beyond a limit, and for a member other people's."""
    named: list[dict[str, Any]] = []
    counts: dict[str, int] = {}
    for kind, name, account, _ in dict.fromkeys(parties):
        is_known = not ctx.is_member or account == ctx.account_id
        if kind in ("public", "website") or (is_known and len(named) < NAMED_MAX):
            named.append({"kind": kind, "name": name})
        else:
            counts[kind] = counts.get(kind, 0) + 1
    return named + [{"kind": kind, "count": count} for kind, count in counts.items()]


def _left_json(ctx: RequestContext, left: Sequence[Any] | None) -> dict[str, Any] | None:
    """`left` has the fields of `LeftBehind`."""
    if left is None:
        return None
    readers, days = left
    return {"readers": _parties(ctx, [Party(*each) for each in readers]), "days": days}


def _problems(tally: Tally) -> dict[str, Any]:
    examples = [
        each._asdict()
        for reason in tally.reasons
        for each in [one for one in tally.problems if one.reason == reason][:EXAMPLES_MAX]
    ]
    return {"failed": tally.failed, "reasons": tally.reasons, "problems": examples}


def _access_json(ctx: RequestContext, record: Record) -> list[dict[str, Any]]:
    """Return the grants and links that did not follow, each with its fate."""
    return [
        shown | {"fate": fate}
        for fate in (*Fate, LOWERED)
        for shown in _parties(ctx, [Party(*rest) for own, *rest in record.access if own == fate])
    ]


def _job_json(ctx: RequestContext, jobs: FolderJobs, record: Record) -> dict[str, Any]:
    request, run, admin = record.request, jobs.run_of(record), ctx.node.admin
    first, chosen = request.chosen.items[0], request.chosen
    is_single = len(chosen.items) == 1
    return _problems(record.report) | {
        "id": record.id,
        "kind": request.kind,
        "owner": record.owner_name,
        "isOwn": record.owner == ctx.account_id,
        "bucketId": request.source.hex(),
        "bucket": bucket_name(admin, request.source.hex()),
        "toBucketId": request.target.hex(),
        "name": first.source.decode(),
        "items": len(chosen.items),
        "to": (first.target if is_single else parent_of(first.target)).decode(),
        "created": record.created_ms,
        "state": record.state,
        "phase": record.phase,
        "waiting": run and run.waiting and run.waiting.message,
        "stop": record.stop,
        "message": record.message,
        "files": record.done.files,
        "bytes": record.done.size,
        "totalFiles": max(record.total.files, record.done.files),
        "totalBytes": max(record.total.size, record.done.size),
        "wasInterrupted": record.was_interrupted,
        "access": _access_json(ctx, record),
        "leftBehind": _left_json(ctx, record.left_behind),
        "rest": _rest(record) if record.owner == ctx.account_id else None,
    }


def _rest(record: Record) -> dict[str, Any] | None:
    """Return the request that continues a move that has stopped."""
    request, chosen = record.request, record.request.chosen
    if record.is_active or not (items := [chosen.items[number] for number in record.left]):
        return None
    (source, target), options = items[0], {"replace": request.replace, "skip": request.skip}
    fields: dict[str, Any] = options | {"kind": request.kind, "bucket": request.target.hex()}
    if request.replace:  # "Continue" does not ask again.
        fields["confirmed"] = [record.created_ms, record.created_clock]
    if chosen.is_contents:
        excluded = sorted(map(bytes.decode, chosen.excluded))
        everything = {"folder": source.decode(), "search": chosen.search, "except": excluded}
        return fields | {"everything": everything, "to": target.decode()}
    to = parent_of(target)
    name = target[len(to) :].removesuffix(b"/").decode() if len(items) == 1 else None
    if len(items) > 1 and Selection.of_keys((e.source for e in items), to).items != tuple(items):
        return None  # A request can't give several items new names.
    keys = [item.source.decode() for item in items]
    return fields | {"keys": keys, "to": to.decode(), "name": name or None}


def _visible(ctx: RequestContext, jobs: FolderJobs) -> list[Record]:
    return jobs.records(ctx.account_id if ctx.is_member else None)


async def _requested_job(ctx: RequestContext) -> tuple[FolderJobs, Record]:
    jobs = await folder_jobs(ctx)
    for record in _visible(ctx, jobs):
        if record.id == ctx.path_params["job"]:
            return jobs, record
    raise AdminError("NoSuchKey", ctx.t("folders.stop_unknown"))


async def list_jobs(ctx: RequestContext) -> web.StreamResponse:
    jobs = await folder_jobs(ctx)
    return as_json([_job_json(ctx, jobs, each) for each in _visible(ctx, jobs)])


async def show(ctx: RequestContext) -> web.StreamResponse:
    jobs, record = await _requested_job(ctx)
    if "wait" in ctx.request.query:
        await jobs.wait(record, WAIT_SECONDS)
    return as_json(_job_json(ctx, jobs, record))


async def cancel(ctx: RequestContext) -> web.StreamResponse:
    jobs, record = await _requested_job(ctx)
    ctx.audited |= {name: each for name, each in record.audited.items() if name != "variant"}
    await jobs.cancel(record)
    return as_json({})


async def dismiss(ctx: RequestContext) -> web.StreamResponse:
    ctx.is_audited = False
    jobs, record = await _requested_job(ctx)
    await jobs.dismiss(record)
    return as_json({})


_MEMBER: Final = AccessLevel.MEMBER
ROUTES: Final = (
    Route("POST", "/api/objects/{bucket}/jobs", object_handler(start), _MEMBER),
    Route("POST", "/api/objects/{bucket}/jobs/preview", object_handler(preview), _MEMBER),
    Route("GET", "/api/jobs", list_jobs, _MEMBER),
    Route("GET", "/api/jobs/{job}", show, _MEMBER),
    Route("POST", "/api/jobs/{job}/cancel", cancel, _MEMBER),
    Route("DELETE", "/api/jobs/{job}", dismiss, _MEMBER),
)
