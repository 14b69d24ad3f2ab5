"""Tests for accepting and rejecting requests by their Host and Origin headers."""

from __future__ import annotations

import pytest

from garage_lite.web.console.auth.origin_check import OriginCheck, RequestOrigin

GUARD = OriginCheck(["pi4"], "https://box.example.org")


def status(host: str, origin: str | None = None, method: str = "GET", **more: object) -> int:
    asked = RequestOrigin(method, host, origin, **more)  # type: ignore[arg-type]
    refused = GUARD.rejection(asked)
    return 200 if refused is None else refused.status


@pytest.mark.parametrize(
    "host",
    ["192.168.1.7", "192.168.1.7:3903", "[fd00::1]:3903", "localhost:3903", "PI4", "pi4.local:80",
     "garage.local", "garage-2.local:3903", "box.example.org"],
)  # fmt: skip
def test_own_names(host: str) -> None:
    assert status(host) == 200


@pytest.mark.parametrize(
    "host",
    ["", "evil.example", "garage.local.evil.example", "evil.local", "box.example.org:81", "a@b",
     "192.168.1.7.evil.example", "[::1", "localhost:x"],
)  # fmt: skip
def test_foreign_names(host: str) -> None:
    assert status(host) == 421


@pytest.mark.parametrize(
    "domain",
    ["local", "lan", "lan.", "home", "home.arpa", "fritz.box", "localdomain", "internal",
     "tail1a2b.ts.net"],
)  # fmt: skip
def test_local_domains_are_accepted_with_the_machines_name_only(domain: str) -> None:
    for label in ("pi4", "PI4-2", "garage", "garage-12"):
        host = f"{label}.{domain}:3903"
        assert status(host, f"http://{host}", "POST", marked=True) == 200
        assert status(host, f"http://{label}.{domain}:3902") == 403
    for label in ("evil", "pi4-evil", "pi4.evil.example", "blog.pi4.x", "pi4-2-2", ""):
        assert status(f"{label}.{domain}") == 421


@pytest.mark.parametrize(
    "host",
    ["pi4.lan.evil.example", "pi4.box", "pi4.evil.box", "pi4.myfritz.net", "pi4.evilts.net",
     "pi4.ts.net", "pi4.arpa", "pi4.homes", "pi4.duckdns.org", "pi4.fritzxbox"],
)  # fmt: skip
def test_domains_that_an_outsider_can_register_are_refused(host: str) -> None:
    assert status(host) == 421


def test_the_mdns_name_after_a_conflict_is_accepted() -> None:
    guard = OriginCheck(["garage-attic.example.org"])
    assert guard.rejection(RequestOrigin("GET", "garage-attic-2.local", None)) is None


def test_only_own_pages_may_change_something() -> None:
    json = {"content_type": "application/json; charset=utf-8"}
    own = "http://garage.local:3903"
    assert status("garage.local:3903", own, "POST", **json) == 200
    assert status("garage.local:3903", own, "POST", marked=True) == 200
    assert status("garage.local:3903", own, "POST") == 415
    assert status("garage.local:3903", None, "POST", **json) == 403
    for foreign in (
        "http://garage.local:3902", "http://blog.garage.local:3903", "https://garage.local:3903",
        "http://garage.local", "null", "http://evil.example",
    ):  # fmt: skip
        assert status("garage.local:3903", foreign, "POST", **json) == 403
        assert status("garage.local:3903", foreign) == 403


def test_ports_that_go_without_saying() -> None:
    assert status("garage.local:80", "http://garage.local") == 200
    assert status("garage.local", "https://garage.local", secure=True) == 200


def test_behind_a_proxy_its_own_origin_counts() -> None:
    assert status("box.example.org", "https://box.example.org", "POST", marked=True) == 200
    assert status("box.example.org", "http://box.example.org", "POST", marked=True) == 403


def test_the_domains_name_is_accepted_only_while_the_console_is_public_and_over_tls() -> None:
    own = "https://console.example.org"

    def refusal(origin: str, secure: bool, domain_url: str | None) -> int | None:
        asked = RequestOrigin("POST", "Console.example.org", origin, marked=True, secure=secure)
        refused = GUARD.rejection(asked, domain_url=domain_url)
        return refused and refused.status

    assert refusal(own, True, own) is None
    assert refusal(own, True, None) == refusal(own, False, own) == 421
    assert refusal("https://blog.example.org", True, own) == 403


def test_a_form_needs_the_origin_alone() -> None:
    own = RequestOrigin(
        "POST", "localhost", "http://localhost", "application/x-www-form-urlencoded"
    )
    assert GUARD.rejection(own, form=True) is None
    foreign = RequestOrigin("POST", "localhost", "http://localhost:8080")
    refused = GUARD.rejection(foreign, form=True)
    assert refused is not None and refused.status == 403


@pytest.mark.parametrize(
    ("host", "origin", "is_accepted"),
    [
        ("192.168.1.7", "http://192.168.1.7:80", False),
        ("192.168.1.7:80", "http://192.168.1.7", True),
        ("192.168.1.7", "http://192.168.1.7:8080", False),
        ("192.168.1.7:3903", "http://192.168.1.7:80", False),
    ],
)
def test_only_the_host_may_name_the_default_port(host: str, origin: str, is_accepted: bool) -> None:
    request = RequestOrigin("POST", host, origin, marked=True)
    assert (OriginCheck(["garage"]).rejection(request) is None) is is_accepted


@pytest.mark.parametrize(
    ("host", "origin", "expected"),
    [
        ("garage.t1.ts.net", "https://garage.t1.ts.net", 200),
        ("garage.t1.ts.net:8443", "https://garage.t1.ts.net:8443", 200),
        ("192.168.1.7", "https://192.168.1.7", 200),
        ("127.0.0.1:3903", "http://127.0.0.1:3903", 200),
        ("box.example.org", "https://box.example.org", 200),
        ("garage.t1.ts.net", "http://garage.t1.ts.net", 403),
        ("garage.t1.ts.net", "https://garage.t1.ts.net:8443", 403),
        ("garage.t1.ts.net", "https://other.t1.ts.net", 403),
        ("evil.example", "https://evil.example", 421),
    ],
)
def test_behind_an_https_front(host: str, origin: str, expected: int) -> None:
    assert status(host, origin, "POST", marked=True, fronted=True) == expected


def test_a_front_that_drops_the_port_does_not_admit_the_pages_of_the_default_port() -> None:
    guard = OriginCheck(["garage"], "https://garage.lan:8443")
    for origin, is_accepted in (("https://garage.lan:8443", True), ("https://garage.lan", False)):
        request = RequestOrigin("POST", "garage.lan", origin, marked=True, fronted=True)
        assert (guard.rejection(request, away_url="https://garage.lan") is None) is is_accepted


def test_the_name_of_the_away_address_is_accepted() -> None:
    away = "http://nas.vpn.example.org:3900"

    def refusal(host: str, origin: str) -> int | None:
        refused = GUARD.rejection(RequestOrigin("POST", host, origin, marked=True), away_url=away)
        return refused and refused.status

    assert refusal("nas.vpn.example.org", "http://nas.vpn.example.org") is None
    assert refusal("nas.vpn.example.org", away) == 403
    assert refusal("x.nas.vpn.example.org", "http://x.nas.vpn.example.org") == 421
