"""Tests who may see the console on a port that the router forwards."""

from __future__ import annotations

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from garage_lite.web.console import listener
from garage_lite.web.console.auth.local_network import is_home_client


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
    ],
)
def test_home_clients(client, own, is_home):
    assert is_home_client(client, ["Host"], own, "192.168.1.1") is is_home
    assert not is_home_client(client, ["Host", "X-Forwarded-For"], own, "192.168.1.1")


@pytest.mark.parametrize(
    ("client", "own", "port", "is_public", "status"),
    [
        ("203.0.113.9", "192.168.1.2", 80, True, 404),
        ("203.0.113.9", "192.168.1.2", 3903, False, 404),
        ("203.0.113.9", "192.168.1.2", 3903, True, 200),
        ("2001:db8:0:2::7", "2001:db8:0:1::2", 3903, False, 404),
        ("2001:db8:0:1::7", "2001:db8:0:1::2", 3903, False, 200),
        ("100.64.0.9", "100.64.0.2", 3903, False, 200),
        ("127.0.0.1", "127.0.0.1", 80, False, 200),
    ],
)
async def test_the_ports_of_a_node_with_a_domain(
    tmp_path, monkeypatch, client, own, port, is_public, status
):
    monkeypatch.setattr(listener, "serve", AsyncMock(return_value=SimpleNamespace(status=200)))
    ports = listener.ConsoleListeners(SimpleNamespace(account=SimpleNamespace(directory=tmp_path)))
    request = SimpleNamespace(
        remote=client, headers={}, get_extra_info={"sockname": (own, port)}.get
    )
    assert (await ports._serve(request)).status == 200
    ports.has_public_port, ports.refuses_internet = True, not is_public
    assert (await ports._serve(request)).status == status
