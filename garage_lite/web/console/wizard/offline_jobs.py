"""The pages that repair an appliance's files and show the result, or set it up again.

They are rendered by the server, because the node does not run meanwhile.
"""

from __future__ import annotations

from collections.abc import Mapping
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.layout.membership import Membership, MembershipEvent, choices
from garage_lite.core.limits import GIB
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.web.admin.handlers.statistics import stored_totals
from garage_lite.web.admin.protocol.errors import AdminError
from garage_lite.web.console.handlers.credentials import require_password
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import Machine, OfflineJob
from garage_lite.web.console.state.page import (
    button,
    document,
    field,
    not_saved_text,
    notice,
    see_other,
)

PAGE: Final = "/maintenance"
_REFRESH_SECONDS: Final = 2
_GOOD_RESULTS: Final = frozenset({"sound", "repaired"})
_LEAVING_WARNINGS: Final = {
    Membership.RETIRING: "setup.again_retiring",
    Membership.STALLED: "setup.again_stalled",
    Membership.SPLIT: "setup.again_split",
}


def set_up_machine(ctx: RequestContext) -> Machine:
    """Return the appliance, if its node runs or has failed to start. Raises AdminError."""
    machine = ctx.console.machine
    return machine if machine is not None and machine.failure else ctx.appliance


def password_field(ctx: RequestContext, id: str = "") -> str:
    attributes = 'type="password" required autocomplete="current-password"'
    return field("password", ctx.t("settings.password"), attributes, id=id)


async def password_problem(ctx: RequestContext, fields: Mapping[str, str]) -> str:
    try:
        await require_password(ctx, fields.get("password", ""))
    except AdminError as error:
        return ctx.message(error.message)
    return ""


async def _request(ctx: RequestContext, job: OfflineJob) -> web.Response:
    """Have the running node restart for a job. Raises GarageLiteError or OSError."""
    state = "begun" if await ctx.appliance.jobs.request(job) else "needed"
    body = (
        f"{notice(ctx.t(f'job.restart_{state}'))}"
        f'<p><a class="button primary" href="{PAGE}">{escape(ctx.t("job.show"))}</a></p>'
    )
    return document(ctx, ctx.t(f"job.{job.kind}"), body, back=PAGE)


async def show_repair(ctx: RequestContext, wrong: str = "") -> web.StreamResponse:
    set_up_machine(ctx)
    t, texts, page = ctx.t, ("repair_intro", "repair_loss", "offline"), f"{PAGE}/repair"
    body = (
        "".join(f"<p>{escape(t(f'job.{name}'))}</p>" for name in texts)
        + (notice(wrong, "bad") if wrong else "")
        + f'<form class="card stack wide" method="post" action="{page}">'
        f"{password_field(ctx)}{button(t('job.repair_start'))}</form>"
        f'<p><a href="/">{escape(t("job.back"))}</a></p>'
    )
    return document(ctx, t("job.repair"), body, status=400 if wrong else 200, back=page)


async def repair(ctx: RequestContext) -> web.StreamResponse:
    machine = set_up_machine(ctx)
    if wrong := await password_problem(ctx, await ctx.form()):
        return await show_repair(ctx, wrong)
    if ctx.console.node is None:
        machine.jobs.start(OfflineJob("repair"))
        return see_other(PAGE)
    try:
        return await _request(ctx, OfflineJob("repair"))
    except (GarageLiteError, OSError) as error:
        return await show_repair(ctx, not_saved_text(ctx, error))


async def show_job(ctx: RequestContext) -> web.StreamResponse:
    machine, t = ctx.console.machine, ctx.t
    if machine is None or (job := machine.jobs.job) is None:
        return see_other("/")
    if job.state is JobState.WAITING:
        body = f'{notice(t("job.waiting"))}<p><a href="{PAGE}">{escape(t("job.show"))}</a></p>'
    elif job.state is JobState.RUNNING:
        body = _progress(ctx, job)
    else:
        body, job.is_seen = _result(ctx, job), True
    response = document(ctx, t(f"job.{job.kind}"), body, back=PAGE)
    if job.state is JobState.RUNNING:
        response.headers["Refresh"] = str(_REFRESH_SECONDS)
    return response


def _progress(ctx: RequestContext, job: OfflineJob) -> str:
    label = escape(ctx.t(f"job.{job.kind}_running"))
    return (
        f'<section class="card stack"><h2>{label}</h2>'
        f'<progress class="bar" max="100" aria-label="{label}"></progress></section>'
        f"<p>{escape(ctx.t('job.wait'))}</p>"
    )


