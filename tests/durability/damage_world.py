"""Simulated machines with every kind of object, and an owner who does what the product advises.

Everything below the listeners is real, including the health reports and the backup schedule. The
data is written once for each cluster size, and each test gets a copy of the disks.
"""

from __future__ import annotations

import asyncio
import contextlib
import functools
import random
import re
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import dataclass, replace
from types import SimpleNamespace
from typing import Any, NamedTuple
from unittest import mock

from garage_lite.core.block.markers import MARKER_NAME
from garage_lite.core.disk.lsm.options import MetadataOptions
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.layout.roles import NodeRole
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.net.rpc.identity import SECRET_NAME, load_or_create_node_key
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import JSON_API, operations_handler
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.keyring.key_file import decode_key_file
from garage_lite.core.store.multipart.complete import CompletedPart, CompleteRequest
from garage_lite.core.tasks import in_background
from garage_lite.node import Node, Platform, running_node
from garage_lite.server.admin_context import admin_context
from garage_lite.server.doctor import DoctorResult, OfflineNode, examine_node
from garage_lite.server.main import startup_error_message
from garage_lite.services.alerts.monitor import HealthMonitor
from garage_lite.services.backup.service import BackupService
from garage_lite.web.admin.handlers.health import list_problems
from garage_lite.web.admin.handlers.losses import accept_losses
from garage_lite.web.admin.operations import bound_operations
from tests.core.net.unchecked_cluster import unchecked_cluster
from tests.services.backup.world import BLOCK_BYTES, CONFIG, CONFIG_FILE, FOLDER, SimHost
from tests.sim.harness.cluster import CAPACITY, LOG_FILE_BYTES, Cluster, SimNode
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import Process, SimEntropy, run
from tests.support.objects import Bytes, begin_upload, put, put_part

META, DATA = "/node/meta", "/node/data"
METALOG, KEY_FILE = f"{META}/metalog", f"{META}/cluster_keys"
PARITY_FILES, MANIFEST_COPY = rf"{METALOG}/parity-\w+", rf"{METALOG}/manifest.+"
REDUNDANT_FILES = f"{PARITY_FILES}|{MANIFEST_COPY}"
MINUTE, HOUR, DAY = 60, 3600, 86_400
PACK_BYTES = 32 * BLOCK_BYTES
EVERY_DELAY = (11 * MINUTE, 11 * MINUTE, 28 * HOUR, 36 * DAY, 11 * MINUTE, 11 * MINUTE)
"""Passes the deletion delay, the tombstones' day and the scrub's month, and what each sets off."""
_OVERWRITTEN = ("block/a/02", "inline/a/02")
_NO_MESH: Any = SimpleNamespace(published_addresses=tuple, bound=None)


class Name(NamedTuple):
    bucket: BucketId
    key: bytes
    version: str


Objects = dict[Name, bytes]


def matching(files: SimFiles, pattern: str) -> list[str]:
    return [path for path in files.paths() if re.fullmatch(pattern, path)]


async def readable(node: Node, objects: Objects) -> set[Name]:
    """Return the versions that a client can read. Lost rows can uncover the content that a
    key had earlier, but no other wrong content is acceptable."""
    buckets = {bucket.id for bucket in node.catalog.buckets()}

    async def read(name: Name) -> Name | None:
        try:
            version = await node.objects.head(*name)
            stream = await node.objects.read(name.bucket, version, 0, version.size)
            content = b"".join([piece async for piece in stream])
        except GarageLiteError:
            return None
        if content != objects[name]:
            assert name.key.decode() in _OVERWRITTEN, f"{name.key!r} has the wrong content"
            return None
        return name

    return {name for name in objects if name.bucket in buckets and await read(name)}


