"""The command that changes the passphrase of a backup: through the node if that has it scheduled,
and otherwise with the rights of the user who runs it."""

from __future__ import annotations

import asyncio
import shlex
import sys
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.cli.local.backup_location import (
    address_of,
    given_passphrase,
    location_of,
    prompt_passphrase,
    warn_if_weak,
)
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.json_output import notice_stream
from garage_lite.cli.shell.run import with_node
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.backups import FRIEND_PREFIX
from garage_lite.core.text.normalize import printable
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.passphrase import new_passphrase
from garage_lite.services.backup.schedule.passphrase_change import change_without_node, visitor
from garage_lite.services.friends.codes import looks_like_code
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.backup import ChangeBackupPassphraseRequest

NEW_VARIABLE: Final = "GARAGE_BACKUP_NEW_PASSPHRASE"
_STILL_OPEN: Final = {
    "/": "Another disk that takes its turn here keeps the old one until the node's next backup."
    " Keep the old passphrase until then.",
    "h": "A bucket with versioning keeps such a copy until its old versions expire.",
    "f": "Your friend's box keeps such a copy for 30 days.",
}
"""By the first character of the address."""


def change(context: Context) -> None:
    if looks_like_code(context.values["dest"]):
        raise CommandFailed("A recovery code only reads a backup. Give friend:NAME on the node.")
    address = address_of(context.values["dest"])
    if is_scheduled := asyncio.run(_is_scheduled(context, address)):
        generated = asyncio.run(with_node(_through_node, context))
    else:
        generated = asyncio.run(_directly(context))
    context.json.show(
        {"destination": address, "isScheduled": is_scheduled, "generatedPassphrase": generated}
    )
    print("Whoever has the old passphrase and an earlier copy can still read all of the backup.")
    if is_scheduled or not address.startswith("/"):
        print(_STILL_OPEN[address[0]])
    if not is_scheduled:
        command = f"garage-lite backup schedule {shlex.quote(address)} --add"
        print(printable(f"If a node has this backup scheduled, give it the new one: {command}"))


async def _is_scheduled(context: Context, address: str) -> bool:
    async def addresses(_: Context, api: Api) -> list[str]:
        known = (await api.call(ops.GetBackupStatus()))["destinations"]
        return [each["destination"] for each in known]

    try:
        scheduled = await with_node(addresses, context)
    except CommandFailed, GarageLiteError:
        if address.startswith(FRIEND_PREFIX) or context.flags.rpc_host is not None:
            raise
        return False  # There is no node here, or it is stopped.
    return address in scheduled or address.startswith(FRIEND_PREFIX)


def _chosen(context: Context) -> str | None:
    if (passphrase := given_passphrase(context, NEW_VARIABLE)) is None:
        if not context.values["choose"]:
            return None
        if not sys.stdin.isatty():
            raise CommandFailed(f"--choose needs a terminal. Set {NEW_VARIABLE} instead.")
        passphrase = prompt_passphrase("New passphrase: ")
        if prompt_passphrase("Type it again: ") != passphrase:
            raise CommandFailed("The two passphrases differ. Nothing was changed.")
    warn_if_weak(passphrase)
    return passphrase


async def _change(context: Context, apply: Callable[[str, bool], Awaitable[object]]) -> str | None:
    """Return the new passphrase if it was generated. It is shown before anything needs it."""
    chosen = _chosen(context)
    passphrase = chosen or new_passphrase(Host().entropy.token)
    if chosen is None:
        print(
            f"The new passphrase will be:\n\n    {passphrase}\n\n"
            "Write it down and keep it away from this machine. Keep the old one until the change"
            " has succeeded.",
            file=notice_stream(),
            flush=True,
        )
    await apply(passphrase, chosen is None)
    print("The passphrase is changed. Replace your recovery sheet.")
    return passphrase if chosen is None else None


async def _through_node(context: Context, api: Api) -> str | None:
    address = address_of(context.values["dest"])

    async def apply(passphrase: str, is_generated: bool) -> None:
        request: ChangeBackupPassphraseRequest = {"destination": address}
        if is_generated:
            request["generatedPassphrase"] = passphrase
        else:
            request["passphrase"] = passphrase
        await api.call(ops.ChangeBackupPassphrase(request), named=False)

    if generated := await _change(context, apply):
        print(printable(f"Type it back with: garage-lite backup confirm {shlex.quote(address)}"))
    return generated


async def _directly(context: Context) -> str | None:
    host = Host()
    location = await location_of(context, host, context.values["dest"])
    claimant = await visitor(host, location)
    return await _change(context, lambda new, _: change_without_node(host, location, claimant, new))
