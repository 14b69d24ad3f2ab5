"""Tests that each listener counts its responses by the requested operation."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from garage_lite.core.metrics import RequestMetrics
from garage_lite.web.site.service import SiteService
from tests.web.k2v.world import BUCKET, K2vWorld
from tests.web.listener import listen
from tests.web.site.world import ROOT, SiteWorld
from tests.web.world import S3World, request_bytes


def counted(counts: RequestMetrics) -> dict[tuple[str, ...], int]:
    return {labels: sum(buckets) for labels, buckets, _ in counts.durations.series()}


def failed(counts: RequestMetrics) -> dict[tuple[str, ...], int]:
    return dict(counts.errors.series())


async def test_s3_counts_by_operation_and_status(tmp_path: Path) -> None:
    async with S3World(tmp_path) as w:
        await w.call("PUT", "/bucket")
        for _ in range(3):
            await w.call("PUT", "/bucket/key", body=b"content")
        assert (await w.call("GET", "/bucket/key")).status == 200
        assert (await w.call("GET", "/bucket/none")).status == 404
        assert (await w.call("GET", "/bucket/none")).status == 404
        assert counted(w.server.counts) == {
            ("CreateBucket",): 1,
            ("PutObject",): 3,
            ("GetObject",): 3,
        }
        assert failed(w.server.counts) == {("GetObject", "404"): 2}


async def test_s3_counts_what_was_refused_before_its_operation_was_known(tmp_path: Path) -> None:
    async with S3World(tmp_path) as w:
        await w.call("PUT", "/bucket")
        unsigned = {"Host": w.host}
        await w.raw("GET", request_bytes("GET", "/bucket/key", unsigned))
        await w.raw("OPTIONS", request_bytes("OPTIONS", "/bucket/key", unsigned))
        await w.raw("PATCH", request_bytes("PATCH", "/bucket/key", unsigned))
        assert failed(w.server.counts) == {
            ("GetObject", "403"): 1,
            ("Options", "400"): 1,
            ("Unknown", "405"): 1,
        }


async def test_websites_count_by_method_and_tell_no_hosts_unless_asked(tmp_path: Path) -> None:
    async with SiteWorld(tmp_path) as w:
        await w.site("blog", {"index.html": b"hello"})
        assert (await w.visit("/")).status == 200
        assert (await w.visit("/none")).status == 404
        assert (await w.visit("/", host="elsewhere.example")).status == 404
        assert (await w.visit("/", method="PATCH")).status == 405
        assert counted(w.site_listener.counts) == {("GET",): 3, ("other",): 1}
        assert failed(w.site_listener.counts) == {
            ("GET", "404 Not Found"): 2,
            ("other", "405 Method Not Allowed"): 1,
        }


@pytest.mark.tier("medium")
async def test_hosts_are_counted_when_they_show_a_website(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async with SiteWorld(tmp_path) as w:
        await w.site("blog", {"index.html": b"hello"})
        listener = await listen(
            SiteService(replace(w.sites, host_in_metrics=True)), ["127.0.0.1:0"]
        )
        w.site_port = listener.ports[0]
        assert (await w.visit("/")).status == 200
        for number in range(3):
            assert (await w.visit("/", host=f"{number}.example")).status == 404
        await listener.stop(1)
        assert listener.counts.durations.names == ("host", "method")
        assert counted(listener.counts) == {(f"blog.{ROOT}", "GET"): 1, ("unknown", "GET"): 3}


async def test_each_listener_has_counts_of_its_own(tmp_path: Path) -> None:
    async with SiteWorld(tmp_path) as w:
        assert SiteService(w.sites).counts is not w.site_listener.counts


async def test_k2v_counts_by_operation(tmp_path: Path) -> None:
    async with K2vWorld(tmp_path) as w:
        await w.call("PUT", f"/{BUCKET}/a", "sort_key=b", b"value")
        assert (await w.call("GET", f"/{BUCKET}/a", "sort_key=c")).status == 404
        await w.call("PATCH", f"/{BUCKET}/a")
        assert counted(w.listener.counts) == {("InsertItem",): 1, ("ReadItem",): 1, ("Unknown",): 1}
        assert failed(w.listener.counts) == {("ReadItem", "404"): 1, ("Unknown", "400"): 1}