class Machine(SimNode):
    """A node that takes its identity and configuration from its disk, like the real program."""

    backups: BackupService

    @property
    def host(self) -> SimHost:
        host = SimHost(self.files, seed=hash((self._cluster.seed, self.number, self.boots, 0)))
        host.clock = self.clock
        return host

    async def _live(self, process: Process, ready: asyncio.Future[Any]) -> None:
        host, endpoints = self.host, Endpoints()
        config = host.config()
        entropy = SimEntropy(hash((self._cluster.seed, self.number, self.boots)))
        self.key = load_or_create_node_key(self.files, META, entropy)
        peers = self._cluster.network.attach(process, self.id, endpoints)
        cluster = unchecked_cluster(self.id, endpoints, peers)
        platform = Platform(self.files, self.clock, entropy, cluster=cluster)
        async with running_node(config, self.key, platform, LOG_FILE_BYTES, PACK_BYTES) as node:
            self.backups = BackupService(host, node, "attic", META)
            self.admin = replace(admin_context(node, _NO_MESH), mesh=None)
            self.admin.services.backups = self.backups
            endpoints.serve(JSON_API, operations_handler(bound_operations(self.admin)))
            node.workers.check_after_start()
            monitor = HealthMonitor(self.admin)
            async with in_background(monitor.run()), in_background(self.backups.run_schedule()):
                ready.set_result((node, peers))
                await self._stopping.wait()

    async def try_start(self) -> str:
        """Start the node, and return its error message if it refuses."""
        try:
            await self.start()
        except GarageLiteError as error:
            return startup_error_message(error)
        return ""

    def doctor(self, *, repair: bool, verify: bool = False) -> DoctorResult:
        host = self.host
        config = host.config()
        arguments = (self.files, self.clock, host.entropy, META, config.data_dir, verify)
        return examine_node(OfflineNode(*arguments, key_paths=config.cluster_key_paths), repair)

    async def troubles(self) -> set[str]:
        """Return the kinds of problems and notices, and the actions that `troubles` advises.

        Pauses of lifecycle rules are left out, so that they can't stand in for a report.
        """
        found = await self.run(lambda _: list_problems.run(self.admin, {}))
        problems = [each for each in found["troubles"] if "lifecycle_" not in each["kind"]]
        kinds = {each["kind"] for each in (*problems, *found["notices"])}
        return kinds | {action["name"] for each in problems for action in each["actions"]}

    async def back_up(self) -> None:
        """Let the schedule run once."""

        async def request(_: Node) -> None:
            self.backups.run_now()

        await self.run(request)
        await self._cluster.until(lambda: not self.backups.is_running, HOUR)


@dataclass(frozen=True)
class Stored:
    """The disks of stopped machines, and what they have acknowledged."""

    disks: list[SimFiles]
    objects: Objects
    backed_up: Objects
    unfinished: tuple[BucketId, bytes, VersionId, str, bytes]
    """A multipart upload with one part: its bucket, key and id, and the part's ETag and content."""

    def read(self, path: str) -> bytes:
        """Return a file of the first machine, as its recovery kit or backup has it."""
        return bytes(self.disks[0].disk.file(path).content)


