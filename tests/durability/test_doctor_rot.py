"""Tests random bit rot in the files of a real node.

The doctor must never crash, must find no metadata damage after its own repair, and the store must
then open.
"""

from __future__ import annotations

import random
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.lsm.store import MetadataOptions, MetadataStore
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.node import METALOG
from garage_lite.server.doctor import DoctorResult, OfflineNode, examine_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.durability.crashes import BUCKET, start_with_bucket
from tests.support.process import NodeProcess
from tests.support.stored_blocks import stored_blocks

ROTS = 12
METADATA_CHECKS = {"log", "segment", "manifest", "counter", "row"}


@pytest.fixture(scope="module")
def undamaged_directory(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Path]:
    """Provide the directory of a node that was killed and repaired, so that it has SSTables."""
    with NodeProcess(tmp_path_factory.mktemp("node")) as node:
        key = start_with_bucket(node)
        client = node.s3_client(key)
        for number in range(80):
            body = random.Random(number).randbytes(20_000 if number % 10 == 0 else 300)
            client.put(BUCKET, f"key {number}", body)
            if number % 3 == 0:
                assert client.call("DELETE", BUCKET, f"key {number // 2}").status == 204
        client.close()
    list(stored_blocks(node.directory / "data").values())[-1].lose()
    assert examine_node(patient(node.directory), with_repair=True).repairs
    yield node.directory


def patient(directory: Path) -> OfflineNode:
    data = [DataDirectory(str(directory / "data"))]
    metadata = str(directory / "meta")
    return OfflineNode(LocalFiles(), SystemClock(), SystemEntropy(), metadata, data, verify=True)


def checks_failed(found: DoctorResult) -> set[str]:
    return {check for check, gravity in found.findings.counts if gravity == "damage"}


async def opens(directory: Path) -> bool:
    options = MetadataOptions(suffix_bytes=SUFFIX_BYTES)
    path = str(directory / "meta" / METALOG)
    store = await MetadataStore.open(LocalFiles(), path, SystemClock(), SystemEntropy(), options)
    rows = sum(len(keys) for keys, _ in store.scan(b"", b"\xff" * 8))
    await store.close()
    return rows > 0


@pytest.mark.timeout(600)
@pytest.mark.parametrize("seed", range(ROTS))
async def test_rot_anywhere_is_survived(
    undamaged_directory: Path, tmp_path: Path, seed: int
) -> None:
    chance = random.Random(seed)
    shutil.copytree(undamaged_directory, tmp_path / "copy")
    directory = tmp_path / "copy"
    places = [directory / "meta" / METALOG, directory / "data"]
    files = [path for place in places for path in sorted(place.rglob("*")) if path.is_file()]
    used = [path for path in files if not path.name.startswith("spare-") and path.stat().st_size]
    for path in chance.sample(used, 3):
        with path.open("r+b") as file:
            for _ in range(chance.choice((1, 40))):
                # Only the start of a WAL file is in use here.
                place = chance.randrange(min(path.stat().st_size, 120_000))
                file.seek(place)
                (byte,) = file.read(1)
                file.seek(place)
                file.write(bytes([byte ^ 1 << chance.randrange(8)]))
    examine_node(patient(directory), with_repair=False)
    examine_node(patient(directory), with_repair=True)
    again = examine_node(patient(directory), with_repair=True)
    assert not checks_failed(again) & METADATA_CHECKS, again.findings.reported
    assert await opens(directory)
    shutil.rmtree(directory)
