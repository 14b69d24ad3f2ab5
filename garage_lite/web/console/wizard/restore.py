"""The other pages of a restore: choose where the data goes, follow the progress, see the result.

The progress page reloads itself through a Refresh header, so it needs no script.
"""

from __future__ import annotations

from dataclasses import replace
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.health.backups import FRIEND_PREFIX, Progress, rounded_time
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import DataLocation, FoundBackup, RestorePlan
from garage_lite.web.console.state.page import (
    button,
    checkbox,
    disk_error_text,
    document,
    notice,
    see_other,
)
from garage_lite.web.console.state.wizard_state import (
    PROGRESS_PAGE,
    RESTORE_PAGE,
    WizardState,
)
from garage_lite.web.console.wizard import disks, old_data, storage
from garage_lite.web.console.wizard.backup_opening import (
    CHOICE_PAGE,
    GENERATION_PAGE,
    access_to,
    choice_page,
    chosen_backup,
    name_friend,
    summary,
)
from garage_lite.web.console.wizard.steps import step
from garage_lite.web.i18n import size_text

REFRESH_SECONDS: Final = 2


def as_target(place: DataLocation, backup: FoundBackup) -> DataLocation:
    """Return a location with the problem, if any, that it has as the target of a restore."""
    problem = place.problem
    if problem == "restoring":  # The restore reuses what its earlier attempt has written.
        problem = ""
    elif place.existing_node:
        problem = "has_node"
    elif not problem and place.free_bytes < backup.size:
        problem = "small"
    return replace(place, problem=problem, existing_node="")


@step("storage")
async def show(ctx: RequestContext) -> web.StreamResponse:
    backup, failure = chosen_backup(ctx.progress), ctx.machine.restorer.failure
    if backup is None or access_to(ctx, backup) is None:
        return see_other(CHOICE_PAGE)
    wrong = ""
    if failure is not None:
        why = ctx.t("restore.disk_gone") if failure.is_disk_gone else failure.message
        wrong = name_friend(ctx, ctx.t("restore.failed", why=why))
    elif ctx.progress.drafts.get("started"):
        wrong = ctx.t("restore.interrupted")
    elif ctx.progress.drafts.get("stopped"):
        wrong = ctx.t("restore.stopped")
    return await _form(ctx, backup, wrong, ctx.progress.drafts.get("into", ""), 200)


@step("storage")
async def start(ctx: RequestContext) -> web.StreamResponse:
    backup, fields = chosen_backup(ctx.progress), await ctx.form()
    if backup is None or (access := access_to(ctx, backup)) is None:
        return see_other(CHOICE_PAGE)
    path, trial = storage.chosen_place(fields), fields.get("trial", "")
    await ctx.progress.save_drafts(trial=trial)  # The form must keep it if it is shown again.
    try:
        if path.startswith(disks.CHOICE):
            await _check_disk(ctx, backup, path)
            path = await disks.prepare_disk(ctx, path, fields)
    except Refused as refused:
        wrong = disk_error_text(ctx, refused)
        is_backup = refused.code == disks.HOLDS_BACKUP
        return await _form(ctx, backup, wrong, path, holds_backup=is_backup)
    if not storage.is_folder(path):
        return await _form(ctx, backup, ctx.t("storage.no_path"), path)
    problem = as_target(await ctx.machine.probe(path), backup).problem
    if problem:
        wrong = storage.problem_text(ctx, problem, path)
        return await _form(ctx, backup, wrong, path)
    keep = "yes" if backup.members else fields.get("keep_password", "")
    await ctx.progress.save_drafts(into=path, started="yes", keep_password=keep, incomplete="")
    ctx.machine.restorer.start(RestorePlan(backup, path, "partial" in fields, access, bool(trial)))
    return see_other(PROGRESS_PAGE)


async def _check_disk(ctx: RequestContext, backup: FoundBackup, choice: str) -> None:
    """Raise Refused before a whole disk is erased, if the restore could not use it."""
    found = await disks.list_disks(ctx) or []
    for disk in (*found, *disks.usable_disks(found)):
        if disks.CHOICE + disk.id != choice:
            continue
        if disk.name in await _backup_disks(ctx, backup):
            raise Refused("backup_source")
        if disk.size < backup.size:
            raise Refused("small")


async def _backup_disks(ctx: RequestContext, backup: FoundBackup) -> set[str]:
    """Return the present name of the disk with the backup; it can change when it is plugged in."""
    if not backup.volume or ctx.console.privileged is None:
        return {backup.disk} - {""}
    try:
        volumes = await ctx.console.privileged.volumes()
    except Refused:
        return {backup.disk}
    return {volume.disk for volume in volumes if volume.id == backup.volume}


