"""The first page of a restore: choose a backup on a connected disk, or in a typed folder."""

from __future__ import annotations

import json
from dataclasses import asdict
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.text.normalize import unquote
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import FoundBackup
from garage_lite.web.console.state.page import (
    button,
    disk_error_text,
    document,
    field,
    notice,
    see_other,
)
from garage_lite.web.console.state.wizard_state import RESTORE_PAGE, WizardProgress
from garage_lite.web.console.wizard.steps import step
from garage_lite.web.i18n import size_text, time_text

PATH: Final = "/setup/backup"
OTHER: Final = "other"


def chosen_backup(progress: WizardProgress) -> FoundBackup | None:
    text = progress.drafts.get("backup")
    return FoundBackup(**json.loads(text)) if text else None


def summary(ctx: RequestContext, backup: FoundBackup) -> str:
    """Return the markup that says whose backup it is, and its date, size and place."""
    t = ctx.t
    lines = [f"<strong>{escape(backup.disk_name or backup.disk or backup.path)}</strong>"]
    if backup.is_locked and backup.volume:
        lines.append(f"<span>{escape(t('restore.locked'))}</span>")
    elif backup.problem:
        lines.append(f'<span class="error">{escape(ctx.message(backup.problem))}</span>')
    else:
        when = time_text(ctx.language, backup.made_ms)
        size = size_text(ctx.language, backup.size)
        whose = t("restore.whose", name=backup.hostname, node=backup.node[:8])
        place = " · ".join(filter(None, (backup.disk_name, backup.path)))
        lines = [
            f"<strong>{escape(whose)}</strong>",
            f"<span>{escape(t('restore.contents', when=when, n=backup.objects, size=size))}</span>",
            f'<span class="soft mono">{escape(place)}</span>',
        ]
    return f'<span class="stack tight">{"".join(lines)}</span>'


@step("storage")
async def choose(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.form()
    choice, folder = fields.get("backup", OTHER), unquote(fields.get("folder", ""))
    try:
        if choice == OTHER:
            if not folder.startswith("/") or not folder.isprintable() or "/../" in f"{folder}/":
                return await _page(ctx, ctx.t("storage.no_path"), folder)
            found = await ctx.machine.restorer.find_in(folder.rstrip("/") or "/")
        elif choice.startswith(":/") and choice.isprintable():
            found = await ctx.machine.restorer.find_in(choice[1:])
        else:
            found = [each for each in await ctx.machine.restorer.find() if _value(each) == choice]
        if not found:
            raise Refused("changed")
        if found[0].is_locked and found[0].volume and ctx.console.privileged is not None:
            await ctx.console.privileged.call("attach_volume", volume=found[0].volume)
            return see_other(PATH)
    except Refused as refused:
        return await _page(ctx, disk_error_text(ctx, refused), folder)
    if len(found) > 1:
        return await _page(ctx, folder=folder, found=found)
    if found[0].problem:
        return await _page(ctx, found[0].problem, folder)
    await ctx.progress.save_drafts(
        backup=json.dumps(asdict(found[0]), ensure_ascii=False), started=""
    )
    ctx.machine.restorer.failure = None
    return see_other(RESTORE_PAGE)


@step("storage")
async def cancel(ctx: RequestContext) -> web.StreamResponse:
    await ctx.progress.save_drafts(backup="", started="")
    return see_other("/setup/storage")


def _value(backup: FoundBackup) -> str:
    return f"{backup.volume}:{backup.path}"


async def _page(
    ctx: RequestContext, wrong: str = "", folder: str = "", found: list[FoundBackup] | None = None
) -> web.Response:
    t = ctx.t
    try:
        found = found or await ctx.machine.restorer.find()
    except Refused as refused:
        found, wrong = [], wrong or disk_error_text(ctx, refused)
    usable = [each for each in found if not each.problem]
    first = usable[0] if usable and not (wrong and folder) else None
    tiles = "".join(
        f'<label class="choice"><input type="radio" name="backup" value="{escape(_value(each))}"'
        f"{' disabled' if each.problem else ' checked' if each is first else ''}>"
        f"{summary(ctx, each)}</label>"
        for each in found
    )
    typed = f'type="text" autocomplete="off" spellcheck="false" value="{escape(folder)}"'
    body = (
        f"<p>{escape(t('restore.intro'))}</p>{notice(wrong, 'bad') if wrong else ''}"
        f"{'' if usable or wrong else notice(t('restore.none'))}"
        f'<form class="card stack wide" method="post" action="{PATH}">'
        f'<fieldset class="stack"><legend>{escape(t("restore.which"))}</legend>{tiles}'
        f'<label class="choice"><input type="radio" name="backup" value="{OTHER}"'
        f"{'' if first else ' checked'}><span><strong>{escape(t('storage.elsewhere'))}</strong>"
        f'<span class="soft">{escape(t("storage.elsewhere_hint"))}</span></span></label>'
        f'<div class="other">{field("folder", t("storage.folder"), typed)}</div></fieldset>'
        f"{button(t('setup.next'))}</form>"
        f'<form class="row" method="post" action="{PATH}/cancel">'
        f'<a class="button" href="{PATH}">{escape(t("restore.search"))}</a>'
        f"{button(t('restore.cancel'), 'quiet')}</form>"
    )
    return document(ctx, t("restore.title"), body, status=400 if wrong else 200, back=PATH)


ROUTES: Final = (
    Route("GET", PATH, step("storage")(_page)),
    Route("POST", PATH, choose, form=True),
    Route("POST", f"{PATH}/cancel", cancel, form=True),
)
