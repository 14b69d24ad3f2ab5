"""Recommends an unused disk for the files that are on a box's card, or else for its first backup.
This wakes no disk.

GET /api/backup/suggestion    {"disk": {"name", "model", "kind", "size"}, "use", "page"}, where
                              `use` is "files" or "backups"; or {"disk": null}
"""

from __future__ import annotations

import asyncio
import logging
from html import escape
from typing import Any, Final
from urllib.parse import urlencode

from aiohttp import web

from garage_lite.core.disk.fs.mounts import mount_point, storage_of
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.state.context import Console, RequestContext, Route, as_json

log = logging.getLogger(__name__)

_BACKUP_PAGE: Final = "/#/settings/backups?disk="


async def _suggestion(ctx: RequestContext) -> dict[str, Any] | None:
    """Return the largest unused disk and its use, if the node's files fit on it."""
    privileged, admin = ctx.console.privileged, ctx.node.admin
    if privileged is None or ctx.console.machine is None:
        return None
    paths = await ctx.machine.settings.data_directories()
    card, card_bytes = await asyncio.to_thread(directory_on_card, ctx.console, paths)
    backups = admin.services.backups
    lacks_backup = not (backups is None or backups.refusal or backups.record.destinations)
    try:
        disks = await privileged.unused_disks() if card or lacks_backup else []
    except Refused as refused:
        log.warning("The unused disks can't be listed: %s", refused.message)
        return None
    disk = max(disks, key=lambda disk: disk.size, default=None)
    if disk is None or disk.size <= admin.blocks.files.space.used_bytes:
        return None
    found = {"disk": {name: getattr(disk, name) for name in ("name", "model", "kind", "size")}}
    if card and disk.size > card_bytes:
        return {**found, "use": "files", "page": f"/maintenance/move?{urlencode({'disk': card})}"}
    return {**found, "use": "backups", "page": _BACKUP_PAGE + disk.name} if lacks_backup else None


def directory_on_card(console: Console, paths: list[str]) -> tuple[str, int]:
    """Return the one of `paths` that is on a memory card or is the wizard's folder on the system
    disk, or "". Also return the size that another disk must exceed to be a better place."""
    for path in paths:
        is_card = any(name.startswith("mmcblk") for name in storage_of(console.files, path))
        if is_card and console.files.exists(path):  # A missing disk's path leads to the card too.
            return path, 0
        is_own = path.startswith(f"{console.account.directory}/")
        if is_own and mount_point(console.files, path) == "/":
            return path, console.files.total_bytes("/")
    return "", 0


async def backup_page(ctx: RequestContext) -> str:
    """Return the address of the dialog that sets up a backup, on the suggested disk if any."""
    found = await _suggestion(ctx)
    return found["page"] if found and found["use"] == "backups" else _BACKUP_PAGE


async def has_disk_for_backup(ctx: RequestContext) -> bool:
    found = await _suggestion(ctx)
    return found is not None and found["use"] == "backups"


async def disk_advice(ctx: RequestContext) -> str:
    """Return the recommendation as HTML for the page that adds a data disk, or ""."""
    if (found := await _suggestion(ctx)) is None:
        return ""
    text, label = (escape(ctx.t(f"unused.{found['use']}_{part}")) for part in ("first", "action"))
    link = f'<a class="button small" href="{escape(found["page"])}">{label}</a>'
    return f'<div class="notice warn"><p>{text}</p>{link}</div>'


async def show_suggestion(ctx: RequestContext) -> web.StreamResponse:
    return as_json(await _suggestion(ctx) or {"disk": None})


ROUTES: Final = (Route("GET", "/api/backup/suggestion", show_suggestion),)
