"""Tests the traces that a collector receives, with a request's spans nested under its caller's."""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
from aiohttp import web

from garage_lite.core.errors import ConfigError
from garage_lite.core.tracing import Span, Tracer, current, read_traceparent, step
from garage_lite.server.otlp import QUEUE_SPANS, SpanExporter, http_url, tracing
from garage_lite.system import SystemClock, SystemEntropy
from tests.web.world import S3World

CALLER = ("ab" * 16, "cd" * 8)
TRACEPARENT = f"00-{CALLER[0]}-{CALLER[1]}-01"
NODE = "5a" * 8


class Collector:
    """A fake trace collector that only accepts posted spans."""

    def __init__(self) -> None:
        self.requests: list[Any] = []
        self.status = 200
        self.url = ""
        self._came = asyncio.Condition()

    @property
    def spans(self) -> list[Any]:
        scopes = [request["resourceSpans"][0]["scopeSpans"][0] for request in self.requests]
        return [span for scope in scopes for span in scope["spans"]]

    async def had(self, count: int) -> None:
        """Wait until at least `count` spans have arrived."""
        async with self._came:
            await self._came.wait_for(lambda: len(self.spans) >= count)

    async def take(self, request: web.Request) -> web.Response:
        assert request.path == "/v1/traces"
        assert request.headers["Content-Type"] == "application/json"
        self.requests.append(json.loads(await request.read()))
        async with self._came:
            self._came.notify_all()
        return web.Response(status=self.status, text="{}")


@pytest_asyncio.fixture
async def collector() -> AsyncIterator[Collector]:
    found = Collector()
    application = web.Application()
    application.router.add_post("/{path:.*}", found.take)
    runner = web.AppRunner(application)
    await runner.setup()
    site = web.TCPSite(runner, "127.0.0.1", 0)
    await site.start()
    found.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    yield found
    await runner.cleanup()


def attributes(span: Any) -> dict[str, Any]:
    return {one["key"]: next(iter(one["value"].values())) for one in span["attributes"]}


async def test_a_request_and_its_blocks_arrive_as_one_trace(
    tmp_path: Path, collector: Collector
) -> None:
    async with (
        S3World(tmp_path) as w,
        tracing(collector.url, NODE, SystemClock(), SystemEntropy()) as spans,
    ):
        assert spans is not None
        w.server.enable_tracing(spans.tracer, "S3 API")
        await w.call("PUT", "/bucket")
        await w.call("PUT", "/bucket/key", body=b"x" * 100_000)
        given = {"traceparent": TRACEPARENT}
        answer = await w.call("GET", "/bucket/key", "response-expires=1", headers=given)
        assert answer.status == 200
        unwanted = {"traceparent": TRACEPARENT[:-1] + "0"}
        assert (await w.call("GET", "/bucket/key", headers=unwanted)).status == 200
        assert (await w.call("GET", "/bucket/none")).status == 404
    resource = collector.requests[0]["resourceSpans"][0]["resource"]
    named = attributes(resource)
    assert (named["service.name"], named["service.instance.id"]) == ("garage", NODE)
    assert named["service.version"]
    by_name: dict[str, list[Any]] = {}
    for span in collector.spans:
        assert int(span["startTimeUnixNano"]) <= int(span["endTimeUnixNano"])
        by_name.setdefault(span["name"], []).append(span)
    (put,) = by_name["S3 API PutObject"]
    get, missing = by_name["S3 API GetObject"]
    assert "parentSpanId" not in put and put["kind"] == 2
    assert (get["traceId"], get["parentSpanId"]) == CALLER
    assert attributes(get) == {"method": "GET", "uri": "/bucket/key", "status": "200"}
    assert missing["status"] == {"code": 2} and "status" not in get
    writes, reads = by_name["block write"], by_name["block read"]
    assert {span["parentSpanId"] for span in writes} == {put["spanId"]}
    assert {span["parentSpanId"] for span in reads} == {get["spanId"]}
    assert {span["traceId"] for span in reads} == {CALLER[0]}
    assert current() is None, "nothing is left behind in this context"


async def test_an_unreachable_collector_costs_spans_and_one_line(
    collector: Collector, caplog: pytest.LogCaptureFixture
) -> None:
    collector.status = 503
    exporter = SpanExporter(f"{collector.url}/v1/traces", {}, SystemClock(), SystemEntropy())
    for number in range(QUEUE_SPANS + 3):
        exporter.tracer.span(f"{number}", {}).end()
    assert dict(exporter.dropped.series()) == {("full",): 3}
    exporter.start()
    async with asyncio.timeout(20):
        await collector.had(QUEUE_SPANS)
    await exporter.stop()
    assert exporter.dropped[("unsent",)] == QUEUE_SPANS
    assert len(caplog.records) == 1


@pytest.mark.parametrize("sink", ["http://otel:4317", "grpc://otel:4318", "otel:4317"])
async def test_a_sink_for_grpc_is_told_once(sink: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.WARNING)
    async with tracing(sink, NODE, SystemClock(), SystemEntropy()) as spans:
        assert spans is None
    (record,) = caplog.records
    assert "gRPC" in record.getMessage() and "4318" in record.getMessage()


async def test_without_a_sink_there_is_nothing(caplog: pytest.LogCaptureFixture) -> None:
    async with tracing(None, NODE, SystemClock(), SystemEntropy()) as spans:
        assert spans is None
    assert not caplog.records


def test_where_spans_go() -> None:
    assert http_url("http://otel:4318") == "http://otel:4318/v1/traces"
    assert http_url("https://otel/") == "https://otel/v1/traces"
    assert http_url("http://otel:4318/otlp/v1/traces") == "http://otel:4318/otlp/v1/traces"


@pytest.mark.parametrize("sink", ["http://x:abc", "http://x:70000", "http://[::1"])
async def test_a_malformed_sink_is_a_configuration_error(sink: str) -> None:
    with pytest.raises(ConfigError, match=r"admin\.trace_sink"):
        async with tracing(sink, "node", SystemClock(), SystemEntropy()):
            pytest.fail("the sink was accepted")


@pytest.mark.parametrize(
    "header",
    [None, "", "00", TRACEPARENT + "x", TRACEPARENT.upper(), f"00-{'0' * 32}-{CALLER[1]}-01"],
)
def test_a_malformed_traceparent_is_ignored(header: str | None) -> None:
    assert read_traceparent(header) is None


def test_a_step_that_raises_has_failed() -> None:
    ended: list[Span] = []
    tracer = Tracer(SystemClock(), SystemEntropy(), ended.append)
    parent = tracer.span("parent", {})
    with pytest.raises(KeyError), step(parent, "child", to="there"):
        raise KeyError
    (span,) = ended
    assert span.failed and span.parent == parent.id and span.trace == parent.trace
    assert span.attributes == {"to": "there"}
