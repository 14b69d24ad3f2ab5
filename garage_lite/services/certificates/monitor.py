"""Checks regularly that the domain still leads to this node.

The history is saved, because a power cut both restarts the node and changes the home's address.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.records import pack, stored, unpack
from garage_lite.core.text.message import said
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.core.workers.runtime.runner import WorkerRunner
from garage_lite.core.workers.runtime.scheduler import Scheduler
from garage_lite.services.certificates.diagnosis import Observations, Reply, is_public

log = logging.getLogger(__name__)

CHECK_SECONDS: Final = 300.0
HISTORY_NAME: Final = "checks"
FAILURES_TO_ALERT: Final = 3
"""Dynamic DNS needs some minutes to follow a new address."""
_REACHED, _MATCHED = "reached", "matched"


@stored("domain evidence failures problem", is_checked=True)
@dataclass(frozen=True, slots=True)
class DomainHistory:
    """Decides from repeated checks whether a domain has stopped leading to this node. No I/O.

    One check often can't tell (diagnosis.py), but a difference from earlier ones can. IPv4 and IPv6
    are judged separately. One good address is enough, because the others may be nodes that are
    down.
    """

    domain: str = ""
    evidence: Mapping[str, str] = field(default_factory=dict)
    """How "A", "AAAA" and "*" were last found right: by a connection, or by their address."""
    failures: int = 0
    problem: str = ""

    @property
    def alert(self) -> str | None:
        return self.problem if self.failures >= FAILURES_TO_ALERT else None

    def after(self, seen: Observations) -> DomainHistory:
        """Return the history with one more check. A failed lookup changes nothing."""
        if seen.addresses is None:
            return self
        evidence, problem = dict(self.evidence), ""
        if not seen.addresses:
            problem = said(
                t"{seen.domain} has no A or AAAA record. Create one at your DNS provider."
            )
        elif below := seen.wildcard_addresses:
            if set(below) & set(seen.addresses):
                evidence["*"] = _MATCHED
            elif "*" in evidence:
                problem = said(t"*.{seen.domain} points to {below[0]}, but {seen.domain} does not.")
        for kind in ("AAAA", "A"):
            addresses = [each for each in seen.addresses if (":" in each) == (kind == "AAAA")]
            replies = {reply for each in addresses for reply in seen.replies[each].values()}
            if replies & {Reply.HERE, Reply.PEER}:
                evidence[kind] = _REACHED
            elif {seen.router_address, *seen.own_addresses}.intersection(addresses):
                evidence[kind] = _MATCHED
            elif addresses and _is_wrong(seen, addresses, replies, evidence.get(kind)):
                problem = said(
                    t"{seen.domain} points to {addresses[0]}, which does not lead to this node."
                    t" Check the DNS record and the router's port forwarding."
                )
        failures = min(self.failures + 1, FAILURES_TO_ALERT) if problem else 0
        return DomainHistory(self.domain, evidence, failures, problem)


def _is_wrong(
    seen: Observations, addresses: Sequence[str], replies: set[Reply], evidence: str | None
) -> bool:
    if evidence == _REACHED and Reply.UNTESTED not in replies:
        return True
    if evidence is None and Reply.OTHER in replies:
        return False  # it may be a proxy in front of the node
    expected = seen.public_ipv6 if ":" in addresses[0] else seen.public_ipv4
    return expected is not None or not any(map(is_public, addresses))


class DomainMonitor:
    def __init__(
        self,
        runner: WorkerRunner,
        files: JobFiles,
        observe: Callable[[str], Awaitable[Observations]],
    ) -> None:
        self._files, self._observe = files, observe
        self.history = self._saved = DomainHistory()
        self._scheduler = Scheduler(runner, self._next_job)
        self._due_s, self._counts = 0.0, True

    async def load(self) -> None:
        try:
            if saved := await self._files.read(HISTORY_NAME):
                self.history = self._saved = unpack(DomainHistory, saved)
        except (OSError, ValueError) as error:
            log.error("The earlier checks of the domain can't be read: %s", error)

    def start(self, domain: str) -> None:
        if domain != self.history.domain:
            self.history = DomainHistory(domain)
        self._due_s = 0.0
        self._counts = not self.history.failures  # restarts in quick succession must not add up
        self._scheduler.start()

    async def stop(self) -> None:
        await self._scheduler.stop()
        await self._files.flush()

    async def clear(self) -> None:
        """Forget the domain, after `stop`. Raises OSError."""
        self.history = self._saved = DomainHistory()
        await self._files.remove(HISTORY_NAME)

    def confirm(self, seen: Observations) -> None:
        """Take a check outside the schedule. It can end the alert, but not raise it."""
        history = self.history.after(seen)
        if seen.domain == history.domain and not history.problem:
            self.history = history

    async def _next_job(self, trusted_now_ms: int | None) -> Job | float:
        if (seconds := self._due_s - asyncio.get_running_loop().time()) > 0:
            return seconds
        return Job("Domain check", self._check, self._end_check, expected=(OSError,))

    async def _check(self) -> None:
        seen = await self._observe(self.history.domain)
        if self._counts:
            self.history = self.history.after(seen)
        else:
            self.confirm(seen)
        if (history := self.history) != self._saved:
            await self._files.save(HISTORY_NAME, pack(history))
            self._saved = history

    async def _end_check(self, state: JobState, error: str | None) -> None:
        if error is not None:
            log.error("The check of the domain failed: %s", error)
        self._due_s, self._counts = asyncio.get_running_loop().time() + CHECK_SECONDS, True
