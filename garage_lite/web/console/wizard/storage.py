"""Second step: choose where the data is stored and how much of the space it may use.

The page offers directories on mounted disks. If the privileged service is available, it also offers
whole disks (disks.py), on which that service creates such a directory. The ranks in this module
decide for every page that preselects a data disk, and for pairing.

By default, the form then starts a node of its own. It leads to the steps for a cluster if the user
ticks the field `more`, if the disk already holds a node, or if it lacks the field `alone`.
"""

from __future__ import annotations

import shlex
from collections.abc import Mapping
from html import escape
from typing import Final

from aiohttp import web

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.records import dumps, loads
from garage_lite.core.text.normalize import unquote
from garage_lite.privileged.protocol import HostDisk, Refused
from garage_lite.web.console.state.context import RequestContext, Route
from garage_lite.web.console.state.machine import DataLocation, SetupPlan
from garage_lite.web.console.state.page import (
    button,
    checkbox,
    disk_error_text,
    field,
    notice,
    see_other,
)
from garage_lite.web.console.state.wizard_state import WizardEvent
from garage_lite.web.console.wizard import backup_choice, disks, old_data
from garage_lite.web.console.wizard.steps import step, step_page
from garage_lite.web.i18n import size_text

DEFAULT_PERCENT: Final = 80
"""The default storage limit, as a percentage of the free space."""
PERCENT_MIN: Final = 10
PERCENT_MAX: Final = 95
LEFT_BYTES_MIN: Final = 5 * 10**9
"""Space left free for the system, unless the disk is too small for that."""
OTHER: Final = "other"
SYSTEM_RANK: Final = 4
"""Options from this rank on are the system disk and memory cards."""
NO_PRESELECT_RANK: Final = 7
"""Options with this rank or a higher one are never preselected."""
SLOW_BYTES_PER_SECOND: Final = 10_000_000
"""A slower disk cannot keep up with an ordinary Internet connection."""

_Offers = dict[str, tuple[int, DataLocation | HostDisk]]


