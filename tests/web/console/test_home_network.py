"""Tests who is at home, what the others are told, and which addresses keys and links get."""

from __future__ import annotations

from ipaddress import IPv6Address
from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from garage_lite.appliance import setup_notice
from garage_lite.core.disk.fs import interfaces
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.web.console import listener
from garage_lite.web.console.handlers.endpoints import s3_endpoints
from garage_lite.web.console.state.network import is_from_home

ROUTES = """Iface Destination Gateway Flags RefCnt Use Metric Mask MTU Window IRTT
eth0 00000000 0101A8C0 0003 0 0 100 00000000 0 0 0
docker0 000011AC 00000000 0001 0 0 0 0000FFFF 0 0 0
family 00004D0A 00000000 0001 0 0 0 00FFFFFF 0 0 0
eth0 0001A8C0 00000000 0001 0 0 100 00FFFFFF 0 0 0
"""
NET = interfaces.NETWORK


def fib_trie(*hosts):
    return "".join(f"|-- {host}\n/32 host LOCAL\n" for host in hosts)


def if_inet6(*hosts):
    return "".join(f"{IPv6Address(host).packed.hex()} 02 40 00 00 eth0\n" for host in hosts)


@pytest.fixture(autouse=True)
def kernel(monkeypatch):
    """Provide the kernel's files of a box with Docker, two IPv6 prefixes and a VPN `family`."""
    texts = {
        f"{NET}/fib_trie": fib_trie("10.77.0.2", "172.17.0.1", "192.168.1.2"),
        f"{NET}/if_inet6": if_inet6("2001:db8:0:1::2", "2001:db8:5:1::2", "fd00::2"),
        f"{NET}/route": ROUTES,
        f"{NET}/ipv6_route": f"{0:032} 00 {0:032} 00 fe80{1:028} 00000400 0 0 3 eth0",
        "/sys/class/net/family/type": "65534\n",
    }
    monkeypatch.setattr(interfaces, "_text", lambda files, path: texts.get(path, ""))
    return texts


def request_from(client, own, port=80, **headers):
    info = {"sockname": (own, port)}
    return SimpleNamespace(
        method="GET", path="/", remote=client, headers=headers, get_extra_info=info.get
    )


def test_the_home_networks_addresses_come_first(kernel):
    network = interfaces.home_network(None)
    assert network.hosts[0] == "192.168.1.2" and network.hosts[-2:] == ("172.17.0.1", "10.77.0.2")
    assert network.vpn_hosts == ("10.77.0.2",)
    kernel[f"{NET}/route"] = ROUTES.replace("eth0 00000000 0101A8C0", "")
    kernel[f"{NET}/ipv6_route"] = ""
    assert interfaces.home_network(None).hosts == network.hosts, "also without a router"


async def test_the_setup_notice_begins_with_them(tmp_path):
    account = SimpleNamespace(setup_code=lambda: "AAAA-AAAA")
    console, path = SimpleNamespace(files=LocalFiles(), account=account, mdns=None), tmp_path / "n"
    async with setup_notice.publishing_setup_notice(console, [str(path)], [80]):
        urls = [word for word in path.read_text().split() if word.startswith("http")]
    assert urls[:2] == ["http://192.168.1.2/", "http://[2001:db8:0:1::2]/"]


def test_an_address_without_a_subnet_is_a_vpns_if_there_is_a_sign_of_one(kernel):
    kernel[f"{NET}/fib_trie"] = fib_trie("10.9.0.2", "100.101.0.2", "192.168.1.2", "203.0.113.2")
    assert interfaces.home_network(None).vpn_hosts == ("10.9.0.2", "100.101.0.2")
    del kernel["/sys/class/net/family/type"]
    assert interfaces.home_network(None).vpn_hosts == ("100.101.0.2",)


def test_a_mobile_modem_is_not_a_vpn(kernel):
    kernel["/sys/class/net/eth0/type"] = "65534\n"
    assert interfaces.home_network(None).vpn_hosts == ("10.77.0.2",)


