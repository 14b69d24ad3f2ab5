"""The page on which the owner picks one of the states that a friend's box has kept of a backup."""

from __future__ import annotations

from collections.abc import Sequence
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.web.console.state.context import RequestContext
from garage_lite.web.console.state.page import button, document, notice, text_with_time
from garage_lite.web.console.wizard.backup_opening import CHOICE_PAGE, STATES_PAGE

_SHOWN: Final = 8
"""Older states are in a closed section."""


def states_page(
    ctx: RequestContext, code: str, states: Sequence[tuple[int, bool]], wrong: str = ""
) -> web.Response:
    """None is preselected, because only the owner knows when the box was still safe. The form
    repeats the first page's, with the time just after the chosen state."""
    t, tiles = ctx.t, []
    for at, (time_us, is_deleted) in enumerate(states):
        key = "friends.version_deleted" if is_deleted else "friends.version_written"
        when = text_with_time(ctx, key, time_us // 1000, with_seconds=True)
        title = t("friends.version_older", count=at) if at else t("friends.version_newest")
        tiles.append(
            f'<label class="choice"><input type="radio" name="state" value="{time_us + 1}"'
            f"{' disabled' if is_deleted else ' required'}>"
            f'<span><strong>{escape(title)}</strong><span class="soft">{when}</span></span></label>'
        )
    older = "".join(tiles[_SHOWN:])
    if older:
        label = escape(t("friends.versions_older"))
        older = f'<details><summary>{label}</summary><div class="stack">{older}</div></details>'
    body = (
        f"<p>{escape(t('friends.versions_hint'))}</p>{notice(wrong, 'bad') if wrong else ''}"
        f'<form class="card stack wide" method="post" action="{CHOICE_PAGE}">'
        '<input type="hidden" name="backup" value="friend">'
        f'<input type="hidden" name="code" value="{escape(code)}">'
        f'<fieldset class="stack"><legend class="hidden-text">{escape(t("friends.versions"))}'
        f"</legend>{''.join(tiles[:_SHOWN])}{older}</fieldset>{button(t('setup.next'))}</form>"
        f'<p><a href="{CHOICE_PAGE}">{escape(t("setup.back"))}</a></p>'
    )
    return document(
        ctx, t("friends.versions"), body, status=400 if wrong else 200, back=STATES_PAGE
    )
