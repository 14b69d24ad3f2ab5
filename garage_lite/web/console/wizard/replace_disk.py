"""The pages that replace or remove an appliance's disk, and the job's state for the disk screen.

    GET  /maintenance/move?disk=PATH      replace a disk, by default that of the metadata
    GET  /maintenance/remove?disk=PATH
    GET  /maintenance/retry               repeat a job that could not read all of the metadata
    GET  /maintenance/back                go back to the old metadata, if the new disk is lost
    GET  /api/box/disk-job                an appliance's latest job and data directories, or null

The server renders the pages, because they must also work while the node does not run.
"""

from __future__ import annotations

from collections.abc import Mapping
from html import escape
from typing import Final
from urllib.parse import urlencode

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.console.state.page import (
    button,
    checkbox,
    disk_error_text,
    document,
    notice,
    see_other,
)
from garage_lite.web.console.wizard import disks, storage
from garage_lite.web.console.wizard.offline_jobs import (
    PAGE,
    password_field,
    password_problem,
    set_up_machine,
    show_job,
)
lazy from garage_lite.web.console.state.disk_job import DiskJob, DiskPlan, DiskStep, DoubtfulTarget

SCREEN: Final = "/#/settings/disks"
_GONE: Final = "gone"
_FORCE: Final = "force"
_ERRORS: Final = (GarageLiteError, OSError)


def _why(ctx: RequestContext, error: Exception) -> str:
    return ctx.message(error.message if isinstance(error, GarageLiteError) else str(error))


def _page(ctx: RequestContext, kind: str, body: str, *, is_refused: bool) -> web.Response:
    """`kind` is the last part of the page's address."""
    back = SCREEN if ctx.console.node is not None else "/"
    body += f'<p><a href="{back}">{escape(ctx.t("job.back"))}</a></p>'
    status = 400 if is_refused else 200
    return document(ctx, ctx.t(f"replace.{kind}"), body, status=status, back=_address(ctx, kind))


def _address(ctx: RequestContext, kind: str) -> str:
    disk = ctx.request.query.get("disk")
    return f"{PAGE}/{kind}" + (f"?{urlencode({'disk': disk})}" if disk else "")


def _form(
    ctx: RequestContext, kind: str, plan: DiskPlan, wrong: str, inputs: str = ""
) -> web.Response:
    t, is_gone = ctx.t, plan.is_missing
    texts = [] if is_gone else [f"{kind}_intro", "unreadable_intro"]
    texts += ["offline"] if plan.metadata else ["restart"] if kind == "move" else []
    body = f'<p class="mono">{escape(plan.disk)}</p>'
    body += "".join(f"<p>{escape(t(f'replace.{name}'))}</p>" for name in texts)
    if is_gone:
        body += notice(t("replace.gone_intro"), "warn")
        inputs += checkbox(_GONE, t("replace.gone_confirm"))
    body += (
        f'{notice(wrong, "bad") if wrong else ""}<form class="card stack wide" method="post"'
        f' action="{escape(_address(ctx, kind))}">{inputs}{password_field(ctx)}'
        f"{button(t(f'replace.{kind}_start'))}</form>"
    )
    return _page(ctx, kind, body, is_refused=bool(wrong))


async def show_replace(
    ctx: RequestContext, wrong: str = "", picked: str = "", confirm: str = ""
) -> web.StreamResponse:
    """`confirm` names the refusal that the owner may overrule, if any."""
    machine = set_up_machine(ctx)
    try:
        plan = await machine.disk_jobs.describe(ctx.request.query.get("disk", ""))
    except _ERRORS as error:
        return _page(ctx, "move", notice(_why(ctx, error), "bad"), is_refused=True)
    places = [
        each
        for each in await machine.locations()
        if not each.existing_node
        and not plan.data.startswith(f"{each.path}/")
        and not f"{each.path}/".startswith(f"{plan.disk}/")
    ]
    found = disks.with_erasing(await disks.list_disks(ctx) or [])
    holds_backup = confirm == disks.HOLDS_BACKUP
    choices = storage.place_choices(ctx, places, found, picked, holds_backup=holds_backup)
    if confirm == _FORCE:
        choices += checkbox(_FORCE, ctx.t("replace.force"), picked)
    return _form(ctx, "move", plan, wrong, choices)


