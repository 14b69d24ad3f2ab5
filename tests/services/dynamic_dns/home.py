"""The dynamic DNS job in a home network, with a clock that the test turns."""

import logging

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.services.dynamic_dns.service import DynamicDns, HomeNetwork
from tests.core.tables_on_disk import TurnedClock
from tests.services.dynamic_dns.provider import running_provider
from tests.support.waiting import until_async

IPV6 = "2a01:e0a::11"


class Home:
    def __init__(self, directory, provider):
        self.provider, self.clock = provider, TurnedClock()
        self.file = directory / "settings.json"
        self.files = JobFiles(LocalFiles(), str(directory))
        self.hosts, self.router, self.announced, self.service = (
            ["192.168.1.11"],
            "8.8.4.1",
            None,
            None,
        )

    async def restart(self):
        if self.service is not None:
            await self.service.stop()

        async def router():
            return self.router

        network = HomeNetwork(lambda: self.hosts, router, lambda n: setattr(self, "announced", n))
        runner = WorkerRunner(self.clock, lambda: False)
        self.service = await DynamicDns(runner, self.files, self.clock, network).start()
        return await self.after(0)

    async def set(self, changes):
        await self.service.change(changes)
        return await self.after(0)

    async def after(self, minutes):
        """Let time pass, and return the updates that were sent since the last call."""
        self.clock.us += minutes * 60_000_000
        scheduler = self.service._scheduler
        scheduler.wake()

        def is_idle():
            due_ms = self.service.due_ms()
            return scheduler.job is None and (due_ms is None or due_ms > self.clock.now_ms())

        await until_async(is_idle)
        sent, self.provider.updates = self.provider.updates, []
        return [query.get("myip", query) for query in sent]


@pytest.fixture
async def home(tmp_path, caplog):
    caplog.set_level(logging.DEBUG)
    with running_provider() as provider:
        made = Home(tmp_path / "dynamic-dns", provider)
        await made.restart()
        yield made
        await made.service.stop()
    assert "s3cr3t" not in str([each.getMessage() for each in caplog.get_records("call")])
    assert "s3cr3t" not in made.service.record.error
