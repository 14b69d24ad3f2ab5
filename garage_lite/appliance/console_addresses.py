"""The addresses on which an appliance opens its console, before its node starts.

Port 80 saves the owner from typing a port, but it needs root, and a web server may need it more.
The appliance uses it only if it could open it when the wizard ran, and never fails without it.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import AsyncIterator, Sequence
from dataclasses import replace
from typing import Final

from garage_lite.config import Config
from garage_lite.config.schema import parse_config
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.errors import CannotListen, ConfigError
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files
from garage_lite.core.text.message import said
from garage_lite.core.wire.address import parse_address, without_scheme
from garage_lite.web.console.listener import ConsoleListeners

log = logging.getLogger(__name__)

ADMIN_PORT: Final = "[::]:3903"
WEB_PORT: Final = "[::]:80"
_CONFIG_BYTES_MAX: Final = 64 * KIB


def default_addresses(files: Files, config_path: str) -> list[str]:
    """Return the addresses to try without `--console`. This blocks.

    After the setup, garage.toml says whether port 80 is the console's. Otherwise the appliance
    would take it from a web server whenever it starts before that server.
    """
    try:
        content = read_whole(files, config_path, _CONFIG_BYTES_MAX)
        table = None if content is None else parse_config(content)
    except OSError, ValueError:  # The console shows the error when the node fails to start.
        return [ADMIN_PORT]
    match table:
        case None:
            return [ADMIN_PORT, WEB_PORT]
        case {"console": {"bind_addr": address}} if address == WEB_PORT:
            return [ADMIN_PORT, WEB_PORT]
    return [ADMIN_PORT]


@contextlib.asynccontextmanager
async def open_console(
    listeners: ConsoleListeners, addresses: Sequence[str]
) -> AsyncIterator[list[str]]:
    """Listen on these addresses, and provide those that could be opened.

    Raises ConfigError, or CannotListen for the first address only.
    """
    opened: list[str] = []
    async with contextlib.AsyncExitStack() as stop:
        for text in addresses:
            try:
                address = str(parse_address(without_scheme(text)))
                await stop.enter_async_context(listeners.listen(address))
            except ValueError as error:
                raise ConfigError(said(t"{text}: {error:message}")) from error
            except CannotListen as error:
                if not opened:
                    raise
                log.warning("The console is on %s, and skips an address: %s", opened[0], error)
                listeners.unavailable.add(address)
            else:
                opened.append(text)
        yield opened


def without_lost_port(config: Config, listeners: ConsoleListeners) -> Config:
    """Let the node start if another program has taken the console's second address since the
    setup."""
    if str(config.console.bind_addr) not in listeners.unavailable:
        return config
    return replace(config, console=replace(config.console, bind_addr=None))
