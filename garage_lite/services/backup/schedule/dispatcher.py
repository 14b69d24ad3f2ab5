"""Starts and stops the backup jobs of a node, as `priorities.py` decides.

Nothing here waits for a destination, so one that is slow or hangs delays no other. Every node
imports this module, so it imports the runners only once there is a destination.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from typing import Final

from garage_lite.core.cluster.block.backups import Keep, Names
from garage_lite.core.health.backups import Progress
from garage_lite.core.tasks import cancel_and_wait, wait_for_event
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.scheduler import POLL_SECONDS
from garage_lite.services.backup.errors import BackupInUse
from garage_lite.services.backup.host import import_in_thread
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.schedule.destinations import Destinations
from garage_lite.services.backup.schedule.priorities import Claim, Kind, Obstacle, plan
lazy from garage_lite.services.backup.repository.traffic import observing
lazy from garage_lite.services.backup.restore.healing import read_blocks
lazy from garage_lite.services.backup.schedule.jobs import OpenSource, Report
lazy from garage_lite.services.backup.schedule.runner import Runner
lazy from garage_lite.services.backup.time_left import Meter

BUSY_SECONDS: Final = 5.0
"""How long a command waits for a place."""


class Dispatcher:
    def __init__(self, known: Destinations, source: OpenSource) -> None:
        self._known, self._source = known, source
        self._runners: dict[str, Runner] = {}
        self._removed: list[Runner] = []
        """Those of former destinations, until their jobs have ended."""
        self._others: dict[Claim, asyncio.Event] = {}
        """The restores, healings and commands. The event is set once they are active."""
        self._restores: dict[Claim, Meter] = {}
        self._wake = asyncio.Event()
        self._is_started = False
        known.node.workers.backups.connect(lambda: known.record.readable(), self._read_blocks)

    def _now_s(self) -> float:
        return self._known.host.clock.monotonic_us() / 1e6

    def runner(self, address: str) -> Runner:
        """Return the runner of a scheduled destination. Raises InvalidArgument."""
        if address not in self._runners:
            schedule = self._known.scheduled(address)
            self._runners[address] = Runner(self._known, schedule, self._source, self.dispatch)
        return self._runners[address]

    def runners(self) -> list[Runner]:
        return [self.runner(address) for address in self._known.addresses()]

    @property
    def is_running(self) -> bool:
        return bool(self._others) or any(
            each.active is not None or each.state == "waiting"
            for each in (*self.runners(), *self._removed)
        )

    @property
    def delays_update(self) -> bool:
        return any(each.delays_update(self._now_s()) for each in self._active())

    def is_in_use(self, address: str) -> bool:
        """Return whether a job or a command of this node is working at the destination."""
        return any(each.address == address for each in self._active())

    def obstacle(self, address: str) -> tuple[Kind, Obstacle] | None:
        """Return the scheduled job of the destination that waits, and why."""
        return self.runner(address).obstacle(self._active())

    def _active(self) -> list[Claim]:
        runners = (*self._runners.values(), *self._removed)
        others = [claim for claim, started in self._others.items() if started.is_set()]
        return [*(each.active for each in runners if each.active is not None), *others]

    def wake(self) -> None:
        """Act on a change of the record or of the requests, and look at the folders."""
        self.dispatch()
        self._known.node.workers.look_up_lost_blocks()
        self._wake.set()

    def dispatch(self) -> None:
        """Start and stop jobs."""
        workers, addresses = self._known.node.workers.runner, self._known.addresses()
        self._removed += [self._runners.pop(a) for a in list(self._runners) if a not in addresses]
        self._removed = [each for each in self._removed if each.active or _is_looking(each)]
        waiting = [claim for claim, started in self._others.items() if not started.is_set()]
        for runner in (*self._removed, *(each for each in self.runners() if each.is_paused)):
            runner.stop()
        if self._is_started and not workers.is_stopping:
            now_ms = workers.trusted_now_ms()
            waiting += [claim for each in self.runners() for claim in each.waiting(now_ms)]
        start, stop = plan(self._active(), waiting, self._now_s())
        for claim in stop:
            self._runners[claim.address].stop()
        for claim in start:
            if claim.kind.is_scheduled:
                self._runners[claim.address].start(claim)
            else:
                claim.start(self._now_s())
                self._others[claim].set()

    async def run(self) -> None:
        """Run the jobs that are due, until cancelled or until the node stops."""
        self._is_started = True
        try:
            while not self._known.node.workers.runner.is_stopping:
                self._wake.clear()
                self.dispatch()
                for runner in self.runners():
                    if not self.is_in_use(runner.address):
                        runner.look()
                await wait_for_event(self._wake, POLL_SECONDS)
        finally:
            self._is_started = False
            runners = [*self._runners.values(), *self._removed]
            jobs = [job for each in runners if (job := each.job)]
            for job in jobs:
                job.interrupt()
            await cancel_and_wait(*(each.looking for each in runners))
            for job in jobs:
                await job.wait()

    # --- jobs that go first

    @contextlib.asynccontextmanager
    async def claiming(self, kind: Kind, address: str = "") -> AsyncIterator[Claim]:
        """Be active as a restore, a healing or a command. The scheduled jobs of the destination
        stop meanwhile. Raises BackupFailed if a command gets no place."""
        claim = Claim(kind, address, self._now_s())
        started = self._others[claim] = asyncio.Event()
        try:
            self.dispatch()
            if not await wait_for_event(started, BUSY_SECONDS if kind is Kind.COMMAND else None):
                raise BackupFailed(
                    "Another backup of this node is running. Try again when it has finished."
                )
            yield claim
        finally:
            del self._others[claim]
            self.dispatch()

    @contextlib.asynccontextmanager
    async def restoring(self, address: str) -> AsyncIterator[Report]:
        """Be active as a restore, and provide the function that takes its progress."""
        async with self.claiming(Kind.RESTORE, address) as claim:
            meter = self._restores[claim] = Meter(Progress("restore"))

            def report(progress: Progress) -> None:
                if progress != meter.last:
                    claim.progressed_s = self._now_s()
                meter.update(progress, self._now_s())

            def note_traffic(_: int) -> None:
                claim.progressed_s = self._now_s()

            try:
                with observing(note_traffic):
                    yield report
            finally:
                del self._restores[claim]

    def restore_progress(self, address: str) -> Progress | None:
        """Return that of the oldest restore from this destination, if one is active."""
        meters = (meter for claim, meter in self._restores.items() if claim.address == address)
        return next((each.at(self._now_s()) for each in meters), None)

    async def reserve(self, claim: Claim, address: str) -> None:
        """Give a command its destination, once the scheduled job there has stopped.

        Raises BackupInUse if another command has it.
        """
        commands = (each for each in self._others if each.kind is Kind.COMMAND)
        if address and any(each is not claim and each.address == address for each in commands):
            raise BackupInUse(
                said(t"{address} is in use by another backup. Try again when that has finished.")
            )
        claim.address = address
        self.dispatch()
        for runner in (*self._runners.values(), *self._removed):
            if runner.address == address and runner.job is not None:
                await runner.job.wait()

    async def _read_blocks(self, address: str, names: Names, keep: Keep) -> None:
        """Serve the repair of this node or another one. See `Reader`."""
        await import_in_thread("restore.healing")
        location = await self._known.location(address)
        async with self.claiming(Kind.HEALING, address):
            await read_blocks(self._known.host, location, names, keep)


def _is_looking(runner: Runner) -> bool:
    return runner.looking is not None and not runner.looking.done()
