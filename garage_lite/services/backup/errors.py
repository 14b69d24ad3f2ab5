"""The error that every part of a backup may raise. `repository/backend.py` has more subclasses."""

from garage_lite.core.errors import NodeError


class BackupFailed(NodeError):
    """The backup, verification or restore failed."""


class BackupInUse(BackupFailed):
    """Another job or command has locked the backup. That is no fault of the destination."""
