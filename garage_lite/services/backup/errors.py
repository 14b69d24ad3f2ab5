"""The error that every part of a backup may raise. `repository/backend.py` has more subclasses."""

from typing import Final

from garage_lite.core.errors import NodeError
from garage_lite.core.text.message import with_code


class BackupFailed(NodeError):
    """The backup, verification or restore failed."""


class BackupInUse(BackupFailed):
    """Another job or command has locked the backup. That is no fault of the destination."""


VERIFY_ADVICE: Final = (
    "If the node that made this backup still runs, `garage-lite backup verify` has its next run"
    " repair what it can."
)


def needs_force(message: str) -> BackupFailed:
    """Return a refusal that --force overrides. The console offers that option for it."""
    return BackupFailed(with_code(message, "backup.needs_force"))