@pytest.mark.parametrize(
    ("address", "near"),
    [
        ("192.168.1.7", True), ("10.1.2.3", True), ("172.31.0.1", True), ("127.0.0.1", True),
        ("::1", True), ("fe80::1%eth0", True), ("fd12::1", True), ("::ffff:192.168.1.7", True),
        ("172.32.0.1", False), ("8.8.8.8", False), ("2001:db8::1", False), ("100.64.0.1", False),
        ("::ffff:8.8.8.8", False), ("", False), (None, False), ("garage.local", False),
        ("2001:db8:0:1::7", True), ("192.168.1.1", True),
    ],
)  # fmt: skip
async def test_who_may_use_the_setup_code(address, near):
    assert await is_from_home(None, request_from(address, "192.168.1.2", Cookie="")) is near
    assert not await is_from_home(None, request_from(address, "192.168.1.2", Forwarded=""))


async def test_a_new_prefix_counts_at_once_and_the_old_one_ends(kernel):
    old, new = (request_from(f"2001:db8:{n}:1::7", "fd00::2") for n in (5, 6))
    assert await is_from_home(None, old) and not await is_from_home(None, new)
    kernel[f"{NET}/if_inet6"] = if_inet6("2001:db8:6:1::2", "fd00::2")
    assert await is_from_home(None, new) and not await is_from_home(None, old)


@pytest.mark.parametrize(
    ("client", "own", "is_home"),
    [
        ("192.168.1.20", "192.168.1.2", True),
        ("::ffff:192.168.1.20", "::ffff:192.168.1.2", True),
        ("fe80::7%eth0", "fe80::2%eth0", True),
        ("2001:db8:0:1::7", "2001:db8:0:1::2", True),
        ("2001:db8:0:2::7", "2001:db8:0:1::2", False),
        ("203.0.113.9", "192.168.1.2", False),
        ("::ffff:203.0.113.9", "::ffff:192.168.1.2", False),
        ("100.64.0.9", "192.168.1.2", False),
        ("100.64.0.9", "100.101.0.2", True),
        ("203.0.113.9", "100.101.0.2", False),
        ("::ffff:192.168.1.1", "::ffff:192.168.1.2", False),
        (None, "192.168.1.2", False),
        ("2001:db8:5:1::7", "2001:db8:0:1::2", True),
        ("2001:db8:5:1::7", "fd00::2", True),
        ("2001:db8:5:1::7", "fe80::2%eth0", True),
        ("fe80::1%eth0", "fe80::2%eth0", False),
        ("10.77.0.3", "10.77.0.2", True),
    ],
)
async def test_home_clients_on_a_forwarded_port(client, own, is_home):
    assert await is_from_home(None, request_from(client, own), router=False) is is_home
    proxied = request_from(client, own, **{"X-Forwarded-For": client})
    assert not await is_from_home(None, proxied, router=False)


@pytest.mark.parametrize(
    ("client", "own", "port", "is_public", "status"),
    [
        ("203.0.113.9", "192.168.1.2", 80, True, 404),
        ("203.0.113.9", "192.168.1.2", 3903, False, 404),
        ("203.0.113.9", "192.168.1.2", 3903, True, 200),
        ("2001:db8:0:2::7", "2001:db8:0:1::2", 3903, False, 404),
        ("2001:db8:0:1::7", "2001:db8:0:1::2", 3903, False, 200),
        ("2001:db8:5:1::7", "2001:db8:0:1::2", 3903, False, 200),
        ("2001:db8:5:1::7", "2001:db8:0:1::2", 80, False, 200),
        ("100.64.0.9", "100.64.0.2", 3903, False, 200),
        ("127.0.0.1", "127.0.0.1", 80, False, 200),
    ],
)
async def test_the_ports_of_a_node_with_a_domain(
    tmp_path, monkeypatch, client, own, port, is_public, status
):
    monkeypatch.setattr(listener, "serve", AsyncMock(return_value=SimpleNamespace(status=200)))
    ports, request = listeners(tmp_path), request_from(client, own, port)
    assert (await ports._serve(request)).status == 200
    ports.has_public_port, ports.refuses_internet = True, not is_public
    response = await ports._serve(request)
    assert response.status == status
    assert status == 200 or "http://garage.local:3903 or http://192.168.1.2:3903" in response.text
    request.path = "/dav/bucket/file"  # A drive would take 404 for a deleted file.
    assert (await ports._serve(request)).status == (200 if status == 200 else 403)


