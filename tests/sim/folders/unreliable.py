"""Extends the simulated driver with a drive whose client may leave, and with jobs that pause.

The simulator has no HTTP, so a request goes straight to the handler of its method.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Iterator
from contextlib import ExitStack, aclosing, closing, contextmanager
from contextvars import ContextVar
from functools import partial
from types import SimpleNamespace
from typing import Any, Final
from unittest.mock import patch
from urllib.parse import quote

from multidict import CIMultiDict

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.copy import Copies
from garage_lite.core.store.files import transfer
from garage_lite.core.store.files.bin import BinView
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.objects.service import Objects
from garage_lite.core.store.versions import emptying
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.core.workers.folders.run import Run
from garage_lite.node import Node
from garage_lite.web.admin.handlers import versioning
from garage_lite.web.console.dav.errors import DavError, error_response
from garage_lite.web.console.dav.locks import Locks
from garage_lite.web.console.dav.request import DavRequest
from garage_lite.web.console.dav.service import HANDLERS
from tests.sim.folders.model import ADMIN, BUCKETS, KEY, History, Place
from tests.sim.folders.simulated import PAGE_KEYS, SECONDS_MAX, Simulated, on_node, store_of
from tests.sim.folders.survey import content_of
from tests.support.waiting import until_async

_RUN: Final = ContextVar[Run | None]("run", default=None)
_POINTS: Final = (
    (Run, "_step"),
    (transfer, "rename"),
    (Copies, "copy_object"),
    (Objects, "delete"),
    (Objects, "delete_many"),
)
"""A job can pause before a step, and between its decision about a file and the write."""


def _exchange(method: str, place: Place, to: Place | None, body: bytes, leaves: bool) -> Any:
    headers, pieces = CIMultiDict({"Content-Length": str(len(body))}), [body]
    if to is not None:
        headers.update(Destination=f"/dav/{to.bucket}/{quote(to.name)}", Overwrite="T")
    transport = SimpleNamespace(is_closing=lambda: leaves)
    return SimpleNamespace(
        method=method,
        target=f"/dav/{place.bucket}/{quote(place.name)}",
        headers=headers,
        payload=SimpleNamespace(
            is_eof=lambda: True, at_eof=lambda: not pieces, read_nowait=pieces.pop
        ),
        send_continue=None,
        protocol=SimpleNamespace(transport=transport),
    )


class Unreliable(Simulated):
    def __init__(self, *arguments: Any) -> None:
        super().__init__(*arguments)
        self._kind, self._points, self.is_paused = "", math.inf, False
        self.is_in_rename = False
        """Whether the job has paused during the rename of a file."""
        self._contents: dict[tuple[Place, Any], int] = {}

    @contextmanager
    def pausing(self) -> Iterator[None]:
        def with_pause(original: Any) -> Any:
            async def call(*arguments: Any, **options: Any) -> Any:
                if isinstance(arguments[0], Run):
                    _RUN.set(arguments[0])
                # Known gap: with versions, a job's delete markers are unconditional, so a file that
                # is written between its decision and its marker goes to the bin.
                is_gap = (
                    original.__name__ == "delete_many"
                    and arguments[1].versioning.value != Versioning.OFF
                )
                if (run := _RUN.get()) and run.record.request.kind == self._kind and not is_gap:
                    self._job_id = self._job_id or run.record.id
                    while self._points <= 0 and run.record.id == self._job_id:
                        self.is_paused = True
                        self.is_in_rename |= original.__name__ == "rename"
                        await asyncio.sleep(0.5)
                    self._points -= 1
                return await original(*arguments, **options)

            return call

        with ExitStack() as stack:
            stack.enter_context(patch.object(emptying, "STEP_VERSIONS", PAGE_KEYS))
            stack.enter_context(patch.object(versioning, "EMPTYING_STEPS_MAX", 1))
            for owner, name in _POINTS:
                stack.enter_context(patch.object(owner, name, with_pause(getattr(owner, name))))
            yield

    @property
    def now_s(self) -> float:
        return self.machine.clock.now_us() / 1e6

    def skip(self, seconds: int) -> None:
        for machine in self.cluster.nodes:
            machine.clock.skew_us += seconds * 10**6

    def watch(self, kind: str) -> None:
        """Apply `allow` to the next job of this kind."""
        self._kind, self._job_id = kind, ""

    def allow(self, points: float) -> None:
        self._points, self.is_paused, self.is_in_rename = points, False, False

    async def has_paused(self) -> bool:
        """Wait until the current node's job pauses or ends."""
        jobs = await self.machine.run(self._runner)

        def is_active() -> bool:
            return any(each.is_active for each in jobs.records())

        await until_async(lambda: self.is_paused or not is_active(), SECONDS_MAX, pause=0.5)
        await asyncio.sleep(2)  # The other files of its batch are still in progress.
        return is_active()

    @contextmanager
    def on_any_node(self) -> Iterator[None]:
        own, self.machine = self.machine, self.random.choice(self.cluster.up())
        yield
        self.machine = own

    async def dav(
        self,
        method: str,
        place: Place,
        to: Place | None = None,
        *,
        body: bytes = b"",
        leaves: bool = False,
    ) -> int:
        """Return the status, even if the client `leaves` before the answer."""
        return await self._handle(_exchange(method, place, to, body, leaves))

    @on_node
    async def _handle(self, node: Node, http: Any) -> int:
        jobs, principal = SimpleNamespace(get=partial(self._runner, node)), self.principals[KEY]
        services = SimpleNamespace(folder_jobs=jobs)
        admin = SimpleNamespace(storage=node.storage, services=services)
        attached, key = (
            SimpleNamespace(s3=store_of(node), admin=admin),
            node.catalog.key(principal.id),
        )
        try:
            with closing(DavRequest(attached, Locks(b"sim"), http, key, principal)) as request:
                return (await HANDLERS[http.method](request)).status
        except (GarageLiteError, DavError, transfer.NotTransferred) as error:
            return error_response(error, is_finder=False).status

    @on_node
    async def empty(self, node: Node, bucket: str, after: str | None, extent: Any) -> Any:
        """Send one of the requests with which the console empties a bin."""
        context = store_of(node, storage=node.storage, buckets=node.buckets)
        return await versioning.empty_some(context, node.catalog.resolve(bucket), after, extent)

    @on_node
    async def size_in_bin(self, node: Node, place: Place) -> int:
        """Return the size that the bin of a file's folder shows under its name, or 0."""
        files, key = self.files(store_of(node), KEY, place.bucket), place.name.encode()
        view, start, sizes = BinView(parent_of(key), Search("")), FIRST, {}
        while start is not None:
            part = await files.bin(view, b"", start)
            sizes |= {each.row.path: each.row.size for each in part.rows}
            start = part.next
        return sizes.get(key, 0)

    @on_node
    async def histories(self, node: Node, rereads: bool) -> dict[Place, History]:
        """Return all files. Only new versions are read, unless it `rereads`."""
        found: dict[Place, History] = {}
        for bucket in BUCKETS:
            files = self.files(store_of(node), ADMIN, bucket)
            page = await node.listing.versions(files.bucket.id, limit=1000)
            assert page.next is None
            for entry in (each for each in page.entries if not each.key.endswith(b"/")):
                version = (place := Place(bucket, entry.key.decode())), entry.timestamp
                if not entry.is_marker and (rereads or version not in self._contents):
                    file = await files.stat(entry.key, entry.version_id)
                    async with aclosing(await files.read(file)) as stream:
                        data = b"".join([piece async for piece in stream])
                    self._contents[version] = content_of(data)
                found[place] = (self._contents.get(version, ""), *found.get(place, ()))
        return found
