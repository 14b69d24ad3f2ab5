"""The pages between choosing a backup and restoring it: its passphrase, and its generation.

Each page is left out if there is nothing to ask.
"""

from __future__ import annotations

import json
import re
from dataclasses import replace
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.health.backups import FRIEND_PREFIX
from garage_lite.core.records import loads, pack, unpack
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import BackupAccess, FoundBackup, OpenedBackup
from garage_lite.web.console.state.page import (
    button,
    disk_error_text,
    document,
    field,
    notice,
    see_other,
    text_with_time,
)
from garage_lite.web.console.state.wizard_state import RESTORE_PAGE, WizardProgress
from garage_lite.web.console.wizard.steps import step
from garage_lite.web.i18n import size_text

CHOICE_PAGE: Final = "/setup/backup"
PASSPHRASE_PAGE: Final = f"{CHOICE_PAGE}/passphrase"
GENERATION_PAGE: Final = f"{CHOICE_PAGE}/generation"
STATES_PAGE: Final = f"{CHOICE_PAGE}/states"
VERBATIM: Final = 'type="text" autocomplete="off" autocapitalize="none" spellcheck="false"'


def chosen_backup(progress: WizardProgress) -> FoundBackup | None:
    text = progress.drafts.get("backup")
    return unpack(FoundBackup, loads(text)) if text else None


def access_to(ctx: RequestContext, backup: FoundBackup) -> BackupAccess | None:
    """Return the secrets for a backup, or None if the owner must enter them again."""
    opened = ctx.console.opened_backup
    if opened is not None and backup in opened.generations:
        return opened.access
    return None if backup.is_encrypted or backup.is_offsite else BackupAccess()


def problem_text(ctx: RequestContext, message: str) -> str:
    return name_friend(ctx, ctx.message(message))


def name_friend(ctx: RequestContext, text: str) -> str:
    """Put words in place of the network address by which a recovery code knows the friend."""
    address, words = rf"{FRIEND_PREFIX}[\w.:%\[\]-]*[\w\]]", ctx.t("friends.place")
    text = re.sub(rf"(^|(?<=\. )){address}", words[0].upper() + words[1:], text)
    return re.sub(address, words, text)


def _contents(ctx: RequestContext, backup: FoundBackup) -> str:
    size = size_text(ctx.language, backup.size)
    text = text_with_time(ctx, "restore.contents", backup.made_ms, n=backup.objects, size=size)
    if backup.left_out:
        text += f"<br>{escape(ctx.t('plan.left_out', names=backup.left_out))}"
    return text


def summary(ctx: RequestContext, backup: FoundBackup) -> str:
    """Return the markup that says whose backup it is, and its date, size and place."""
    t = ctx.t
    lines = [f"<strong>{escape(backup.disk_name or backup.disk or backup.path)}</strong>"]
    place = " · ".join(filter(None, (backup.disk_name, backup.path)))
    place = f'<span class="soft mono">{escape(place)}</span>'
    if backup.path.startswith(FRIEND_PREFIX):
        place = f'<span class="soft">{escape(t("friends.source"))}</span>'
    if backup.is_locked and backup.volume:
        lines.append(f"<span>{escape(t('restore.locked'))}</span>")
    elif backup.problem:
        lines.append(f'<span class="error">{escape(ctx.message(backup.problem))}</span>')
    elif backup.needs_passphrase:
        lines = [f"<strong>{escape(t('restore.encrypted'))}</strong>", place]
    else:
        key = "restore.whose_cluster" if backup.members else "restore.whose"
        whose = t(key, name=backup.hostname, node=backup.node[:8])
        lines = [
            f"<strong>{escape(whose)}</strong>",
            f"<span>{_contents(ctx, backup)}</span>",
            place,
        ]
        if backup.is_newer_locked:
            lines.append(f"<span>{escape(t('friends.older_passphrase'))}</span>")
        elif backup.is_earlier:
            lines.append(f"<span>{escape(t('friends.earlier'))}</span>")
    return f'<span class="stack tight">{"".join(lines)}</span>'


async def proceed(
    ctx: RequestContext, generations: list[FoundBackup], access: BackupAccess, is_listed: bool
) -> web.StreamResponse:
    """Go to the next page, given a result of `Restorer.generations` that has no problem."""
    ctx.console.opened_backup = OpenedBackup(access, generations, is_listed)
    if generations[0].needs_passphrase:
        return see_other(PASSPHRASE_PAGE)
    if len(generations) > 1 or generations[0].is_newer_locked:
        return see_other(GENERATION_PAGE)
    return await _accept(ctx, generations[0])


