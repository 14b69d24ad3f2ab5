"""A node's cluster keys: creates and rotates them, and exchanges them with the peers.

The keys are a grow-only set, so concurrent creations and rotations need no agreement. A new key is
made durable here and on a write quorum, then recorded in the catalog, and only then used. A crash
between these steps leaves an unused key.

Keys travel only in this call, which only a peer can make, on an encrypted link:

    keyring/exchange: [wanted ids, keys to store] -> [durable ids, wanted keys]

A node compares its keys with a peer's when that peer connects, and every ROUND_SECONDS. It offers
only recorded keys, so those of a cluster that the box belonged to earlier stay on the box. A
cluster without a recorded key sends no message and reads no file.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
from collections.abc import Collection, Iterable, Sequence
from typing import Any, Final

from garage_lite.core.cluster.layout.feature_gate import FeatureGate
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.errors import (
    ClusterKeyUnavailable,
    GarageLiteError,
    InvalidArgument,
    NotAllowedHere,
    QuorumNotReached,
)
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import CLUSTER_KEYS_HELD_MAX, CLUSTER_KEYS_MAX
from garage_lite.core.net.rpc.peers import Cluster
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.store.keyring.key_file import (
    KeyFile,
    add_to_key_file,
    load_cluster_keys,
    read_key_file,
)
from garage_lite.core.store.keyring.keys import (
    KEY_BYTES,
    NONCE_BYTES,
    ClusterKeys,
    id_of,
    is_key,
    wrapping_id,
)
from garage_lite.core.store.keyring.records import PREFIX, KeyRecord, key_records
from garage_lite.core.store.settings import SharedSettings
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.wire.features import Feature

log = logging.getLogger("garage_lite.core.store.keyring")

ENDPOINT: Final = "keyring/exchange"
ROUND_SECONDS: Final = 60.0
CALL_SECONDS: Final = 5.0


class Keyring:
    """Wraps and unwraps object keys. Create it before the first peer connects."""

    def __init__(
        self,
        files: Files,
        paths: Sequence[str],
        settings: SharedSettings,
        cluster: Cluster,
        layout: ClusterLayout,
        features: FeatureGate,
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        """`paths` starts with the key file. Keys in the files after it are moved there, so none
        of those may be another name of the key file."""
        self._files = files
        self._paths = paths
        self._settings = settings
        self._cluster = cluster
        self._layout = layout
        self._features = features
        self._clock = clock
        self._entropy = entropy
        self._keys = ClusterKeys()
        self._durable: dict[NodeId, frozenset[str]] = {}
        """The ids in each node's file, as of the last contact since this node started."""
        self._unrecorded: bytes | None = None
        """A key whose creation failed. The next attempt uses it, so failures add no more keys."""
        self._file_lock = asyncio.Lock()
        self._create_lock = asyncio.Lock()
        self._search: asyncio.Task[None] | None = None
        self._wake = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self.problem = ""
        """Why the key file can't be read or written, or "" if it can."""
        cluster.endpoints.serve(ENDPOINT, self._on_exchange)
        cluster.peers.on_connected(lambda *_: self._wake.set())

    @property
    def path(self) -> str:
        return self._paths[0]

    def start(self) -> None:
        self._task = asyncio.create_task(self._run())

    async def stop(self) -> None:
        await cancel_and_wait(self._task, self._search)

    async def wrap(self, object_key: bytes) -> bytes:
        """Wrap an object key with the current cluster key, which is created at first use.

        Raises NotAllowedHere if a node does not support encryption, QuorumNotReached, or
        ClusterKeyUnavailable.
        """
        self._features.require_storable(Feature.ENCRYPTION)
        if not self.records():
            async with self._create_lock:
                if not self.records():
                    await self._create()
        key_id = self.records()[-1].id
        if not await self._find(key_id):
            raise ClusterKeyUnavailable(
                f"This node does not have the current cluster key, {key_id}. Start a node that has"
                " it, or restore it from a recovery kit or a backup."
            )
        return self._keys.wrap(key_id, object_key, self._entropy.token(NONCE_BYTES))

    async def unwrap(self, wrapped: bytes) -> bytes:
        """Return the object key, asking the peers for a cluster key that this node lacks.

        Raises ClusterKeyUnavailable, or StorageFailed if `wrapped` is damaged.
        """
        await self._find(wrapping_id(wrapped))
        return self._keys.unwrap(wrapped)

    async def rotate(self) -> KeyRecord:
        """Create a key that wraps all later object keys. Older keys are kept. Raises like
        `wrap`."""
        self._features.require_storable(Feature.ENCRYPTION)
        async with self._create_lock:
            return await self._create()

    def records(self) -> list[KeyRecord]:
        """Return the keys that were ever in use. The last one is the current key."""
        return key_records(self._settings.with_prefix(PREFIX))

    def has(self, key_id: str) -> bool:
        return key_id in self._keys

    def holders(self, key_id: str) -> list[NodeId]:
        """Return this node and those of the layout, as far as they are known to store the key."""
        nodes = {self._cluster.node, *self._layout.history.nodes()}
        return sorted(node for node in nodes if key_id in self._durable.get(node, ()))

    async def recorded_keys(self) -> list[bytes]:
        """Return the recorded keys that this node has or can get, for a kit or a backup."""
        for record in self.records():
            if not await self._find(record.id):
                break  # That search asked for all of them.
        return self._keys.secrets(record.id for record in self.records())

    async def add(self, secrets: Iterable[bytes]) -> None:
        """Store restored keys and offer them to the peers. Raises ClusterKeyUnavailable."""
        await self._store(secrets)
        self._wake.set()
        if self.problem:
            raise ClusterKeyUnavailable(self.problem)

    async def mark_saved(self, ids: Collection[str]) -> None:
        """Record that these keys are in a saved kit or a backup. Raises QuorumNotReached."""
        for record in self.records():
            if record.id in ids and not record.saved:
                await self._settings.set(PREFIX + record.id, record._replace(saved=True).document())

    async def synchronize(self) -> None:
        """Check the key file, and exchange the recorded keys with every connected peer."""
        await self._store(())
        await self._exchange_with_all({record.id for record in self.records()})

    async def _create(self) -> KeyRecord:
        records = self.records()
        if len(records) >= CLUSTER_KEYS_MAX:
            raise NotAllowedHere(f"A cluster can't have more than {CLUSTER_KEYS_MAX} cluster keys.")
        secret = self._unrecorded
        if secret is None or id_of(secret) in {record.id for record in records}:
            secret = self._unrecorded = self._entropy.token(KEY_BYTES)
        key_id = id_of(secret)
        await self.add([secret])
        await self._exchange_with_all({key_id})
        for replicas in self._layout.lookup.catalog_write_sets():
            stored = len(set(replicas.nodes).intersection(self.holders(key_id)))
            if stored < replicas.needed:
                raise QuorumNotReached(
                    f"A new cluster key must be stored on {replicas.needed} nodes before it is"
                    f" used, but only {stored} stored it."
                )
        generation = max((record.generation for record in self.records()), default=0) + 1
        record = KeyRecord(generation, key_id, self._clock.now_us() // 1000)
        await self._settings.set(PREFIX + key_id, record.document())
        self._wake.set()
        log.info("Created cluster key %s in %s.", key_id, self.path)
        return record

    async def _find(self, key_id: str) -> bool:
        """Return whether the key is in memory, after looking in the file and asking the peers."""
        if key_id not in self._keys:
            await self._store(())
        # Concurrent requests share a search. One that was running may not have asked for this key.
        for _ in range(2):
            if key_id in self._keys:
                break
            if self._search is None or self._search.done():
                ids = {key_id, *(record.id for record in self.records())}
                self._search = asyncio.create_task(self._exchange_with_all(ids))
            await asyncio.shield(self._search)
        return key_id in self._keys

    async def _store(self, secrets: Iterable[bytes]) -> None:
        """Merge the keys in memory, `secrets` and the file into both. Sets `problem`."""
        # The lock must outlast the thread, also if the caller is cancelled.
        await asyncio.shield(self._store_locked(list(secrets)))

    async def _store_locked(self, secrets: list[bytes]) -> None:
        async with self._file_lock:
            known = [*self._keys.secrets(), *secrets]
            found, durable = await asyncio.to_thread(_merge_files, self._files, self._paths, known)
            self._keys.add(found.keys.secrets())
            if len(self._keys.ids()) < CLUSTER_KEYS_HELD_MAX:
                self._keys.add(secrets)
            self._durable[self._cluster.node] = durable
            if found.problem and found.problem != self.problem:
                log.error("%s", found.problem)
            self.problem = found.problem

    async def _exchange_with_all(self, ids: set[str]) -> None:
        connected = self._cluster.peers.connected()
        known = {self._cluster.node, *connected, *self._layout.history.nodes()}
        for gone in self._durable.keys() - known:
            del self._durable[gone]
        level = Feature.ENCRYPTION.level
        peers = [node for node in sorted(connected) if self._features.level_of(node) >= level]
        await asyncio.gather(*(self._exchange(node, ids) for node in peers))

    async def _exchange(self, node: NodeId, ids: set[str]) -> None:
        """Fetch those of `ids` that this node lacks, and send those that the peer lacks."""
        try:
            await self._call(node, sorted(ids - self._keys.ids()), [])
            lacking = self._keys.secrets(ids - self._durable.get(node, frozenset()))
            if lacking:
                await self._call(node, [], lacking)
        except GarageLiteError as error:
            log.debug("No exchange of cluster keys with node %s: %s", node.hex()[:16], error)

    async def _call(self, node: NodeId, wanted: list[str], secrets: list[bytes]) -> None:
        reply = await self._cluster.call(node, ENDPOINT, [wanted, secrets], timeout=CALL_SECONDS)
        durable, received = _parse_message(reply.payload)
        self._durable[node] = frozenset(durable)
        if received:
            await self._store(received)

    async def _on_exchange(self, request: RpcRequest) -> list[Any]:
        wanted, secrets = _parse_message(request.payload)
        await self._store(secrets)
        if secrets:
            self._wake.set()
        return [sorted(self._durable[self._cluster.node]), self._keys.secrets(wanted)]

    async def _run(self) -> None:
        while True:
            self._wake.clear()
            if self.records():
                await self.synchronize()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ROUND_SECONDS):
                    await self._wake.wait()


def _merge_files(
    files: Files, paths: Sequence[str], secrets: list[bytes]
) -> tuple[KeyFile, frozenset[str]]:
    """Add `secrets` and the keys of the other files to the first file, and remove the others.

    Returns the keys that were in the files, and the ids that are durable in the first one.
    """
    path, *others = paths
    found = load_cluster_keys(files, paths)
    try:
        add_to_key_file(files, path, [*found.keys.secrets(), *secrets])
        for other in others:
            if not found.problem and files.exists(other):
                files.remove(other)
    except ClusterKeyUnavailable as error:
        found = found._replace(problem=error.message)
    except OSError as error:
        found = found._replace(problem=f"An old cluster key file can't be removed: {error}.")
    return found, read_key_file(files, path).keys.ids()


def _parse_message(payload: Any) -> tuple[list[str], list[bytes]]:
    match payload:
        case [[*ids], [*secrets], *_] if (
            max(len(ids), len(secrets)) <= CLUSTER_KEYS_HELD_MAX
            and all(isinstance(each, str) for each in ids)
            and all(map(is_key, secrets))
        ):
            return ids, secrets
    raise InvalidArgument("expected key ids and cluster keys")
