"""Raises the metadata and the data directories of a node to the current data format.

The block store calls `raise_format` when it opens, and the pack worker calls it again in each pass.
A directory takes no blocks until both formats are current, and says why. Reads are not affected.

The manifest is raised first, and each step replaces one file atomically. After an interruption, a
program that knows only the old format therefore finds either unchanged data, or refuses to start.
During an update's trial nothing is raised, because the node may fall back to such a program.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Final

from garage_lite.core.disk.block.context import BlockContext
from garage_lite.core.disk.block.directories import BlockDirectory
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import NodeError
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.core.text.message import coded

log = logging.getLogger(__name__)

_ON_TRIAL: Final = coded("disk.on_trial", "the update is still on trial")


async def raise_format(
    context: BlockContext, metadata: MetadataStore, *, is_on_trial: bool
) -> None:
    """Take the steps that are left, and set the `format_obstacle` of each directory."""

    async def attempt(step: Callable[[], Awaitable[None]], what: str) -> str | None:
        """Return why the step was not taken, or None if it was."""
        if is_on_trial:
            return _ON_TRIAL
        try:
            await step()
        except NodeError as error:
            return error.message
        log.info("The format of %s is now %d.", what, FORMAT)
        return None

    of_metadata = None
    if metadata.format < FORMAT:
        of_metadata = await attempt(metadata.raise_format, "the metadata")
    for directory in context.io.directories.values():
        obstacle = of_metadata
        takes_blocks = not (directory.read_only or directory.is_leaving)
        if obstacle is None and takes_blocks and directory.has_old_marker:
            obstacle = await attempt(partial(_raise_marker, context, directory), directory.path)
        is_news = obstacle not in (None, directory.format_obstacle)
        directory.format_obstacle = obstacle
        if is_news and takes_blocks:
            log.warning("%s", directory.format_error().message)


async def _raise_marker(context: BlockContext, directory: BlockDirectory) -> None:
    directory.check_writable()
    await context.write(directory.raise_marker, "its marker can't be written", directory)
