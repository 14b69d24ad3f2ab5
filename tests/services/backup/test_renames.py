"""A backup follows a rename, which changes rows but no block."""

import pytest

from garage_lite.core.model.buckets import Versioning
from tests.core.store.versions.histories import NEW, OLD, Histories
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost, content


@pytest.mark.tier("slow")
@simulated
async def test_a_renamed_history_is_restored_under_its_new_name():
    host = SimHost()
    async with host.running() as running:
        await running.node.buckets.set_versioning((await running.bucket()).id, Versioning.ENABLED)
        h = Histories(running.node.storage, await running.bucket())
        await h.write(OLD, content(1), None, b"inline", content(2))
        before = await h.seen(OLD)
        await running.back_up()
        await h.rename()
        await running.back_up()
    await host.verify()
    other = host.new_machine()
    await other.restore()
    async with other.running() as running:
        h = Histories(running.node.storage, await running.bucket())
        assert (await h.seen(OLD), await h.seen(NEW)) == ([], before)
