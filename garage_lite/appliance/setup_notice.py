"""Publishes the instructions for claiming an unclaimed appliance in the log and in files.

Such a file can be an issue(5) file that is shown on the screen, or a file on the memory card's
first partition, which any computer can read. The files are deleted as soon as the appliance is
claimed.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Sequence
from typing import Final

from garage_lite.console_files import SETUP_CODE_LABEL
from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.disk.fs.interfaces import home_network
from garage_lite.core.tasks import in_background
from garage_lite.core.text.card import PROBLEM_NAME
from garage_lite.core.wire.address import url_of
from garage_lite.web.console.state.context import Console

log = logging.getLogger(__name__)

HOSTS_MAX: Final = 5
POLL_SECONDS: Final = 5.0
"""Interval between checks of the machine's addresses and of whether it has been claimed."""
_NO_NETWORK: Final = (
    "  This box has no network yet. Connect a cable to your router. If you entered\n"
    f"  a Wi-Fi network on the card, read the card's file {PROBLEM_NAME}.\n"
    "\n"
)


def notice_text(code: str, hosts: Sequence[str], port: int, *, has_network: bool = True) -> str:
    """Return the instructions for a first-time user. `hosts` holds host names and IP addresses."""
    addresses = "".join(f"    {url_of(host, port)}/\n" for host in hosts[:HOSTS_MAX])
    return (
        "Garage Lite is ready to be set up.\n"
        "\n"
        f"{'' if has_network else _NO_NETWORK}"
        "  Open one of these addresses on a computer or phone on the same network:\n"
        f"{addresses}\n"
        f"  {SETUP_CODE_LABEL}{code}\n"
        "\n"
    )


@contextlib.asynccontextmanager
async def publishing_setup_notice(
    console: Console, paths: Sequence[str], ports: Sequence[int]
) -> AsyncIterator[None]:
    """Keep the notice files up to date while the context is active.

    A file that cannot be written is logged once.
    """
    files, port = console.files, 80 if 80 in ports else ports[0]
    warned: set[str] = set()

    def refresh(before: str) -> str:
        code = console.account.setup_code()
        network = home_network(files)
        hosts, has_network = list(network.hosts), bool(network.hosts or network.vpn_hosts)
        if console.mdns is not None:
            hosts.insert(0, console.mdns.host or f"{console.mdns.wanted}.local")
        text = "" if code is None else notice_text(code, hosts, port, has_network=has_network)
        if text == before:
            return text
        if text:
            log.warning("This box's console has no password yet. %s%s", SETUP_CODE_LABEL, code)
        for path in paths:
            directory, _, name = path.rpartition("/")
            try:
                if text:
                    replace_whole(files, directory, name, text.encode())
                elif files.exists(path):
                    files.remove(path)
            except OSError as error:
                if path not in warned:
                    log.warning("%s can't be written: %s", path, error.strerror)
                warned.add(path)
        return text

    async def watch(text: str) -> None:
        while True:
            await asyncio.sleep(POLL_SECONDS)
            text = await asyncio.to_thread(refresh, text)

    async with in_background(watch(await asyncio.to_thread(refresh, ""))):
        yield
