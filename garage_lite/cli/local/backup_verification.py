"""Verifies a backup without the node, and tells a node on this machine if its disk read well."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from garage_lite.cli.local.backup_location import waiting
from garage_lite.cli.shell.connect import open_client
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.config import find_config_file
from garage_lite.core.errors import GarageLiteError
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.remote import note_verification
from garage_lite.services.backup.verify import Report, Verified, verify

log = logging.getLogger(__name__)

_NODE_SECONDS: Final = 3.0


async def verify_here(context: Context, host: Host, location: Location, report: Report) -> Verified:
    """Raises BackupFailed. The node does not see this command's I/O errors, so it counts its disk
    as sound only if every file was intact."""
    is_told = location.is_folder and await _tell_node(context, location.address, is_intact=False)
    found = await verify(host, waiting(location), report)
    if is_told and not (found.damage.count or found.older_damage.packs):
        await _tell_node(context, location.address, is_intact=True)
    return found


async def _tell_node(context: Context, address: str, *, is_intact: bool) -> bool:
    """Return False if no node of this machine can be reached, which a verification never needs."""
    try:
        if context.flags.rpc_host is not None or find_config_file(context.flags) is None:
            return False
        async with asyncio.timeout(_NODE_SECONDS), open_client(context) as (client, _):
            await note_verification(client, address, is_intact)
    except (GarageLiteError, CommandFailed, OSError) as error:
        log.debug("The node is not told of the verification: %s", error)
        return False
    return True
