"""Tests dynamic DNS settings as people type them. Nothing is sent."""

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.services.dynamic_dns.settings import DnsSettings, changed

ACCOUNT = {"name": "a.example.org", "server": "dyn.example.org", "username": "u", "secret": "hush"}


@pytest.mark.parametrize("name", ["attic", " Attic.DuckDNS.org. ", "“http://attic.duckdns.org/”"])
def test_a_duckdns_name_and_token_as_pasted(name):
    found = changed(DnsSettings(), {"name": name, "secret": ' "a7c4"\r\n'})
    assert (found.protocol, found.name, found.secret) == ("duckdns", "attic.duckdns.org", "a7c4")
    assert found.server == "https://www.duckdns.org/update" and "a7c4" not in repr(found)


@pytest.mark.parametrize(
    ("typed", "server"),
    [
        (" Dyn.Example.org ", "https://dyn.example.org/nic/update"),
        ("https://dyn.example.org:8443/", "https://dyn.example.org:8443/nic/update"),
        ("https://dyn.example.org/v3/update", "https://dyn.example.org/v3/update"),
    ],
)
def test_a_server_as_typed(typed, server):
    assert changed(DnsSettings(), ACCOUNT | {"server": typed}).server == server


@pytest.mark.parametrize(
    ("change", "message"),
    [
        ({"protocol": "ftp"}, "duckdns or dyndns2"),
        *(({"name": n}, "public name") for n in ("", "attic", "8.8.4.1", "a.org,b.org", "a.local")),
        ({"protocol": "duckdns", "secret": "hush"}, "ends in .duckdns.org"),
        ({"protocol": "duckdns", "name": "attic"}, "password or token"),
        ({"server": "other.example.org"}, "password or token"),
        ({"secret": "hush\nhush"}, "password or token"),
        ({"username": "u:hush"}, "user name"),
        ({"server": "http://dyn.example.org"}, "must use https"),
        ({"server": "https://u:hush@dyn.example.org"}, "without a user name"),
        ({"server": "dyn.example.org/update?token=hush"}, "question mark"),
        *(({"check_url": u}, "Enter an address") for u in ("file:///x", "https://[", "a.org:1e9")),
    ],
)
def test_bad_settings_are_refused_without_repeating_a_secret(change, message):
    with pytest.raises(InvalidArgument, match=message) as caught:
        changed(changed(DnsSettings(), ACCOUNT), change)
    assert "hush" not in caught.value.message


def test_a_change_of_provider_keeps_nothing_of_the_old_account():
    duck = changed(changed(DnsSettings(), ACCOUNT), {"name": "attic.duckdns.org", "secret": "t"})
    assert (duck.server, duck.username) == ("https://www.duckdns.org/update", "")
    assert changed(duck, ACCOUNT) == changed(DnsSettings(), ACCOUNT)
