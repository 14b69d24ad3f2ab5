"""Measure how long a node takes to authorize a request.

    python -m tests.bench.permissions

Times the lookup of a bucket by name and of the access key's permissions on it, in one process and
without HTTP handling. The target is 10 us. Reports the fastest of several runs, because slower runs
only add waiting time.
"""

from __future__ import annotations

import asyncio
import tempfile
import timeit
from functools import partial
from pathlib import Path

from garage_lite.core.model.buckets import Permission
from garage_lite.web.s3.dispatch import authorize
from garage_lite.web.s3.protocol.operations import OPERATIONS
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.signature import VerifiedSignature
from tests.web.world import S3World

KEYS = (1, 1000)
"""Numbers of access keys that have permissions on the bucket."""
CHECKS, RUNS = 20_000, 9


async def measure(directory: Path) -> None:
    async with S3World(directory) as world:
        bucket = await world.buckets.create(global_alias="photos")
        await world.buckets.allow(bucket, world.key.id, Permission.READ)
        request = S3Request("GET", "/photos/key", {}, None)
        request.verified = VerifiedSignature(world.key, "")
        request.operation = OPERATIONS["GetObject"]
        check = partial(authorize, world.context, request)
        there = 1
        for count in KEYS:
            for number in range(there, count):
                key = await world.new_key(f"{number}", create_bucket=False)
                await world.buckets.allow(bucket, key.id, Permission.READ)
            there = count
            least = min(timeit.repeat(check, number=CHECKS, repeat=RUNS)) / CHECKS
            print(f"{count:5} keys on the bucket: {least * 1e6:.2f} us a check")


def main() -> None:
    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(measure(Path(directory)))


if __name__ == "__main__":
    main()
