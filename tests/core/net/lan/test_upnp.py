"""Tests the UPnP client with a script in place of upnpc, for routers that miniupnpd does not
imitate. tests/cluster/test_home_router.py uses the real programs."""

import asyncio
import os

import pytest

from garage_lite.core.errors import Unavailable
from garage_lite.core.net.lan import port_mapping, upnp
from garage_lite.core.net.lan.port_mapping import NoRouter, PortMapper, RouterPort
from garage_lite.core.net.lan.routers import UpnpRouter
from garage_lite.core.net.lan.upnp import Upnpc, UpnpForwarding
from garage_lite.core.wire.discovery.port_mapping import RouterRefused, ipv6_gateway_of
from garage_lite.web.admin.handlers.network import router_json
from tests.core.net.lan.gateway import Gateway, router_of
from tests.support.waiting import until_async
from tests.web.admin.checked_calls import CHECKER

URL = "http://127.0.0.1:5000/root.xml"
FOUND = f" desc: {URL}\n st: urn:schemas-upnp-org:device:InternetGatewayDevice:1"
ADDED = "external 8.8.4.1:3901 TCP is redirected to internal 127.0.0.2:3901 (duration=7200)"


def refused(code):
    return f"AddPortMapping(3901, 3901, 127.0.0.2) failed with code {code} (Some name)"


class Script:
    """An upnpc that prints the text of the first shell pattern that its arguments match."""

    def __init__(self, directory, answers, found=FOUND, outside="8.8.4.1"):
        self._calls = directory / "calls"
        self._calls.touch()
        cases = "".join(f"{pattern}) echo '{text}';;\n" for pattern, text in answers.items())
        (directory / "upnpc").write_text(
            f'#!/bin/sh\necho "$*" >> {self._calls}\n'
            f"echo 'Local LAN ip address : 127.0.0.2\nExternalIPAddress = {outside}'\n"
            f"case \"$*\" in\n*-P) echo '{found}';;\n{cases}esac\n"
        )
        (directory / "upnpc").chmod(0o700)
        upnpc = Upnpc(str(directory), ("-m", "127.0.0.2"), "127.0.0.1")
        self.forwarding = UpnpForwarding(upnpc, "127.0.0.2", (20_000, 20_001))

    def calls(self):
        lines = self._calls.read_text().splitlines()
        return [
            line.removeprefix(f"-u {URL} -i ").removeprefix("-e Garage Lite ") for line in lines
        ]

    def behind(self, router):
        return UpnpRouter("127.0.0.1", bytes(12), self.forwarding, router._address[1])


async def test_upnp_follows_a_refusal_and_keeps_the_port_until_it_is_closed(tmp_path, monkeypatch):
    monkeypatch.setattr(port_mapping, "CHECK_SECONDS", 0.01)
    monkeypatch.setattr(port_mapping, "UPNP_RENEWAL_SECONDS", 0.0)
    script, gateway = Script(tmp_path, {"*-a*": ADDED}), Gateway(pcp=True, result=2)
    async with router_of(gateway) as pcp:
        router = script.behind(pcp)
        mapper = PortMapper(lambda: router, lambda: 3901)
        assert (await mapper.open()).protocol == "UPnP"
        mapper.start(lambda: len(script.calls()) < 3)
        await until_async(lambda: len(script.calls()) == 3)
        await mapper.close()
        await mapper.stop()
    add = "-a 127.0.0.2 3901 3901 TCP 7200"
    assert script.calls() == ["-m 127.0.0.2 -P", add, add, "-d 3901 TCP"]
    assert len(gateway.suggested) == 1


async def test_upnpc_does_not_run_if_pcp_works(tmp_path):
    script = Script(tmp_path, {})
    async with router_of(Gateway(pcp=True)) as pcp:
        router = script.behind(pcp)
        assert (await router.map(3901)).protocol == "PCP"
        await router.map(3901, 0)
    assert script.calls() == []


async def test_the_refusal_by_pcp_is_reported_if_upnp_is_silent(tmp_path):
    async with router_of(Gateway(pcp=True, result=2)) as pcp:
        with pytest.raises(RouterRefused, match="do not allow"):
            await Script(tmp_path, {}, found="").behind(pcp).map(3901)


