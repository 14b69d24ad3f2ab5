"""A node that runs its schedule in virtual time, and a friend's box for it."""

import asyncio
import contextlib

import pytest

from garage_lite.core.health.backups import SECRETS_NAME, ScheduleOptions
from garage_lite.core.tasks import in_background
from garage_lite.services.backup.repository import keys
from garage_lite.services.backup.repository.backend import BackupFailed
from tests.services.backup.repository.memory import Memory

MINUTE, HOUR, DAY = 60, 3600, 86_400
FRIEND = "friend:paul"
WORDS = "tibo ramu kosa luni doga fimo lilo zuva"
OTHER_WORDS = "ramu tibo kosa luni doga fimo lilo zuva"
GENERATED = ScheduleOptions(add=True, encrypt=True, generated_passphrase=WORDS)
SECRETS = f"/node/meta/{SECRETS_NAME}"


@pytest.fixture(autouse=True)
def fast_key_derivation(monkeypatch):
    monkeypatch.setattr(keys, "KDF_PASSES", 1)
    monkeypatch.setattr(keys, "KDF_KIB", 8)


class Box(Memory):
    """A friend's box that can be off or slow."""

    address, is_offsite = FRIEND, True
    is_off, pack_seconds = False, 0

    async def write(self, name, buffers):
        await asyncio.sleep(self.pack_seconds * name.startswith("packs/"))
        await super().write(name, buffers)

    @contextlib.asynccontextmanager
    async def connect(self):
        if self.is_off:
            raise BackupFailed("The box does not respond.")
        yield self


@contextlib.asynccontextmanager
async def serving(host, box=None):
    async with host.running() as node:
        node.service.connect_friend = lambda name: box.connect
        async with in_background(node.service.run_schedule()):
            yield node, node.service


async def run_all(service, address=None):
    service.run_now(address)
    for _ in range(HOUR):
        await asyncio.sleep(1)
        if not service.is_running:
            return
    pytest.fail("the backups did not end")
