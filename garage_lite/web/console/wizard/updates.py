"""The question about automatic updates. It is in the first step, which a new, a joining and a
restored node have in common. No answer is preselected, and none means off."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from html import escape

from garage_lite.updates import key
from garage_lite.updates.settings import MODES, UTC_OFFSETS, UpdateSettings, save_settings
from garage_lite.web.console.state.context import RequestContext
from garage_lite.web.console.state.updates import UPDATES


def _finds_releases(ctx: RequestContext) -> bool:
    return ctx.console.services.require(UPDATES).finds_releases()


def update_question(ctx: RequestContext, chosen: str) -> str:
    if not _finds_releases(ctx):
        return ""
    options = "".join(
        f'<label class="check"><input type="radio" name="updates" value="{mode}" required'
        f"{' checked' if mode == chosen else ''}>"
        f"<span>{escape(ctx.t(f'update.mode_{mode}'))}</span></label>"
        for mode in MODES
    )
    return (
        f'<fieldset class="stack tight"><legend>{escape(ctx.t("update.automatic"))}</legend>'
        f'{options}<p class="hint">{escape(ctx.t("update.privacy", url=key.RELEASE_URL))}</p>'
        '<input type="hidden" name="utc_offset"></fieldset>'
    )


async def save_update_answer(ctx: RequestContext, fields: Mapping[str, str]) -> None:
    """Raises OSError."""
    console, mode = ctx.console, fields.get("updates", "")
    if mode in MODES and _finds_releases(ctx):
        offset = next((n for n in UTC_OFFSETS if str(n) == fields.get("utc_offset")), None)
        settings = UpdateSettings(mode, offset)
        await asyncio.to_thread(save_settings, console.files, console.account.directory, settings)
