"""Dials a node that has several addresses, with staggered attempts of which the first success wins.

The next address is tried when the previous one fails, or after STAGGER_SECONDS. An address that
drops packets therefore costs only that delay and not a full connection timeout. Host names are
resolved on each attempt, and expand to all their addresses.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from itertools import chain, zip_longest
from typing import Final

from garage_lite.core.net.rpc.transport import Link, Unreachable
from garage_lite.core.text.message import joined, said
from garage_lite.core.wire.address import Address, TcpAddress

STAGGER_SECONDS: Final = 1.0

RESOLVE_SECONDS: Final = 10.0
RESOLVED_MAX: Final = 8
"""Maximum number of addresses used per host name."""

Dial = Callable[[Address], Awaitable[Link]]


async def resolve_address(address: Address) -> Sequence[Address]:
    """Resolve a host name to its IP addresses, in the system's order, but alternating between IPv4
    and IPv6, so that a family that does not work delays the other only once (RFC 8305).

    A literal address resolves to itself. Raises Unreachable.
    """
    if not isinstance(address, TcpAddress):
        return [address]
    loop = asyncio.get_running_loop()
    try:
        async with asyncio.timeout(RESOLVE_SECONDS):
            found = await loop.getaddrinfo(address.host, address.port)
    except TimeoutError as error:
        raise Unreachable(said(t"{address.host}: the DNS lookup timed out")) from error
    except (OSError, UnicodeError) as error:
        raise Unreachable(said(t"{address.host}: no address is known for this name")) from error
    families: dict[int, dict[str, None]] = {}
    for family, *_, sockaddr in found:
        families.setdefault(family, {})[str(sockaddr[0])] = None
    hosts = filter(None, chain.from_iterable(zip_longest(*families.values())))
    return [TcpAddress(host, address.port) for host in hosts][:RESOLVED_MAX]


async def dial_first(addresses: Sequence[Address], dial: Dial) -> tuple[Address, Link]:
    """Return the address and link of the first attempt that succeeds, and close all others.

    Raises Unreachable with the reason for each address.
    """
    failures: list[str] = []
    is_persistent = False
    waiting = list(addresses)
    running: dict[asyncio.Task[Link], Address] = {}
    try:
        while waiting or running:
            if waiting:
                address = waiting.pop(0)
                running[asyncio.ensure_future(dial(address))] = address
            done, _ = await asyncio.wait(
                running,
                timeout=STAGGER_SECONDS if waiting else None,
                return_when=asyncio.FIRST_COMPLETED,
            )
            for task in done:
                address = running.pop(task)
                failure = task.exception()
                if failure is None:
                    return address, task.result()
                if not isinstance(failure, Unreachable):
                    raise failure
                failures.append(failure.message)
                is_persistent |= failure.is_persistent
    finally:
        await _cancel_dials(list(running))
    error = Unreachable(joined(failures, "; ") or "no address is known")
    error.is_persistent = is_persistent
    raise error


async def _cancel_dials(tasks: Sequence[asyncio.Task[Link]]) -> None:
    for task in tasks:
        task.cancel()
    for result in await asyncio.gather(*tasks, return_exceptions=True):
        if isinstance(result, Link):
            result.close()