def _result(ctx: RequestContext, job: OfflineJob) -> str:
    t = ctx.t
    body = notice(t(f"job.{job.kind}_failed", why=job.failure), "bad") if job.failure else ""
    for name in job.results:
        body += notice(t(f"job.{name}"), "good" if name in _GOOD_RESULTS else "warn")
    if job.details:
        lines = "".join(
            f'<p class="mono small-text" lang="en">{escape(x)}</p>' for x in job.details
        )
        body += f"<details><summary>{escape(t('job.details'))}</summary>{lines}</details>"
    state = "stopped" if ctx.console.node is None else "started"
    return (
        f"{body}<p>{escape(t(f'job.node_{state}'))}</p>"
        f'<p><a class="button primary" href="/">{escape(t("job.back"))}</a></p>'
    )


async def start_over(ctx: RequestContext) -> web.StreamResponse:
    """Restart the wizard for a running node that has no place in a cluster, or is alone and has
    no files."""
    machine, t, wrong = ctx.appliance, ctx.t, ""
    fields: Mapping[str, str] = {}
    if is_sent := ctx.request.method == "POST":
        fields = await ctx.form()
        wrong = await password_problem(ctx, fields)
    state = ctx.node.admin.membership.state
    if fields.get("state", state.value) != state.value:  # The owner has read other warnings.
        wrong = wrong or t("setup.again_changed")
    is_leaving = MembershipEvent.SET_UP_AGAIN in choices(state)
    if obstacle := await _obstacle_to_starting_over(ctx, is_leaving=is_leaving):
        body = notice(obstacle, "warn")
    elif is_sent and not wrong:
        data_dirs = await machine.settings.data_directories()
        await machine.abandon_node()
        if is_leaving:  # An empty box, in contrast, may start over because of a wrong disk.
            await ctx.progress.save_drafts(previous=_wizard_folder(data_dirs))
        return see_other("/")
    else:
        intro = _leaving_intro(ctx, state) if is_leaving else _paragraphs(ctx, "again_intro")
        body = (
            f"{intro}{notice(wrong, 'bad') if wrong else ''}"
            f'<form class="card stack wide" method="post">{password_field(ctx)}'
            f'<input type="hidden" name="state" value="{state.value}">'
            f"{button(t('setup.again'), 'danger')}</form>"
        )
    body += f'<p><a href="/">{escape(t("job.back"))}</a></p>'
    status = 400 if is_sent else 200
    return document(ctx, t("setup.again"), body, status=status, back=ctx.request.path)


def _wizard_folder(data_dirs: list[str]) -> str:
    """Return the folder that was chosen in the wizard, or "" if garage.toml has none."""
    return next((path.removesuffix("/data") for path in data_dirs if path.endswith("/data")), "")


def _leaving_intro(ctx: RequestContext, state: Membership) -> str:
    warning = _LEAVING_WARNINGS.get(state)
    return (
        (notice(ctx.t(warning), "warn") if warning else "")
        + _paragraphs(ctx, "again_new")
        + notice(ctx.t("setup.again_unreachable"), "warn")
        + _paragraphs(ctx, "again_kept", "again_ends")
    )


def _paragraphs(ctx: RequestContext, *names: str) -> str:
    return "".join(f"<p>{escape(ctx.t(f'setup.{name}'))}</p>" for name in names)


async def _obstacle_to_starting_over(ctx: RequestContext, *, is_leaving: bool) -> str:
    """`is_leaving` means that the node's membership allows it, whatever files the node has."""
    admin = ctx.node.admin
    if not is_leaving and (not admin.layout.single_node or len(admin.up) > 1):
        return ctx.t("setup.again_cluster")
    if ctx.account is not None:  # Named accounts end with the node.
        return ctx.t("setup.again_admin")
    if not is_leaving and any(totals := await stored_totals(admin)):
        return ctx.t("setup.again_files", files=totals.objects)
    is_freeing = not is_leaving and admin.blocks.files.space.used_bytes > GIB
    return ctx.t("setup.again_busy") if is_freeing or ctx.machine.has_job() else ""


ROUTES: Final = (
    Route("GET", f"{PAGE}/again", start_over),
    Route("POST", f"{PAGE}/again", start_over, form=True),
    Route("GET", f"{PAGE}/repair", show_repair),
    Route("POST", f"{PAGE}/repair", repair, form=True),
)