def listeners(directory):
    mdns, account = SimpleNamespace(host="garage.local"), SimpleNamespace(directory=directory)
    ports = listener.ConsoleListeners(SimpleNamespace(account=account, mdns=mdns))
    ports.ports = {"[::]:80": 80, "[::]:3903": 3903}
    ports._schemes = dict.fromkeys([*ports.ports, "127.0.0.1:3903"], "http")
    return ports


def test_a_refusal_names_only_addresses_that_listen_and_are_not_public(tmp_path, kernel):
    ports = listeners(tmp_path)
    assert ports.home_urls() == ["http://garage.local", "http://192.168.1.2", "http://10.77.0.2"]
    kernel[f"{NET}/fib_trie"] = ""
    assert ports.home_urls() == ["http://garage.local"]
    ports.console.mdns = None
    assert ports.home_urls() == ["http://localhost"]
    ports.ports = {"127.0.0.1:3903": 3903}
    assert ports.home_urls() == ["http://127.0.0.1:3903"]


AT_HOME = request_from("192.168.1.7", "192.168.1.2", Host="garage.local")
HOME, VPN = ("http://garage.local:3900", "home"), ("http://10.77.0.2:3900", "vpn")
NAMED = "http://nas.vpn.example.org:3900"


@pytest.mark.parametrize(
    ("asked", "settings", "facts", "expected"),
    [
        (AT_HOME, {}, {}, [HOME, VPN]),
        (AT_HOME, {}, {"s3_host": "192.168.1.2"}, [HOME]),
        (AT_HOME, {"public-endpoint": VPN[0]}, {}, [VPN, HOME]),
        (AT_HOME, {"public-endpoint": NAMED, "public-endpoint-vpn": NAMED}, {},
         [(NAMED, "vpn"), HOME]),
        (AT_HOME, {"public-endpoint": "https://s3.example.org", "public-endpoint-vpn": NAMED}, {},
         [("https://s3.example.org", "anywhere"), HOME, VPN]),
        (AT_HOME, {}, {"s3_endpoint": "http://nas.lan:9000/"}, [("http://nas.lan:9000", "home")]),
        (request_from("10.77.0.3", "10.77.0.2", Host="nas.vpn.example.org"), {}, {},
         [(NAMED, "vpn")]),
        (request_from("127.0.0.1", "127.0.0.1", Host="garage.t1.ts.net", Forwarded=""), {}, {},
         [("http://garage.t1.ts.net:3900", "vpn")]),
        (request_from("2001:db8:0:1::7", "2001:db8:0:1::2", Host="[2001:db8:0:1::2]"), {}, {},
         [("http://[2001:db8:0:1::2]:3900", "home"), VPN]),
        (request_from("2001:db8:9::7", "2001:db8:0:1::2", Host="[2001:db8:0:1::2]"), {}, {},
         [("http://[2001:db8:0:1::2]:3900", "anywhere"), VPN]),
    ],
)  # fmt: skip
async def test_the_addresses_of_keys_and_links(asked, settings, facts, expected):
    usual = {"s3_endpoint": None, "s3_host": "::", "s3_port": 3900, "s3_secure": False}
    catalog, facts = SimpleNamespace(setting=settings.get), SimpleNamespace(**usual | facts)
    node = SimpleNamespace(admin=SimpleNamespace(facts=facts, catalog=catalog, domain=None))
    console = SimpleNamespace(files=None, machine=object())
    ctx = SimpleNamespace(request=asked, node=node, console=console)
    assert await s3_endpoints(ctx) == expected
