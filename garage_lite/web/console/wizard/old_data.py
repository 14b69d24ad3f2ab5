"""Shows the data that "Set up again" has set aside, and deletes it on request.

The page is rendered by the server, because the wizard needs it while no node runs.

GET /api/box/old-data    {"nodes": [{"name", "atMs", "size", "paths"}], "isDeleting"}
"""

from __future__ import annotations

from collections.abc import Mapping
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.limits import GIB
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.console.state.page import (
    button,
    document,
    notice,
    see_other,
    text_with_time,
)
from garage_lite.web.console.wizard.offline_jobs import password_field, password_problem
from garage_lite.web.i18n import size_text
lazy from garage_lite.web.console.state.old_data import OldData, OldFolder, OldNode

PAGE: Final = "/maintenance/old-data"
_REFRESH_SECONDS: Final = 2
_SHORT_BYTES: Final = 2 * GIB
"""With less free space, the wizard refuses a disk."""
_PATH_FIELD: Final = "path-"


def _old_data(ctx: RequestContext) -> OldData:
    """Raises AdminError if this is no appliance."""
    if ctx.console.machine is None:
        raise AdminError("InvalidRequest", ctx.t("box.refused_absent"))
    return ctx.console.machine.old_data


def offer(ctx: RequestContext) -> str:
    """Return the markup for a page of the wizard on which the owner chooses a disk, or ""."""
    nodes = ctx.machine.old_data.nodes
    if not nodes:
        return ""
    is_short = any(_takes_needed_room(folder) for node in nodes for folder in node.folders)
    text = notice(ctx.t("old_data.short"), "warn") if is_short else ""
    return (
        f'<section class="card stack"><h2>{escape(ctx.t("old_data.title"))}</h2>{text}'
        f"{''.join(_summary(ctx, node) for node in nodes)}"
        f'<p><a class="button" href="{PAGE}">{escape(ctx.t("old_data.review"))}</a></p></section>'
    )


def _takes_needed_room(folder: OldFolder) -> bool:
    """Return whether the disk is too full for a node, or for a new copy of the folder's data."""
    return folder.free_bytes < max(folder.size or 0, _SHORT_BYTES)


def _summary(ctx: RequestContext, node: OldNode) -> str:
    lines = "".join(
        f'<p><span class="mono small-text">{escape(folder.path)}</span>'
        f' <span class="soft">({escape(_size(ctx, folder))})</span></p>'
        for folder in node.folders
    )
    size = size_text(ctx.language, node.size)
    heading = text_with_time(ctx, "old_data.summary", node.at_ms, size=size)
    return f'<div class="stack tight"><p><strong>{heading}</strong></p>{lines}</div>'


def _size(ctx: RequestContext, folder: OldFolder) -> str:
    if folder.size is None:
        return ctx.t("old_data.no_size")
    return size_text(ctx.language, folder.size)


async def show(ctx: RequestContext, wrong: str = "") -> web.Response:
    old, t = _old_data(ctx), ctx.t
    nodes = await old.refresh()
    is_deleting = old.is_deleting
    body = notice(wrong, "bad") if wrong else ""
    if is_deleting:
        label = escape(t("old_data.deleting"))
        body += (
            f'<section class="card stack"><h2>{label}</h2>'
            f'<progress class="bar" max="100" aria-label="{label}"></progress></section>'
            f"<p>{escape(t('old_data.deleting_hint'))}</p>"
        )
    elif nodes:
        body += notice(t("old_data.failed", why=old.failure), "bad") if old.failure else ""
        body += f"<p>{escape(t('old_data.intro'))}</p>"
        body += "".join(_form(ctx, node) for node in nodes)
    else:
        body += notice(t("old_data.none"), "good")
    label = escape(t("old_data.to_setup" if ctx.progress.page() != "/" else "job.back"))
    look = "" if nodes else ' class="button primary"'
    body += f'<p><a{look} href="/">{label}</a></p>'
    response = document(ctx, t("old_data.title"), body, status=400 if wrong else 200, back=PAGE)
    if is_deleting and not wrong:
        response.headers["Refresh"] = str(_REFRESH_SECONDS)
    return response


def _form(ctx: RequestContext, node: OldNode) -> str:
    """The form names what it shows, so that nothing is deleted that has appeared since."""
    t = ctx.t
    shown = {"name": node.name, "at": str(node.at_ms)}
    for number, folder in enumerate(node.folders):
        shown[f"{_PATH_FIELD}{number}"] = folder.path
    hidden = "".join(
        f'<input type="hidden" name="{name}" value="{escape(value)}">'
        for name, value in shown.items()
    )
    notices = notice(t("old_data.partly"), "warn") if node.is_partly_deleted else ""
    if node.absent:
        notices += notice(t("old_data.absent", paths=", ".join(node.absent)))
    return (
        f'<form class="card stack wide" method="post" action="{PAGE}">'
        f"{_summary(ctx, node)}{notices}<p>{escape(t('old_data.final'))}</p>"
        f"{password_field(ctx, f'password-{node.name}')}{hidden}"
        f"{button(t('old_data.delete'), 'danger')}</form>"
    )


async def delete(ctx: RequestContext) -> web.StreamResponse:
    old, fields = _old_data(ctx), await ctx.form()
    if wrong := await password_problem(ctx, fields):
        return await show(ctx, wrong)
    paths = [value for name, value in fields.items() if name.startswith(_PATH_FIELD)]
    try:
        await old.delete(fields.get("name", ""), _shown_time(fields), paths)
    except GarageLiteError as error:
        return await show(ctx, ctx.message(error.message))
    except OSError as error:
        return await show(ctx, ctx.t("old_data.failed", why=str(error)))
    return see_other(PAGE)


def _shown_time(fields: Mapping[str, str]) -> int:
    """Return the form's time, or one that no folder has."""
    try:
        return int(fields.get("at", ""))
    except ValueError:
        return -1


async def show_state(ctx: RequestContext) -> web.StreamResponse:
    """This reads only memory, so the page that polls it wakes no disk."""
    old = None if ctx.console.machine is None else ctx.console.machine.old_data
    nodes = [
        {
            "name": node.name,
            "atMs": node.at_ms,
            "size": node.size,
            "paths": [folder.path for folder in node.folders],
        }
        for node in (old and old.nodes) or ()
    ]
    return as_json({"nodes": nodes, "isDeleting": old is not None and old.is_deleting})


ROUTES: Final = (
    Route("GET", PAGE, show),
    Route("POST", PAGE, delete, form=True),
    Route("GET", "/api/box/old-data", show_state),
)
