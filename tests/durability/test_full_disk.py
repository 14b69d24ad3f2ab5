"""Tests a node with a full disk over HTTP.

Writes are rejected with a helpful message, everything else keeps working, and writes resume when
space is freed. No acknowledged write is lost, and no rejected write leaves data behind.
"""

from __future__ import annotations

import base64
import hashlib
import itertools
import random
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.durability.load import listed
from tests.durability.small_disk import fill_up, free_bytes, small_disk
from tests.support.process import NodeProcess
from tests.support.sigv4 import Client, Reply
from tests.support.waiting import until

BUCKET = "full"
DISK_MIB = 128
"""Enough for four WAL files, some blocks, and unrelated files."""
MIB = 1 << 20
BALLAST_BYTES = 32 * MIB
SMALL_BYTES = 2900
"""Small enough to be stored inline, in the WAL."""
SMALL_MAX = 40_000
RETRIES = 5000
"""At one WAL page per retry, this many would fill more than one WAL file."""
ROOM_SECONDS = 30
CHANCE = random.Random(112)


@pytest.fixture(name="node")
def node_on_small_disk(tmp_path: Path) -> Iterator[NodeProcess]:
    with small_disk(tmp_path / "disk", DISK_MIB) as disk:
        node = NodeProcess(disk)
        node.log = tmp_path / "log"
        (disk / "ballast").write_bytes(bytes(BALLAST_BYTES))
        with node.running(stop=False):
            yield node


@pytest.fixture
def s3(node: NodeProcess) -> Iterator[Client]:
    key = node.create_key("full-disk")
    client = node.s3_client(key)
    client.make_bucket(BUCKET)
    yield client
    client.close()


def check_refused(reply: Reply) -> None:
    assert reply.status == 503, reply
    assert b"<Code>ServiceUnavailable</Code>" in reply.body
    assert b"disk full" in reply.body.lower()


def put_until_refused(s3: Client, name: str, size: int) -> dict[str, bytes]:
    """Put objects until one is rejected, and return those that were acknowledged."""
    stored: dict[str, bytes] = {}
    for number in range(SMALL_MAX):
        content = CHANCE.randbytes(size)
        reply = s3.call("PUT", BUCKET, f"{name}/{number:05}", body=content)
        if reply.status != 200:
            check_refused(reply)
            return stored
        stored[f"{name}/{number:05}"] = content
    raise AssertionError("the disk never was full")


def eventually(call: Callable[[], Reply]) -> None:
    """Assert that a request soon succeeds, and until then fails only for lack of space."""

    def succeeds() -> bool:
        if (reply := call()).status != 200:
            check_refused(reply)
        return reply.status == 200

    until(succeeds, ROOM_SECONDS, pause=0.2)


def check(s3: Client, stored: dict[str, bytes], objects_max: int = 300) -> None:
    """Assert that exactly the acknowledged objects are listed, and that a sample is readable."""
    assert listed(s3, BUCKET) == sorted(stored)
    for name in CHANCE.sample(sorted(stored), min(objects_max, len(stored))):
        reply = s3.call("GET", BUCKET, name)
        assert (reply.status, reply.body) == (200, stored[name]), name


def delete(s3: Client, stored: dict[str, bytes], names: list[str]) -> None:
    """Delete half of the objects one by one, and the other half with DeleteObjects."""
    half = len(names) // 2
    for name in names[:half]:
        assert s3.call("DELETE", BUCKET, name).status == 204
    keys = "".join(f"<Object><Key>{name}</Key></Object>" for name in names[half:])
    body = f"<Delete><Quiet>true</Quiet>{keys}</Delete>".encode()
    digest = base64.b64encode(hashlib.md5(body, usedforsecurity=False).digest()).decode()
    reply = s3.call("POST", BUCKET, query="delete=", body=body, extra={"content-md5": digest})
    assert reply.status == 200 and b"<Error>" not in reply.body, reply
    for name in names:
        del stored[name]


@pytest.mark.timeout(600)
def test_a_node_on_a_full_disk(node: NodeProcess, s3: Client) -> None:
    stored = {f"first/{number}": CHANCE.randbytes(1 + number * 300_000) for number in range(5)}
    for name, content in stored.items():
        s3.put(BUCKET, name, content)
    upload = s3.begin_upload(BUCKET, "mp")
    part = f"partNumber={{}}&uploadId={upload}"
    assert s3.call("PUT", BUCKET, "mp", part.format(1), CHANCE.randbytes(MIB)).status == 200

    # Fill the disk with blocks, then with an unrelated file, and then fill the WAL.
    stored |= put_until_refused(s3, "big", MIB)
    assert len(stored) > 10
    ballast = node.directory / "ballast"
    fill_up(ballast)
    assert free_bytes(node.directory) < MIB
    stored |= put_until_refused(s3, "small", SMALL_BYTES)
    for _ in range(3):
        check_refused(s3.call("PUT", BUCKET, "refused/big", body=CHANCE.randbytes(3 * MIB)))
        check_refused(s3.call("PUT", BUCKET, "mp", part.format(2), CHANCE.randbytes(MIB)))
        check_refused(s3.call("PUT", BUCKET, "first/1", body=CHANCE.randbytes(MIB)))
    # Clients that keep retrying must not use up the space that is reserved for deletions.
    for _ in range(RETRIES):
        check_refused(s3.call("PUT", BUCKET, "refused/again", body=b"x" * 4096))
    check(s3, stored)

    names = list(itertools.islice(stored, 3, 200))
    delete(s3, stored, names)
    assert s3.call("DELETE", BUCKET, "mp", f"uploadId={upload}").status == 204
    check(s3, stored)

    ballast.unlink()
    for name, size in (("again/small", 100), ("again/big", 2 * MIB)):
        stored[name] = CHANCE.randbytes(size)
        eventually(lambda name=name: s3.call("PUT", BUCKET, name, body=stored[name]))  # type: ignore[misc]
    check(s3, stored)


@pytest.mark.timeout(600)
def test_a_node_starts_on_a_full_disk(node: NodeProcess, s3: Client) -> None:
    """After a crash on a full disk, acknowledged objects still exist and can be deleted."""
    stored = put_until_refused(s3, "big", MIB)
    fill_up(node.directory / "ballast")
    stored |= put_until_refused(s3, "small", SMALL_BYTES)
    for end in (node.kill, node.stop):
        end()
        s3.close()
        node.start()
        check(s3, stored)
        delete(s3, stored, list(stored)[:20])
        check_refused(s3.call("PUT", BUCKET, "refused", body=CHANCE.randbytes(MIB)))
    (node.directory / "ballast").unlink()
    stored["again"] = CHANCE.randbytes(MIB)
    eventually(lambda: s3.call("PUT", BUCKET, "again", body=stored["again"]))
    check(s3, stored, len(stored))
