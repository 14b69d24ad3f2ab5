"""Tests a power failure during compaction on a completely full disk.

The node must come back with every acknowledged object, and objects must be deletable. To use a
larger disk, run:

    FULL_DISK_MIB=15000 pytest tests/durability/test_full_power_cut.py

This takes five minutes and needs that much free space on this machine's file system.
"""

from __future__ import annotations

import http.client
import itertools
import os
import random
import re
from functools import partial
from pathlib import Path

import pytest

from tests.durability.crashes import start_with_bucket
from tests.durability.large_objects import BUCKET, MIB, Work, check, delete, putting
from tests.durability.power import cut_power, disk
from tests.durability.small_disk import fill_up
from tests.support.process import NodeProcess
from tests.support.waiting import until

DISK_MIB = int(os.environ.get("FULL_DISK_MIB", "400"))
SMALL_BYTES = 2900
"""Small enough to be stored inline, in the metadata."""
BIG_BYTES = 8 * MIB
BALLAST_BYTES = 150 * MIB
LEFT_BYTES = 32 * MIB
"""Enough space for the rows that trigger a compaction, but too little for the compaction."""
DELETED = 200
SAMPLE = 300
CUTS = 3


def merging_rows(node: NodeProcess) -> float:
    connection = http.client.HTTPConnection("127.0.0.1", node.admin_port, timeout=30)
    connection.request("GET", "/metrics")
    found = re.search(rb"^garage_lite_merging_rows (\S+)", connection.getresponse().read(), re.M)
    connection.close()
    assert found is not None
    return float(found[1])


def rows_of_next_merge(node: NodeProcess, work: Work) -> int:
    """Wait for a merge and return its number of rows, or 0 if the work ends first."""
    rows = 0

    def is_over() -> bool:
        nonlocal rows
        rows = merging_rows(node)
        return rows > 0 or not work.running

    until(is_over, 900, pause=0.01)
    return rows


@pytest.mark.timeout(3600)
def test_power_cuts_on_a_full_disk_during_a_merge(tmp_path: Path) -> None:
    chance = random.Random(16)
    with disk(tmp_path / "disk.img", tmp_path / "disk", DISK_MIB) as power:
        node = NodeProcess(power.directory)
        node.log = tmp_path / "log"
        os.sync()  # the node does not write the config file, so sync it here
        with node:
            key = start_with_bucket(node, BUCKET)
            ballast = power.directory / "ballast"
            ballast.write_bytes(bytes(BALLAST_BYTES))
            numbers = itertools.count()
            names = (f"big/{number:05}" for number in numbers)
            big = Work(node, key, names, putting(BIG_BYTES)).wait()
            small: list[str] = []
            names = (f"small/{number:06}" for number in numbers)
            merges = 0
            for _ in range(CUTS):
                fill_up(ballast)
                os.truncate(ballast, ballast.stat().st_size - LEFT_BYTES)
                work = Work(node, key, names, putting(SMALL_BYTES))
                merging = rows_of_next_merge(node, work)
                fill_up(ballast)
                cut_power(node, power)
                merges += merging > 0
                small += work.wait()
                node.start()
                deleted = Work(node, key, small[:DELETED], delete).wait()
                assert len(deleted) == DELETED
                del small[:DELETED]
                client = node.s3_client(key)
                check(client, chance.sample(small, SAMPLE), SMALL_BYTES, deleted)
                check(client, chance.sample(big, min(10, len(big))), BIG_BYTES)
                client.close()
            assert merges
            ballast.unlink()
            client = node.s3_client(key)
            until(
                partial(putting(BIG_BYTES), client, "big/again"), 30, pause=0.2, log=node.log_tail
            )
            client.close()
