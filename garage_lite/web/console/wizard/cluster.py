"""An optional step: create a new cluster, join an existing one, or restore a lost node."""

from __future__ import annotations

from functools import partial
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.wire.pairing.recovery_kit import RecoveryKit, unseal
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import SetupPlan
from garage_lite.web.console.state.page import button, field, notice, see_other
from garage_lite.web.console.state.wizard_state import WizardEvent
from garage_lite.web.console.wizard import backup_choice, old_disk
from garage_lite.web.console.wizard.steps import step, step_page
from garage_lite.web.console.wizard.storage import disk_notices
lazy from garage_lite.core.wire.pairing.invitation import decode, encode

NEW, JOIN, RESTORE, BACKUP = "new", "join", "restore", "backup"


@step("cluster")
async def show(ctx: RequestContext) -> web.StreamResponse:
    cluster, join = ctx.progress.drafts.get("cluster", NEW), ctx.progress.drafts.get("join", "")
    return _page(ctx, cluster, join)


@step("cluster")
async def choose(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.form()
    cluster = fields.get("cluster", NEW)
    if cluster == RESTORE:
        return await _restore(ctx, fields)
    if cluster == BACKUP:
        await ctx.progress.save_drafts(into=ctx.progress.drafts["path"])
        return see_other(backup_choice.PATH)
    if cluster != JOIN and ctx.progress.drafts.get("holds"):
        try:
            return await old_disk.continue_node(ctx)
        except GarageLiteError as error:
            return _page(
                ctx, NEW, "", failure=ctx.t("place.failed", why=ctx.message(error.message))
            )
    if cluster != JOIN:
        await ctx.progress.save_drafts(cluster=NEW, join="")
        return see_other(ctx.progress.page())
    text = fields.get("join", "")
    try:
        text = encode(decode(text))
    except GarageLiteError as error:
        wrong = ctx.t("cluster.unreadable", why=error.message)
        return _page(ctx, JOIN, text, wrong_join=wrong)
    await ctx.progress.save_drafts(cluster=JOIN, join=text)
    return see_other(ctx.progress.page())


async def _restore(ctx: RequestContext, fields: dict[str, str]) -> web.StreamResponse:
    """Restore the node immediately, so that the kit's secrets are stored only in the node's own
    files."""
    try:
        opened = partial(unseal, fields.get("kit", ""), fields.get("phrase", ""))
        kit = await ctx.console.slow_hash().run(opened)
        await ctx.machine.set_up(_plan(ctx, kit))
    except GarageLiteError as error:
        return _page(ctx, RESTORE, "", failure=ctx.message(error.message))
    await ctx.progress.advance(WizardEvent.LAID_OUT)
    await ctx.progress.advance(WizardEvent.FINISHED)
    return see_other("/setup/done?restored")


def _plan(ctx: RequestContext, kit: RecoveryKit) -> SetupPlan:
    """Return a plan with the node's former role. That role is used only if no other node remembers
    it."""
    path, capacity = ctx.progress.drafts["path"], int(ctx.progress.drafts["capacity"])
    own = key_from_seed(kit.node_key[:32]).node.hex()
    for node, zone, _, tags in kit.roles:
        if node == own:
            return SetupPlan(path, capacity, str(zone), tuple(map(str, tags)), kit=kit)
    return SetupPlan(path, capacity, kit.hostname or ctx.machine.hostname, kit=kit)


def _page(
    ctx: RequestContext,
    chosen: str,
    join: str,
    *,
    wrong_join: str = "",
    failure: str = "",
) -> web.Response:
    t = ctx.t
    texts = {name: name for name in (NEW, JOIN, RESTORE, BACKUP)}
    if ctx.progress.drafts.get("holds"):
        texts[NEW] = "continue"
    tiles = "".join(
        f'<label class="choice"><input type="radio" name="cluster" value="{name}" id="is-{name}"'
        f"{' checked' if name == chosen else ''}><span><strong>{escape(t(f'cluster.{text}'))}"
        f'</strong><span class="soft">{escape(t(f"cluster.{text}_hint"))}</span></span></label>'
        for name, text in texts.items()
    )
    plain = 'type="text" autocomplete="off" autocapitalize="none" spellcheck="false"'
    body = (
        f"{notice(failure, 'bad') if failure else disk_notices(ctx)}"
        '<form class="card stack wide" method="post" action="/setup/cluster">'
        f'<fieldset class="stack"><legend class="hidden-text">{escape(t("cluster.title"))}</legend>'
        f'{tiles}</fieldset><div class="join">'
        + field(
            "join",
            t("cluster.string"),
            f'{plain} value="{escape(join)}"',
            hint=t("cluster.string_hint"),
            wrong=wrong_join,
        )
        + notice(t("network.members_see"))
        + '</div><div class="restore stack"><div class="field">'
        f'<label for="kit">{escape(t("cluster.kit"))}</label>'
        '<textarea id="kit" name="kit" rows="5" class="mono" spellcheck="false"'
        f' aria-describedby="kit-hint"></textarea><p class="hint" id="kit-hint">'
        f"{escape(t('cluster.kit_hint'))}</p></div>"
        f"{field('phrase', t('cluster.phrase'), plain)}</div>{button(t('setup.next'))}</form>"
    )
    status = 400 if wrong_join or failure else 200
    return step_page(ctx, "cluster", body, status=status, scripts=("kit.js",))


ROUTES: Final = (
    Route("GET", "/setup/cluster", show),
    Route("POST", "/setup/cluster", choose, form=True),
)
