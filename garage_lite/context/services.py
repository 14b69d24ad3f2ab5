"""The parts of a node that are connected after its context was built.

The services lie above this package, so a protocol describes what the lower layers use of each. A
service's operations declare a subclass of `NodeServices` with the service's own type, and take a
`NodeContext` of that subclass. `AllServices` in services/operations.py combines the subclasses.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Protocol

from garage_lite.core.health.backups import BackupRecord, ScheduleOptions
from garage_lite.core.health.kinds import ConditionKind, Detail
from garage_lite.core.workers.lifecycle import LifecycleWorker
from garage_lite.core.workers.runtime.lazy import Lazy
lazy from garage_lite.core.workers.folders.service import FolderJobs


class Loadable[T](Protocol):
    """A `Lazy`, for code that must not load its service."""

    @property
    def loaded(self) -> T | None: ...

    @property
    def error(self) -> str | None: ...


class Backups(Protocol):
    """What the console and the metrics use of `services/backup/service.py`."""

    record: BackupRecord
    directories: list[str]

    @property
    def refusal(self) -> str | None: ...

    async def set_schedule(
        self,
        address: str,
        interval_s: int | None = None,
        force: bool = False,
        options: ScheduleOptions = ...,
    ) -> bool: ...

    async def clear_schedule(self, address: str | None = None) -> None: ...

    @property
    def delays_update(self) -> bool: ...

    def new_passphrase(self) -> str: ...

    def passphrase_of(self, address: str) -> str | None: ...

    async def confirm_passphrase(self, address: str, typed: str) -> None: ...

    async def cluster_keys(self, wanted: frozenset[str]) -> list[bytes]: ...


class Domain(Protocol):
    """What the console uses of `services/certificates/service.py`. It returns an address only while
    the port is open and a valid certificate covers the name."""

    def s3_url(self) -> str | None: ...

    def site_url(self, alias: str) -> str | None: ...

    def console_url(self) -> str | None: ...

    def public_websites(self) -> list[dict[str, str | None]] | None: ...


class MirrorStates(Protocol):
    """What the metrics use of `services/transfer/mirror/service.py`."""

    def behind(self) -> list[tuple[str, str]]: ...

    def figures(self, now_ms: int) -> dict[str, tuple[int, int, int]]: ...


class SystemUpdateHealth(Protocol):
    """What the metrics and the health checks use of `services/system_update/service.py`."""

    def problems(self) -> dict[ConditionKind, Detail | None]: ...


class Voltage(Protocol):
    """What the health checks and the Admin API use of `server/undervoltage.py`."""

    def seconds_since_low(self) -> float | None: ...

    async def acknowledge(self) -> None: ...


@dataclass
class NodeServices:
    """Only `lifecycle` is set if the node does not run as a process, as in the simulator."""

    lifecycle: LifecycleWorker | None = None
    folder_jobs: Lazy[FolderJobs] | None = None
    backups: Backups | None = None
    https: Loadable[Domain] | None = None
    mirrors: Loadable[MirrorStates] | None = None
    system_updates: SystemUpdateHealth | None = None
    """Only a flashed box has it."""
    voltage: Voltage | None = None
    """Only a Raspberry Pi has it."""
    has_node_admin: Callable[[], Awaitable[bool]] | None = None
    """Returns whether `admin` can log in on this node or on a connected one."""
    console_url: Callable[[], str | None] | None = None
    """Returns the console's address on the local network, if it has a TCP port. It blocks."""
    old_data_dates: Callable[[], list[int] | None] | None = None
    """Returns when each earlier node's data was set aside (ms), or None before the disks have been
    examined. Only an appliance has it."""
