"""Backs up and restores a node on a simulated disk."""

import functools

from blake3 import blake3

from tests.services.backup.world import BLOCK_BYTES, SimHost, content
from tests.sim.harness.loop import run

OBJECTS = {"a": content(1), "b": content(2), "small": b"inline", "text": b"ab" * BLOCK_BYTES}


def simulated(test):
    """Run a coroutine test in virtual time."""

    @functools.wraps(test)
    def wrapper(*arguments, **named):
        run(test(*arguments, **named))

    return wrapper


def first_block(data):
    return blake3(data[:BLOCK_BYTES]).digest()


async def backed_up():
    host = SimHost()
    async with host.running() as node:
        await node.put(**OBJECTS)
        await node.back_up()
    return host


async def restored(host, **options):
    other = host.new_machine()
    await other.restore(**options)
    return await other.objects()
