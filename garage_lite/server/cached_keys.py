"""Keeps the files that a command needs to connect in the kernel's cache, while the node runs.

A command then reaches the node although the metadata's disk hangs or sleeps. It reads the same
files with the same permissions, so no secret has a second copy. Each file takes a page.
"""

from __future__ import annotations

import asyncio
import logging
import os
from collections.abc import AsyncIterator
from contextlib import ExitStack, asynccontextmanager, suppress
from typing import Final

from garage_lite.config import Config
from garage_lite.config.joined import JOINED_NAME
from garage_lite.config.paths import typed_path
from garage_lite.config.schema import parse_config
from garage_lite.core import optional
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, SECRET_NAME

log = logging.getLogger(__name__)

_FILE_BYTES_MAX: Final = 64 * KIB


@asynccontextmanager
async def keys_cached(config: Config) -> AsyncIterator[None]:
    with ExitStack() as mappings:
        await asyncio.to_thread(_map_all, config, mappings)
        yield


def _map_all(config: Config, mappings: ExitStack) -> None:
    # A secret may come from a pipe, which can be read only once.
    for path in filter(os.path.isfile, _paths(config)):
        try:
            with open(path, "rb") as file:
                size = min(os.fstat(file.fileno()).st_size, _FILE_BYTES_MAX)
                mappings.enter_context(optional.map_resident(file.fileno(), size))
        except (OSError, ValueError) as error:
            log.debug("%s is not kept in the cache: %s", path, error)


def _paths(config: Config) -> list[str]:
    paths = [f"{config.metadata_dir}/{name}" for name in (PUBLIC_NAME, SECRET_NAME, JOINED_NAME)]
    if config.source is None:
        return [*paths, f"{os.path.dirname(config.metadata_dir)}/rpc_secret"]
    if os.path.isfile(config.source):
        # The file may have been changed since it was loaded.
        with suppress(OSError, ValueError, AttributeError), open(config.source, "rb") as file:
            table = parse_config(file.read(_FILE_BYTES_MAX))
            named = [table.get("rpc_secret_file")]
            named += map(table.get("admin", {}).get, ("admin_token_file", "metrics_token_file"))
            paths += [typed_path(each) for each in named if isinstance(each, str)]
    return [*paths, config.source]
