"""The job that keeps the dynamic DNS name current. Its settings and its record share one file."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import StorageFailed
from garage_lite.core.migrations.dynamic_dns import dynamic_dns
from garage_lite.core.ports import Clock
from garage_lite.core.records import pack, unpack
from garage_lite.core.text.message import coded
from garage_lite.core.wire.discovery.reachability import is_public, public_ipv6
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS, Scheduler
from garage_lite.services.dynamic_dns import client
from garage_lite.services.dynamic_dns.protocols import PublicAddresses, UpdateFailed, publishable
from garage_lite.services.dynamic_dns.record import DnsRecord
from garage_lite.services.dynamic_dns.settings import DnsSettings, changed

log = logging.getLogger(__name__)

FILE: Final = "settings"
DAMAGED: Final = "The saved dynamic DNS settings are damaged. Enter them again."


class HomeNetwork(NamedTuple):
    """What the service needs of the node's network."""

    hosts: Callable[[], list[str]]
    """Returns the machine's stable addresses. It blocks."""
    router_address: Callable[[], Awaitable[str | None]]
    announce: Callable[[str | None], None]
    """Gives the name to peers and invitations, or withdraws it."""


class DynamicDns:
    def __init__(
        self, runner: WorkerRunner, files: JobFiles, clock: Clock, network: HomeNetwork
    ) -> None:
        self._files, self._clock, self._network = files, clock, network
        self._scheduler = Scheduler(runner, self._next_job)
        self._lock = asyncio.Lock()
        self._checked_ms: int | None = None
        self._is_saved = True
        self.settings: DnsSettings | None = None
        self.record = DnsRecord()

    async def start(self) -> DynamicDns:
        """Load the file and start the schedule. Raises StorageFailed."""
        try:
            if (stored := dynamic_dns(await self._files.read(FILE))) is not None:
                settings = unpack(DnsSettings, stored["settings"])
                self.settings, self.record = settings, unpack(DnsRecord, stored["record"])
        except ValueError, KeyError, TypeError:
            log.error(DAMAGED)
            self.record = DnsRecord(error=DAMAGED, is_stopped=True)
        except OSError as error:
            raise _storage_error(error) from error
        self._announce()
        self._scheduler.start()
        return self

    async def stop(self) -> None:
        async with self._lock:
            await self._scheduler.stop()
            await self._files.flush()

    def problem(self) -> str | None:
        """Return the error, if it is fatal or has lasted."""
        return self.record.error if self.record.needs_alert else None

    def due_ms(self) -> int | None:
        """Return the time of the next check. It is in the past while a check runs."""
        if self.settings is None:
            return None
        return self.record.due_ms(self.settings, self._checked_ms, self._clock.now_ms())

    async def change(self, changes: Mapping[str, Any] | None) -> None:
        """Change the settings and check at once, or remove them if `changes` is None.

        Raises InvalidArgument or StorageFailed, and then nothing has changed.
        """
        async with self._lock:
            old = self.settings or DnsSettings()
            new = None if changes is None else changed(old, changes)
            await self._scheduler.stop()
            try:
                record = DnsRecord() if new is None else self.record.after_change(old, new)
                await (self._files.remove(FILE) if new is None else self._save(new, record))
                self.settings, self.record, self._checked_ms = new, record, None
                self._announce()
            except OSError as error:
                raise _storage_error(error) from error
            finally:
                self._scheduler.start()

    async def _save(self, settings: DnsSettings, record: DnsRecord) -> None:
        await self._files.save(FILE, {"settings": pack(settings), "record": pack(record)})

    def _announce(self) -> None:
        settings = self.settings
        self._network.announce(settings.name if settings and self.record.is_published else None)

    async def _next_job(self, trusted_now_ms: int | None) -> Job | float:
        # A wrong clock must not stop the job: peers may need the name to reach this node again.
        due_ms = self.due_ms()
        if self.settings is None or due_ms is None or due_ms > self._clock.now_ms():
            return POLL_SECONDS
        settings = self.settings
        return Job("Dynamic DNS", partial(self._check, settings), partial(self._finish, settings))

    async def _check(self, settings: DnsSettings) -> None:
        wanted = None
        try:
            found = publishable(settings, await self._addresses(settings))
            wanted = self.record.to_send(settings, found, self._clock.now_ms())
            accepted = None if wanted is None else await client.update(settings, wanted)
        except UpdateFailed as error:
            now_ms = self._clock.now_ms()
            self._set(settings, self.record.failed(error, now_ms, was_sent=wanted is not None))
        else:
            self._set(settings, self.record.succeeded(accepted, self._clock.now_ms()))

    async def _addresses(self, settings: DnsSettings) -> PublicAddresses:
        hosts = await asyncio.to_thread(self._network.hosts)
        ipv4 = next((host for host in hosts if ":" not in host and is_public(host)), None)
        if settings.check_url:
            ipv4 = await client.checked_address(settings.check_url)
        elif ipv4 is None:
            told = await self._network.router_address()
            ipv4 = told if told is not None and is_public(told) else None
        return PublicAddresses(ipv4, public_ipv6(hosts) if settings.ipv6 else None)

    def _set(self, settings: DnsSettings, record: DnsRecord) -> None:
        if record.error and record.error != self.record.error:
            log.warning("The dynamic DNS name %s is not updated: %s", settings.name, record.error)
        elif record.updated_ms != self.record.updated_ms:
            log.info("%s now points to %s", settings.name, f"{record.ipv4} {record.ipv6}".strip())
        self._is_saved &= record == self.record
        self.record, self._checked_ms = record, self._clock.now_ms()
        self._announce()

    async def _finish(self, settings: DnsSettings, state: JobState, error: str | None) -> None:
        if error is not None:
            self._set(settings, self.record.failed(UpdateFailed(error), self._clock.now_ms()))
        if not self._is_saved:
            await self._save(settings, self.record)
            self._is_saved = True


def _storage_error(error: OSError) -> StorageFailed:
    return StorageFailed(
        coded(
            "ddns.file",
            t"The file of the dynamic DNS settings can't be used:"
            t" {error.strerror or str(error):message}",
            names="reason",
        )
    )