async def replace(ctx: RequestContext) -> web.StreamResponse:
    jobs, fields = set_up_machine(ctx).disk_jobs, await ctx.form()
    old, path = ctx.request.query.get("disk", ""), storage.chosen_place(fields)
    try:
        plan = await jobs.describe(old)
        if wrong := await password_problem(ctx, fields):
            return await show_replace(ctx, wrong, path)
        await jobs.check_old_disk(plan, is_gone=bool(fields.get(_GONE)))
        if path.startswith(disks.CHOICE):
            path = await disks.prepare_disk(ctx, path, fields)
        if not storage.is_folder(path):
            return await show_replace(ctx, ctx.t("storage.no_path"), path)
        ctx.audited["folder"] = path
        await jobs.create_folder(path)
        return await _begin(ctx, await jobs.plan(old, path), fields, fields.get(_FORCE) == path)
    except Refused as refused:
        return await show_replace(ctx, disk_error_text(ctx, refused), path, refused.code)
    except DoubtfulTarget as error:
        return await show_replace(ctx, _why(ctx, error), path, _FORCE)
    except _ERRORS as error:
        return await show_replace(ctx, _why(ctx, error), path)


async def remove(ctx: RequestContext) -> web.StreamResponse:
    machine, wrong, inputs = set_up_machine(ctx), "", ""
    try:
        plan = await machine.disk_jobs.plan(ctx.request.query.get("disk", ""))
    except _ERRORS as error:
        return _page(ctx, "remove", notice(_why(ctx, error), "bad"), is_refused=True)
    if ctx.request.method == "POST":
        fields, ctx.audited["folder"] = await ctx.form(), plan.disk
        try:
            if not (wrong := await password_problem(ctx, fields)):
                return await _begin(ctx, plan, fields, bool(fields.get(_FORCE)))
        except DoubtfulTarget as error:
            wrong, inputs = _why(ctx, error), checkbox(_FORCE, ctx.t("replace.force"))
        except _ERRORS as error:
            wrong = _why(ctx, error)
    return _form(ctx, "remove", plan, wrong, inputs)


async def retry(ctx: RequestContext) -> web.StreamResponse:
    jobs, t, wrong = set_up_machine(ctx).disk_jobs, ctx.t, ""
    if (job := jobs.job) is None or not job.needs_consent:
        return see_other("/")
    if ctx.request.method == "POST":
        fields, ctx.audited["folder"] = await ctx.form(), job.plan.disk
        old, new = job.plan.data, job.plan.target
        if not old:
            old, new = job.plan.metadata, job.plan.new_metadata.rpartition("/")[0]
        try:
            if not (wrong := await password_problem(ctx, fields)):
                plan, accepts = await jobs.plan(old, new), bool(fields.get("accept"))
                is_gone = job.is_gone and plan.is_missing
                again = await jobs.request(plan, is_gone=is_gone, accepts_loss=accepts, force=True)
                return _progress(ctx, again)
        except _ERRORS as error:
            wrong = _why(ctx, error)
    accept = escape(t("replace.accept_loss"))
    buttons = (
        f"{button(t('setup.retry'))}<p>{escape(t('replace.accept_hint'))}</p>"
        f'<button class="button danger" name="accept" value="yes">{accept}</button>'
    )
    return _confirmation(ctx, "retry", ctx.message(job.failure), wrong, buttons)


async def go_back(ctx: RequestContext) -> web.StreamResponse:
    jobs, wrong = set_up_machine(ctx).disk_jobs, ""
    if (job := jobs.job) is None or job.rollback is None:
        return see_other("/")
    warning = ctx.t("replace.back_warning", path=job.rollback.metadata)
    if ctx.request.method == "POST":
        fields, ctx.audited["folder"] = await ctx.form(), job.plan.disk
        try:
            if not (wrong := await password_problem(ctx, fields)):
                await jobs.go_back()
                return see_other(PAGE)
        except _ERRORS as error:
            wrong = _why(ctx, error)
    return _confirmation(ctx, "back", warning, wrong, button(ctx.t("replace.back"), "danger"))


