"""Moves a node's store to the current data format, once no older version can come back.

The order makes every interruption safe. The metadata manifest is raised first, so an older version
refuses the store before the first pack file exists. Until both steps have succeeded, the node keeps
writing one file for each block.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from typing import Final

from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.errors import NodeError
from garage_lite.core.lsm.manifest import FORMAT
from garage_lite.core.tasks import in_background

log = logging.getLogger(__name__)

RETRY_SECONDS: Final = 60.0

EnablePacks = Callable[[], Awaitable[None]]


@contextlib.asynccontextmanager
async def upgrading_format(
    metadata: MetadataStore, enable_packs: EnablePacks, update_final: asyncio.Event | None
) -> AsyncIterator[None]:
    """Upgrade on entry if possible, or else in the background while the context is active.

    `update_final` is None unless this version runs on trial. A disk error is logged and retried.
    """

    async def after_trial(final: asyncio.Event) -> None:
        log.info("The data stays in format %d until the update is final.", metadata.format)
        await final.wait()
        if not await _upgrade(metadata, enable_packs):
            await retry()

    async def retry() -> None:
        while True:
            await asyncio.sleep(RETRY_SECONDS)
            if await _upgrade(metadata, enable_packs):
                return

    async with contextlib.AsyncExitStack() as stack:
        if update_final is not None and metadata.format < FORMAT:
            await stack.enter_async_context(in_background(after_trial(update_final)))
        elif not await _upgrade(metadata, enable_packs):
            await stack.enter_async_context(in_background(retry()))
        yield


async def _upgrade(metadata: MetadataStore, enable_packs: EnablePacks) -> bool:
    """Run the steps that remain, and return whether they succeeded."""
    try:
        if metadata.format < FORMAT:
            await metadata.raise_format()
            log.info("The data now has format %d, which older versions can't open.", FORMAT)
        await enable_packs()
    except (NodeError, OSError) as error:
        log.warning(
            "Pack files can't be used yet: %s. Each block is stored in its own file, and the node"
            " tries again in %.0f s.",
            str(error).rstrip("."),
            RETRY_SECONDS,
        )
        return False
    return True
