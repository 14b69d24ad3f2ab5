"""Offers disks that have no data directory yet in the wizard, and prepares the chosen one.

Without the privileged service, no disks are listed and the wizard offers only directories.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from html import escape
from typing import Final

from garage_lite.privileged.protocol import HostDisk, Refused
from garage_lite.web.console.state.context import RequestContext
from garage_lite.web.console.state.page import checkbox, field
from garage_lite.web.console.wizard.offline_jobs import password_problem
from garage_lite.web.i18n import size_text

log = logging.getLogger(__name__)

CHOICE: Final = "disk:"
"""Prefix of the form value that selects a whole disk."""
ERASE: Final = "erase-"
"""Prefix of the form field in which the user retypes a disk's name to confirm erasing it."""
KEPT: Final = "kept"
"""Replaces the state "ours" in a restore, where the node on such a disk does not resume."""
REUSED: Final = "reused"
"""The state, and the suffix of the id, of the option that uses a Linux disk without erasing it."""
ERASED: Final = "erased"
"""The suffix of the id of the option that erases a disk with Garage Lite's data."""
HOLDS_BACKUP: Final = "holds_backup"
"""The code of the refusal to erase a disk with a backup, and the field that overrides it."""
FOLDER: Final = "garage-lite"
"""The name of the data directory on a disk."""


async def list_disks(ctx: RequestContext) -> list[HostDisk] | None:
    """Return the machine's disks, or None if the privileged service fails to list them."""
    if ctx.console.privileged is None:
        return []
    try:
        return await ctx.console.privileged.disks()
    except Refused as refused:
        log.warning("The disks can't be listed: %s", refused.message)
        return None


def usable_disks(disks: Sequence[HostDisk]) -> list[HostDisk]:
    """Return the disks that can be used: Garage Lite's own first, then empty ones, with larger
    disks first."""
    order = {"ours": 0, "empty": 1, KEPT: 2, REUSED: 3, "full": 4}
    free = [disk for disk in disks if disk.state in order]
    free += [
        disk._replace(id=f"{disk.id}:{REUSED}", state=REUSED, size=disk.reusable_bytes)
        for disk in free
        if disk.reusable_bytes
    ]
    return sorted(free, key=lambda disk: (order[disk.state], disk.kind == "sd", -disk.size))


def with_erasing(disks: Sequence[HostDisk]) -> list[HostDisk]:
    """Add an option to erase each of Garage Lite's own disks, such as one that was replaced."""
    own = (disk for disk in disks if disk.state == "ours")
    return [*disks, *(disk._replace(id=f"{disk.id}:{ERASED}", state="full") for disk in own)]


async def prepare_disk(ctx: RequestContext, choice: str, fields: Mapping[str, str]) -> str:
    """Mount the chosen disk and return its data directory. The disk is formatted unless it is
    already a Garage Lite disk, or the choice is to keep its files.

    Raises Refused, in particular if the disk holds data and `fields` lack its name or the password,
    or if it holds a backup and they do not confirm that too.
    """
    privileged, id = ctx.console.require_privileged(), choice.removeprefix(CHOICE)
    id, _, mode = id.partition(":")
    disk = next((each for each in await privileged.disks() if each.id == id), None)
    if disk is None:
        raise Refused("changed")
    if mode and mode != ERASED:
        done = await privileged.call("reuse_disk", disk=id)
    elif disk.state == "ours" and not mode:
        done = await privileged.call("mount_disk", disk=id)
    else:
        typed = fields.get(f"{ERASE}{disk.name}", "").strip().lower()
        name = disk.name if typed == disk.name else ""
        if name and (wrong := await password_problem(ctx, fields)):
            raise Refused("password", wrong)
        if name and fields.get(HOLDS_BACKUP) != choice:
            await _refuse_backup_disk(ctx, disk)
        done = await privileged.call("format_disk", disk=id, confirmation=name)
    return f"{done['path']}/{FOLDER}"


async def _refuse_backup_disk(ctx: RequestContext, disk: HostDisk) -> None:
    # An entry without a path is a file system that can't be mounted.
    found = [each for each in await ctx.machine.restorer.find(disk.name) if each.path]
    if found:
        raise Refused(HOLDS_BACKUP)


def erase_password(ctx: RequestContext) -> str:
    """Return the field for the password, which is shown while an option that erases is selected."""
    attributes = 'type="password" autocomplete="current-password"'
    markup = field("password", ctx.t("settings.password"), attributes)
    return f'<div class="erase-password">{markup}</div>'


def health_tag(ctx: RequestContext, disk: HostDisk | None) -> str:
    """Return the markup for a disk's self-reported health, or "" if the disk was not asked."""
    if disk is None:
        return ""
    if not disk.health:
        return f'<span class="tag">{escape(ctx.t("disk.no_health"))}</span>'
    text = ctx.t(f"disk.{disk.health}")
    if disk.celsius is not None:
        text += f", {disk.celsius}\N{NO-BREAK SPACE}°C"
    tone = {"good": "good", "worn": "warn", "failing": "bad"}[disk.health]
    return f'<span class="tag {tone}">{escape(text)}</span>'


def tag_row(tags: str) -> str:
    """Wrap the markup of an option's tags in a row."""
    return f'<span class="row">{tags}</span>' if tags else ""


def tile(ctx: RequestContext, disk: HostDisk, chosen: bool, holds_backup: bool) -> str:
    """Return the option for a whole disk, followed by any confirmation field, which is shown when
    the option is selected."""
    t = ctx.t
    size = size_text(ctx.language, disk.size)
    text = t(f"disk.is_{disk.state}", size=size)
    if disk.id.endswith(ERASED):
        text = t("disk.holds_node", size=size)
    elif disk.state == "full" and disk.holds:
        text = t("disk.holds", size=size, what=disk.holds)
    name = disk.model or t(f"storage.kind_{disk.kind}")
    tags = health_tag(ctx, disk)
    if disk.kind == "sd":
        tags += f'<span class="tag warn">{escape(t("storage.sd"))}</span>'
    below, state = "", " checked" * chosen + " data-no-share" * (disk.state != REUSED)
    if disk.state == "full":
        tags += f'<span class="tag bad">{escape(t("disk.erases"))}</span>'
        state += " data-erases"
        attributes = 'type="text" autocomplete="off" autocapitalize="none" spellcheck="false"'
        label, hint = t("disk.erase", disk=disk.name), t("disk.erase_hint")
        below = field(ERASE + disk.name, label, attributes, hint=hint)
        if chosen and holds_backup:
            below += checkbox(HOLDS_BACKUP, t("disk.erase_backup"), CHOICE + disk.id)
        below = f'<div class="erase">{below}</div>'
    return (
        f'<label class="choice"><input type="radio" name="place" value="{CHOICE}{escape(disk.id)}"'
        f' data-free="{disk.size}"{state}><span class="stack tight">'
        f"<strong>{escape(name)}</strong><span>{escape(text)}</span>"
        f'<span class="soft mono">{escape(disk.name)}</span>'
        f"{tag_row(tags)}</span></label>{below}"
    )
