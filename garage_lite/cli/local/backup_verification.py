"""Verifies a backup without the node, and tells a node on this machine what it has found."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import Final

from garage_lite.cli.local.backup_location import waiting
from garage_lite.cli.shell.connect import open_client
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.config import find_config_file
from garage_lite.core.errors import GarageLiteError
from garage_lite.services.backup.api.remote import note_older_damage, note_verification
from garage_lite.services.backup.check.verify import Report, Verified, verify
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location

log = logging.getLogger(__name__)

_NODE_SECONDS: Final = 3.0


async def verify_here(context: Context, host: Host, location: Location, report: Report) -> Verified:
    """Raises BackupFailed. The node does not see this command's I/O errors, so it counts its disk
    as sound only if every file was intact."""
    address = location.address
    is_told = location.is_folder and await _tell_node(context, note_verification, address, False)
    found = await verify(host, waiting(location), report)
    if is_told and not (found.damage.count or found.older_damage.packs):
        await _tell_node(context, note_verification, address, True)
    if found.damaged:
        await _tell_node(context, note_older_damage, address, found.kept_packs)
    return found


async def _tell_node(
    context: Context, note: Callable[..., Awaitable[None]], *arguments: object
) -> bool:
    """Return False if no node of this machine can be reached, which a verification never needs."""
    try:
        if context.flags.rpc_host is not None or find_config_file(context.flags) is None:
            return False
        async with asyncio.timeout(_NODE_SECONDS), open_client(context) as (client, _):
            await note(client, *arguments)
    except (GarageLiteError, CommandFailed, OSError) as error:
        log.debug("The node is not told of the verification: %s", error)
        return False
    return True
