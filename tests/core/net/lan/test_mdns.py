"""Tests multicast DNS between two responders over loopback, on a dedicated port."""

from __future__ import annotations

import asyncio

import pytest

from garage_lite.core.net.lan.mdns import GROUP, MdnsResponder
from garage_lite.core.net.rpc.sockets import multicast_socket
from garage_lite.core.wire.discovery.dns import DnsMessage, address_record, encode
from garage_lite.core.wire.discovery.mdns import ServiceInfo
from garage_lite.system import SystemClock
from tests.support.process import free_ports
from tests.support.waiting import until_async


def responder_of(name: str, host: str, port: int) -> MdnsResponder:
    offer = ServiceInfo(name, 80, {"st": "new"}, (host,))
    return MdnsResponder("garage", lambda: offer, SystemClock(), port)


async def test_nodes_hear_each_other_and_share_out_the_names() -> None:
    (port,) = free_ports(1)
    one, other = responder_of("one", "127.0.0.2", port), responder_of("other", "127.0.0.3", port)
    await one.start()
    await until_async(lambda: len(one.neighbours()) == 1)
    await other.start()
    await until_async(lambda: {each.instance for each in one.neighbours()} == {"one", "other"}, 30)
    await until_async(
        lambda: {each.name for each in other.neighbours()} == {"garage", "garage-2"}, 30
    )
    assert {one.host, other.host} == {"garage.local", "garage-2.local"}
    await other.stop()
    await until_async(lambda: [each.instance for each in one.neighbours()] == ["one"], 30)
    await one.stop()


@pytest.mark.tier("slow")
async def test_what_another_program_here_says_takes_no_name() -> None:
    """avahi announces the same host name, with addresses that the node has not seen yet."""
    (port,) = free_ports(1)
    one = responder_of("one", "127.0.0.2", port)
    claim = address_record(("garage", "local"), "fe80::1", 120)
    said = encode(DnsMessage(answers=(claim,), is_response=True))
    names = []
    await one.start()
    for place in ("127.0.0.1", "127.0.0.2", "127.0.0.3"):
        speaker = multicast_socket(GROUP, port)
        speaker.join([place])
        for _ in range(20):
            speaker.send_each(lambda _: said)
            await asyncio.sleep(0.1)
        speaker.socket.close()
        names.append(one.host)
    await one.stop()
    assert names[:2] == ["garage.local"] * 2
    assert names[2] != "garage.local", "nobody heard it"


async def test_a_new_address_of_the_machine_takes_no_name() -> None:
    """avahi announces a new address at once, e.g. after a DHCP change or when Wi-Fi comes up."""
    (port,) = free_ports(1)
    hosts = ["127.0.0.2"]
    one = MdnsResponder(
        "garage", lambda: ServiceInfo("one", 80, {}, tuple(hosts)), SystemClock(), port
    )
    await one.start()
    await until_async(lambda: one.host is not None)
    hosts.append("127.0.0.3")
    speaker = multicast_socket(GROUP, port)
    speaker.join(["127.0.0.3"])
    claim = address_record(("garage", "local"), "127.0.0.3", 120)
    for _ in range(20):
        speaker.send_each(lambda _: encode(DnsMessage(answers=(claim,), is_response=True)))
        await asyncio.sleep(0.1)
    speaker.socket.close()
    assert one.host == "garage.local"
    await one.stop()
