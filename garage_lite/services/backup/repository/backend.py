"""What a backup needs from its destination, and the errors of a backup."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from typing import Final, Protocol, runtime_checkable

from garage_lite.core.ports import Buffer
from garage_lite.core.text.message import coded
from garage_lite.services.backup.errors import BackupFailed as BackupFailed

ROOT: Final = "garage-lite-backup"
ROOT_COPY: Final = f"{ROOT}.copy"
KEY_FILE: Final = f"{ROOT}.key"


class DestinationFull(BackupFailed):
    """The destination has no room for a file."""

    lacking_bytes: int | None = None
    """How many more a run needs at least, if that is known."""


class DestinationUnreachable(BackupFailed):
    """The destination is disconnected, stalls or fails. The same call may succeed later."""


class ReadRefused(DestinationUnreachable):
    """The destination answers, but fails. That may concern only the file that was asked for."""


class NotRecognized(DestinationUnreachable):
    """The box at a friend's address does not know this one. That lasts unless it is starting."""


class BackupDamaged(BackupFailed):
    """Something that the backup needs is missing or altered."""


class FilesLost(BackupFailed):
    """A file was removed or changed at the destination while a job was writing there."""

    def __init__(self, address: str) -> None:
        super().__init__(
            coded(
                "backup.files_lost",
                t"{address} has lost or changed files during the run. Check its disk.",
            )
        )


class WrongPassphrase(BackupFailed):
    """The backup is encrypted, and the passphrase is missing or does not open it."""


class Backend(Protocol):
    """The files of one backup, by their relative names. Every method may raise BackupFailed.

    Nothing that a backend returns is trusted.
    """

    @property
    def address(self) -> str:
        """The destination as the owner names it, without credentials."""
        ...

    @property
    def is_offsite(self) -> bool: ...

    async def read(self, name: str, offset: int, length: int) -> bytes | None:
        """Return up to `length` bytes, or None if there is no such file.

        A destination that is gone or does not respond raises; it never reports a missing file.
        """
        ...

    async def write(self, name: str, buffers: Sequence[Buffer]) -> None:
        """Create or replace a file atomically. It is durable on return. Raises DestinationFull."""
        ...

    def files(self, directory: str) -> AsyncIterator[Sequence[tuple[str, int]]]:
        """Yield the name and size of every file at any depth below a directory, in batches."""
        ...

    async def remove(self, name: str) -> None:
        """Remove a file, if it exists."""
        ...


class StagesFiles(Protocol):
    """A backend for which several files can share their syncs, as on a spinning disk."""

    async def stage(self, name: str, buffers: Sequence[Buffer]) -> None:
        """Like `write`, but the file does not exist before `commit`. Raises DestinationFull."""
        ...

    async def commit(self, names: Sequence[str]) -> None:
        """Create staged files durably. After an error, each is complete or does not exist."""
        ...


@runtime_checkable
class ReportsDamage(Protocol):
    """A backend whose destination checks its own disk."""

    async def damaged_files(self) -> Sequence[str]:
        """Return some files that it claims are damaged. That proves nothing about any file."""
        ...


@runtime_checkable
class KnowsSpace(Protocol):
    async def free_bytes(self) -> int | None:
        """Return how much can still be written, or None if that is unknown or has no limit."""
        ...


@runtime_checkable
class KeepsRemovedFiles(Protocol):
    """A backend whose removed and replaced files go on counting against its quota."""

    keep_days: int

    async def used_bytes(self) -> int:
        """Return the size of all files that count."""
        ...
