"""Makes a node in a volume usable without a setup: gives it a role, and creates its first key.

Every step is safe to repeat, so a start that was interrupted is completed by the next one.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import dataclass, field
from typing import Final

from garage_lite.core.cluster.layout.state import SINGLE_NODE_ZONE
from garage_lite.core.errors import ConfigError, KeyAlreadyExists
from garage_lite.core.layout.roles import NodeRole
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.node import Node

log = logging.getLogger(__name__)

ROOT_KEY_NAME: Final = "MINIO_ROOT_USER"
"""The name by which a later start recognizes the keys that came from the environment."""
NEW_CLUSTER_MARK: Final = "new-cluster"
"""A file in the metadata directory, from the creation of the RPC secret until the first layout.
Without it, a missing layout may mean lost metadata, and the node must wait for its peers."""


@dataclass(frozen=True, slots=True)
class FirstStart:
    single_node: bool
    """Whether the user asked for a layout of this node alone, in case it has none."""
    root_key: tuple[str, str] | None = field(repr=False)
    """The id and secret from MINIO_ROOT_USER and MINIO_ROOT_PASSWORD."""

    async def set_up(self, node: Node) -> None:
        """Raises ConfigError if the root key has another secret, or Unavailable."""
        config, files = node.config, node.platform.files
        mark = f"{config.metadata_dir}/{NEW_CLUSTER_MARK}"
        is_new = await asyncio.to_thread(files.exists, mark)
        alone = self.single_node or (is_new and not config.bootstrap_peers)
        if alone and not node.layout.history.current.number:
            capacity = await asyncio.to_thread(files.total_bytes, config.data_dir[0].path)
            await node.layout.stage({node.key.node: NodeRole(SINGLE_NODE_ZONE, capacity, ())}, None)
            await node.layout.apply(1)
        if is_new:
            await asyncio.to_thread(files.remove, mark)
            await asyncio.to_thread(files.sync_directory, config.metadata_dir)
        if self.root_key is not None:
            await ensure_root_key(node, *self.root_key)


async def ensure_root_key(node: Node, key_id: str, secret: str) -> None:
    """Create the root key, and let it replace an earlier one with another id.

    Raises ConfigError if the key exists with another secret, or Unavailable.
    """
    await node.catalog.fetch_latest()
    key = node.catalog.key(key_id)
    if key is None:
        try:
            key = await node.keys.import_key(key_id, secret, ROOT_KEY_NAME)
        except KeyAlreadyExists:
            await node.catalog.fetch_latest()  # another node may have been faster
            key = node.catalog.key(key_id)
    if key is None:
        log.warning(
            "MINIO_ROOT_USER is ignored: the access key %s was deleted, and its id cannot be used"
            " again",
            key_id,
        )
        return
    if key.secret != secret:
        raise ConfigError(
            f"MINIO_ROOT_PASSWORD is not the secret of the access key {key_id}, and a key's secret"
            " cannot be changed. Go back to the previous password, or change MINIO_ROOT_USER as"
            " well: the new key then takes over the buckets, and the old one expires"
        )
    if not key.create_bucket.timestamp_us:  # never set, so the owner has not denied it
        await node.keys.allow_create_bucket(key_id, True)
    now_ms = node.platform.clock.now_ms()
    for old in node.catalog.access_keys():
        if old.name.value == ROOT_KEY_NAME and old.id != key_id and not old.expired(now_ms):
            await _replace(node, old, key, now_ms)


async def _replace(node: Node, old: AccessKey, new: AccessKey, now_ms: int) -> None:
    """The old key expires last, and is not deleted, so that the owner can go back to it."""
    if new.name.value != ROOT_KEY_NAME:
        await node.keys.rename(new.id, ROOT_KEY_NAME)
    if new.expired(now_ms):
        await node.keys.set_expiration(new.id, None)
    for bucket in node.catalog.buckets_of(old.id):
        await node.buckets.allow(bucket.id, new.id, bucket.permissions_of(old.id))
    await node.keys.set_expiration(old.id, now_ms)
    log.warning("The access key %s has taken over from %s, which has expired", new.id, old.id)
