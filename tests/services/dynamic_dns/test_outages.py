"""Tests that only a provider's own refusal stops the updates, and the forms of some providers."""

import json

import pytest

from garage_lite.services.dynamic_dns.protocols import (
    PublicAddresses,
    Retry,
    UpdateFailed,
    check_answer,
    publishable,
    queries,
)
from garage_lite.services.dynamic_dns.record import DnsRecord
from garage_lite.services.dynamic_dns.settings import DnsSettings
from tests.outgoing.outages import BUG, FAILURES, FALSE_SUCCESSES, outage
from tests.services.dynamic_dns.home import IPV6, home
from tests.services.dynamic_dns.provider import SEEN
from tests.services.transfer.proxy import FaultyProxy, respond

__all__ = ["home"]

DAY = 24 * 60
BAD_LOGIN = "The provider refuses the user name or the password."


@pytest.fixture
async def proxy(home):
    async with FaultyProxy(home.provider.server_port) as found:
        yield found


@pytest.mark.tier("slow")
@pytest.mark.parametrize("name", FAILURES | FALSE_SUCCESSES | BUG)
@pytest.mark.parametrize("failing", ["dyndns2", "duckdns", "check page"])
async def test_updates_go_on_after_weeks_of_an_outage(home, proxy, failing, name):
    if failing == "check page":
        await home.set(home.provider.dyndns2(check_url=f"{proxy.url}/check"))
    else:
        await home.set(getattr(home.provider, failing)(server=proxy.url))
    before, home.router = home.service.record.ipv4, "8.8.4.2"
    with outage(proxy, (FAILURES | FALSE_SUCCESSES | BUG)[name]):
        await home.after(10)
        assert home.service.record.error and not home.service.problem()
        proxy.requests.clear()
        await home.restart()
        assert not proxy.requests
        for _ in range(3):
            await home.after(7 * DAY)
        assert home.service.problem() and home.announced and home.service.record.ipv4 == before
    await home.after(6 * 60)
    assert not home.service.record.error
    assert home.service.record.ipv4 == (SEEN if failing == "check page" else "8.8.4.2")


@pytest.mark.parametrize(
    ("protocol", "status", "body", "retry"),
    [
        *(("dyndns2", status, "<html>", Retry.LATER) for status in (302, 400, 401, 403, 404, 410)),
        ("duckdns", 404, "<html>", Retry.LATER),
        ("duckdns", 200, "badauth", Retry.LATER),
        ("duckdns", 503, "KO", Retry.LATER),
        ("duckdns", 200, "KO", Retry.NEVER),
        ("dyndns2", 200, "KO", Retry.LATER),
        ("dyndns2", 500, "badauth", Retry.LATER),
        ("dyndns2", 200, "abuse of this network is prohibited. Log in.", Retry.LATER),
        ("dyndns2", 200, "Good morning, please log in", Retry.LATER),
        ("dyndns2", 401, "badauth", Retry.NEVER),
    ],
)
def test_only_the_protocols_own_words_are_final(protocol, status, body, retry):
    with pytest.raises(UpdateFailed) as caught:
        check_answer(DnsSettings(protocol), status, body)
    assert caught.value.retry is retry


async def test_retry_after_is_respected_and_an_unanswered_update_is_corrected(home, proxy):
    await home.set(home.provider.dyndns2(server=proxy.url))
    proxy.inject(respond(429, headers={"Retry-After": "7200"}))
    home.router = "8.8.4.2"
    await home.after(5)
    home.router = "8.8.4.1"
    assert await home.after(119) == await home.restart() == []
    assert await home.after(1) == ["8.8.4.1"] and await home.after(5) == []


@pytest.mark.tier("medium")
@pytest.mark.parametrize(
    ("error", "updates"),
    [
        ("The update server responds with HTTP status 404. Check its address.", 1),
        (BAD_LOGIN, 1),
        ("The provider has blocked this name. Unblock it on the provider's website.", 0),
    ],
)
async def test_a_doubtful_stop_of_0_2_0_gets_one_more_attempt(home, error, updates):
    await home.set(home.provider.dyndns2())
    stored = json.loads(home.file.read_text())
    del stored["record"]["may_differ"]
    stored["record"] |= {"error": error, "is_stopped": True, "failures": 1}
    home.file.write_text(json.dumps(stored))
    home.provider.answer = (401, "badauth")
    assert len(await home.restart()) == updates
    assert await home.restart() == await home.after(9 * DAY) == []


def test_an_update_with_a_clock_years_ahead_does_not_put_off_the_refresh():
    found = PublicAddresses("8.8.4.1")
    record = DnsRecord().succeeded(found, 9 * 10**12)
    assert record.to_send(DnsSettings("dyndns2"), found, 2 * 10**12) == found


@pytest.mark.parametrize(
    ("host", "found", "sent"),
    [
        ("members.dyndns.org", (SEEN, IPV6), {"myip": f"{SEEN},{IPV6}"}),
        ("notdynu.com", (SEEN, IPV6), {"myip": f"{SEEN},{IPV6}"}),
        ("api.dynu.com", (SEEN, IPV6), {"myip": SEEN, "myipv6": IPV6}),
        ("api.dynu.com", (SEEN, None), {"myip": SEEN, "myipv6": "no"}),
        ("api.dynu.com", (None, IPV6), {"myip": "no", "myipv6": IPV6}),
        ("www.ovh.com", (SEEN, IPV6), {"myip": SEEN, "system": "dyndns"}),
        ("dns.eu.ovhapis.com", (None, IPV6), {"myip": IPV6, "system": "dyndns"}),
    ],
)
def test_each_provider_gets_the_addresses_in_its_form(host, found, sent):
    settings = DnsSettings("dyndns2", "a.example.org", f"https://{host}/nic/update")
    wanted = publishable(settings, PublicAddresses(*found))
    assert queries(settings, wanted) == [{"hostname": "a.example.org", **sent}]
    record = DnsRecord().succeeded(wanted, 1)
    assert record.to_send(settings, wanted, 2) is None
