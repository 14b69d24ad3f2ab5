"""When and from where each access key was last used through this node.

    metadata_dir/key-uses/last.json    {key id: [microseconds since 1970, address]}
    keys/last-use                      key id -> such a pair, or nil; asked by another node

A request only replaces an entry in memory, so there is at most one for each key of the catalog. The
metadata may be on a disk that sleeps, and a client may poll all day without reading it. `is_due`
therefore prefers to save while the node is writing anyway. Nothing is replicated.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import AsyncIterator, Callable, Mapping
from contextlib import asynccontextmanager
from typing import Final, NamedTuple

from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import CLOCK_SKEW_SECONDS_MAX
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock
from garage_lite.core.tasks import in_background
from garage_lite.core.workers.runtime.job_files import JobFiles

log = logging.getLogger(__name__)

DIRECTORY: Final = "key-uses"
LAST_USE: Final = "keys/last-use"
CHECK_SECONDS: Final = 60.0
BUSY_SAVE_SECONDS: Final = 600.0
QUIET_SAVE_SECONDS: Final = 6 * 3600.0
"""A crash loses at most the uses of this period."""
CALL_SECONDS: Final = 1.0
"""Short, because a node that has just died still counts as connected."""
_STOP_SECONDS: Final = 2.0
_NAME: Final = "last"
_TIME_US_MAX: Final = 2**57

Use = tuple[int, str]
"""Microseconds since 1970, and the client's address as the request log shows it."""


class ClusterUse(NamedTuple):
    latest: tuple[NodeId, Use] | None
    unanswered: list[NodeId]
    """The nodes that may know of a later use."""


def is_due(waited_s: float, *, keys_changed: bool, is_writing: bool) -> bool:
    """Return whether to save changes that have waited for `waited_s`. `keys_changed` says that a
    key was used for the first time or deleted, and `is_writing` that the disk is awake."""
    return keys_changed or waited_s >= (BUSY_SAVE_SECONDS if is_writing else QUIET_SAVE_SECONDS)


def newest(uses: Mapping[NodeId, Use], now_us: int) -> tuple[NodeId, Use] | None:
    """Return the latest use. One that a wrong clock has put in the future hides no other."""
    limit_us = now_us + CLOCK_SKEW_SECONDS_MAX * 1_000_000
    return max(uses.items(), key=lambda item: (item[1][0] <= limit_us, item[1][0]), default=None)


def _as_use(value: object) -> Use | None:
    match value:
        case [int(time_us), str(address)] if 0 <= time_us < _TIME_US_MAX and len(address) <= 64:
            return time_us, address
    return None


class KeyUses:
    """`latest` is the dictionary in which the listeners record each valid signature."""

    def __init__(self) -> None:
        self.latest: dict[str, Use] = {}
        self._saved: dict[str, Use] | None = {}
        """What the file holds, or None until it has been read."""
        self._has_failed = False

    async def answer(self, request: RpcRequest) -> Use | None:
        """Handle LAST_USE."""
        return self._own(str(request.payload))

    def _own(self, key_id: str) -> Use | None:
        if self._saved is None and key_id not in self.latest:
            raise Unavailable("The saved uses of keys have not been read yet.")
        return self.latest.get(key_id)

    async def in_cluster(
        self, cluster: Cluster, own: NodeId, nodes: list[NodeId], key_id: str, now_us: int
    ) -> ClusterUse:
        """Ask those of `nodes` that are connected."""
        answers: dict[NodeId, Use | None] = {}

        async def ask(node: NodeId) -> None:
            try:
                if node == own:
                    answers[node] = self._own(key_id)
                elif node in cluster.peers.connected():
                    reply = await cluster.call(node, LAST_USE, key_id, timeout=CALL_SECONDS)
                    answers[node] = _as_use(reply.payload)
            except GarageLiteError as error:
                log.debug("Node %s did not tell the use of a key: %s", node.hex()[:16], error)

        await asyncio.gather(*map(ask, nodes))
        uses = {node: use for node, use in answers.items() if use is not None}
        return ClusterUse(newest(uses, now_us), [node for node in nodes if node not in answers])

    @asynccontextmanager
    async def saving(
        self,
        files: JobFiles,
        clock: Clock,
        exists: Callable[[str], object],
        writes: Callable[[], int],
    ) -> AsyncIterator[None]:
        """Load the file, save it when that is due, and once more at the end.

        `exists` looks up a key. `writes` counts the writes of the metadata store.
        """
        self._saved = None
        try:
            async with in_background(self._run(files, clock, exists, writes)):
                yield
        finally:
            try:
                async with asyncio.timeout(_STOP_SECONDS):
                    await self._save(files, exists)
            except TimeoutError:
                log.warning("The last uses of keys were not saved: the disk does not respond")

    async def _run(
        self,
        files: JobFiles,
        clock: Clock,
        exists: Callable[[str], object],
        writes: Callable[[], int],
    ) -> None:
        await self._save(files, exists)
        clean_us, written = clock.monotonic_us(), writes()
        while True:
            await asyncio.sleep(CHECK_SECONDS)
            self._drop_deleted(exists)
            now_us, is_writing, written = clock.monotonic_us(), writes() != written, writes()
            if self.latest != self._saved:
                keys_changed = self._saved is None or self.latest.keys() != self._saved.keys()
                waited_s = (now_us - clean_us) / 1e6 + CHECK_SECONDS
                is_urgent = keys_changed and not self._has_failed
                if not is_due(waited_s, keys_changed=is_urgent, is_writing=is_writing):
                    continue
                await self._save(files, exists)
            clean_us = now_us

    def _drop_deleted(self, exists: Callable[[str], object]) -> None:
        for key_id in [key_id for key_id in self.latest if not exists(key_id)]:
            del self.latest[key_id]

    async def _save(self, files: JobFiles, exists: Callable[[str], object]) -> None:
        """Bring the file up to date. One that could not be read is not replaced."""
        try:
            if self._saved is None:
                self._saved = await _read(files)
                self.latest.update(self._saved | self.latest)
            self._drop_deleted(exists)
            if (current := dict(self.latest)) != self._saved:
                await files.save(_NAME, current)
                self._saved = current
        except OSError as error:
            if not self._has_failed:
                log.warning("The last uses of keys stay in memory for now: %s", error)
            self._has_failed = True
        else:
            self._has_failed = False


async def _read(files: JobFiles) -> dict[str, Use]:
    """Raises OSError."""
    try:
        document = await files.read(_NAME)
        if not isinstance(document, dict | None):
            raise ValueError("it is no JSON object")
    except ValueError as error:
        log.warning("%s/%s.json is damaged and is ignored: %s", DIRECTORY, _NAME, error)
        return {}
    return {key_id: use for key_id, value in (document or {}).items() if (use := _as_use(value))}
