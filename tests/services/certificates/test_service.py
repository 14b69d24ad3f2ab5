"""Tests the service with a shell script in place of lego, and without ports."""

from __future__ import annotations

import asyncio
import contextlib
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from unittest.mock import AsyncMock, Mock

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import BadRequest
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.services.certificates.schedule import HOUR_MS
from garage_lite.services.certificates.service import HttpsService
from garage_lite.services.certificates.settings import HttpsSettings
from garage_lite.system import SystemClock
from tests.waiting import until_async

SETTINGS = HttpsSettings("box.test", "me@example.org", True, directory_url="https://ca.test/dir")
RATE_LIMITED = "echo 'acme: error: 429 :: urn:ietf:params:acme:error:rateLimited :: no'; exit 1"


@contextlib.asynccontextmanager
async def running(directory, script, is_clock_sane=True):
    program = directory / "lego"
    await asyncio.to_thread(program.write_text, f"#!/bin/sh\n{script}\n")
    await asyncio.to_thread(program.chmod, 0o700)
    ports = SimpleNamespace(
        https_error=None, http_error=None, use_domain=Mock(), open=AsyncMock(), close=AsyncMock()
    )
    environ = {"GARAGE_LITE_LEGO": str(program), "LD_LIBRARY_PATH": "/x", "GARAGE_RPC_SECRET": "s"}
    catalog = SimpleNamespace(buckets=list)
    runner = WorkerRunner(SystemClock(), lambda: is_clock_sane)
    service = HttpsService(
        runner, f"{directory}/https", LocalFiles(), SystemClock(), catalog, ports, environ
    )
    await service.start()
    try:
        yield service
    finally:
        await service.stop(0)


async def outcome(service):
    await until_async(lambda: not service.certificates()[0].is_busy)
    return service.certificates()[0]


async def test_the_backoff_survives_a_restart(tmp_path):
    async with running(tmp_path, f"env > {tmp_path}/env; {RATE_LIMITED}") as service:
        await service.change(lambda _: SETTINGS)
        first = await outcome(service)
    assert first.record.error.startswith("The certificate authority's rate limit was reached.")
    assert first.due_ms > SystemClock().now_ms() + 2 * HOUR_MS
    environment = await until_async((tmp_path / "env").read_text)
    assert "LD_LIBRARY_PATH" not in environment and "GARAGE_" not in environment
    async with running(tmp_path, RATE_LIMITED) as service:
        assert service.settings == SETTINGS and service.certificates() == [first]
        await service.retry(force=False)
        assert (await outcome(service)).record.failures == 2


async def test_stopping_ends_lego_and_does_not_delay_the_order(tmp_path):
    pid_file = tmp_path / "pid"
    async with running(tmp_path, f"echo $$ > {pid_file}; exec sleep 600") as service:
        await service.change(lambda _: SETTINGS)
        pid = await until_async(lambda: pid_file.exists() and pid_file.read_text().strip())
    assert not await asyncio.to_thread(Path(f"/proc/{pid}").exists)
    async with running(tmp_path, RATE_LIMITED) as service:
        assert (await outcome(service)).record.failures == 1


async def test_the_owner_can_order_while_the_clock_is_not_trusted(tmp_path):
    async with running(tmp_path, RATE_LIMITED, is_clock_sane=False) as service:
        await service.change(lambda _: SETTINGS)
        assert (await outcome(service)).record.failures == 1


async def test_refused_settings_change_nothing(tmp_path):
    async with running(tmp_path, RATE_LIMITED) as service:
        with pytest.raises(BadRequest, match="PEM"):
            await service.change(lambda _: replace(SETTINGS, ca_certificate="not a certificate"))
        with pytest.raises(BadRequest, match="No domain is set"):
            await service.retry(force=False)
        assert service.settings is None
    assert not await asyncio.to_thread((tmp_path / "https").exists)


async def test_expected_forwarding_is_remembered(tmp_path):
    async with running(tmp_path, RATE_LIMITED) as service:
        service.ports.restrict_http_port = Mock()
        await service.expect_forwarding()
        service.ports.restrict_http_port.assert_called_once()
    assert await asyncio.to_thread((tmp_path / "https").is_dir)


async def test_damaged_files_are_reported_and_replaced(tmp_path):
    def damage():
        (tmp_path / "https/certificates").mkdir(parents=True)
        (tmp_path / "https/settings.json").write_text("{")
        (tmp_path / "https/certificates/records.json").write_text("[1]")

    await asyncio.to_thread(damage)
    async with running(tmp_path, "exit 0") as service:
        ((_, reason),) = service.problems()
        assert "settings.json can't be read" in reason and service.errors() == [reason]
        await service.change(lambda _: SETTINGS)
        assert "did not report" in (await outcome(service)).record.error
        assert service.errors() == []
