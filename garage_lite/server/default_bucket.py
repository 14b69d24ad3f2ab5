"""Creates the access key and bucket requested by `--default-access-key` and `--default-bucket`.

A single node creates them before its listeners open. A cluster node may have to wait for its peers,
in which case it opens its listeners and retries in the background. This module must not depend on
the listeners.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable
from functools import partial
from typing import Final

from garage_lite.core.errors import BucketAlreadyExists, GarageLiteError, HostNameTaken, Unavailable
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.catalog.names import weak_key_warning
from garage_lite.core.tasks import in_background
from garage_lite.node import Node

log = logging.getLogger(__name__)

RETRY_SECONDS: Final = 2.0

SetUp = Callable[[Node], Awaitable[None]]
"""A further step of the first start. It must be safe to repeat."""


@contextlib.asynccontextmanager
async def ensure_defaults(
    node: Node,
    bucket_name: str | None,
    access_key: tuple[str, str] | None,
    set_up: SetUp | None = None,
) -> AsyncIterator[None]:
    """Create the default key and bucket, retrying in the background while the cluster is
    unavailable.

    `access_key` is the key's id and secret. If it is None, neither is created. `set_up` runs first.
    Raises the errors that a retry cannot fix: KeyAlreadyExists, InvalidArgument, InvalidName,
    ConfigError and StorageFailed.
    """
    create = partial(_create, node, bucket_name, access_key, set_up)
    try:
        await create()
    except Unavailable as error:
        log.warning("The default access key and bucket will be created later: %s", error)
    else:
        yield
        return
    async with in_background(_retry(node, create)):
        yield


async def fetch_catalog(node: Node) -> None:
    """Bring the catalog up to date, so that what it lacks may be created. Raises Unavailable.

    Without a layout, a node can't ask the cluster that it is about to join. A bucket that it
    created then would take the name from the cluster's bucket, and a key would get its rights back.
    """
    config = node.config
    has_peers = config.bootstrap_peers or config.consul_discovery or config.kubernetes_discovery
    if not node.layout.history.current.number and (has_peers or config.replication_factor != 1):
        raise Unavailable("no layout has been applied yet")
    await node.catalog.fetch_latest()


async def _retry(node: Node, create: Callable[[], Awaitable[None]]) -> None:
    layout_changed = asyncio.Event()
    node.layout.on_change(layout_changed.set)
    while True:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(layout_changed.wait(), RETRY_SECONDS)
        layout_changed.clear()
        try:
            await create()
        except Unavailable as error:
            log.debug("The default access key and bucket are made later: %s", error)
        except GarageLiteError as error:
            log.error("The default access key and bucket can't be created: %s", error)
            return
        else:
            log.info("The default access key and bucket were created.")
            return


async def _create(
    node: Node, bucket_name: str | None, access_key: tuple[str, str] | None, set_up: SetUp | None
) -> None:
    if set_up is not None:
        await set_up(node)
    if access_key is None:
        return
    key_id, secret = access_key
    await fetch_catalog(node)
    if node.catalog.key(key_id) is None:
        await node.keys.import_key(key_id, secret, "default access key")
        await node.keys.allow_create_bucket(key_id, True)
        if warning := weak_key_warning(key_id, secret):
            log.warning("%s", warning)
    if bucket_name is None:
        return
    try:
        with contextlib.suppress(BucketAlreadyExists):
            await node.buckets.create(global_alias=bucket_name)
    except HostNameTaken as error:  # Only a running node lets the owner free the name.
        log.error("The default bucket %s can't be created: %s", bucket_name, error.message)
        return
    bucket = await node.catalog.find(bucket_name)
    if bucket.permissions_of(key_id) != Permission.ALL:
        await node.buckets.allow(bucket.id, key_id, Permission.ALL)
