"""Backs up a simulated cluster, with actions at chosen moments of the run."""

import asyncio

from garage_lite.core.disk.fs.atomic import make_directory_durably
from garage_lite.services.backup.create.run import create
from garage_lite.services.backup.sources.running import node_source
from tests.services.backup.world import CONFIG, CONFIG_FILE, LOCATION, SimHost, ignore
from tests.sim.harness.cluster import Cluster, SimNode
from tests.support.objects import put


async def started(**options):
    cluster = Cluster(asyncio.get_running_loop(), 7, **options)
    await cluster.start()
    await cluster.nodes[0].run(lambda node: node.buckets.create(global_alias="photos"))
    return cluster


async def change_objects(machine: SimNode, bucket="photos", **objects):
    async def work(node):
        found = await node.catalog.find(bucket)
        for key, data in objects.items():
            if data is None:
                await node.objects.delete(found, key.encode())
            else:
                await put(node, found, key, data)

    await machine.run(work)


def host_of(machine: SimNode):
    make_directory_durably(machine.files, "/usb")
    host = SimHost(machine.files, seed=machine.number)
    host.clock, host.entropy = machine.clock, machine.running.platform.entropy
    return host


async def back_up(machine: SimNode, before=None, prepare=None):
    """`before` has an action for the first read of a table, or for that of the "blocks"."""
    host, actions = host_of(machine), dict(before or {})

    async def note(change):
        """The node has no schedule."""

    async def work(node):
        async with node_source(host, node, "attic", "/node/meta", note) as source:
            rows, blocks, acting = source.rows, source.blocks, asyncio.Lock()

            async def act(moment):
                async with acting:
                    if moment in actions:
                        await actions.pop(moment)()

            async def read_rows(start, end):
                await act(start[0])
                return await rows(start, end)

            async def read_blocks(wanted):
                await act("blocks")
                return await blocks(wanted)

            source.rows, source.blocks = read_rows, read_blocks
            if prepare:
                prepare(source)
            return await create(host, source, LOCATION, ignore)

    created = await machine.run(work)
    assert not actions
    return created


async def new_node(machine: SimNode, **options):
    other = host_of(machine).new_machine()
    other.write(CONFIG_FILE, CONFIG.encode())
    await other.restore(**options)
    return other
