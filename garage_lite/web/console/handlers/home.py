"""The root page: the console once the node is set up, and the setup wizard before that."""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite.web.console.state.context import Route, Visit, Who
from garage_lite.web.console.state.machine import Machine
from garage_lite.web.console.state.page import button, document, notice, see_other
from garage_lite.web.console.state.static_files import served
from garage_lite.web.console.state.wizard_state import Event


async def show(visit: Visit) -> web.StreamResponse:
    if not visit.console.account.is_claimed:
        return see_other("/setup")
    if visit.session is None:
        return see_other("/login")
    machine, progress = visit.console.machine, visit.console.progress
    if machine is not None and machine.failure:
        return _stopped(visit, machine)
    if progress is not None and progress.page() != "/":
        return see_other(progress.page())
    page = served(visit.request, "console.html")
    assert page is not None
    return page


def _stopped(visit: Visit, machine: Machine) -> web.StreamResponse:
    """Return the page that explains why the node does not start, shown in place of the console."""
    t = visit.t
    body = (
        f"{notice(machine.failure, 'bad')}"
        f'<form method="post" action="/setup/retry">{button(t("setup.retry"))}</form>'
        f"<details><summary>{escape(t('setup.gone'))}</summary><p>{escape(t('setup.gone_hint'))}</p>"
        f'<form method="post" action="/setup/again">{button(t("setup.again"), "")}</form></details>'
    )
    return document(visit, t("setup.stopped"), body, status=503, back="/")


async def retry(visit: Visit) -> web.StreamResponse:
    if visit.console.machine is not None:
        await visit.console.machine.resume()
    return see_other("/")


async def begin_again(visit: Visit) -> web.StreamResponse:
    """Restart the wizard at the choice of a disk, for a node that does not start."""
    machine, progress = visit.console.machine, visit.console.progress
    if machine is not None and progress is not None and machine.failure:
        await progress.take(Event.GIVEN_UP)
        await machine.give_up()
    return see_other("/")


ROUTES: Final = (
    Route("GET", "/", show, Who.ANYBODY),
    Route("POST", "/setup/retry", retry, form=True),
    Route("POST", "/setup/again", begin_again, form=True),
)
