"""Downloads a folder or a selection as one streamed zip archive."""

from __future__ import annotations

import json
from contextlib import suppress
from typing import Any, Final
from zoneinfo import ZoneInfo

from aiohttp import web

from garage_lite.core.store.files.service import Files
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.objects.download import SANDBOX
from garage_lite.web.console.objects.jobs import contents_from
from garage_lite.web.console.objects.request import (
    folder_from,
    key_from,
    object_handler,
    requested_files,
    send_all,
)
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.s3.protocol.delivery import attachment
lazy from garage_lite.web.s3.archive.selection import Selection, fits, zipped


async def _selection(ctx: RequestContext, fields: dict[str, Any]) -> tuple[Files, Selection]:
    """Return the `names` in the folder `key`, or `everything` in it as a job takes that, or else
    the whole folder. Raises AdminError if the archive would have too many files."""
    files, folder = await requested_files(ctx), ctx.request.query.get("key", "")
    bucket, names = files.bucket, fields.get("names")
    if names is not None and not (isinstance(names, list) and names):
        raise bad_request("`names` must be a list of files and folders")
    aliases = [name for name, _ in bucket.aliases.items()]
    selection = Selection(
        folder_from(folder),
        [key_from(name) for name in names] if isinstance(names, list) else [b""],
        folder.rstrip("/").rpartition("/")[2] or (aliases or [bucket.id.hex()[:16]])[0],
    )
    if (everything := fields.get("everything")) is not None:
        contents = contents_from(ctx, everything)
        if names or contents.items[0].source != selection.folder:
            raise bad_request(ctx.t("folders.invalid", field="everything"))
        selection = selection._replace(only=contents.item_of)
    else:
        for name in selection.names:
            files.require_walk(selection.folder + name)
    if not await fits(files, selection):
        raise AdminError("InvalidRequest", ctx.t("files.too_many_for_zip"))
    return files, selection


async def _send(ctx: RequestContext, files: Files, selection: Selection) -> web.StreamResponse:
    with suppress(KeyError, ValueError, OSError):  # Without a known zone, the node's own is used.
        selection = selection._replace(zone=ZoneInfo(ctx.request.query["zone"]))
    response = ctx.stream()
    response.headers["Content-Security-Policy"] = SANDBOX
    response.headers["Content-Type"] = "application/zip"
    response.headers["Content-Disposition"] = attachment(f"{selection.title}.zip")
    report_name = f"{ctx.t('files.missing_name')}.txt"
    return await send_all(ctx, response, zipped(files, selection, report_name))


async def get_folder(ctx: RequestContext) -> web.StreamResponse:
    """Send all objects below the folder `key`. Without `key`, send the whole bucket."""
    return await _send(ctx, *await _selection(ctx, {}))


async def get_selection(ctx: RequestContext) -> web.StreamResponse:
    """Send the files and folders in the form field `names`, a JSON list relative to the folder
    `key`, or those in the field `everything`. This is a form because a selection does not fit into
    a URL."""
    form = await ctx.form()
    field = "everything" if "everything" in form else "names"
    try:
        fields = {field: json.loads(form.get(field, ""))}
    except (ValueError, RecursionError) as error:
        raise bad_request("`names` must be a list in JSON") from error
    return await _send(ctx, *await _selection(ctx, fields))


async def check_archive(ctx: RequestContext) -> web.StreamResponse:
    """Fail as the download of the same fields would. A page cannot see why a download failed."""
    await _selection(ctx, await ctx.json())
    return as_json(None)


ROUTES: Final = (
    Route("GET", "/api/objects/{bucket}/zip", object_handler(get_folder), AccessLevel.MEMBER),
    Route(
        "POST",
        "/api/objects/{bucket}/zip",
        object_handler(get_selection),
        AccessLevel.MEMBER,
        form=True,
    ),
    Route(
        "POST", "/api/objects/{bucket}/zip/check", object_handler(check_archive), AccessLevel.MEMBER
    ),
)
