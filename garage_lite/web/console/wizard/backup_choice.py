"""The first page of a restore: choose a backup on a disk, in a folder, or off-site."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import FRIEND_PREFIX
from garage_lite.core.text.normalize import plain, trim, unquote
from garage_lite.privileged.protocol import Refused
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import BackupAccess, FoundBackup, OpenedBackup
from garage_lite.web.console.state.page import (
    button,
    checkbox,
    disk_error_text,
    document,
    field,
    notice,
    see_other,
    text_with_time,
)
from garage_lite.web.console.wizard.backup_opening import (
    CHOICE_PAGE,
    STATES_PAGE,
    VERBATIM,
    chosen_backup,
    problem_text,
    proceed,
    summary,
)
from garage_lite.web.console.wizard.steps import step

PATH: Final = CHOICE_PAGE
OTHER, SERVER, FRIEND = "other", "server", "friend"
_SHOWN: Final = 8
"""Older states are in a closed section."""


@step("storage")
async def choose(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.form()
    choice, folder = fields.get("backup", OTHER), unquote(fields.get("folder", ""))
    access, is_listed = BackupAccess(), False
    try:
        if choice == SERVER:
            address = plain(unquote(fields.get("address", "")))
            key = plain(unquote(fields.get("key", ""))), trim(fields.get("secret", ""))
            if not all(key) or not re.match(r"(?i)https?://", address):
                wrong = ctx.t("restore.no_key" if not all(key) else "restore.no_address")
                return await _page(ctx, wrong, fields)
            access = BackupAccess(credentials=key, region=plain(fields.get("region", "")) or None)
            found = [FoundBackup(address)]
        elif choice == FRIEND:
            before_us = _time_us(fields.get("before_utc") or fields.get("before", ""))
            if before_us is None or before_us > ctx.console.clock.now_us():
                return await _page(ctx, ctx.t("friends.before_wrong"), fields)
            if re.fullmatch("[0-9]{1,18}", fields.get("state", "")):  # It is on the host's clock.
                before_us, is_listed = int(fields["state"]), True
            elif "earlier" in fields and not before_us:
                return await _list_states(ctx, fields.get("code", ""))
            access = BackupAccess(recovery_code=fields.get("code", ""), before_us=before_us)
            found = [FoundBackup(FRIEND_PREFIX)]
        elif choice == OTHER:
            if not folder.startswith("/") or not folder.isprintable() or "/../" in f"{folder}/":
                return await _page(ctx, ctx.t("storage.no_path"), fields)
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
        if len(found) > 1:
            return await _page(ctx, found=found)
        if not found[0].problem:
            found = await ctx.machine.restorer.generations(found[0], access)
    except Refused as refused:
        return await _page(ctx, disk_error_text(ctx, refused), fields)
    if not found[0].problem:
        return await proceed(ctx, found, access, is_listed)
    wrong = problem_text(ctx, found[0].problem)
    if is_listed:
        return await _list_states(ctx, fields.get("code", ""), wrong)
    return await _page(ctx, wrong, fields)


@step("storage")
async def show_states(ctx: RequestContext) -> web.StreamResponse:
    opened = ctx.console.opened_backup
    if opened is None or opened.access.recovery_code is None:
        return see_other(PATH)
    return await _list_states(ctx, opened.access.recovery_code)


async def _list_states(ctx: RequestContext, code: str, wrong: str = "") -> web.Response:
    fields = {"backup": FRIEND, "code": code, "earlier": "on"}
    try:
        states = await ctx.machine.restorer.states(code)
    except GarageLiteError as error:
        return await _page(ctx, problem_text(ctx, error.message), fields)
    if all(is_deleted for _, is_deleted in states):
        return await _page(ctx, ctx.t("friends.versions_none"), fields)
    place = FoundBackup(FRIEND_PREFIX, is_encrypted=True, needs_passphrase=True)
    ctx.console.opened_backup = OpenedBackup(BackupAccess(recovery_code=code), [place], True)
    return states_page(ctx, code, states, wrong)


def _time_us(text: str) -> int | None:
    """Parse a time, which is in UTC by default. Return 0 if it is empty, or None if invalid."""
    if not (text := trim(text)):
        return 0
    try:
        moment = datetime.fromisoformat(text)
    except ValueError:
        return None
    return max(1, int(moment.replace(tzinfo=moment.tzinfo or UTC).timestamp() * 1_000_000))


@step("storage")
async def cancel(ctx: RequestContext) -> web.StreamResponse:
    ctx.console.opened_backup = None
    await ctx.progress.save_drafts(backup="", started="")
    return see_other("/setup/storage")


def _value(backup: FoundBackup) -> str:
    return f"{backup.volume}:{backup.path}"


@step("storage")
async def show(ctx: RequestContext) -> web.StreamResponse:
    """After a restart during a restore, the wizard needs the backup's secrets again."""
    backup, drafts = chosen_backup(ctx.progress), ctx.progress.drafts
    if (opened := ctx.console.opened_backup) and (code := opened.access.recovery_code):
        # A time that was typed is not repeated, because it is in the browser's time zone.
        earlier = {"earlier": "on"} if opened.access.before_us or opened.is_listed else {}
        return await _page(ctx, fields={"backup": FRIEND, "code": code, **earlier})
    if backup is None or opened is not None or not drafts.get("started"):
        return await _page(ctx)
    fields = {"backup": SERVER, "address": backup.path} if backup.is_offsite else {}
    if backup.path.startswith(FRIEND_PREFIX):
        fields = {"backup": FRIEND}
    return await _page(ctx, ctx.t("restore.interrupted"), fields, status=200)


