"""Tests that a real node repairs a bad page of its metadata and tells its owner."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.durability.crashes import BUCKET, start_with_bucket
from tests.durability.doctor import SMALL, doctor, served
from tests.support.node_fixtures import unstarted_node  # noqa: F401
from tests.support.process import Key, NodeProcess
from tests.support.waiting import until

REPAIRED = "returned bad data"


def command(node: NodeProcess, *words: str) -> str:
    done = subprocess.run([*node._command(), *words], capture_output=True, text=True, timeout=60)
    return done.stdout + done.stderr


def filled(node: NodeProcess) -> tuple[Key, Path]:
    """Start the node, and return its access key and its largest SSTable."""
    key = start_with_bucket(node)
    client = node.s3_client(key)
    for name, body in SMALL.items():
        client.put(BUCKET, name, body)
    client.close()
    command(node, "meta", "compact")
    return key, max(node.directory.rglob("segment-*"), key=lambda path: path.stat().st_size)


def zero_first_page(path: Path) -> bytes:
    good = path.read_bytes()
    with path.open("r+b") as file:
        file.write(bytes(min(len(good), 4096)))
    return good


@pytest.mark.timeout(300)
def test_the_scrub_repairs_and_the_owner_is_told_until_they_accept(node: NodeProcess) -> None:
    key, sstable = filled(node)
    good = zero_first_page(sstable)
    command(node, "repair", "--yes", "scrub", "start")
    until(lambda: REPAIRED in command(node, "troubles"), pause=0.2, log=node.log_tail)
    until(lambda: REPAIRED in command(node, "events"), pause=0.2, log=node.log_tail)
    assert sstable.read_bytes() == good
    node.kill()
    assert served(node, key) == SMALL
    node.start()
    said = command(node, "troubles")
    assert REPAIRED in said and "Nothing was lost" in said and "may be failing" in said, said
    command(node, "loss", "accept", "--yes")
    until(lambda: REPAIRED not in command(node, "troubles"), pause=0.2, log=node.log_tail)


@pytest.mark.timeout(300)
@pytest.mark.parametrize("by_doctor", [False, True])
def test_a_stopped_node_loses_nothing(node: NodeProcess, by_doctor: bool) -> None:
    key, sstable = filled(node)
    node.stop()
    good = zero_first_page(sstable)
    sstable.with_name("manifest").unlink()
    code, said = doctor(node)
    assert code == 1 and said.count("repairable without loss") == 2, said
    assert sstable.read_bytes() != good and not sstable.with_name("manifest").exists()
    if by_doctor:
        doctor(node, "--repair")
        assert sstable.read_bytes() == good and doctor(node)[0] == 0
    assert served(node, key) == SMALL
    node.start()
    until(lambda: REPAIRED in command(node, "troubles"), pause=0.2, log=node.log_tail)
    assert "lost" not in command(node, "troubles").replace("Nothing was lost", "")
