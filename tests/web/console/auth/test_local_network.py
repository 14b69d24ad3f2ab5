"""Tests who may see the console on a port that the router forwards."""

from __future__ import annotations

import pytest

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
