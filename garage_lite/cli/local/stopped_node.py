"""The lock that a command holds while it works on the files of a stopped node."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress

from garage_lite.cli.shell.context import CommandFailed
from garage_lite.core.disk.fs.lock import is_locked, locked
from garage_lite.core.errors import DataDirError


@contextmanager
def while_stopped(metadata_dir: str, *, to_write: bool = True, advice: str = "") -> Iterator[None]:
    """Keep the node from starting. Raises CommandFailed, which ends in `advice`, if it is running,
    and DataDirError if the directory can't be locked."""
    with ExitStack() as stack:
        try:
            stack.enter_context(locked(metadata_dir, to_write=to_write))
        except DataDirError as error:
            with suppress(OSError):  # The first error says why the lock can't be opened.
                if is_locked(metadata_dir):
                    raise CommandFailed(
                        f"The node is running on {metadata_dir}, or another command is using its"
                        f" files. Stop it, and run this command again. {advice}".rstrip()
                    ) from error
            raise
        yield
