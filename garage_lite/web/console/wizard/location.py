"""The step after `cluster`: choose the node's name and location, then start the node."""

from __future__ import annotations

from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.workers.runtime.variables import OFFLINE_READING
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import HoldsOtherNode, SetupPlan
from garage_lite.web.console.state.page import button, checkbox, field, notice, see_other
from garage_lite.web.console.state.wizard_state import WizardEvent
from garage_lite.web.console.wizard import old_disk, storage
from garage_lite.web.console.wizard.steps import step, step_page
lazy from garage_lite.core.wire.discovery.reachability import are_local
lazy from garage_lite.core.wire.pairing.invitation import decode

NAME_LENGTH_MAX: Final = 60


@step("place")
async def show(ctx: RequestContext) -> web.StreamResponse:
    drafts = {"name": ctx.machine.hostname, **ctx.progress.drafts}
    return _page(ctx, drafts)


@step("place")
async def start_node(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.form()
    name = " ".join(fields.get("name", "").split())[:NAME_LENGTH_MAX]
    zone = " ".join(fields.get("zone", "").split())[:NAME_LENGTH_MAX]
    await ctx.progress.save_drafts(name=name, zone=zone, offline=fields.get("offline", ""))
    if not zone:
        return _page(ctx, ctx.progress.drafts, wrong_zone=ctx.t("place.no_zone"))
    drafts = ctx.progress.drafts
    tags = (name,) if name else ()
    plan = SetupPlan(
        drafts["path"],
        int(drafts["capacity"]),
        zone,
        tags,
        drafts.get("join", ""),
        existing_node=drafts.get("holds", ""),
    )
    try:
        await old_disk.remember(ctx, await ctx.machine.set_up(plan))
        if drafts["offline"]:
            await ctx.node.admin.workers.variables.set(OFFLINE_READING, "1")
    except HoldsOtherNode as error:
        await ctx.progress.advance(WizardEvent.GIVEN_UP)
        await ctx.machine.release_disk(plan.path.rpartition("/")[0])  # so that it can be erased
        return await storage.show(ctx, wrong=ctx.message(error.message))
    except GarageLiteError as error:
        return _page(ctx, drafts, failure=error.message)
    if drafts.get("join"):
        await ctx.progress.advance(WizardEvent.JOINED)
        return see_other("/setup/done")
    await ctx.progress.advance(WizardEvent.LAID_OUT)
    return see_other(ctx.progress.page())


def _page(
    ctx: RequestContext, drafts: dict[str, str], *, wrong_zone: str = "", failure: str = ""
) -> web.Response:
    t = ctx.t
    joins = bool(drafts.get("join"))
    alert = f"{notice(t('place.failed', why=failure), 'bad')}" if failure else ""
    if joins and not failure and are_local(addresses := decode(drafts["join"]).addresses):
        alert = notice(t("network.join_local", addresses=", ".join(map(str, addresses))))
    body = (
        f"<p>{escape(t('place.intro'))}</p>{alert}"
        '<form class="card stack wide" method="post" action="/setup/place">'
        + field(
            "zone",
            t("place.zone"),
            f'type="text" required maxlength="{NAME_LENGTH_MAX}" autocomplete="off"'
            f' data-join="{escape(drafts.get("join", ""))}"'
            f' value="{escape(drafts.get("zone", ""))}"',
            hint=t("place.zone_hint"),
            wrong=wrong_zone,
        )
        + field(
            "name",
            t("place.name"),
            f'type="text" maxlength="{NAME_LENGTH_MAX}" autocomplete="off"'
            f' value="{escape(drafts.get("name", ""))}"',
        )
        + "<div>"
        + checkbox("offline", t("offline.allow"), checked=bool(drafts.get("offline")))
        + f'<p class="hint">{escape(t("offline.allow_hint"))}</p></div>'
        + notice(t("place.joins" if joins else "place.alone"))
        + f"{button(t('place.start'))}</form>"
    )
    status = 400 if wrong_zone else 503 if failure else 200
    return step_page(ctx, "place", body, status=status, scripts=("place.js",))


ROUTES: Final = (
    Route("GET", "/setup/place", show),
    Route("POST", "/setup/place", start_node, form=True),
)
