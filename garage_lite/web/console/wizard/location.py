"""Fourth step: choose the node's name and location, then start the node."""

from __future__ import annotations

import re
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.web.console.state.context import Route, Visit
from garage_lite.web.console.state.machine import Machine, Plan
from garage_lite.web.console.state.page import button, field, notice, see_other
from garage_lite.web.console.state.wizard_state import Event, Progress
from garage_lite.web.console.wizard.steps import step, step_page

NAME_LENGTH_MAX: Final = 60
_SPOT: Final = re.compile(r"-?\d{1,3}(\.\d{1,4})?,-?\d{1,3}(\.\d{1,4})?")


@step("place")
async def show(visit: Visit, progress: Progress, machine: Machine) -> web.StreamResponse:
    drafts = {"name": machine.hostname, **progress.drafts}
    return _page(visit, drafts)


@step("place")
async def begin(visit: Visit, progress: Progress, machine: Machine) -> web.StreamResponse:
    fields = await visit.form()
    name = " ".join(fields.get("name", "").split())[:NAME_LENGTH_MAX]
    zone = " ".join(fields.get("zone", "").split())[:NAME_LENGTH_MAX]
    spot = fields.get("spot", "")
    spot = spot if _SPOT.fullmatch(spot) else ""
    await progress.keep(name=name, zone=zone, spot=spot)
    if not zone:
        return _page(visit, progress.drafts, wrong_zone=visit.t("place.no_zone"))
    drafts = progress.drafts
    tags = tuple(tag for tag in (name, f"geo:{spot}" if spot else "") if tag)
    plan = Plan(
        drafts["path"],
        int(drafts["capacity"]),
        zone,
        tags,
        drafts.get("join", ""),
        holds=drafts.get("holds", ""),
    )
    try:
        await machine.begin(plan)
    except GarageLiteError as error:
        return _page(visit, drafts, failure=error.message)
    await progress.take(Event.LAID_OUT)
    return see_other(progress.page())


def _page(
    visit: Visit, drafts: dict[str, str], *, wrong_zone: str = "", failure: str = ""
) -> web.Response:
    t = visit.t
    joins = bool(drafts.get("join"))
    told = f"{notice(t('place.failed', why=failure), 'bad')}" if failure else ""
    body = (
        f"<p>{escape(t('place.intro'))}</p>{told}"
        '<form class="card stack wide" method="post" action="/setup/place">'
        + field(
            "zone",
            t("place.zone"),
            f'type="text" required maxlength="{NAME_LENGTH_MAX}" autocomplete="off"'
            f' value="{escape(drafts.get("zone", ""))}"',
            hint=t("place.zone_hint"),
            wrong=wrong_zone,
        )
        + f'<input type="hidden" name="spot" value="{escape(drafts.get("spot", ""))}">'
        '<div id="map"></div>'
        + field(
            "name",
            t("place.name"),
            f'type="text" maxlength="{NAME_LENGTH_MAX}" autocomplete="off"'
            f' value="{escape(drafts.get("name", ""))}"',
        )
        + notice(t("place.joins" if joins else "place.alone"))
        + f"{button(t('place.start'))}</form>"
    )
    status = 400 if wrong_zone else 503 if failure else 200
    return step_page(visit, "place", body, status=status, scripts=("place.js",))


ROUTES: Final = (
    Route("GET", "/setup/place", show),
    Route("POST", "/setup/place", begin, form=True),
)
