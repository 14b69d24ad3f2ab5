"""Tests the dynamic DNS job against a provider on loopback, with a clock that the test turns."""

import errno

import pytest

from garage_lite.core.errors import StorageFailed
from tests.services.dynamic_dns.home import IPV6, home
from tests.services.dynamic_dns.provider import SECRET, SEEN

__all__ = ["home"]


async def test_only_a_change_or_28_days_cause_an_update(home):
    assert await home.set(home.provider.dyndns2()) == ["8.8.4.1"]
    assert home.announced == "attic.example.org" and home.file.stat().st_mode & 0o777 == 0o600
    written = home.file.stat().st_ino
    assert await home.after(5) == await home.restart() == []
    assert home.file.stat().st_ino == written
    assert await home.set({}) == []
    home.router, home.hosts = "8.8.4.2", [*home.hosts, "fd00::1", IPV6]
    assert await home.after(4) == []
    assert await home.after(1) == [f"8.8.4.2,{IPV6}"]
    assert await home.after(28 * 24 * 60) == [f"8.8.4.2,{IPV6}"]
    assert await home.set({"ipv6": False}) == ["8.8.4.2"]
    assert await home.set(None) == [] and home.announced is None and not home.file.exists()


@pytest.mark.parametrize(
    ("status", "body", "reason"),
    [
        (200, "badauth", "user name or the password"),
        (401, f"badauth {SECRET}", "user name or the password"),
        (200, "nohost\r\n", "does not know this name"),
        (429, "abuse", "has blocked this name"),
        (200, "good 127.0.0.1", "does not accept updates"),
    ],
)
async def test_a_fatal_answer_stops_updates_until_the_owner_acts(home, status, body, reason):
    await home.set(home.provider.dyndns2())
    home.provider.answer, home.router = (status, body), "8.8.4.2"
    assert await home.after(5) == ["8.8.4.2"]
    assert await home.after(100_000) == await home.restart() == []
    assert reason in home.service.problem() and home.announced is None
    home.provider.answer = (200, "nochg 8.8.4.2")
    assert await home.set({}) == ["8.8.4.2"]
    assert home.service.problem() is None and home.announced


@pytest.mark.parametrize(
    "answer",
    [(200, "911"), (200, "dnserr"), (503, ""), (200, "x" * 9999)],
    ids=["911", "dnserr", "503", "long"],
)
async def test_a_provider_in_trouble_is_left_alone_for_half_an_hour(home, answer):
    home.provider.answer = answer
    assert len(await home.set(home.provider.dyndns2())) == 1
    assert await home.after(29) == await home.restart() == []
    assert home.service.problem() is None and home.announced is None
    assert len(await home.after(1)) == 1 and home.service.problem()
    home.provider.answer = None
    assert await home.after(59) == []
    assert len(await home.after(1)) == 1 and home.service.problem() is None


async def test_an_unreachable_provider_raises_the_alert_after_half_an_hour(home):
    await home.set(home.provider.duckdns(server="http://127.0.0.1:1"))
    for failures, minutes in enumerate((1, 2, 4, 8, 16), 1):
        assert home.service.record.failures == failures and home.service.problem() is None
        await home.after(minutes)
    assert "127.0.0.1 can't be reached" in home.service.problem()


@pytest.mark.parametrize("router", [None, "100.64.0.7"])
async def test_without_the_routers_address_a_check_page_is_needed(home, router):
    home.router = router
    assert await home.set(home.provider.dyndns2()) == []
    assert "address check page" in home.service.record.error
    assert await home.set({"check_url": f"{home.provider.url}/check"}) == [SEEN]
    assert home.service.due_ms() == home.clock.now_ms() + 600_000


async def test_a_router_that_restarts_does_not_remove_the_ipv4_address(home):
    home.hosts.append(IPV6)
    await home.set(home.provider.dyndns2())
    home.router = None
    assert await home.after(5) == [] and home.announced
    home.router = "8.8.4.1"
    assert await home.after(1) == [] and not home.service.record.error


async def test_duckdns(home):
    home.hosts.append(IPV6)
    login = {"domains": "attic", "token": SECRET, "verbose": "true"}
    assert await home.set(home.provider.duckdns()) == [login | {"ip": "8.8.4.1", "ipv6": IPV6}]
    assert await home.after(5) == [] and home.announced == "attic.duckdns.org"
    home.router = None
    assert await home.after(5) == [login | {"ip": ""}]
    assert (home.service.record.ipv4, home.service.record.ipv6) == (SEEN, IPV6)
    home.hosts[-1] = "2a01:e0b::11"
    assert await home.after(5) == [login | {"ip": ""}, login | {"ipv6": "2a01:e0b::11"}]
    await home.set({"secret": "wrong"})
    assert "refuses the name or the token" in home.service.problem()


async def test_a_clock_that_is_set_back_does_not_stop_the_checks(home):
    await home.set(home.provider.dyndns2())
    home.router = "8.8.4.2"
    assert await home.after(-500_000) == ["8.8.4.2"]


async def test_on_a_full_disk_updates_go_on_and_settings_stay(home, monkeypatch):
    def full(*arguments):
        raise OSError(errno.ENOSPC, "No space left on device")

    await home.set(home.provider.dyndns2())
    with monkeypatch.context() as patch:
        patch.setattr(home.files, "_write", full)
        with pytest.raises(StorageFailed, match="No space"):
            await home.set({"name": "cellar.example.org"})
        home.router = "8.8.4.2"
        assert await home.after(5) == ["8.8.4.2"] and home.announced == "attic.example.org"
    assert await home.after(5) == await home.restart() == []


@pytest.mark.parametrize(
    "damage", [("{", "\0"), ('"failures": 0', '"failures": "0"'), ("record", "x")]
)
async def test_a_damaged_file_is_reported_and_can_be_replaced(home, damage):
    await home.set(home.provider.dyndns2())
    home.file.write_text(home.file.read_text().replace(*damage))
    assert await home.restart() == [] and "damaged" in home.service.problem()
    assert await home.set(home.provider.dyndns2()) == ["8.8.4.1"] and not home.service.problem()
