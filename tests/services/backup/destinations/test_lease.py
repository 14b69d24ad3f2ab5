"""The lock of an off-site destination, in virtual time."""

import asyncio
import contextlib

import pytest

from garage_lite.services.backup.backends.folder import FolderBackend
from garage_lite.services.backup.backends.lease import LEASE_MS, LOCK, leased
from garage_lite.services.backup.host import threads
from garage_lite.services.backup.repository.backend import BackupFailed
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost


@contextlib.asynccontextmanager
async def locked(host, node):
    async with (
        threads(1) as (run, stack),
        leased(FolderBackend(host, "/usb", run, stack), host, node) as backend,
    ):
        yield backend


@simulated
async def test_a_lease_lasts_while_it_is_renewed_and_expires_after_a_crash():
    host = SimHost()
    async with locked(host, "first"):
        await asyncio.sleep(3 * LEASE_MS / 1000)
        with pytest.raises(BackupFailed, match="in use"):
            async with locked(host, "second"):
                pass
        left_behind = host.read(f"/usb/{LOCK}")
    assert host.contents() == {}
    host.write(f"/usb/{LOCK}", left_behind)
    await asyncio.sleep(LEASE_MS / 1000)
    async with locked(host, "second"):
        assert host.read(f"/usb/{LOCK}") != left_behind
