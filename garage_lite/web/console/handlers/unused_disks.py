"""Recommends an unused disk for backups, on a box that has none. This wakes no disk.

GET /api/backup/suggestion    {"disk": {"name", "model", "kind", "size"} or null}
"""

from __future__ import annotations

import logging
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.privileged.protocol import HostDisk, Refused
from garage_lite.web.console.state.context import RequestContext, Route, as_json

log = logging.getLogger(__name__)


async def suggested_disk(ctx: RequestContext) -> HostDisk | None:
    """Return the largest unused disk, if the node's files fit on it and have no backup."""
    privileged, admin = ctx.console.privileged, ctx.node.admin
    backups = admin.backups
    if privileged is None or backups is None or backups.refusal or backups.record.destinations:
        return None
    try:
        disks = await privileged.unused_disks()
    except Refused as refused:
        log.warning("The unused disks can't be listed: %s", refused.message)
        return None
    fitting = (disk for disk in disks if disk.size > admin.blocks.files.space.used_bytes)
    return max(fitting, key=lambda disk: disk.size, default=None)


async def backup_page(ctx: RequestContext) -> str:
    """Return the address of the dialog that sets up a backup, on the suggested disk if any."""
    disk = await suggested_disk(ctx)
    return f"/#/settings/backups?disk={disk.name if disk else ''}"


async def backup_advice(ctx: RequestContext) -> str:
    """Return the recommendation as HTML for the page that adds a data disk, or ""."""
    if (disk := await suggested_disk(ctx)) is None:
        return ""
    target = escape(f"/#/settings/backups?disk={disk.name}")
    link = f'<a class="button small" href="{target}">{escape(ctx.t("backup.use_disk"))}</a>'
    return f'<div class="notice warn"><p>{escape(ctx.t("backup.before_adding"))}</p>{link}</div>'


async def show_suggestion(ctx: RequestContext) -> web.StreamResponse:
    disk = await suggested_disk(ctx)
    names = ("name", "model", "kind", "size")
    return as_json({"disk": disk and {name: getattr(disk, name) for name in names}})


ROUTES: Final = (Route("GET", "/api/backup/suggestion", show_suggestion),)
