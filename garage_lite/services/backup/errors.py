"""The error that every part of a backup may raise. `repository/backend.py` has its subclasses."""

from garage_lite.core.errors import NodeError


class BackupFailed(NodeError):
    """The backup, verification or restore failed."""
