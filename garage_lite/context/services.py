"""The parts of a node that start after its context was built."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final, Protocol

from garage_lite.core.health.backups import BackupRecord, ScheduleOptions
from garage_lite.core.workers.runtime.lazy import Lazy
lazy from garage_lite.core.workers.folders.service import FolderJobs


class ServiceKey[T]:
    """Identifies a service and its type. The service's operations declare it."""


class Services:
    """The services of a node. They lie above `web`, so the context cannot name their types."""

    def __init__(self) -> None:
        self._by_key: dict[ServiceKey[Any], Any] = {}

    def add[T](self, key: ServiceKey[T], service: T) -> None:
        self._by_key[key] = service

    def find[T](self, key: ServiceKey[T]) -> T | None:
        return self._by_key.get(key)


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

    async def location(self, address: str) -> Any:
        """Return the `Location` of a scheduled destination."""
        ...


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


class Voltage(Protocol):
    """What the health checks and the Admin API use of `server/undervoltage.py`."""

    def seconds_since_low(self) -> float | None: ...

    async def acknowledge(self) -> None: ...


BACKUP_SCHEDULES: Final[ServiceKey[Backups]] = ServiceKey()
DOMAIN: Final[ServiceKey[Lazy[Domain]]] = ServiceKey()
MIRROR_STATES: Final[ServiceKey[Lazy[MirrorStates]]] = ServiceKey()
FOLDER_JOBS: Final[ServiceKey[Lazy[FolderJobs]]] = ServiceKey()
VOLTAGE: Final[ServiceKey[Voltage]] = ServiceKey()
"""Only a Raspberry Pi has it."""
HAS_NODE_ADMIN: Final[ServiceKey[Callable[[], Awaitable[bool]]]] = ServiceKey()
"""Returns whether `admin` can log in on this node or on a connected one."""
