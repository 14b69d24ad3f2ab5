"""Uploads and deletes through any box of a cluster that may split, and knows what must remain.

Each group must show its own writes and none of another group's (see harness/lineage.py). Beyond
that, an acknowledged upload that nobody deleted must remain somewhere, unless its last copy was on
a disk or in set-aside rows that an owner gave up.
"""

from __future__ import annotations

import asyncio
import random
from dataclasses import dataclass, field

from blake3 import blake3

from garage_lite.core.errors import GarageLiteError, NoSuchKey, NoSuchVersion, Unavailable
from garage_lite.core.model.buckets import Versioning
from tests.sim.harness.clients import CLIENT_SECONDS, content_of, etag_of, value_of
from tests.sim.harness.cluster import NodeDied
from tests.sim.harness.exports import StoredRows, set_aside_folders
from tests.sim.harness.lineage import Request
from tests.support.objects import Bytes, get, put

FAILURES = (GarageLiteError, NodeDied, TimeoutError)


@dataclass
class Upload:
    bucket: bytes
    key: str
    value: int
    request: Request | None = None
    """None while it is in flight."""
    version_id: str | None = None
    """Only in the versioned bucket."""
    deletions: list[Request] = field(default_factory=list)
    """The requests that deleted or replaced it, or may have."""
    sightings: list[Request] = field(default_factory=list)
    """The times when a box had all of it, after its owner had accepted a risk."""
    is_given_up: bool = False

    def __str__(self):
        return f"{self.key} = {self.value}"

    @property
    def is_acked(self):
        return self.request is not None and self.request.is_acked

    @property
    def must_remain(self):
        return self.is_acked and not (self.deletions or self.is_given_up)


