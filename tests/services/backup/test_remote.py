"""The RPC between the command and a running node, without a connection."""

import pytest

from garage_lite.core.errors import InvalidArgument
from garage_lite.services.backup.api import remote
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.repository.backend import BackupFailed
from tests.services.backup.round_trip import OBJECTS, first_block, restored, simulated
from tests.services.backup.rpc import Client, serving
from tests.services.backup.world import FOLDER, LOCATION, SimHost, content, ignore


@simulated
async def test_a_command_backs_up_the_node_and_learns_what_it_has_lost():
    host = SimHost()
    async with serving(host) as (node, server):

        async def back_up():
            async with remote.running_node(Client(server.handle), FOLDER) as source:
                return (await create(host, source, LOCATION, ignore)).generation

        await node.put(**OBJECTS)
        assert (await back_up()).is_complete and node.service.record.last_good.objects == 4
        await node.put(c=content(3), d=content(4))
        await node.node.storage.blocks.store.files.delete(first_block(content(3)))
        generation = await back_up()
        assert generation.problems[1] == "Incomplete object: photos/c"
        assert generation.lost_blocks == 1
        async with node.service.source() as source:
            assert source.claimant.seen[FOLDER].sequence == (await host.root()).sequence
    assert (await host.verify()).damage.count == 0
    assert await restored(host, last_complete=True) == OBJECTS


@simulated
async def test_a_command_with_another_protocol_is_refused():
    async with serving(SimHost()) as (node, server):
        with pytest.raises(BackupFailed, match="different versions"):
            await server.handle([None, "open"])
        assert not node.service.is_running


@pytest.mark.parametrize("unknown", ["open", "holds"])
@simulated
async def test_a_node_that_lacks_a_request_is_named_as_older_and_holds_nothing(unknown):
    async with serving(SimHost()) as (node, server):

        async def handle(request):
            session, method, *_ = request
            return await server.handle([session, "unknown"] if method == unknown else request)

        with pytest.raises(BackupFailed, match="older than this command.* stop it"):
            async with remote.running_node(Client(handle), FOLDER):
                pytest.fail("the backup has begun")
        assert not node.service.is_running


@pytest.mark.parametrize(
    "request_",
    [
        ["read", "../node_key", 0],
        ["rows", b"", b""],
        ["blocks", [b"short"]],
        ["blocks", [bytes(32)] * 1000],
        ["positions", [7]],
    ],
)
@simulated
async def test_a_malformed_request_is_refused(request_):
    async with serving(SimHost()) as (_, server):
        session, *_ = await server.handle([None, "open", remote.PROTOCOL])
        with pytest.raises(InvalidArgument):
            await server.handle([session, *request_])
