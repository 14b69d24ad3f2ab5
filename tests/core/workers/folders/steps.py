"""Starts the jobs of a `Household` for keys, and acts between their steps."""

import asyncio
import random
from contextlib import asynccontextmanager

from garage_lite.core.store.files.principal import Client, Kind, Principal
from tests.core.workers.folders.household import single_node


def draft_as_key(h, key, *request):
    principal = Principal(Kind.KEY, Client(), key.id)
    return h.jobs.draft(h.request(*request)._replace(principal=principal))


async def run_as_key(h, permissions, *request, policy=None):
    """Run a job for a new key without an account, as a drive does."""
    key = await h.node.keys.create("laptop", policy=policy)
    if permissions:
        await h.node.buckets.allow(h.bucket.id, key.id, permissions)
    record = draft_as_key(h, key, *request).record
    await h.jobs.start(record)
    return await h.ended(record)


def around_next(owner, method, *, before=None, after=None):
    """Run coroutine functions before and after the next call of an object's method."""
    original = getattr(owner, method)

    async def call(*arguments, **options):
        setattr(owner, method, original)
        if before is not None:
            await before()
        result = await original(*arguments, **options)
        if after is not None:
            await after()
        return result

    setattr(owner, method, call)


def raising(error):
    async def fail():
        raise error

    return fail


@asynccontextmanager
async def after_power_cut(h):
    """Run a second node on a copy of the disk, without resuming its jobs."""
    files = h.node.platform.files
    disk = files.crash(random.Random(1), 0.5, len(files.journal))
    await asyncio.sleep(5)
    async with single_node(disk, boot=2, bucket=h.bucket) as restarted:
        yield restarted


async def resume(h):
    (record,) = (await h.jobs.load()).records()
    return await h.ended(record)