async def test_a_router_with_permanent_mappings_only(tmp_path):
    script = Script(tmp_path, {"*7200": refused(725), "*-a*0": ADDED})
    assert (await script.forwarding.map(3901, 7200)).port == 3901


@pytest.mark.parametrize(("holder", "deleted"), [("127.0.0.2", True), ("127.0.0.22", False)])
async def test_only_the_nodes_own_mapping_is_replaced_after_a_conflict(tmp_path, holder, deleted):
    listing = f" 0 TCP  3901->{holder}:3901  other"
    script = Script(tmp_path, {"*-a*": refused(718), "*-l": listing})
    with pytest.raises(RouterRefused, match="forwarded to another device"):
        await script.forwarding.map(3901, 7200)
    assert ("-d 3901 TCP" in script.calls()) is deleted
    assert "-a 127.0.0.2 3901 20001 TCP 7200" in script.calls()


@pytest.mark.parametrize(
    ("answer", "found", "reason"),
    [
        (refused(606), FOUND, "does not let this device"),
        (refused(501), FOUND, "UPnP error 501"),
        ("\377 nonsense", FOUND, "no usable answer"),
        (ADDED, FOUND.replace("127.0.0.1", "127.0.0.66"), "does not answer"),
        (ADDED, FOUND.replace("InternetGatewayDevice", "MediaRenderer"), "does not answer"),
    ],
)
async def test_a_failure_says_why(tmp_path, answer, found, reason):
    with pytest.raises(Unavailable, match=reason):
        await Script(tmp_path, {"*-a*": answer}, found).forwarding.map(3901, 7200)


async def test_a_private_external_address_is_reported(tmp_path):
    script = Script(tmp_path, {"*-a*": ADDED}, outside="192.168.0.2")
    async with router_of(Gateway(pcp=True, result=2)) as pcp:
        router = script.behind(pcp)
        port = RouterPort(PortMapper(lambda: router, lambda: 3901), PortMapper(lambda: None, int))
        await port.open()
    shown = router_json(port)
    assert (shown["host"], shown["isPublic"], shown["pinhole"]) == ("192.168.0.2", False, None)


async def test_a_pinhole_alone_opens_the_port():
    async with router_of(Gateway(pcp=True)) as router:
        port = RouterPort(PortMapper(lambda: None, int), PortMapper(lambda: router, lambda: 3901))
        await port.open()
    shown = router_json(port)
    assert shown["pinhole"] and "no router" in shown["ipv4Error"]["message"]
    assert CHECKER.faults(shown, {"$ref": "#/components/schemas/RouterPort"}) == []


async def test_a_missing_upnpc_is_named(tmp_path):
    with pytest.raises(NoRouter, match="apt install miniupnpc"):
        await Upnpc(str(tmp_path), (), None).run("-s")


async def test_a_upnpc_that_hangs_is_ended(tmp_path, monkeypatch):
    pid = tmp_path / "pid"
    (tmp_path / "upnpc").write_text(f"#!/bin/sh\necho $$ > {pid}\nexec /bin/sleep 600\n")
    (tmp_path / "upnpc").chmod(0o700)
    running = asyncio.create_task(Upnpc(str(tmp_path), (), None).run("-s"))
    await until_async(lambda: pid.exists() and pid.read_text())
    running.cancel()
    await asyncio.wait([running])
    with pytest.raises(ProcessLookupError):
        os.kill(int(pid.read_text()), 0)
    monkeypatch.setattr(upnp, "RUN_SECONDS", 0.01)
    with pytest.raises(NoRouter, match="no usable answer"):
        await Upnpc(str(tmp_path), (), None).run("-s")


def test_the_ipv6_gateway_is_read_where_linux_shows_it():
    def route(length, gateway, metric, interface):
        return f"{0:032x} {length} {0:032x} 00 {gateway:032x} {metric:08x} 0 0 3 {interface}\n"

    first, second = 0xFE80 << 112 | 1, 0xFE80 << 112 | 2
    others = route("00", 0, 1, "lo") + route("40", second, 1, "wg0")
    table = others + route("00", second, 600, "wlan0") + route("00", first, 100, "eth0")
    assert ipv6_gateway_of(table) == ("fe80::1", "eth0") and ipv6_gateway_of(others) is None
