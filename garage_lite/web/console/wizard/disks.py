"""The wizard's disks that hold no folder yet: shown beside the places, and made into one.

Without a caretaker there are none, and the wizard offers folders alone.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from html import escape
from typing import Final

from garage_lite.privileged.protocol import Disk, Refused
from garage_lite.web.console.state.context import Visit
from garage_lite.web.console.state.page import field
from garage_lite.web.i18n import size_text, texts

log = logging.getLogger("garage_lite.web.console.setup.disks")

CHOICE: Final = "disk:"
"""Begins the value of a choice that is a whole disk."""
ERASE: Final = "erase-"
"""Begins the name of the field that takes a disk's name once more, before it is erased."""
FOLDER: Final = "garage-lite"
"""On a disk, where the data go."""


async def found(visit: Visit) -> list[Disk]:
    """All disks of the box, as far as they can be told."""
    if visit.console.caretaker is None:
        return []
    try:
        return await visit.console.caretaker.disks()
    except Refused as refused:
        log.warning("The disks can't be listed: %s", refused.message)
        return []


def offered(disks: Sequence[Disk]) -> list[Disk]:
    """Those that could be made a place: our own first, then the empty, the biggest first."""
    order = {"ours": 0, "empty": 1, "full": 2}
    free = [disk for disk in disks if disk.state in order]
    return sorted(free, key=lambda disk: (order[disk.state], disk.kind == "sd", -disk.size))


async def taken(visit: Visit, choice: str, fields: Mapping[str, str]) -> str:
    """The folder for data on the chosen disk, which is formatted if it is not ours. Raises Refused,
    also where something is on it and `fields` don't hold its name."""
    caretaker, id = visit.console.caretaker, choice.removeprefix(CHOICE)
    if caretaker is None:
        raise Refused("absent")
    disk = next((each for each in await caretaker.disks() if each.id == id), None)
    if disk is None:
        raise Refused("changed")
    if disk.state == "ours":
        done = await caretaker.ask("mount_disk", disk=id)
    else:
        typed = fields.get(f"{ERASE}{disk.name}", "").strip().lower()
        name = disk.name if typed == disk.name else ""
        done = await caretaker.ask("format_disk", disk=id, confirmation=name)
    return f"{done['path']}/{FOLDER}"


def refusal(visit: Visit, refused: Refused) -> str:
    """What went wrong, for whoever chose the disk."""
    key = f"disk.refused_{refused.code}"
    return visit.t(key if key in texts(visit.language) else "disk.failed", why=refused.message)


def health_tag(visit: Visit, disk: Disk | None) -> str:
    """Markup that says how a disk judges itself; "" if it does not."""
    if disk is None or not disk.health:
        return ""
    told = visit.t(f"disk.{disk.health}")
    if disk.celsius is not None:
        told += f", {disk.celsius}\N{NO-BREAK SPACE}°C"
    tone = {"good": "good", "worn": "warn", "failing": "bad"}[disk.health]
    return f'<span class="tag {tone}">{escape(told)}</span>'


def tag_row(tags: str) -> str:
    """The tags of a choice, which are markup."""
    return f'<span class="row">{tags}</span>' if tags else ""


def tile(visit: Visit, disk: Disk, chosen: bool) -> str:
    """The choice of a whole disk; below it, shown if it is taken, what else must be said."""
    t = visit.t
    size = size_text(visit.language, disk.size)
    told = t(f"disk.is_{disk.state}", size=size)
    if disk.state == "full" and disk.holds:
        told = t("disk.holds", size=size, what=disk.holds)
    name = disk.model or t(f"storage.kind_{disk.kind}")
    tags = health_tag(visit, disk)
    if disk.kind == "sd":
        tags += f'<span class="tag warn">{escape(t("storage.sd"))}</span>'
    if disk.state == "full":
        tags += f'<span class="tag bad">{escape(t("disk.erases"))}</span>'
    below = ""
    if disk.state == "full":
        asked = 'type="text" autocomplete="off" autocapitalize="none" spellcheck="false"'
        label, hint = t("disk.erase", disk=disk.name), t("disk.erase_hint")
        below = f'<div class="erase">{field(ERASE + disk.name, label, asked, hint=hint)}</div>'
    return (
        f'<label class="choice"><input type="radio" name="place" value="{CHOICE}{escape(disk.id)}"'
        f' data-free="{disk.size}"{" checked" if chosen else ""}><span class="stack tight">'
        f"<strong>{escape(name)}</strong><span>{escape(told)}</span>"
        f'<span class="soft mono">{escape(disk.name)}</span>'
        f"{tag_row(tags)}</span></label>{below}"
    )
