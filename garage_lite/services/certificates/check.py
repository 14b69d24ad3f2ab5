"""Gathers the observations from which `diagnosis` decides whether a domain leads to this node."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping

from garage_lite.core.disk.fs.interfaces import home_network
from garage_lite.core.ports import Entropy, Files
from garage_lite.services.certificates import probe
from garage_lite.services.certificates.diagnosis import Observations, Reply, is_public
from garage_lite.services.certificates.service import Ports


async def observe(ports: Ports, files: Files, entropy: Entropy, domain: str) -> Observations:
    """Resolve the domain and test its ports, which must be open. This can take half a minute.
    The result is for HTTP-01; nothing that is observed depends on the challenge."""
    own = list((await asyncio.to_thread(home_network, files)).hosts)
    wildcard = None
    async with ports.probe.lookup_lock:
        addresses, has_ipv6_failed = await probe.resolve(domain)
        if addresses:
            wildcard, _ = await probe.resolve(f"check-{entropy.token(8).hex()}.{domain}")
    found = addresses or []
    tests = (_test_ports(ports, domain, address) for address in found)
    replies = dict(zip(found, await asyncio.gather(*tests), strict=True))
    is_direct = any(each in own and ":" not in each and is_public(each) for each in found)
    router = None if is_direct else await ports.forwarding.external_address()
    return Observations(domain, False, addresses, wildcard, replies, own, router, has_ipv6_failed)


async def _test_ports(ports: Ports, domain: str, address: str) -> Mapping[int, Reply]:
    async def test(port: int, error: str | None, *, is_tls: bool) -> tuple[int, Reply]:
        if error is not None:
            return port, Reply.UNTESTED
        return port, await ports.probe.test(domain, address, port, is_tls=is_tls)

    return dict(
        await asyncio.gather(
            test(probe.HTTP_PORT, ports.http_error, is_tls=False),
            test(ports.public_port, ports.https_error, is_tls=True),
        )
    )
