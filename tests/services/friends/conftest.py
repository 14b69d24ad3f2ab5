"""Fixtures that start boxes, and shorten the waits of their links."""

import pytest

from garage_lite.services.backup.repository import keys
from garage_lite.services.friends import backend, link
from tests.services.friends.boxes import Box


@pytest.fixture
async def new_box(tmp_path, monkeypatch):
    monkeypatch.setattr(link, "REDIAL_SECONDS_MIN", 0.05)
    monkeypatch.setattr(backend, "RETRY_SECONDS", 0.01)
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)
    boxes = []

    async def start(**options):
        boxes.append(Box(tmp_path / str(len(boxes)), **options))
        return await boxes[-1].start()

    yield start
    for box in boxes:
        await box.stop()


@pytest.fixture
async def pair(new_box):
    """A host, and its guest behind NAT."""
    host, guest = await new_box(), await new_box(is_reachable=False)
    await guest.friends.add(await host.invite(), "host", 0)
    return host, guest
