"""A mirror's schedule, alert, part sizes and bandwidth limits."""

import asyncio
import json

import pytest

from garage_lite.core.block.pacing import BURST_US, TokenBucket
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.health.conditions import conditions
from garage_lite.core.health.events import HealthEvent, Transition
from garage_lite.core.limits import GIB, MIB, PART_NUMBER_MAX, TIB
from garage_lite.core.records import pack, unpack
from garage_lite.services.transfer.client.endpoint import Endpoint
from garage_lite.services.transfer.client.providers import PartRules
from garage_lite.services.transfer.mirror import bandwidth
from garage_lite.services.transfer.mirror.bandwidth import Pacer, normal_bandwidth
from garage_lite.services.transfer.mirror.destination import part_spans
from garage_lite.services.transfer.mirror.record import MirrorRecord, Run, Settings
from garage_lite.web.admin.handlers.event_messages import message_of
from tests.core.health.services import loaded, observing

MINUTE = 60_000
HOUR = 60 * MINUTE


def record(**options):
    return MirrorRecord(Settings("m", "00", Endpoint("host", "id", "secret"), "dst", **options), 0)


def test_schedule():
    one = record()
    assert one.next_run_ms(5) == 5
    one.end_run(Run(0), MINUTE)
    assert one.next_run_ms(MINUTE) == HOUR
    for pause in (1, 2, 4, 8, 16, 32, 60, 60):
        one.end_run(Run(HOUR, error="no"), HOUR)
        assert one.next_run_ms(HOUR) == HOUR + pause * MINUTE
    assert one.next_run_ms(MINUTE) == MINUTE, "the clock was set back"
    assert unpack(MirrorRecord, json.loads(json.dumps(pack(one)))) == one
    assert record(paused=True).next_run_ms(0) is None


def test_a_mirror_is_behind_when_its_copy_is_too_old():
    one = record()
    assert not one.is_behind(2 * HOUR) and one.is_behind(2 * HOUR + MINUTE)
    one.end_run(Run(HOUR), 2 * HOUR)
    assert not one.is_behind(3 * HOUR) and one.is_behind(3 * HOUR + MINUTE)
    assert record(interval_s=10, alert_after_s=30).is_behind(MINUTE)
    assert not record(paused=True).is_behind(99 * HOUR)


@pytest.mark.parametrize("language", ["en", "fr"])
def test_the_alert_names_the_mirrors_and_a_cause(language):
    behind = (("photos", "It is unreachable."), ("videos", "Other."))
    (found,) = conditions(observing(mirrors=loaded(behind=behind)))
    text = message_of(HealthEvent(0, Transition.BEGUN, found), language, "").text
    assert "photos, videos. It is unreachable." in text


@pytest.mark.parametrize("options", [{"interval_s": 0}, {"alert_after_s": 60}])
def test_unusable_settings(options):
    with pytest.raises(InvalidArgument):
        record(**options)


def test_part_spans():
    assert part_spans(5 * GIB, None, PartRules()) is None
    assert part_spans(5 * MIB + 1, [5 * MIB, 1], PartRules()) == [
        (0, 5 * MIB),
        (5 * MIB, 5 * MIB + 1),
    ]
    assert part_spans(0, [0], PartRules()) == [(0, 0)]
    assert part_spans(2, [1, 1], PartRules()) == [(0, 2)]
    spans = part_spans(5 * TIB, None, PartRules())
    assert len(spans) == PART_NUMBER_MAX and spans[-1][1] == 5 * TIB


def test_bandwidth_as_people_type_it():
    assert normal_bandwidth("1.5 MB/s 08:00-23:00,500k") == "1500K 08:00-23:00, 500K"
    assert normal_bandwidth("1MiB") == "1048576"
    assert normal_bandwidth("0") == "0"
    for bad in ("2", "fast", "2 Mbit/s", "2Mb", "1M 25:00-26:00", "-1"):
        with pytest.raises(InvalidArgument):
            normal_bandwidth(bad)


async def test_the_lowest_limit_applies_to_all_uploads_together(monkeypatch):
    now = [1000.0]
    real_sleep = asyncio.sleep

    async def sleep(seconds):
        now[0] += seconds + 1e-6
        await real_sleep(0)

    async def upload(pacer):
        return b"".join([piece async for piece in pacer.pieces(b"x" * 500_000)])

    with monkeypatch.context() as patch:
        patch.setattr(asyncio.get_running_loop(), "time", lambda: now[0])
        patch.setattr(bandwidth.asyncio, "sleep", sleep)
        pacer = Pacer([(lambda rate=rate: rate, TokenBucket()) for rate in (0, 10**5, 10**6)])
        assert await asyncio.gather(upload(pacer), upload(pacer)) == [b"x" * 500_000] * 2
    assert 10 - BURST_US / 1e6 - 0.2 < now[0] - 1000 < 10
