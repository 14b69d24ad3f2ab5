"""Crashes a real node under load, and checks that nothing acknowledged is lost."""

from __future__ import annotations

import random
import time
from collections.abc import Callable

from tests.durability.load import ABSENT, ValidStates, Writer, listed, settle
from tests.support.process import Key, NodeProcess
from tests.support.waiting import until

WRITERS = 4
KEYS_PER_WRITER = 12
BUCKET = "durable"


def start_with_bucket(node: NodeProcess, bucket: str = BUCKET) -> Key:
    """Start a fresh node with a bucket, and return a key that can write to it."""
    node.start()
    node.lay_out()
    key = node.create_key("writer")
    client = node.s3_client(key)
    client.make_bucket(bucket)
    client.close()
    return key


def load_until(
    end: Callable[[], None], node: NodeProcess, writers: list[Writer], seconds: float
) -> None:
    """Call `end` after `seconds` of load, or later if the writers have hardly begun by then."""

    def has_load() -> bool:
        acknowledged = sum(writer.acknowledged for writer in writers)
        return acknowledged > len(writers) or not all(writer.is_alive() for writer in writers)

    for writer in writers:
        writer.start()
    time.sleep(seconds)
    until(has_load, log=node.log_tail)
    end()
    for writer in writers:
        writer.stopping.set()
        writer.join()
    refused = [writer.refused for writer in writers if writer.refused is not None]
    assert not refused, f"{refused}\n{node.log_tail()}"


def check(node: NodeProcess, key: Key, owed: dict[str, ValidStates]) -> None:
    client = node.s3_client(key)
    wrong = settle(client, BUCKET, owed)
    present = sorted(name for name, debt in owed.items() if debt.states != {ABSENT})
    keys = listed(client, BUCKET)
    client.close()
    assert not wrong, f"{wrong}\n{node.log_tail()}"
    assert keys == present


def survive(
    node: NodeProcess, ends: int, end: Callable[[], None], seconds: tuple[float, float]
) -> None:
    """Start a node, then `ends` times apply load for some `seconds`, call `end` and verify."""
    chance = random.Random(ends)
    key = start_with_bucket(node)
    owed = [
        {f"{writer}/{number:02}": ValidStates() for number in range(KEYS_PER_WRITER)}
        for writer in range(WRITERS)
    ]
    everything = {name: debt for part in owed for name, debt in part.items()}
    acknowledged = 0
    for number in range(ends):
        writers = [
            Writer(f"{number}-{place}", node.s3_client(key), BUCKET, part)
            for place, part in enumerate(owed)
        ]
        load_until(end, node, writers, chance.uniform(*seconds))
        acknowledged += sum(writer.acknowledged for writer in writers)
        node.start()
        check(node, key, everything)
    node.stop()
    assert acknowledged > ends * WRITERS, f"hardly any load: {acknowledged} operations"
