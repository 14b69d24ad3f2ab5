"""Tests which addresses a node gives out for other networks. Nothing here opens a socket."""

import asyncio
import socket

import pytest

from garage_lite.core.net.mesh.local_node import LocalNode, MeshSettings
from garage_lite.core.net.rpc.dialer import resolve_address
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.wire.address import TcpAddress, parse_tcp_address
from garage_lite.core.wire.discovery.reachability import ReachableAddresses
from garage_lite.core.wire.peer_book import ADDRESSES_MAX, AddressSource, PeerBook
from garage_lite.system import SystemClock, SystemEntropy

LAN, UNIQUE_LOCAL, GLOBAL = "192.168.1.11", "fd00::11", "2a01:e0a::11"


def local_node(hosts=(LAN, UNIQUE_LOCAL, GLOBAL), bound="::", **settings):
    mesh = MeshSettings(b"s" * 32, TcpAddress(bound, 3901), **settings)
    key = key_from_seed(bytes(32))
    return LocalNode(mesh, key, SystemClock(), SystemEntropy(), lambda: list(hosts))


def hosts_of(addresses):
    return [each.host for each in addresses]


def test_peers_on_an_ipv4_link_learn_the_public_ipv6_address():
    assert hosts_of(local_node().own_addresses(LAN)) == [LAN, GLOBAL]
    assert hosts_of(local_node().published_addresses()) == [LAN, UNIQUE_LOCAL, GLOBAL]


def test_a_node_that_listens_on_ipv4_only_gives_no_ipv6_address():
    only = local_node(bound="0.0.0.0")
    assert hosts_of(only.own_addresses(LAN)) == hosts_of(only.published_addresses()) == [LAN]


@pytest.mark.parametrize(
    "setting", [{"public": TcpAddress(LAN, 3901)}, {"subnet": "192.168.0.0/16"}, {"bound": LAN}]
)
def test_a_configured_address_is_not_joined_by_ipv6(setting):
    assert hosts_of(local_node(**setting).own_addresses(LAN)) == [LAN]


def test_many_local_addresses_do_not_crowd_out_the_external_ones():
    crowded = local_node([*(f"172.{n}.0.1" for n in range(16, 32)), GLOBAL])
    crowded.mapped, crowded.name = TcpAddress("8.8.4.1", 40_000), "attic.example.org"
    found = [str(each) for each in crowded.published_addresses()]
    assert len(found) == ADDRESSES_MAX
    assert found[-3:] == [f"[{GLOBAL}]:3901", "attic.example.org:40000", "8.8.4.1:40000"]


@pytest.mark.parametrize(
    ("hosts", "scope"),
    [
        ("192.168.1.11 10.8.0.1 127.0.0.1 [fd00::1] [::ffff:10.0.0.1]", "local"),
        ("100.101.102.103 attic.tail1234.ts.net", "local"),
        ("garage Garage.LOCAL. nas.home.arpa", "local"),
        (f"192.168.1.11 [{GLOBAL}]", "ipv6"),
        (f"8.8.4.1 [{GLOBAL}]", "public"),
        ("192.168.1.11 attic.duckdns.org", "public"),
    ],
)
def test_the_scope_of_addresses(hosts, scope):
    found = ReachableAddresses.of(tuple(parse_tcp_address(f"{h}:3901") for h in hosts.split()))
    assert found.scope == scope and found.is_local_only is (scope == "local")


async def test_the_addresses_of_a_name_alternate_between_the_families(monkeypatch):
    async def getaddrinfo(host, port):
        six = [(socket.AF_INET6, 0, 0, "", (f"fd00::{n}", port)) for n in range(1, 10)]
        return [*six, *six, (socket.AF_INET, 0, 0, "", (LAN, port))]

    monkeypatch.setattr(asyncio.get_running_loop(), "getaddrinfo", getaddrinfo)
    found = await resolve_address(TcpAddress("attic.test", 3901))
    assert hosts_of(found)[:3] == ["fd00::1", LAN, "fd00::2"]


def test_the_address_that_worked_last_is_dialled_first():
    book, peer = PeerBook(b"a" * 32), b"b" * 32
    addresses = [TcpAddress(host, 3901) for host in (LAN, GLOBAL)]
    for address in addresses:
        book.learn(peer, address, AddressSource.FIRST_HAND, 0)
    for address in addresses:
        book.reached(peer, address)
        assert book.addresses(peer)[0] == address
