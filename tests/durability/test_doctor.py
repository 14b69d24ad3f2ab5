"""Tests `doctor` on real nodes.

A killed node must be reported as healthy. For a damaged node, `doctor` must report what is lost and
repair what it can, and the node must then serve the remaining data.
"""

from __future__ import annotations

import json
import os
import random
import stat
import subprocess
from pathlib import Path
from typing import Any

import pytest

from garage_lite.core.lsm.manifest import decode_manifest
from tests.durability.crashes import BUCKET, load_until, start_with_bucket
from tests.durability.doctor import SMALL, doctor, served
from tests.durability.load import ValidStates, Writer
from tests.durability.small_disk import small_disk
from tests.support.node_fixtures import unstarted_node  # noqa: F401
from tests.support.process import NodeProcess
from tests.support.requirements import require_root
from tests.support.stored_blocks import stored_blocks

KILLS = 5


@pytest.mark.timeout(600)
def test_a_killed_node_is_sound(node: NodeProcess) -> None:
    key = start_with_bucket(node)
    code, said = doctor(node)
    assert code == 2 and "running" in said, said
    owed = [{f"{writer}/{number}": ValidStates() for number in range(12)} for writer in range(3)]
    acknowledged = 0
    for kill in range(KILLS):
        writers = [
            Writer(f"{kill}-{number}", node.s3_client(key), BUCKET, part)
            for number, part in enumerate(owed)
        ]
        load_until(node.kill, node, writers, 0.6)
        acknowledged += sum(writer.acknowledged for writer in writers)
        code, said = doctor(node, "--blocks")
        assert code == 0, said
        assert doctor(node, "--repair")[0] == 0, said
        node.start()
    assert acknowledged > KILLS


def test_a_node_without_its_log_is_not_called_sound(node: NodeProcess) -> None:
    client = node.s3_client(start_with_bucket(node))
    client.put(BUCKET, "a", bytes(range(256)) * 100)
    client.close()
    node.stop()
    (log,) = node.directory.rglob("log-*")
    log.write_bytes(log.read_bytes()[:-4096])
    code, said = doctor(node)
    assert code == 0 and "truncated" not in said and "may be missing" not in said, said
    (sequence,) = node.directory.rglob("sequence-*")
    sequence.rename(node.directory / "aside")
    code, said = doctor(node)
    (node.directory / "aside").rename(sequence)
    assert code == 0 and "truncated" in said and "the last writes may be missing" in said, said
    log.unlink()
    code, said = doctor(node)
    assert code == 1 and "no log file" in said and "Not sound" in said, said


def flipped(path: Path, place: int) -> None:
    content = bytearray(path.read_bytes())
    content[place] ^= 1
    path.write_bytes(content)


def report(node: NodeProcess, name: str, *words: str) -> dict[str, Any]:
    path = node.directory / name
    code, said = doctor(node, *words, "--report", str(path))
    assert code == 1, said
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    found: dict[str, Any] = json.loads(path.read_text())
    assert not found["sound"]
    return found


def places_with(found: dict[str, Any], check: str) -> set[str]:
    return {each["where"] for each in found["findings"] if each["check"] == check}


@pytest.mark.timeout(600)
def test_a_damaged_node_serves_what_is_left(node: NodeProcess) -> None:
    key = start_with_bucket(node)
    client = node.s3_client(key)
    for name, body in SMALL.items():
        client.put(BUCKET, name, body)
    for name in ("one", "two", "three"):
        body = random.Random(name).randbytes(700_000)
        client.put(BUCKET, name, body)
    client.close()
    node.kill()
    metalog = node.directory / "meta" / "metalog"
    blocks = list(stored_blocks(node.directory / "data").values())
    assert len(blocks) == 3
    blocks[0].damage()
    blocks[2].lose()
    log = max(metalog.glob("log-*"))
    flipped(log, log.read_bytes().index(SMALL["small-30"]))

    found = report(node, "first.json", "--blocks", "--repair")
    names = places_with(found, "block")
    assert len(names) == 2 and names < {f"{BUCKET}/{name}" for name in ("one", "two", "three")}
    assert places_with(found, "log") == {str(log)}
    assert str(blocks[0].path) in places_with(found, "block file")
    secrets = (key.secret_key, (node.directory / "meta" / "node_key").read_bytes().hex())
    text = (node.directory / "first.json").read_text()
    assert not any(secret in text for secret in secrets)
    assert not log.exists() and list((metalog / "damaged").glob("log-*.damaged"))
    left = served(node, key)
    assert left == {name: body for name, body in SMALL.items() if name != "small-30"}

    # A killed node may leave SSTables that are not in the manifest.
    live = decode_manifest((metalog / "manifest").read_bytes()).sstables
    segment = metalog / f"segment-{max(live, key=lambda entry: entry.size).number:016x}"
    # The SSTable that a repair wrote gets its parity in the background, perhaps too late.
    segment.with_name(segment.name.replace("segment", "parity")).unlink(missing_ok=True)
    flipped(segment, segment.stat().st_size // 3)
    found = report(node, "second.json", "--repair")
    assert places_with(found, "segment") == {str(segment)}
    after = served(node, key)
    assert after.items() <= left.items() and len(after) >= len(left) - 32
    again = report(node, "third.json")
    assert (
        not places_with(again, "segment")
        and not places_with(again, "log")
        and not places_with(again, "counter")
    )
    assert {path.name for path in (metalog / "damaged").iterdir()} >= {f"{segment.name}.damaged"}


def test_a_node_that_does_not_start_names_the_doctor(node: NodeProcess) -> None:
    key = start_with_bucket(node)
    node.kill()
    for name in ("manifest", "manifest.copy"):
        (node.directory / "meta" / "metalog" / name).write_bytes(b"damaged")
    with pytest.raises(AssertionError, match="garage-lite doctor --repair"):
        node.start()
    node.kill()
    assert doctor(node, "--repair")[0] == 1
    assert served(node, key) == {}


def test_a_repair_by_root_leaves_the_files_to_their_owner(node: NodeProcess) -> None:
    require_root("give files away")
    start_with_bucket(node)
    node.kill()
    meta = node.directory / "meta"
    flipped(meta / "metalog" / "manifest", 50)
    for path in (meta, *meta.rglob("*")):
        os.chown(path, 1234, 1234)
    assert "a new manifest was written" in doctor(node, "--repair")[1]
    assert {path.stat().st_uid for path in meta.rglob("*")} == {1234}


def test_a_disk_that_takes_no_writes_any_more_is_looked_at(tmp_path: Path) -> None:
    with small_disk(tmp_path / "card", 100) as card:
        node = NodeProcess(card)
        node.log = tmp_path / "log"
        start_with_bucket(node)
        node.kill()
        subprocess.run(["mount", "-o", "remount,ro", str(card)], check=True)
        code, said = doctor(node)
        assert code == 0 and said.startswith("Sound"), said
        code, said = doctor(node, "--repair")
        assert code == 2 and "Read-only file system" in said, said
