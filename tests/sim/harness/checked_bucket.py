"""Sends requests to one bucket, records them in a `VersionModel`, and compares the two."""

from __future__ import annotations

import asyncio

from garage_lite.core.errors import CallerError, GarageLiteError, Unavailable
from garage_lite.core.model.buckets import Permission, Versioning
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.versions.recovery import undelete
from garage_lite.core.store.versions.rename import rename
from garage_lite.core.store.versions.rename_plan import RenameRequest
from tests.sim.harness.clients import CLIENT_SECONDS, WrongContent, content_of, etag_of
from tests.sim.harness.cluster import NodeDied
from tests.sim.harness.stored_versions import parts_of, row_of, set_aside_parts, stored_parts
from tests.sim.harness.version_model import Listed, VersionModel
from tests.support.objects import Bytes, get, put

DAY_MS = 86_400_000
SETTING_TRIES = 100
BATCH_SECONDS = 1.0
"""How long a batch of deletions that began under the previous rules may take."""


class CheckedBucket:
    """Each `at` is the node that gets the request. Violations go to `run.wrong`."""

    def __init__(self, run, name, bucket_id):
        self.run = run
        self.name = name
        self.id = bucket_id
        self.model = VersionModel(lambda: run.cluster.nodes[0].clock.now_ms() / DAY_MS)
        self.rights = {}
        """Whether each access key may read the bucket."""
        self.may_fail = False
        """Whether requests may fail at present."""
        self._values = {}
        self._lost = []
        self._stored_before_leaving = {}

    # --- files

    async def put(self, at, key, *, if_absent=False):
        value = self.run.journal.value()
        self._values[etag_of(value)] = value
        body = Bytes(content_of(value), 4096)
        guard = WriteCondition(if_none_match="*") if if_absent else None
        what = f"{'create' if if_absent else 'put'} {key} = {value}"
        new = await self._change(at, what, lambda n, b: put(n, b, key, body, guard=guard))
        self.model.write(key, value, new and new.version_id, is_acked=new is not None)

    async def delete(self, at, key):
        new = await self._change(
            at, f"delete {key}", lambda node, bucket: node.objects.delete(bucket, key.encode())
        )
        self.model.write(key, None, new and new.version_id, is_acked=new is not None)

    async def purge(self, at, version):
        def work(node, bucket):
            return node.objects.delete(bucket, version.key.encode(), version.id)

        result = await self._change(at, f"purge {version}", work)
        self.model.purge(version, is_acked=result is not None)

    async def restore(self, at, key):
        def work(node, bucket):
            return undelete(node.listing, node.objects, bucket, key.encode())

        is_restored = await self._change(at, f"restore {key}", work)
        if is_restored is not False:
            self.model.restore(key, is_acked=is_restored is not None)

    async def rename(self, at, source, target):
        async def work(node, bucket):
            request = RenameRequest(bucket, source.encode(), target.encode(), authorize=None)
            return (await rename(node.objects.storage, request)).version.version_id

        new_id = await self._change(at, f"rename {source} to {target}", work, source)
        self.model.rename(source, target, new_id, is_acked=new_id is not None)

    # --- settings, which are sent again until they are acknowledged

    async def set_rule(self, at, rule):
        """Replace the lifecycle rules with one rule, or with none."""
        document = None
        if rule is not None:
            fields = {name: value for name, value in rule._asdict().items() if value}
            document = {"rules": [{"id": "rule", "enabled": True, **fields}]}
        await self._set(
            at, f"rule {rule}", lambda buckets: buckets.configure(self.id, {"lifecycle": document})
        )
        await asyncio.sleep(BATCH_SECONDS)
        self.model.set_rules([rule] if rule else [])
        await self.check_listing(at)  # What is listed now can no longer expire by the old rule.

    async def set_versioning(self, at, state):
        await self._set(
            at, f"versioning {state}", lambda b: b.set_versioning(self.id, Versioning[state])
        )
        self.model.versioning = state

    async def set_right(self, at, access_key, *, is_allowed):
        def work(buckets):
            change = buckets.allow if is_allowed else buckets.deny
            return change(self.id, access_key, Permission.ALL)

        await self._set(at, f"{'allow' if is_allowed else 'deny'} {access_key}", work)
        self.rights[access_key] = is_allowed

    async def _set(self, at, what, change):
        async def work(node, _):
            await change(node.buckets)
            return True

        for _ in range(SETTING_TRIES):
            if await self._change(at, what, work):
                return
            await asyncio.sleep(2)
        raise TimeoutError(f"{self.name}: {what} is never acknowledged")

    # --- checks

    async def check_listing(self, at):
        """Check the versions and the rights that a node shows, and return the versions."""

        async def work(node, bucket):
            for key, is_allowed in self.rights.items():
                if (Permission.READ in bucket.permissions_of(key)) != is_allowed:
                    self._report(at, f"the right of {key} is {'gone' if is_allowed else 'back'}")
            page = await node.listing.versions(self.id)
            assert page.next is None
            return [self._listed(entry) for entry in page.entries]

        listing = await self._request(at, "list", work)
        if listing is None:
            return []
        for line in self.model.check(listing):
            self._report(at, line)
        return listing

    async def check_content(self, at, entry):
        def work(node, bucket):
            return get(node, bucket, entry.key, entry.id)

        if entry.value is not None and not self.model.is_lost(entry):
            content = await self._request(at, f"read {entry}", work, entry.key)
            if content not in (None, content_of(entry.value)):
                self._report(at, f"{entry} has the wrong content")

    def _listed(self, entry):
        value = self._values.get(entry.etag.hex())
        if value is None and not entry.is_marker:
            raise WrongContent(f"an unknown ETag in {entry}")
        return Listed(entry.key.decode(), value, entry.version_id)

    # --- losses

    def note_leaving(self, node):
        """Record what a node stores before it is switched off."""
        self._stored_before_leaving[node] = stored_parts(node, self.id)

    def report_loss(self, remaining):
        """Excuse what the `remaining` nodes lack, after the owner has accepted a risk of loss."""
        stored = self._stored_on(remaining)
        lost = self.model.report_loss(
            lambda version: row_of(version) in stored,
            lambda version: self._parts_of(version) <= stored,
        )
        self.run.seen += [f"{self.name}: {version} is given up" for version in lost]
        self._lost += lost

    def check_only_copies(self, node, members):
        """Check that a removed node keeps what it had of the versions that `members` lack."""
        kept = stored_parts(node, self.id) | set_aside_parts(node, self.id)
        erased = self._stored_before_leaving[node] - kept
        elsewhere = self._stored_on(members)
        for version in self._lost:
            parts = self._parts_of(version)
            if parts & erased and not parts <= elsewhere:
                kinds = ", ".join(sorted({part.kind for part in parts & erased}))
                self._report(node, f"the removed node erased the only copy of {version} ({kinds})")

    def _stored_on(self, nodes):
        return {part for node in nodes for part in stored_parts(node, self.id)}

    def _parts_of(self, version):
        return parts_of(version, self.run.cluster.block_bytes)

    # --- requests

    async def _change(self, at, what, work, needed_key=None):
        self._note(at, what)
        return await self._request(at, what, work, needed_key)

    async def _request(self, at, what, work, needed_key=None):
        """Return the result of `work(node, bucket)`, or None if it fails.

        It may always be refused if a rule may just have removed a version of `needed_key`.
        """

        async def inside(node):
            if not node.layout.ready:
                raise Unavailable("there is no layout here yet")
            await node.catalog.ensure_fresh()
            return await work(node, node.catalog.bucket_by_id(self.id))

        try:
            async with asyncio.timeout(CLIENT_SECONDS):
                return await at.run(inside)
        except (GarageLiteError, NodeDied, TimeoutError) as error:
            is_refused = needed_key is not None and isinstance(error, CallerError)
            is_excused = self.may_fail or (is_refused and self.model.may_expire(needed_key))
            (self._note if is_excused else self._report)(at, f"{what} failed: {error!r}")
            return None

    def _note(self, at, line):
        self.run.seen.append(f"{self.run.cluster.loop.time():.1f} {self.name} @{at.number}: {line}")

    def _report(self, at, line):
        if (violation := f"{self.name}: {line}") not in self.run.wrong:
            self.run.wrong.append(violation)
            self._note(at, line)