def _typed_choices(ctx: RequestContext, fields: Mapping[str, str], chosen: str) -> str:
    """Return the options for places that the owner types. The secret key is never sent back."""
    t = ctx.t

    def option(value: str, title: str, hint: str) -> str:
        return (
            f'<label class="choice"><input type="radio" name="backup" value="{value}"'
            f"{' checked' if value == chosen else ''}><span><strong>{escape(title)}</strong>"
            f'<span class="soft">{escape(hint)}</span></span></label>'
        )

    def text(name: str, label: str, hint: str = "") -> str:
        return field(name, label, f'{VERBATIM} value="{escape(fields.get(name, ""))}"', hint=hint)

    secret = field("secret", t("key.secret"), 'type="password" autocomplete="off"')
    before = escape(fields.get("before", ""))
    now = text_with_time(ctx, "friends.now", ctx.console.clock.now_ms())
    label, is_open = t("friends.before"), bool(before) or "earlier" in fields
    time = f'type="datetime-local" value="{before}" data-local-label="{escape(label)}"'
    return (
        option(OTHER, t("storage.elsewhere"), t("storage.elsewhere_hint"))
        + f'<div class="other">{text("folder", t("storage.folder"))}</div>'
        + option(FRIEND, t("friends.source"), t("friends.source_hint"))
        + '<div class="friend stack">'
        + text("code", t("friends.recovery_code"), t("friends.recovery_hint"))
        + f"<details{' open' * is_open}><summary>{escape(t('friends.stolen'))}</summary>"
        + checkbox("earlier", t("friends.versions_list"), checked="earlier" in fields)
        + field("before", f"{label} (UTC)", time, hint=t("friends.before_hint"))
        + f'<p class="hint">{now}</p></details></div>'
        + option(SERVER, t("destination.server"), t("restore.server_hint"))
        + '<div class="server stack">'
        + text("address", t("destination.address"), t("destination.address_hint"))
        + f"{text('key', t('key.id'))}{secret}"
        + f"{text('region', t('key.region'), t('transfer.region_hint'))}</div>"
    )


async def _page(
    ctx: RequestContext,
    wrong: str = "",
    fields: Mapping[str, str] | None = None,
    *,
    found: list[FoundBackup] | None = None,
    status: int = 400,
) -> web.Response:
    """`fields` are those of the form that was sent. `status` applies if something is wrong."""
    t, fields = ctx.t, fields or {}
    try:
        found = found or await ctx.machine.restorer.find()
    except Refused as refused:
        found, wrong = [], wrong or disk_error_text(ctx, refused)
    usable = [_value(each) for each in found if not each.problem]
    chosen = fields.get("backup", "")
    if chosen not in (*usable, OTHER, SERVER, FRIEND):
        chosen = usable[0] if usable else OTHER
    tiles = "".join(
        f'<label class="choice"><input type="radio" name="backup" value="{escape(_value(each))}"'
        f"{' disabled' if each.problem else ' checked' if _value(each) == chosen else ''}>"
        f"{summary(ctx, each)}</label>"
        for each in found
    )
    body = (
        f"<p>{escape(t('restore.intro'))}</p>{notice(wrong, 'bad') if wrong else ''}"
        f"{'' if usable or wrong else notice(t('restore.none'))}"
        f'<form class="card stack wide" method="post" action="{PATH}">'
        f'<fieldset class="stack"><legend>{escape(t("restore.which"))}</legend>{tiles}'
        f"{_typed_choices(ctx, fields, chosen)}</fieldset>"
        f"{button(t('setup.next'))}</form>"
        f'<form class="row" method="post" action="{PATH}/cancel">'
        f'<a class="button" href="{PATH}">{escape(t("restore.search"))}</a>'
        f"{button(t('restore.cancel'), 'quiet')}</form>"
    )
    return document(ctx, t("restore.title"), body, status=status if wrong else 200, back=PATH)


ROUTES: Final = (
    Route("GET", PATH, show),
    Route("GET", STATES_PAGE, show_states),
    Route("POST", PATH, choose, form=True),
    Route("POST", f"{PATH}/cancel", cancel, form=True),
)


def states_page(
    ctx: RequestContext, code: str, states: Sequence[tuple[int, bool]], wrong: str = ""
) -> web.Response:
    """The page on which the owner picks one of the states that a friend's box has kept of a backup.

    None is preselected, because only the owner knows when the box was still safe. The form repeats
    the first page's, with the time just after the chosen state.
    """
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