class Site(Cluster):
    """One or three machines. The first one is the one that gets damaged."""

    def __init__(
        self, size: int, seed: int, stored: Stored | None = None, copies: int | None = None
    ) -> None:
        super().__init__(asyncio.get_running_loop(), seed, size, copies or size)
        self.nodes = [Machine(self, number) for number in range(size)]
        self.first, self.stored = self.nodes[0], stored
        for machine in self.nodes:
            if stored is None:
                config = CONFIG.replace("factor = 1", f"factor = {self.copies}")
                machine.host.write(CONFIG_FILE, config.replace("disable_scrub = true", "").encode())
                machine.host.write(f"{META}/{SECRET_NAME}", machine.key.secret)
                machine.files.make_directory("/usb")
            else:
                machine.files = stored.disks[machine.number].copy()
                machine.clock.skew_us, machine.boots = HOUR * 10**6, 1

    def clone(self) -> Site:
        """Return a copy of the machines, which must be stopped."""
        disks = [machine.files for machine in self.nodes]
        other = Site(len(disks), self.seed, replace(self.stored, disks=disks))
        other.stored = self.stored
        return other

    async def start_others(self) -> None:
        for machine in self.nodes[1:]:
            await machine.start()

    async def stop(self) -> None:
        for machine in self.up():
            await machine.stop()

    async def readable(self) -> set[Name]:
        return await self.first.run(lambda node: readable(node, self.stored.objects))

    async def pass_time(self, delays: tuple[int, ...] = EVERY_DELAY) -> None:
        """Move the clocks forward by each delay, and give the workers time to act on it."""
        for seconds in delays:
            for machine in self.nodes:
                machine.clock.skew_us += seconds * 10**6
            await asyncio.sleep(70)

    # --- the owner

    async def start_as_advised(self) -> None:
        """Start the first machine, and do what its error messages say until it runs."""
        machine, said = self.first, []
        while message := await machine.try_start():
            assert message not in said, f"the advice does not help: {message}"
            said.append(message)
            if "doctor --repair" in message:
                machine.doctor(repair=True)
            elif MARKER_NAME in message and "empty" in message:
                machine.host.write(f"{DATA}/{MARKER_NAME}", b"")
            else:
                assert SECRET_NAME in message, f"no advice that the owner can follow: {message}"
                path = f"{META}/{SECRET_NAME}"
                machine.host.write(path, self.stored.read(path))
        await asyncio.sleep(40)

    async def follow_troubles(self) -> None:
        """Do what `troubles` advises, except for giving data up and for restoring a backup."""
        machine = self.first
        for _ in range(2):
            advice = await machine.troubles()
            if "doctor" in advice:
                await machine.stop()
                machine.doctor(repair=True)
                await self.start_as_advised()
            if "no_layout" in advice:
                assert len(self.nodes) == 1, "a member of a cluster gets its layout from its peers"
                await machine.run(_assign_role)
            if "repair_key_file" in advice:
                machine.files.rename(KEY_FILE, f"{KEY_FILE}.damaged")
            if "import_cluster_key" in advice:
                secrets = decode_key_file(self.stored.read(KEY_FILE), "").keys.secrets()
                await machine.run(lambda node, s=secrets: node.storage.keyring.restore(s))

    async def accept_losses(self) -> None:
        await self.first.run(lambda _: accept_losses.run(self.first.admin, {}))

    async def finish_upload(self) -> tuple[Name, bytes] | None:
        """Complete the unfinished upload. Return the new object, or None if that is refused."""
        bucket, key, upload, etag, content = self.stored.unfinished

        async def complete(node: Node) -> bool:
            known = [each for each in node.catalog.buckets() if each.id == bucket]
            with contextlib.suppress(GarageLiteError):
                for each in known:
                    request = CompleteRequest(each, key, upload, [CompletedPart(1, etag)])
                    return bool(await node.uploads.complete(request))
            return False

        return (Name(bucket, key, "null"), content) if await self.first.run(complete) else None

    async def restorable(self) -> set[Name]:
        """Restore the last complete backup on a new machine, and return what it can read."""
        host = self.first.host.new_machine()
        host.clock = self.first.clock
        await host.restore(last_complete=True)
        async with host.running() as running:
            return await readable(running.node, self.stored.objects)


async def _assign_role(node: Node) -> None:
    await node.layout.stage({node.key.node: NodeRole("zone0", CAPACITY)})
    await node.layout.apply(1)


class _SlowBody(Bytes):
    """A body during which the store flushes, so that an SSTable has the upload as unfinished."""

    def __init__(self, content: bytes, flush: Callable[[], Awaitable[None]]) -> None:
        super().__init__(content, BLOCK_BYTES)
        self._flush = flush

    async def read(self) -> bytes:
        if self.asked in (3, 5):
            await asyncio.sleep(6)
        if self.asked == 7:
            await self._flush()
        return await super().read()


