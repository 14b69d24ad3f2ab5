"""Tests when a series of checks raises the alert that the domain no longer leads here."""

from __future__ import annotations

from dataclasses import replace

import pytest

from garage_lite.services.certificates.diagnosis import Observations, Reply
from garage_lite.services.certificates.monitor import DomainHistory

HERE, OTHER, NONE, UNTESTED, PEER = Reply
LAN, OLD, NEW = "192.168.1.7", "203.0.113.5", "198.51.100.9"
OLD6, NEW6 = "2001:db8:1::7", "2001:db8:2::7"


def seen(replies, router=None, own=LAN, below=None):
    ports = {address: {80: reply, 443: reply} for address, reply in replies.items()}
    return Observations("a.test", False, [*replies], below or [*replies], ports, [own], router)


@pytest.mark.parametrize(
    ("before", "after", "text"),
    [
        (seen({OLD: HERE}), seen({OLD: NONE}), OLD),
        (seen({OLD: HERE}), seen({NEW: OTHER}), NEW),
        (seen({OLD: HERE}), seen({}), "no A or AAAA record"),
        (seen({OLD: NONE}, OLD), seen({OLD: OTHER}, NEW), OLD),
        (seen({OLD: NONE}), seen({OLD: NONE}, NEW), OLD),
        (seen({LAN: HERE}), seen({LAN: NONE}, own="192.168.1.8"), LAN),
        (seen({OLD: HERE, OLD6: HERE}, own=OLD6), seen({OLD: HERE, OLD6: NONE}, own=NEW6), OLD6),
        (seen({OLD: HERE}), seen({NEW: HERE}, below=[OLD]), f"*.a.test points to {OLD}"),
    ],
)
def test_the_third_failed_check_alerts_and_a_good_one_clears(before, after, text):
    history = DomainHistory("a.test").after(before).after(after).after(after)
    assert history.alert is None
    history = history.after(after)
    assert text in history.alert
    assert history.after(replace(after, addresses=None)) == history
    assert history.after(before).alert is None


@pytest.mark.parametrize(
    ("before", "after"),
    [
        pytest.param(seen({OLD: NONE}), seen({NEW: NONE}), id="no NAT loopback"),
        pytest.param(seen({OLD: NONE}, OLD), seen({OLD: NONE}), id="silent router"),
        pytest.param(seen({NEW: OTHER}, OLD), seen({NEW: OTHER}, OLD), id="proxy"),
        pytest.param(seen({OLD: HERE}), seen({OLD: UNTESTED}), id="own port taken"),
        pytest.param(seen({OLD: HERE}), seen({NEW: PEER}, OLD), id="other node"),
        pytest.param(seen({OLD: HERE, NEW: PEER}), seen({OLD: HERE, NEW: NONE}), id="node down"),
    ],
)
def test_no_false_alert(before, after):
    assert DomainHistory("a.test").after(before).after(after).failures == 0