async def _accept(ctx: RequestContext, generation: FoundBackup) -> web.StreamResponse:
    text = json.dumps(pack(generation), ensure_ascii=False)
    await ctx.progress.save_drafts(backup=text, started="", stopped="")
    ctx.machine.restorer.failure = None
    return see_other(RESTORE_PAGE)


def choice_page(ctx: RequestContext) -> str:
    """Return the page on which the owner chose the backup."""
    opened = ctx.console.opened_backup
    return STATES_PAGE if opened is not None and opened.is_listed else CHOICE_PAGE


def _back(ctx: RequestContext) -> str:
    return f'<p><a href="{choice_page(ctx)}">{escape(ctx.t("setup.back"))}</a></p>'


@step("storage")
async def ask_passphrase(ctx: RequestContext) -> web.StreamResponse:
    opened, t = ctx.console.opened_backup, ctx.t
    if opened is None:
        return see_other(CHOICE_PAGE)
    backup, typed, wrong, failure = opened.generations[0], "", "", ""
    if ctx.request.method == "POST":
        typed = (await ctx.form()).get("passphrase", "")
        access = replace(opened.access, passphrase=typed)
        try:
            found = await ctx.machine.restorer.generations(backup, access)
        except Refused as refused:
            failure = disk_error_text(ctx, refused)
        else:
            if found[0].problem:
                failure = problem_text(ctx, found[0].problem)
            elif found[0].needs_passphrase:
                wrong = t("restore.wrong_passphrase")
            else:
                return await proceed(ctx, found, access, opened.is_listed)
    attributes = f'{VERBATIM} required value="{escape(typed)}"'
    hint = t("restore.passphrase_hint")
    body = (
        f"{notice(failure, 'bad') if failure else ''}"
        f'<section class="card">{summary(ctx, backup)}</section>'
        f'<form class="card stack wide" method="post" action="{PASSPHRASE_PAGE}">'
        f"{field('passphrase', t('sheet.passphrase'), attributes, hint=hint, wrong=wrong)}"
        f"{button(t('setup.next'))}</form>{_back(ctx)}"
    )
    status = 400 if wrong or failure else 200
    return document(ctx, t("restore.passphrase"), body, status=status, back=PASSPHRASE_PAGE)


@step("storage")
async def ask_generation(ctx: RequestContext) -> web.StreamResponse:
    """The newest complete generation is preselected. Older ones are in a closed section."""
    opened, t = ctx.console.opened_backup, ctx.t
    if opened is None or opened.generations[0].needs_passphrase:
        return see_other(CHOICE_PAGE)
    generations = opened.generations
    if ctx.request.method == "POST":
        value = (await ctx.form()).get("generation")
        for each in generations:
            if str(each.made_ms) == value:
                return await _accept(ctx, each)
        return see_other(GENERATION_PAGE)
    best = next((at for at, each in enumerate(generations) if each.is_complete), 0)
    tiles = []
    for at, each in enumerate(generations):
        tag = ""
        if not each.is_complete:
            tag = f'<span class="tag warn">{escape(t("restore.lacking"))}</span>'
        elif at == best:
            label = t("restore.last_complete" if at else "restore.newest")
            tag = f'<span class="tag good">{escape(label)}</span>'
        tiles.append(
            f'<label class="choice"><input type="radio" name="generation" value="{each.made_ms}"'
            f'{" checked" if at == best else ""}><span class="stack tight">'
            f"<span>{_contents(ctx, each)}</span>{tag}</span></label>"
        )
    older = "".join(tiles[best + 1 :])
    if older:
        label = escape(t("restore.older", n=len(tiles) - best - 1))
        older = f'<details><summary>{label}</summary><div class="stack">{older}</div></details>'
    warning = ""
    if generations[0].is_newer_locked:
        link = f'<a href="{PASSPHRASE_PAGE}">{escape(t("friends.other_passphrase"))}</a>'
        warning = f"{notice(t('friends.newer_locked'), 'warn')}<p>{link}</p>"
    body = (
        f"{warning}<p>{escape(t('restore.generation_hint'))}</p>"
        f'<form class="card stack wide" method="post" action="{GENERATION_PAGE}">'
        f'<fieldset class="stack"><legend class="hidden-text">{escape(t("restore.which"))}</legend>'
        f"{''.join(tiles[: best + 1])}{older}</fieldset>"
        f"{button(t('setup.next'))}</form>{_back(ctx)}"
    )
    return document(ctx, t("restore.generation"), body, back=GENERATION_PAGE)


ROUTES: Final = (
    Route("GET", PASSPHRASE_PAGE, ask_passphrase),
    Route("POST", PASSPHRASE_PAGE, ask_passphrase, form=True),
    Route("GET", GENERATION_PAGE, ask_generation),
    Route("POST", GENERATION_PAGE, ask_generation, form=True),
)