class Writer:
    """Writes objects of every kind, and overwrites and deletes some."""

    def __init__(self, site: Site, node: Node) -> None:
        self.objects: Objects = {}
        self._site, self._node, self._random = site, node, random.Random(0)

    async def flush(self) -> None:
        for machine in self._site.nodes:
            await machine.run(lambda node: node.metadata.flush())

    def bucket(self, name: str) -> Bucket:
        return self._node.catalog.resolve(name)

    async def create_buckets(self) -> None:
        buckets = self._node.buckets
        for name in ("plain", "history", "uploads"):
            await buckets.create(global_alias=name)
        await buckets.create(global_alias="vault", object_lock=True)
        await self.put("plain", "first", 100)
        expiry = build_document([{"enabled": True, "days": 1}])
        await buckets.configure(self.bucket("history").id, {"lifecycle": expiry})
        await self.flush()  # These settings are older ones that damage can uncover.
        await buckets.configure(self.bucket("history").id, {"lifecycle": None})
        await buckets.set_versioning(self.bucket("history").id, Versioning.ENABLED)
        lock = DefaultRetention(LockMode.COMPLIANCE, days=1000)
        await buckets.set_object_lock(self.bucket("vault").id, lock)
        abort = build_document([{"enabled": True, "abort_days": 1}])
        await buckets.configure(self.bucket("plain").id, {"lifecycle": abort})

    async def put(self, bucket: str, key: str, size: int, *, slow=False, **options) -> None:
        content = self._random.randbytes(size)
        body = _SlowBody(content, self.flush) if slow else Bytes(content, BLOCK_BYTES)
        target = self.bucket(bucket)
        version = await put(self._node, target, key, body, **options)
        self.objects[Name(target.id, key.encode(), version.version_id)] = content

    async def begin_upload(self, bucket: str, key: str, **options):
        target, content = self.bucket(bucket), self._random.randbytes(3 * BLOCK_BYTES)
        upload = await begin_upload(self._node, target, key, **options)
        part = await put_part(self._node, target, key, upload, 1, content)
        return target.id, key.encode(), upload, part.etag, content

    @contextlib.asynccontextmanager
    async def uploading(self, bucket: str, name: str, **options) -> AsyncIterator[None]:
        bucket_id, key, upload, etag, content = await self.begin_upload(bucket, name, **options)
        yield
        request = CompleteRequest(self.bucket(bucket), key, upload, [CompletedPart(1, etag)])
        await self._node.uploads.complete(request)
        version = await self._node.objects.head(bucket_id, key)
        self.objects[Name(bucket_id, key, version.version_id)] = content

    async def add(self, tag: str, count: int) -> None:
        for number in range(count):
            key = f"{tag}/{number:02}"
            await self.put("plain", f"inline/{key}", 400, sse_s3=number == 0)
            await self.put("plain", f"block/{key}", 3500)
            if number % 3 == 0:
                await self.put("plain", f"blocks/{key}", 10_000, sse_s3=number == 0)
                await self.put("history", f"often/{number}", self._random.choice((200, 5000)))
                await self.put("vault", key, 5000)
        plain, copy = self.bucket("plain"), f"copy/{tag}".encode()
        source = Name(plain.id, f"block/{tag}/00".encode(), "null")
        await self._node.copies.copy_object(
            CopyRequest(CopySource(*source[:2], authorize=None), plain, copy)
        )
        self.objects[source._replace(key=copy)] = self.objects[source]

    async def replace_some(self) -> None:
        plain = self.bucket("plain")
        for key in ("block/a/00", "inline/a/01", "blocks/a/03"):
            await self._node.objects.delete(plain, key.encode())
            del self.objects[Name(plain.id, key.encode(), "null")]
        for key in _OVERWRITTEN:
            await self.put("plain", key, 6000)


async def _write(size: int, copies: int, rounds: tuple[int, int, int]) -> Stored:
    site = Site(size, seed=0, copies=copies)
    await site.start()

    async def write(node: Node) -> Stored:
        client = Writer(site, node)
        await client.create_buckets()
        async with client.uploading("plain", "parts"), client.uploading("vault", "x", sse_s3=True):
            await client.add("a", rounds[0])
            await client.put("plain", "slow", 10 * BLOCK_BYTES, slow=True)
        await client.replace_some()
        await client.add("b", rounds[1])
        unfinished = await client.begin_upload("uploads", "unfinished")
        await client.flush()
        backed_up = dict(client.objects)
        if size == 1:
            await site.first.backups.set_schedule(FOLDER, DAY, force=False)
            await site.first.back_up()
            assert site.first.backups.record.schedule.failure is None
        else:
            await node.storage.keyring.mark_saved([r.id for r in node.storage.keyring.records()])
        await client.add("c", rounds[2])
        return Stored(
            [machine.files for machine in site.nodes], client.objects, backed_up, unfinished
        )

    stored = await site.first.run(write)
    await asyncio.sleep(MINUTE)
    assert not await site.first.troubles()
    await site.stop()
    return replace(stored, disks=[disk.crash(random.Random(0), 1.0) for disk in stored.disks])


def stored_on(size: int, copies: int | None = None, *, few: bool = False) -> Stored:
    """With `few` there is still every kind of object, but the files have far fewer pages."""
    return _stored(size, copies or size, (4, 1, 1) if few else (30, 12, 4))


@functools.cache
def _stored(size: int, copies: int, rounds: tuple[int, int, int]) -> Stored:
    """Compaction is off meanwhile, so that lost rows can uncover older ones."""
    options = functools.partial(MetadataOptions, fan_in=100)
    with mock.patch("garage_lite.node.MetadataOptions", options):
        return run(_write(size, copies, rounds))
