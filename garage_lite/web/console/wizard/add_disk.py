"""The page that adds a data disk to a running appliance. It offers disks as the wizard does."""

from __future__ import annotations

import re
from collections.abc import Callable
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.disks import DiskState
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.handlers.unused_disks import disk_advice
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import DataLocation
from garage_lite.web.console.state.page import (
    button,
    disk_error_text,
    document,
    not_saved_text,
    notice,
)
from garage_lite.web.console.wizard import disks, storage

_MOUNTED_DISK: Final = re.compile(rf".*/disk-[0-9a-f]{{8}}/{disks.FOLDER}")


async def _leftover_disks(ctx: RequestContext) -> dict[str, DataLocation]:
    """Return, by path, the data disks of an earlier node of this machine. They stay mounted for
    their set-aside data, so the privileged service does not offer them."""
    used = await ctx.machine.settings.data_directories()
    return {
        place.path: place
        for place in await ctx.machine.locations()
        if _MOUNTED_DISK.fullmatch(place.path)
        and not place.existing_node
        and not any(path.startswith(f"{place.path}/") for path in used)
    }


def _states(ctx: RequestContext) -> Callable[[str], DiskState]:
    """The node uses an emptied disk again, once it is listed, if it may have lost blocks."""
    admin = ctx.node.admin
    jobs = admin.workers.emptying
    return lambda id: (
        DiskState.WORKING if jobs.may_have_lost_blocks(id) else admin.disks.stored_state(id)
    )


async def add_disk(ctx: RequestContext) -> web.StreamResponse:
    machine, fields = ctx.appliance, await ctx.form()
    choice = fields.get("place", "")
    is_mounted = not choice.startswith(disks.CHOICE)
    if is_mounted and choice not in await _leftover_disks(ctx):
        return await _disks_page(ctx, ctx.t("machine.disk_choose"))
    try:
        path = choice if is_mounted else await disks.prepare_disk(ctx, choice, fields)
    except Refused as refused:
        is_backup = refused.code == disks.HOLDS_BACKUP
        return await _disks_page(ctx, disk_error_text(ctx, refused), choice, is_backup)
    if problem := (await machine.probe(path)).problem:
        return await _disks_page(ctx, storage.problem_text(ctx, problem, path))
    try:
        await machine.settings.add_data_directory(path, _states(ctx))
    except (GarageLiteError, OSError) as error:
        return await _disks_page(ctx, not_saved_text(ctx, error))
    state = "begun" if machine.settings.restart() else "needed"
    body = (
        f"{notice(ctx.t(f'machine.restart_{state}'))}<p>{escape(ctx.t('machine.disk_next'))}</p>"
        f'<p><a class="button primary" href="/#/nodes">{escape(ctx.t("shell.nodes"))}</a></p>'
    )
    return document(ctx, ctx.t("machine.disk_added"), body, back="/")


async def _disks_page(
    ctx: RequestContext, wrong: str = "", picked: str = "", holds_backup: bool = False
) -> web.Response:
    t = ctx.t
    tiles = "".join(
        disks.tile(ctx, disk, disks.CHOICE + disk.id == picked, holds_backup)
        for disk in disks.usable_disks(disks.with_erasing(await disks.list_disks(ctx) or []))
    )
    if ctx.console.machine is not None:
        for path, place in (await _leftover_disks(ctx)).items():
            tiles += storage.tile(ctx, place, path == picked, None)
    form = (
        '<form class="card stack wide" method="post" action="/disks"><fieldset class="stack">'
        f"<legend>{escape(t('machine.disk_choose'))}</legend>{tiles}</fieldset>"
        f"{disks.erase_password(ctx)}{button(t('machine.disk_add'))}</form>"
    )
    body = (
        f"<p>{escape(t('machine.disk_intro'))}</p>{notice(wrong, 'bad') if wrong else ''}"
        f"{await disk_advice(ctx)}"
        f"{form if tiles else notice(t('machine.disk_none'))}"
        f'<p><a href="/#/settings/disks">{escape(t("machine.back"))}</a></p>'
    )
    return document(ctx, t("machine.disk_title"), body, status=400 if wrong else 200, back="/disks")


ROUTES: Final = (Route("GET", "/disks", _disks_page), Route("POST", "/disks", add_disk, form=True))