@step("storage")
async def choose(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.form()
    is_alone = "alone" in fields and "more" not in fields
    await ctx.progress.save_drafts(more="" if is_alone else "yes")  # if the form is shown again
    path = chosen_place(fields)
    share = fields.get("share", "")
    if not share.isdecimal() or not PERCENT_MIN <= int(share) <= PERCENT_MAX:
        share = str(default_share(path))
    if path.startswith(disks.CHOICE):
        try:
            path = await disks.prepare_disk(ctx, path, fields)
        except Refused as refused:
            message = disk_error_text(ctx, refused)
            is_backup = refused.code == disks.HOLDS_BACKUP
            return await show(ctx, wrong=message, picked=path, holds_backup=is_backup)
    if not is_folder(path):
        message = ctx.t("storage.no_path")
        return await show(ctx, wrong=message, picked=path)
    place = await ctx.machine.probe(path)
    if place.problem:
        message = problem_text(ctx, place.problem, path)
        return await show(ctx, wrong=message, picked=path)
    capacity = capacity_of(place, int(share))
    is_alone &= not place.existing_node
    await ctx.progress.save_drafts(
        path=path,
        share=share,
        capacity=str(capacity),
        holds=place.existing_node,
        speed=str(place.speed),
        unwatched=dumps({"why": await ctx.machine.why_unwatched(path)}).decode(),
        backup="",
        more="" if is_alone else "yes",
    )
    if is_alone:
        plan = SetupPlan(path, capacity, ctx.t("place.home"), (ctx.machine.hostname,))
        try:
            await ctx.machine.set_up(plan)
        except GarageLiteError as error:
            return await show(ctx, wrong=ctx.t("place.failed", why=error.message), picked=path)
        await ctx.progress.advance(WizardEvent.LAID_OUT)
    return see_other(ctx.progress.page())


def problem_text(ctx: RequestContext, problem: str, path: str) -> str:
    """Explain why a folder can't be used. The result is not HTML-escaped.

    Only the package has the user `garage-lite`, so the remedy names whoever runs this process. It
    leaves the folder's mode as it is.
    """
    user, folder = ctx.machine.user_id, shlex.quote(path)
    command = f"sudo mkdir -p {folder} && sudo chown {user} {folder}"
    return ctx.t(f"storage.{problem}", command=command, user=str(user))


def disk_notices(ctx: RequestContext) -> str:
    """Return what the test of the chosen disk found, as markup for the next page."""
    drafts = ctx.progress.drafts
    if not (speed := int(drafts.get("speed", 0))):
        return ""
    text, tone = ("disk.slow", "warn") if speed < SLOW_BYTES_PER_SECOND else ("disk.speed", "good")
    markup = notice(ctx.t(text, speed=size_text(ctx.language, speed)), tone)
    why = loads(drafts.get("unwatched", "{}").encode()).get("why")
    return markup + (notice(ctx.t("replace.unwatched", why=why)) if why else "")


def default_share(choice: str) -> int:
    """Return the percentage for an option. A disk that holds nothing else is used almost fully."""
    is_dedicated = choice.startswith(disks.CHOICE) and not choice.endswith(disks.REUSED)
    return PERCENT_MAX if is_dedicated else DEFAULT_PERCENT


def capacity_of(place: DataLocation, share: int) -> int:
    """Return the storage limit and layout capacity in bytes: `share` percent of the free space,
    leaving some for the system. static/storage.js shows the same figure.

    Set-aside data counts as free, or the node would stay small after that data is deleted.
    """
    wanted = place.usable_bytes * share // 100
    return max(wanted // 2, min(wanted, place.usable_bytes - LEFT_BYTES_MIN))


async def show(
    ctx: RequestContext, *, wrong: str = "", picked: str = "", holds_backup: bool = False
) -> web.Response:
    """Render the page. If the form is shown again, `picked` is the disk or directory that was
    selected."""
    t, places, found = ctx.t, await ctx.machine.locations(), await disks.list_disks(ctx)
    drafts = ctx.progress.drafts
    before = picked or drafts.get("path") or drafts.get("previous") or default_place(places, found)
    found = disks.with_erasing(found or [])
    share = drafts.get("share", str(DEFAULT_PERCENT))
    # A command in the message would name another folder if the browser collapsed its spaces.
    refusal = notice(wrong, "bad", ' class="keep-spaces"') if wrong else ""
    body = (
        f'<p>{escape(t("storage.intro"))} <a href="{backup_choice.PATH}">'
        f"{escape(t('restore.link'))}</a></p>{refusal}"
        f"{old_data.offer(ctx)}"
        '<form class="card stack wide" method="post" action="/setup/storage">'
        f"{place_choices(ctx, places, found, before, holds_backup=holds_backup)}"
        f'{disks.erase_password(ctx)}<div class="field">'
        f'<label for="share">{escape(t("storage.share"))}</label>'
        f'<input type="range" id="share" name="share" min="{PERCENT_MIN}"'
        f' max="{PERCENT_MAX}" step="5"'
        f' data-left="{LEFT_BYTES_MIN}" value="{escape(share)}" aria-describedby="share-hint">'
        f'<p class="hint" id="share-hint">{escape(t("storage.share_hint"))}</p></div>'
        '<div><input type="hidden" name="alone" value="yes">'
        + checkbox("more", t("storage.more"), checked="cluster" in ctx.progress.pages)
        + f'<p class="hint">{escape(t("storage.more_hint"))}</p></div>'
        f"{button(t('setup.next'))}</form>"
    )
    return step_page(ctx, "storage", body, status=400 if wrong else 200, scripts=("storage.js",))


def place_choices(
    ctx: RequestContext,
    places: list[DataLocation],
    found: list[HostDisk],
    before: str,
    *,
    holds_backup: bool,
) -> str:
    """Return the form's options, with `before` or else the best dedicated disk selected. With
    `holds_backup`, the selected disk gets the confirmation that its backup may be erased."""
    offers = _options(places, found)
    t, folder = ctx.t, ""
    if before in offers:
        chosen = before
    elif before and not before.startswith(disks.CHOICE):
        folder, chosen = before, OTHER
    else:
        chosen = "" if before else _best(offers, SYSTEM_RANK)
    listed = sorted(offers.items(), key=lambda each: each[1][1].kind in ("system", "sd"))
    known = {disk.name: disk for disk in found}
    tiles = "".join(
        tile(ctx, offer, value == chosen, known.get(offer.device))
        if isinstance(offer, DataLocation)
        else disks.tile(ctx, offer, value == chosen, holds_backup)
        for value, (_, offer) in listed
    )
    return (
        f'<fieldset class="stack"><legend>{escape(t("storage.where"))}</legend>'
        f"{'' if chosen or before else notice(t('storage.no_default'))}{tiles}"
        f'<label class="choice"><input type="radio" name="place" value="{OTHER}" required'
        f"{' checked' if chosen == OTHER else ''}><span><strong>{escape(t('storage.elsewhere'))}"
        f'</strong><span class="soft">{escape(t("storage.elsewhere_hint"))}</span></span></label>'
        '<div class="other">'
        + field(
            "folder",
            t("storage.folder"),
            f'type="text" autocomplete="off" spellcheck="false" placeholder="/mnt/disk/garage-lite"'
            f' value="{escape(folder)}"',
        )
        + "</div></fieldset>"
    )


def chosen_place(fields: Mapping[str, str]) -> str:
    """Return the disk or folder that was chosen among `place_choices`."""
    place = fields.get("place", "")
    return unquote(fields.get("folder", "")).rstrip("/") if place == OTHER else place


def is_folder(path: str) -> bool:
    return path.startswith("/") and "\0" not in path and "/../" not in f"{path}/"


def default_place(places: list[DataLocation], found: list[HostDisk] | None) -> str:
    """Return the option to use without asking, or "" if the owner must choose. It erases no file,
    and is the system disk or a card only if the machine is known to have no other disk."""
    has_other = (
        found is None
        or len(found) > 1
        or any(disk.state != "in_use" for disk in found)
        or any(place.kind in ("disk", "usb") for place in places)
    )
    return _best(_options(places, found or []), SYSTEM_RANK if has_other else NO_PRESELECT_RANK)


def _best(offers: _Offers, below_rank: int) -> str:
    return next((value for value, (rank, _) in offers.items() if rank < below_rank), "")


def _options(places: list[DataLocation], found: list[HostDisk]) -> _Offers:
    """Return the options and their ranks by form value, best first."""
    offers: _Offers = {
        **{place.path: (_location_rank(place), place) for place in places},
        **{disks.CHOICE + disk.id: (_disk_rank(disk), disk) for disk in disks.usable_disks(found)},
    }
    return dict(sorted(offers.items(), key=lambda offer: offer[1][0]))


def _location_rank(place: DataLocation) -> int:
    """Return a location's rank; lower is better. From NO_PRESELECT_RANK on, only the user can
    select it."""
    if place.problem:
        return NO_PRESELECT_RANK + 1
    if place.unsafe_file_system and not place.existing_node:
        return NO_PRESELECT_RANK
    rank = {"disk": 1, "usb": 1, "system": SYSTEM_RANK + 1, "sd": SYSTEM_RANK + 2}[place.kind]
    return rank - bool(place.existing_node)


def _disk_rank(disk: HostDisk) -> int:
    if disk.state in ("full", disks.KEPT, disks.REUSED) or disk.health == "failing":
        return NO_PRESELECT_RANK
    return 0 if disk.state == "ours" else SYSTEM_RANK + 2 if disk.kind == "sd" else 2


def tile(ctx: RequestContext, place: DataLocation, chosen: bool, disk: HostDisk | None) -> str:
    """Return the markup of one option. `disk` is the disk that holds the location, if it is
    known."""
    t = ctx.t
    free = size_text(ctx.language, place.free_bytes)
    name = place.model or t(f"storage.kind_{place.kind}")
    message = t("storage.free", free=free, total=size_text(ctx.language, place.total_bytes))
    if place.old_bytes:
        message += f" {t('old_data.on_disk', size=size_text(ctx.language, place.old_bytes))}"
    remark = ""
    if place.problem:
        text = problem_text(ctx, place.problem, place.path)
        remark = f'<span class="error">{escape(text)}</span>'
    elif place.existing_node:
        text = t("storage.holds", node=place.existing_node[:8])
        remark = f'<span class="tag good">{escape(text)}</span>'
    elif place.kind == "sd":
        remark = f'<span class="tag warn">{escape(t("storage.sd"))}</span>'
    if place.unsafe_file_system and not place.problem:
        text = t("storage.no_journal", fileSystem=place.unsafe_file_system)
        remark += f'<span class="error">{escape(text)}</span>'
    remark += disks.health_tag(ctx, disk)
    state = " disabled" if place.problem else " checked" if chosen else ""
    state += " data-no-share" if place.existing_node else ""
    return (
        f'<label class="choice"><input type="radio" name="place" value="{escape(place.path)}"'
        f' data-free="{place.usable_bytes}"{state}><span class="stack tight">'
        f"<strong>{escape(name)}</strong><span>{escape(message)}</span>"
        f'<span class="soft mono">{escape(place.path)}</span>'
        f"{disks.tag_row(remark)}</span></label>"
    )


ROUTES: Final = (
    Route("GET", "/setup/storage", step("storage")(show)),
    Route("POST", "/setup/storage", choose, form=True),
)
