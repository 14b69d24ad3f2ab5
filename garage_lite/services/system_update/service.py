"""Restarts a flashed box when a system update needs it, and reports the state of those updates.

It lasts as long as the process, so that a box without a running node gets its restart too. While
the file MARKER exists, the daily run leaves restarts to this service.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from functools import partial
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.disk.fs.atomic import write_and_rename
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.health.kinds import ConditionKind, Detail
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.job import Job
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused
from garage_lite.services.auto_update import operations
from garage_lite.services.auto_update.cluster import ask_peers, reason_to_wait
from garage_lite.services.auto_update.rules import Wait
from garage_lite.services.auto_update.updater import Updater
from garage_lite.services.system_update import rules
from garage_lite.services.system_update.facts import Facts, read_facts
from garage_lite.services.system_update.support import Support, read_support
from garage_lite.system import offset_ms
from garage_lite.updates import package
from garage_lite.updates.program import own_architecture, running_kernel
from garage_lite.updates.settings import load_settings
from garage_lite.web.admin.protocol.fields import format_optional_date
lazy from garage_lite.web.admin.api.updates import SystemUpdateStatus

log = logging.getLogger(__name__)

MARKER: Final = "run/garage-lite/restarts"
MARKER_SECONDS: Final = rules.NODE_START_SECONDS
"""A process that keeps crashing sooner than this leaves restarts to the daily run."""
STEP_SECONDS: Final = 60
"""The shortest pause between two steps. The longest is twice as long."""
SHUTDOWN_SECONDS: Final = 1800
"""How long the other nodes are held back after the restart was requested."""
RETRY_SECONDS: Final = 3600


class SystemUpdates:
    def __init__(
        self,
        updater: Updater,
        clock: Clock,
        entropy: Entropy,
        privileged: PrivilegedClient,
        node: Callable[[], NodeContext | None],
        is_box_busy: Callable[[], bool],
        root: str,
    ) -> None:
        """`node` returns the running node, and `is_box_busy` whether a job runs outside it. The
        monotonic clock must be the machine's uptime."""
        self._updater, self._clock, self._entropy = updater, clock, entropy
        self._privileged, self._node, self._root = privileged, node, root
        self._is_box_busy = is_box_busy
        self._kernel = running_kernel()
        self._facts = Facts()
        self._support: Support | None = None
        self._support_stage = "supported"
        self._utc_offset_minutes: int | None = None
        self._peers_offset_minutes: int | None = None
        self._ask_peers_at_s = 0.0
        self._started_s = self._node_seen_s = self._retry_at_s = self._uptime_s()
        self._wanted_since_s: float | None = None
        self._jobs_since_s: dict[Job | None, float] = {}
        """When each job that a restart would harm was first seen. None is the appliance's."""
        self._obstacle: Wait | None = None
        """What put off the last attempt to restart."""
        self._error: str | None = None
        self._has_marker = False

    async def run(self) -> None:
        """Keep calling `step`, until cancelled."""
        while True:
            try:
                await self.step()
            except Exception as error:
                is_bug = not isinstance(error, GarageLiteError | OSError)
                log.error("System updates: %s", error, exc_info=is_bug)
            await asyncio.sleep(STEP_SECONDS * (1 + self._entropy.token(1)[0] / 256))

    # --- observing

    def _uptime_s(self) -> float:
        return self._clock.monotonic_us() / 1e6

    def _now(self) -> rules.Moment:
        node, uptime_s = self._node(), self._uptime_s()
        is_trusted = node is None or node.workers.runner.trusted_now_ms() is not None
        return rules.Moment(self._clock.now_ms(), is_trusted, uptime_s, uptime_s - self._started_s)

    def _read(self) -> tuple[Facts, Support | None, int | None]:
        files = self._updater.files
        try:
            minutes = load_settings(files, self._updater.directory).utc_offset_minutes
        except ValueError, OSError:  # The automatic updates report that.
            minutes = None
        support = read_support(files, self._root, own_architecture())
        return read_facts(files, self._root), support, minutes

    async def refresh(self) -> None:
        facts, self._support, self._utc_offset_minutes = await asyncio.to_thread(self._read)
        self._facts, now, node = facts, self._now(), self._node()
        if not facts.wants_restart:
            self._wanted_since_s = self._obstacle = self._error = None
        elif self._wanted_since_s is None:
            self._wanted_since_s = min(now.uptime_s, facts.restart_since_uptime_s or now.uptime_s)
        jobs: list[Job | None] = [None] if self._is_box_busy() else []
        if node is not None:
            self._node_seen_s = now.uptime_s
            jobs += (job for job in node.workers.runner.running_jobs() if job.delays_restart)
        self._jobs_since_s = {job: self._jobs_since_s.get(job, now.uptime_s) for job in jobs}
        # apt accepts lists only while they are current, so the time of the last check was right.
        known_ms = now.now_ms if now.is_clock_trusted else (facts.checked_s or 0) * 1000
        if self._support is not None:
            self._support_stage = rules.support_stage(self._support, known_ms)

    def _waited_s(self) -> float:
        return 0 if self._wanted_since_s is None else self._uptime_s() - self._wanted_since_s

    def _is_job_running(self) -> bool:
        since_s = self._uptime_s() - rules.PATIENCE_SECONDS
        return any(each > since_s for each in self._jobs_since_s.values())

    # --- what the owner and the other nodes see

    def problems(self) -> dict[ConditionKind, Detail | None]:
        """Return each kind of problem with its detail, or with None if the box does not have it."""
        facts, overdue, ending = self._facts, None, None
        outdated = rules.why_outdated(facts, self._now())
        if self._waited_s() >= rules.OVERDUE_DAYS * rules.DAY_SECONDS:
            overdue = {"reason": self._last_attempt() or rules.REASONS[self._wait()]}
        if (support := self._support) and self._support_stage != "supported":
            has_ended = {"hasEnded": self._support_stage == "ended"}
            ending = {"version": support.version, "until": support.until.isoformat(), **has_ended}
        kernel, boot_problem = facts.failed_kernel, facts.boot_problem
        return {
            operations.SYSTEM_OUTDATED: {"reason": outdated} if outdated else None,
            operations.RESTART_OVERDUE: overdue,
            operations.KERNEL_FAILED: {"version": kernel} if kernel else None,
            operations.KERNEL_NOT_READY: {"reason": boot_problem} if boot_problem else None,
            operations.SYSTEM_SUPPORT: ending,
        }

    def _wait(self) -> Wait:
        return self._wait_for_night() or self._obstacle or Wait.NIGHT

    def _last_attempt(self) -> str | None:
        return rules.REASONS[self._obstacle] if self._obstacle else self._error

    async def status(self) -> SystemUpdateStatus:
        await self.refresh()
        facts, support = self._facts, self._support
        return {
            "updatedAt": format_optional_date(facts.updated_s and facts.updated_s * 1000),
            "checkedAt": format_optional_date(facts.checked_s and facts.checked_s * 1000),
            "error": rules.why_outdated(facts, self._now()) or rules.last_error(facts),
            "restartWaitingFor": self._wait().value if facts.wants_restart else None,
            "restartReason": rules.REASONS[self._wait()] if facts.wants_restart else None,
            "lastRestartAttempt": self._last_attempt(),
            "nightUtcOffsetMinutes": self._utc_offset_ms() // 60_000,
            "jobRunning": self._is_job_running(),
            "kernel": self._kernel,
            "kernelOnTrial": facts.is_kernel_on_trial,
            "failedKernel": facts.failed_kernel,
            "kernelProblem": facts.boot_problem,
            "debianVersion": support.version if support else None,
            "supportedUntil": support.until.isoformat() if support else None,
            "support": self._support_stage if support else None,
        }

    # --- restarting

    def _utc_offset_ms(self) -> int:
        minutes = self._utc_offset_minutes
        if minutes is None:
            minutes = self._peers_offset_minutes
        return offset_ms(self._clock.now_ms()) if minutes is None else minutes * 60_000

    async def _learn_utc_offset(self) -> None:
        """A box that was added to a cluster has skipped the wizard, which saves the offset."""
        node = self._node()
        if node is None or self._utc_offset_minutes is not None:
            return
        peers = sorted(set(node.up) - {node.facts.node})
        if peers and self._uptime_s() >= self._ask_peers_at_s:
            self._ask_peers_at_s = self._uptime_s() + RETRY_SECONDS
            statuses, _ = await ask_peers(node, peers)  # Those that fail are asked again later.
            if (minutes := rules.utc_offset_of_peers(statuses)) is not None:
                self._peers_offset_minutes = minutes

    def _wait_for_night(self) -> Wait | None:
        return rules.wait_for_night(self._now(), self._utc_offset_ms(), self._waited_s())

    async def step(self) -> None:
        """Restart the box if that is wanted and allowed now."""
        await self.refresh()
        await self._learn_utc_offset()
        is_due = self._facts.wants_restart and self._uptime_s() >= self._retry_at_s
        if is_due and not self._wait_for_night():
            await self._try_restart()
        if not self._has_marker and self._now().running_s >= MARKER_SECONDS:
            self._has_marker = True
            path = f"{self._root}/{MARKER}"
            await asyncio.to_thread(write_and_rename, self._updater.files, path, b"")

    async def _try_restart(self) -> None:
        self._obstacle = await self._wait_for_box()
        if not self._obstacle and self._updater.lock.locked():
            self._obstacle = Wait.INSTALLING
        if self._obstacle:
            return
        async with self._updater.lock:  # While it is held, this node reports that it is updating.
            # Asking the other nodes takes seconds, in which a job may have begun here.
            self._obstacle = await self._wait_for_turn() or await self._wait_for_box()
            if not self._obstacle and self._facts.wants_restart:
                await self._restart()

    async def _wait_for_box(self) -> Wait | None:
        is_program_on_trial = await asyncio.to_thread(package.is_on_trial)
        await self.refresh()
        if is_program_on_trial or self._facts.is_installing or self._facts.is_kernel_on_trial:
            return Wait.INSTALLING
        if self._is_job_running():
            return Wait.JOB
        is_starting = self._uptime_s() - self._node_seen_s < rules.NODE_START_SECONDS
        return Wait.STARTED if self._node() is None and is_starting else None

    async def _wait_for_turn(self) -> Wait | None:
        """A node that does not run needs no turn, and the others wait for it already."""
        if (node := self._node()) is None:
            return None
        kernel = rules.kernel_to_try(self._facts, self._kernel)
        return await reason_to_wait(node, None, partial(rules.wait_for_systems, kernel=kernel))

    async def _restart(self) -> None:
        log.info("Restarting the box to finish a system update")
        try:
            await self._privileged.call("restart_box")
            await asyncio.sleep(SHUTDOWN_SECONDS)
            reason = "it did not shut down"
        except Refused as refused:
            reason = refused.message
        self._error = said(t"The box could not be restarted: {reason:message}")
        self._retry_at_s = self._uptime_s() + RETRY_SECONDS
        log.error("%s", self._error)