def _confirmation(
    ctx: RequestContext, kind: str, warning: str, wrong: str, buttons: str
) -> web.Response:
    body = (
        f"{notice(warning, 'warn')}{notice(wrong, 'bad') if wrong else ''}"
        f'<form class="card stack wide" method="post" action="{PAGE}/{kind}">'
        f"{password_field(ctx)}{buttons}</form>"
    )
    return _page(ctx, kind, body, is_refused=bool(wrong))


async def _begin(
    ctx: RequestContext, plan: DiskPlan, fields: Mapping[str, str], force: bool = False
) -> web.Response:
    job = await ctx.machine.disk_jobs.request(plan, is_gone=bool(fields.get(_GONE)), force=force)
    return _progress(ctx, job) if job.step is DiskStep.PREPARE else see_other(SCREEN)


def _progress(ctx: RequestContext, job: DiskJob) -> web.Response:
    t, value, cancel = ctx.t, "", ""
    if job.step is not DiskStep.PREPARE:
        label = t("replace.starting")
    elif job.awaited:
        label = t("replace.awaited", path=job.awaited)
    elif job.percent is None:
        label = t("replace.stopping")
    else:
        label, value = t("replace.copying_metadata"), f' value="{job.percent}"'
    if job.step is DiskStep.PREPARE and not job.is_canceled:
        cancel = f'<form method="post" action="{PAGE}/cancel">{button(t("cancel"), "")}</form>'
    body = (
        f'<p class="mono">{escape(job.plan.disk)}</p>'
        f'<section class="card stack"><h2>{escape(label)}</h2>'
        f'<progress class="bar" max="100"{value} aria-label="{escape(label)}"></progress></section>'
        f"<p>{escape(t('job.wait'))}</p>{cancel}"
    )
    title = t("replace.move" if job.plan.target else "replace.remove")
    return document(ctx, title, body, scripts=("maintenance.js",), back=PAGE)


async def show_maintenance(ctx: RequestContext) -> web.StreamResponse:
    machine = ctx.console.machine
    if machine is None or (job := machine.disk_jobs.job) is None:
        return await show_job(ctx)
    if machine.jobs.job is not None and not machine.jobs.job.is_seen:
        return await show_job(ctx)
    is_starting = ctx.console.node is None and not machine.failure
    if machine.disk_jobs.uses_files or (is_starting and not job.is_seen):
        return _progress(ctx, job)
    return see_other("/" if machine.failure else SCREEN)


async def cancel(ctx: RequestContext) -> web.StreamResponse:
    if ctx.console.machine is not None:
        await ctx.console.machine.disk_jobs.cancel()
    return see_other(PAGE)


async def show_state(ctx: RequestContext) -> web.StreamResponse:
    if (machine := ctx.console.machine) is None:
        return as_json(None)
    job = machine.disk_jobs.job
    shown = None if job is None or job.is_seen else job.as_json()
    return as_json({"job": shown, "directories": await machine.settings.data_directories()})


async def cancel_by_script(ctx: RequestContext) -> web.StreamResponse:
    await set_up_machine(ctx).disk_jobs.cancel()
    return as_json({})


async def dismiss(ctx: RequestContext) -> web.StreamResponse:
    await ctx.appliance.disk_jobs.dismiss()
    return as_json({})


ROUTES: Final = (
    Route("GET", PAGE, show_maintenance),
    Route("GET", f"{PAGE}/move", show_replace),
    Route("POST", f"{PAGE}/move", replace, form=True),
    Route("GET", f"{PAGE}/remove", remove),
    Route("POST", f"{PAGE}/remove", remove, form=True),
    Route("GET", f"{PAGE}/retry", retry),
    Route("POST", f"{PAGE}/retry", retry, form=True),
    Route("GET", f"{PAGE}/back", go_back),
    Route("POST", f"{PAGE}/back", go_back, form=True),
    Route("POST", f"{PAGE}/cancel", cancel, form=True),
    Route("GET", "/api/box/disk-job", show_state),
    Route("POST", "/api/box/disk-job/cancel", cancel_by_script),
    Route("DELETE", "/api/box/disk-job", dismiss),
)
