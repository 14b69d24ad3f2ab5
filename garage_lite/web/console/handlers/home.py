"""The root page: the console once the node is set up, and the setup wizard before that."""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.workers.runtime.job import JobState
from garage_lite.web.console.handlers.login import has_accounts
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route
from garage_lite.web.console.state.machine import Machine
from garage_lite.web.console.state.page import button, document, notice, see_other
from garage_lite.web.console.state.static_files import static_response
from garage_lite.web.console.state.wizard_state import PROGRESS_PAGE


async def show(ctx: RequestContext) -> web.StreamResponse:
    if ctx.session is None:
        can_log_in = ctx.console.account.is_claimed or has_accounts(ctx)
        if can_log_in and ctx.request.headers.get("Referer", "").endswith("/login"):
            return see_other("/login?no-cookie")  # The browser has not kept a login's cookie.
        return see_other("/login" if can_log_in else "/setup")
    if ctx.is_member:
        return _console_page(ctx)
    machine, progress = ctx.console.machine, ctx.console.progress
    if machine is not None and machine.restorer.progress is not None:
        return see_other(PROGRESS_PAGE)
    if machine is not None and _has_job(machine):
        return see_other("/maintenance")
    if machine is not None and machine.failure:
        return _stopped(ctx, machine)
    if progress is not None and progress.page() != "/":
        return see_other(progress.page())
    return _console_page(ctx)


def _console_page(ctx: RequestContext) -> web.StreamResponse:
    page = static_response(ctx.request, "console.html")
    assert page is not None
    return page


def _has_job(machine: Machine) -> bool:
    """Return whether a job keeps the node stopped, or a repair's outcome is still to be shown."""
    if machine.disk_jobs.uses_files:
        return True
    job = machine.jobs.job
    return job is not None and job.state is not JobState.WAITING and not job.is_seen


def _stopped(ctx: RequestContext, machine: Machine) -> web.StreamResponse:
    """Return the page that explains why the node does not start, shown in place of the console."""
    t, repair, job = ctx.t, "", machine.disk_jobs.job
    gone = t("setup.gone_hint")
    if job is not None and job.can_go_back:
        gone = f"{t('replace.back_first')} {gone}"
    if machine.is_damaged:
        repair = (
            f"<p>{escape(t('job.damaged'))}</p>"
            f'<p><a class="button" href="/maintenance/repair">{escape(t("job.repair"))}</a></p>'
        )
    body = (
        f"{notice(ctx.message(machine.failure), 'bad')}"
        f'<form method="post" action="/setup/retry">{button(t("setup.retry"))}</form>'
        f"{repair}{_replace_offer(ctx, machine)}"
        f"<details><summary>{escape(t('setup.gone'))}</summary><p>{escape(gone)}</p>"
        f'<form method="post" action="/setup/again">{button(t("setup.again"), "")}</form></details>'
    )
    if ctx.console.privileged is not None and ctx.console.files.exists(ctx.console.privileged.path):
        body += f'<p><a href="/api/box/report" download>{escape(t("machine.report"))}</a></p>'
    return document(ctx, t("setup.stopped"), body, status=503, back="/")


def _replace_offer(ctx: RequestContext, machine: Machine) -> str:
    t, job, body = ctx.t, machine.disk_jobs.job, ""
    if job is not None and job.can_go_back:
        body = f"<p>{escape(t('replace.back_hint', path=job.plan.disk))}</p>{_link(ctx, 'back')}"
    if job is not None and job.is_running:
        return (
            f"{body}<p>{escape(t('replace.needs_node', path=job.plan.disk))}</p>"
            f'<form method="post" action="/maintenance/cancel">{button(t("cancel"), "")}</form>'
        )
    if job is not None and job.failure and not job.is_seen:
        body += notice(t("replace.failed", path=job.plan.disk, why=job.failure), "bad")
        if job.needs_consent:
            return body + _link(ctx, "retry")
    return f"{body}<p>{escape(t('replace.stopped_hint'))}</p>{_link(ctx, 'move')}"


def _link(ctx: RequestContext, page: str) -> str:
    label = escape(ctx.t(f"replace.{page}"))
    return f'<p><a class="button" href="/maintenance/{page}">{label}</a></p>'


async def retry(ctx: RequestContext) -> web.StreamResponse:
    if ctx.console.machine is not None:
        await ctx.console.machine.resume()
    return see_other("/")


async def restart_setup(ctx: RequestContext) -> web.StreamResponse:
    """Restart the wizard at the choice of a disk, for a node that does not start."""
    machine = ctx.console.machine
    if machine and machine.failure and ctx.console.node is None and not _has_job(machine):
        await machine.abandon_node()
    return see_other("/")


ROUTES: Final = (
    Route("GET", "/", show, AccessLevel.PUBLIC),
    Route("POST", "/setup/retry", retry, form=True),
    Route("POST", "/setup/again", restart_setup, form=True),
)