async def _form(
    ctx: RequestContext,
    backup: FoundBackup,
    wrong: str,
    picked: str,
    status: int = 400,
    *,
    holds_backup: bool = False,
) -> web.Response:
    t, failure, source = ctx.t, ctx.machine.restorer.failure, await _backup_disks(ctx, backup)
    places = [
        replace(place, problem="backup_source")
        if place.device in source and place.kind != "system"
        else as_target(place, backup)
        for place in await ctx.machine.locations()
    ]
    listed = await disks.list_disks(ctx)
    found = [d._replace(state=disks.KEPT) if d.state == "ours" else d for d in listed or []]
    found = [d._replace(state="in_use") if d.name in source else d for d in found]
    picked = picked or storage.default_place(places, None if listed is None else found)
    options, hint = "", t("restore.hint")
    if not backup.members:
        is_kept = backup.is_compromised or bool(ctx.progress.drafts.get("keep_password"))
        options = checkbox("keep_password", t("restore.keep_password"), checked=is_kept)
        hint += f" {t('restore.password_hint')}"
    if not backup.is_complete or (failure is not None and failure.is_partial_possible):
        options += checkbox("partial", t("restore.partial"))
    options += checkbox("trial", t("restore.trial"), checked=bool(ctx.progress.drafts.get("trial")))
    opened = ctx.console.opened_backup
    back = GENERATION_PAGE if opened and len(opened.generations) > 1 else choice_page(ctx)
    body = (
        f"{notice(wrong, 'bad') if wrong else ''}"
        f'<section class="card">{summary(ctx, backup)}</section>'
        f"{notice(t('restore.cluster'), 'warn') if backup.members else ''}"
        f"{old_data.offer(ctx)}"
        f'<form class="card stack wide" method="post" action="{RESTORE_PAGE}">'
        f"{storage.place_choices(ctx, places, found, picked, holds_backup=holds_backup)}"
        f"{disks.erase_password(ctx)}"
        f'<div class="stack">{options}<p class="hint">{escape(hint)}</p></div>'
        f"{button(t('restore.start'))}</form>"
        f'<p><a href="{back}">{escape(t("setup.back"))}</a></p>'
    )
    return document(ctx, t("restore.where"), body, status=status, back=RESTORE_PAGE)


async def follow(ctx: RequestContext) -> web.StreamResponse:
    """Show the progress, and then the result."""
    wizard, machine, t = ctx.console.progress, ctx.console.machine, ctx.t
    if wizard is None or machine is None:
        return see_other("/")
    if machine.restorer.progress is not None:
        return _progress_page(ctx, machine.restorer.progress)
    backup = chosen_backup(wizard)
    if backup is None or machine.failure or wizard.state is not WizardState.DONE:
        return see_other("/")
    ctx.console.opened_backup = None
    is_incomplete = bool(wizard.drafts.get("incomplete"))
    password = "old" if wizard.drafts.get("old_password") else "new"
    then = t("restore.next_cluster" if backup.members else "restore.next")
    if wizard.drafts.get("trial"):
        then = f"{t('restore.trial_on')} {t('restore.trial_next')}"
    body = (
        (notice(t("restore.incomplete"), "warn") if is_incomplete else "")
        + (notice(t("friends.compromised"), "warn") if backup.is_compromised else "")
        + f'<section class="card">{summary(ctx, backup)}</section>'
        f"<p>{escape(t('restore.done_text'))} {escape(t(f'restore.password_{password}'))}</p>"
        f"{_destinations(ctx)}<p>{escape(then)}</p>"
        f'<p><a class="button primary" href="/">{escape(t("done.console"))}</a></p>'
    )
    return document(ctx, t("restore.done"), body, back=PROGRESS_PAGE)


def _destinations(ctx: RequestContext) -> str:
    """Return the markup that lists where the restored node makes its backups."""
    t, node, items = ctx.t, ctx.console.node, ""
    if node is None or node.admin.services.backups is None:
        return ""
    for each in node.admin.services.backups.record.destinations:
        key = "backup.in_disk_or_folder" if each.is_folder else "backup.at_server"
        if (name := each.address.removeprefix(FRIEND_PREFIX)) != each.address:
            key = "backup.at_friend"
        items += f"<li>{escape(t(key, name=name))}</li>"
    title = escape(t("restore.destinations" if items else "restore.no_destinations"))
    listed = f'<ul class="stack tight">{items}</ul>' if items else ""
    later = notice(t("restore.later_destinations"), "warn")
    return f'<section class="card stack"><h2>{title}</h2>{listed}{later}</section>'


async def cancel(ctx: RequestContext) -> web.StreamResponse:
    if ctx.console.machine is not None:
        await ctx.console.machine.restorer.cancel()
    return see_other(PROGRESS_PAGE)


def _progress_page(ctx: RequestContext, progress: Progress) -> web.Response:
    t, phase = ctx.t, ctx.t(f"backup.phase_{progress.phase}")
    percent = progress.percent or 0
    size = size_text(ctx.language, progress.size)
    if progress.total_size:
        whole = size_text(ctx.language, max(progress.size, progress.total_size))
        size = t("backup.size_of", size=size, whole=whole)
    amount = t("restore.amount", percent=percent, size=size)
    if progress.seconds_left is not None:
        count, unit = rounded_time(progress.seconds_left)
        amount += " · " + t("backup.time_left", time=t(f"time.{unit}", n=count))
    body = (
        f'<section class="card stack"><h2>{escape(phase)}</h2>'
        f'<progress class="bar" max="100" value="{percent}" aria-label="{escape(phase)}">'
        f"</progress><p>{escape(amount)}</p></section><p>{escape(t('restore.wait'))}</p>"
    )
    if cause := ctx.machine.restorer.waiting_for:
        body = notice(t("restore.waiting", why=cause), "warn") + body
    body += f'<form method="post" action="{PROGRESS_PAGE}">{button(t("restore.stop"), "")}</form>'
    response = document(ctx, t("restore.running"), body, back=PROGRESS_PAGE)
    response.headers["Refresh"] = str(REFRESH_SECONDS)
    return response


ROUTES: Final = (
    Route("GET", RESTORE_PAGE, show),
    Route("POST", RESTORE_PAGE, start, form=True),
    Route("GET", PROGRESS_PAGE, follow),
    Route("POST", PROGRESS_PAGE, cancel, form=True),
)
