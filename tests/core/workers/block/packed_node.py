"""A simulated node with packs, some of which hold garbage."""

from __future__ import annotations

import pytest

from garage_lite.core.disk.pack import compaction, rescan
from garage_lite.core.workers.block.packs import PackWorker
from garage_lite.core.workers.block_files import convert
from garage_lite.core.workers.runtime.runner import WorkerState
from tests.core.blocks_on_disk import named, noise
from tests.core.workers.block.block_node import Node

CONTENTS = [noise(number, 3000) for number in range(24)]
KEPT = CONTENTS[::4]


@pytest.fixture(autouse=True)
def short_steps(monkeypatch):
    monkeypatch.setattr(compaction, "STEP_BYTES", 16_000)
    monkeypatch.setattr(rescan, "STEP_BYTES", 16_000)
    monkeypatch.setattr(convert, "STEP_FILES_MAX", 5)


async def filled(**options):
    node = await Node.open(**options)
    for number, content in enumerate(CONTENTS):
        await node.put(content, number)
    return node


async def restarted(node, *directories, **options):
    await node.close()
    return await Node.open(node.disk, *directories, **options)


async def delete(node, contents):
    for content in contents:
        for reference in node.references(named(content)):
            await node.forget(named(content), int.from_bytes(reference.data, "big"))
        await node.store.files.delete(named(content))


async def with_garbage():
    """Return a node with a sealed pack that is mostly garbage, and its worker."""
    node = await restarted(await filled())
    await delete(node, [content for content in CONTENTS if content not in KEPT])
    return node, PackWorker(node.store, node.store.files)


async def finish(worker):
    """Run a worker until it has nothing to do, and return its steps."""
    steps = [await worker.work()]
    while steps[-1].state not in (WorkerState.IDLE, WorkerState.DONE):
        steps.append(await worker.work())
        assert len(steps) < 1000
    return steps


async def check(node, contents):
    assert [await node.store.files.get(named(each)) for each in contents] == contents


def packs(node):
    return {path: node.disk.file_size(path) for path in node.disk.paths() if path.endswith(".pack")}
