"""The first page of a restore: choose a backup on a disk, in a folder, or off-site."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from datetime import UTC, datetime
from html import escape
from typing import Final, NamedTuple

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


class _InvalidForm(Exception):
    """The owner has to correct a field. `text_key` names the message."""

    def __init__(self, text_key: str) -> None:
        self.text_key = text_key


class _Offsite(NamedTuple):
    """The backup on an S3 server or at a friend's box."""

    address: str
    access: BackupAccess
    is_listed: bool = False
    """Whether the owner has picked it from the list of a friend's states."""


class _ListOfStates(NamedTuple):
    """The owner first wants to see which states a friend's box has kept."""

    recovery_code: str


class _InFolder(NamedTuple):
    """The backups that a search of a folder finds."""

    path: str


class _OnDisk(NamedTuple):
    """One of the backups that the page has found on the attached disks."""

    form_value: str


def _read_choice(
    fields: Mapping[str, str], now_us: int
) -> _Offsite | _ListOfStates | _InFolder | _OnDisk:
    """Return what the form asks for. Raises _InvalidForm."""
    value = fields.get("backup", OTHER)
    if value == SERVER:
        return _server_choice(fields)
    if value == FRIEND:
        return _friend_choice(fields, now_us)
    if value == OTHER:
        return _folder_choice(fields)
    if value.startswith(":/") and value.isprintable():  # The `_value` of a backup without a volume.
        return _InFolder(value.removeprefix(":"))
    return _OnDisk(value)


def _server_choice(fields: Mapping[str, str]) -> _Offsite:
    address = plain(unquote(fields.get("address", "")))
    key_id = plain(unquote(fields.get("key", "")))
    secret = trim(fields.get("secret", ""))
    if not key_id or not secret:
        raise _InvalidForm("restore.no_key")
    if not re.match(r"(?i)https?://", address):
        raise _InvalidForm("restore.no_address")
    region = plain(fields.get("region", "")) or None
    return _Offsite(address, BackupAccess(credentials=(key_id, secret), region=region))


def _friend_choice(fields: Mapping[str, str], now_us: int) -> _Offsite | _ListOfStates:
    """Return the state that the owner has picked from the list, or has named by a time.

    With neither, return the list if the owner asks for it, and otherwise the newest state.
    """
    code = fields.get("code", "")
    before_us = _time_us(fields.get("before_utc") or fields.get("before", ""))
    if before_us is None or before_us > now_us:
        raise _InvalidForm("friends.before_wrong")
    if re.fullmatch("[0-9]{1,18}", fields.get("state", "")):
        # This time is on the friend's clock, so it may be later than `now_us`.
        access = BackupAccess(recovery_code=code, before_us=int(fields["state"]))
        return _Offsite(FRIEND_PREFIX, access, is_listed=True)
    if "earlier" in fields and not before_us:
        return _ListOfStates(code)
    return _Offsite(FRIEND_PREFIX, BackupAccess(recovery_code=code, before_us=before_us))


def _folder_choice(fields: Mapping[str, str]) -> _InFolder:
    folder = unquote(fields.get("folder", ""))
    if not folder.startswith("/") or not folder.isprintable() or "/../" in f"{folder}/":
        raise _InvalidForm("storage.no_path")
    return _InFolder(folder.rstrip("/") or "/")


@step("storage")
async def choose(ctx: RequestContext) -> web.StreamResponse:
    """Open the backup that the form names, or show the form again with what is wrong."""
    fields = await ctx.form()
    try:
        choice = _read_choice(fields, ctx.console.clock.now_us())
    except _InvalidForm as invalid:
        return await _page(ctx, ctx.t(invalid.text_key), fields)
    if isinstance(choice, _ListOfStates):
        return await _list_states(ctx, choice.recovery_code)
    if isinstance(choice, _Offsite):
        backup = FoundBackup(choice.address)
        return await _open(ctx, fields, backup, choice.access, is_listed=choice.is_listed)

    try:
        backups = await _search(ctx, choice)
        backup = backups[0]
        if backup.is_locked and backup.volume and ctx.console.privileged is not None:
            await ctx.console.privileged.call("attach_volume", volume=backup.volume)
            return see_other(PATH)  # The page searches the attached disk again.
    except Refused as refused:
        return await _page(ctx, disk_error_text(ctx, refused), fields)
    if len(backups) > 1:
        return await _page(ctx, found=backups)
    if backup.problem:
        return await _page(ctx, problem_text(ctx, backup.problem), fields)
    return await _open(ctx, fields, backup, BackupAccess(), is_listed=False)


async def _search(ctx: RequestContext, choice: _InFolder | _OnDisk) -> list[FoundBackup]:
    """Return the backups on this machine that match the choice. Raises Refused if none does."""
    restorer = ctx.machine.restorer
    if isinstance(choice, _InFolder):
        backups = await restorer.find_in(choice.path)
    else:
        backups = [each for each in await restorer.find() if _value(each) == choice.form_value]
    if not backups:
        raise Refused("changed")
    return backups


async def _open(
    ctx: RequestContext,
    fields: Mapping[str, str],
    backup: FoundBackup,
    access: BackupAccess,
    *,
    is_listed: bool,
) -> web.StreamResponse:
    """Read a backup's generations and go on, or show its problem on the page that offered it."""
    try:
        generations = await ctx.machine.restorer.generations(backup, access)
    except Refused as refused:
        return await _page(ctx, disk_error_text(ctx, refused), fields)
    problem = generations[0].problem
    if not problem:
        return await proceed(ctx, generations, access, is_listed)
    if is_listed:
        return await _list_states(ctx, fields.get("code", ""), problem_text(ctx, problem))
    return await _page(ctx, problem_text(ctx, problem), fields)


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