class Uploads:
    """Sends one request at a time. A key gets no further request after an unknown outcome."""

    def __init__(self, run, lineage, versioned):
        self.run = run
        self.plain = run.bucket.id
        self.versioned = versioned
        self.all = []
        self._lineage = lineage
        self._random = random.Random(f"uploads {run.cluster.seed}")
        self._in_doubt = set()

    @classmethod
    async def begin(cls, run, lineage):
        async def create(node):
            bucket = await node.buckets.create(global_alias="versioned")
            await node.buckets.set_versioning(bucket, Versioning.ENABLED)
            return bucket

        uploads = cls(run, lineage, await run.cluster.nodes[0].run(create))
        await uploads.add_each_size(run.cluster.nodes[0])
        return uploads

    # --- requests

    async def add_each_size(self, box):
        """Upload inline files and files of several blocks to both buckets."""
        buckets = [self.plain] * 3 + [self.versioned] * 3
        return [await self.add(box, bucket) for bucket in buckets]

    async def add(self, box, bucket, key=None):
        value = self.run.journal.value()
        upload = Upload(bucket, key or f"file {value}", value)
        replaced = self._under(bucket, upload.key) if bucket == self.plain else []
        self.all.append(upload)
        body = Bytes(content_of(value), 4096)
        upload.request, version = await self._send(
            box, f"put {upload}", bucket, lambda node, row: put(node, row, upload.key, body)
        )
        if upload.is_acked and bucket == self.versioned:
            upload.version_id = version.version_id
        self._record_deletion(upload, replaced, upload.request)
        return upload

    async def delete(self, box, upload):
        """Delete the key in the plain bucket, or the version in the versioned one."""

        def work(node, row):
            return node.objects.delete(row, upload.key.encode(), upload.version_id)

        request, _ = await self._send(box, f"delete {upload}", upload.bucket, work)
        deleted = [upload] if upload.version_id else self._under(upload.bucket, upload.key)
        self._record_deletion(upload, deleted, request)

    async def _add_marker(self, box, upload):
        """Delete a key of the versioned bucket, which must keep its versions."""

        def work(node, row):
            return node.objects.delete(row, upload.key.encode())

        await self._send(box, f"add a delete marker to {upload.key}", upload.bucket, work)

    async def can_store(self, box):
        """Return whether a box accepts an upload. One that went on alone may have no bucket."""

        async def create(node):
            return await node.buckets.create(global_alias=f"box-{self.run.journal.value()}")

        if not box.is_up:
            return False
        buckets = [one.id for one in box.running.catalog.buckets() if one.id != self.versioned]
        try:
            bucket = buckets[0] if buckets else await box.run(create)
        except FAILURES:
            return False
        return box.is_up and (await self.add(box, bucket)).is_acked

    async def change_something(self, box):
        chance = self._random
        usable = [one for one in self.all if one.is_acked and one.key not in self._in_doubt]
        step, old = chance.random(), chance.choice(usable) if usable else None
        if old is None or step < 0.55:
            await self.add(box, chance.choice((self.plain, self.versioned)))
        elif step < 0.7:
            await self.add(box, old.bucket, old.key)
        elif step < 0.8 and old.version_id:
            await self._add_marker(box, old)
        else:
            await self.delete(box, old)

    def _under(self, bucket, key):
        return [one for one in self.all if (one.bucket, one.key) == (bucket, key)]

    def _record_deletion(self, named, deleted, request):
        if not request.is_acked:
            self._in_doubt.add(named.key)
        for upload in deleted:
            is_elsewhere = self._lineage.is_foreign(upload.request, request.newest)
            if not (is_elsewhere and request.is_acked):
                upload.deletions.append(request)

    async def _send(self, box, what, bucket, work):
        """Return the record of a request to a running box, and its result if it has one."""
        layout, began = box.running.layout, self.run.cluster.loop.time()
        oldest = self._lineage.oldest(layout)
        try:
            result, failure = await _request(box, bucket, work), None
        except FAILURES as error:
            result, failure = None, error
        outcome = "ok" if failure is None else type(failure).__name__
        self.run.seen.append(f"{began:.1f} @{box.number}: {what}: {outcome}")
        newest = self._lineage.newest(layout)
        return Request(began, oldest, newest, is_acked=failure is None), result

    # --- giving up

    async def accept_risk(self, box, layout):
        """Let a box's group lose earlier writes, except the uploads that this box has."""
        self._lineage.accept_risk(layout)
        branch = self._lineage.newest(layout)
        if box.is_up and box.running.layout is layout:
            sighting = Request(self.run.cluster.loop.time(), branch, branch, is_acked=True)
            acked = [one for one in self.all if one.is_acked]
            stored = await StoredRows(box.files).readable()
            for upload in acked:
                if upload.value in stored:
                    upload.sightings.append(sighting)

    async def give_up(self, lost, groups, set_aside, *, with_blocks=True):
        """Excuse each upload of which the `StoredRows` in `lost` had a part, unless one of the
        `groups` or of the rows in `set_aside` has all of it. `with_blocks` says whether the blocks
        on their disk are lost too."""
        exposed = [one for one in self.all if not one.is_given_up]
        in_flight = [one for one in exposed if one.request is None]
        kept, listed = set(), set()
        for group in groups:
            for rows in group:
                kept |= await rows.readable(group)
        for rows in set_aside:
            kept |= await rows.readable()
        for rows in lost:
            listed |= await rows.listed()
        for upload in exposed:
            blocks = self._blocks(upload) if with_blocks else ()
            had_block = any(rows.has_block(one) for rows in lost for one in blocks)
            had_part = had_block or etag_of(upload.value) in listed or upload in in_flight
            if had_part and upload.value not in kept:
                if upload.must_remain:
                    self.run.seen.append(f"{upload} is given up")
                upload.is_given_up = True

    def _blocks(self, upload):
        content, size = content_of(upload.value), self.run.cluster.block_bytes
        return [blake3(content[at : at + size]).digest() for at in range(0, len(content), size)]

    # --- checks

    async def check(self, boxes):
        """Check what each of these working boxes shows, and that no upload is lost."""
        found = set()
        for box in boxes:
            found |= await self._check_box(box)
        needed = [one for one in self.all if one.must_remain]
        for box in boxes:
            for folder in set_aside_folders(box.files):
                if any(one.value not in found for one in needed):
                    found |= await StoredRows(box.files, folder).readable()
        if lost := [str(one) for one in needed if one.value not in found]:
            self.run.wrong.append(f"acknowledged uploads can be downloaded through no box: {lost}")

    async def _check_box(self, box):
        """Return the values that can be downloaded through a box."""
        lineage, found = self._lineage, set()
        group = lineage.newest(box.running.layout)
        for upload in self.all:
            if upload.bucket == self.versioned and upload.version_id is None:
                continue
            is_there, why = await _download(box, upload)
            own_deletions = [one for one in upload.deletions if not lineage.is_foreign(one, group)]
            if is_there:
                found.add(upload.value)
                if lineage.is_foreign(upload.request, group):
                    self.run.wrong.append(f"box {box.number} shows {upload} of another group")
                if any(lineage.is_binding(one, group) for one in own_deletions):
                    self.run.wrong.append(f"box {box.number} shows the deleted {upload} again")
            elif not (own_deletions or upload.is_given_up):
                proofs = (upload.request, *upload.sightings)
                if any(lineage.is_binding(one, group) for one in proofs):
                    self.run.wrong.append(f"box {box.number} has lost its group's {upload}: {why}")
        return found


async def _download(box, upload):
    """Return whether a box serves an upload, and what it answers otherwise."""

    def work(node, row):
        return get(node, row, upload.key, upload.version_id)

    try:
        value = value_of(await _request(box, upload.bucket, work))
    except NoSuchKey, NoSuchVersion:
        return False, "it does not exist"
    except FAILURES as error:
        return False, repr(error)
    return value == upload.value, f"the key has {value}"


async def _request(box, bucket, work):
    async def inside(node):
        if not node.layout.ready:
            raise Unavailable("there is no layout here yet")
        await node.catalog.ensure_fresh()
        return await work(node, node.catalog.bucket_by_id(bucket))

    async with asyncio.timeout(CLIENT_SECONDS):
        return await box.run(inside)
