"""What an owner has stored at each time."""

import random

from blake3 import blake3

from tests.sim.year.scale import BLOCK_BYTES

PHOTO_BYTES = 3 * BLOCK_BYTES
DOCUMENTS = 30
_SNAPSHOT_MS = 1000
"""A generation's time and its snapshot are this close."""


def blocks_of(content):
    pieces = (content[at : at + BLOCK_BYTES] for at in range(0, len(content), BLOCK_BYTES))
    return {blake3(piece).digest(): len(piece) for piece in pieces}


class Model:
    """An archive of photos that never change and that grows, and documents that change daily."""

    def __init__(self, home, seed):
        self._home, self._random = home, random.Random(f"owner {home.name} {seed}")
        self.objects = {}
        self.states = [(0, {})]
        """Each state, and the time from which the node had it."""
        self.archive = set()
        """The blocks of the first photos."""

    async def store(self, key, size):
        """None deletes the object."""
        content = None if size is None else self._random.randbytes(size)
        await self._home.store(key, content)
        self.objects = {k: v for k, v in (self.objects | {key: content}).items() if v is not None}
        self.states.append((self._home.host.clock.now_ms(), self.objects))

    async def fill(self, photos):
        for number in range(photos):
            await self.store(f"archive/{number}", PHOTO_BYTES)
        self.archive = {block for each in self.objects.values() for block in blocks_of(each)}
        for number in range(DOCUMENTS):
            await self._edit(number)

    async def _edit(self, number):
        sizes = 0, 200, 2000, *(self._random.randrange(4000, 2 * BLOCK_BYTES) for _ in range(3))
        await self.store(f"documents/{number}", self._random.choice(sizes))

    async def change(self, day):
        for number in self._random.sample(range(DOCUMENTS), 2):
            await self._edit(number)
        if day % 3 == 0:
            await self.store(f"documents/{self._random.randrange(DOCUMENTS)}", None)
        if day % 7 == 0:
            await self.store(f"new/{day}", PHOTO_BYTES)

    def at(self, made_ms):
        """Return the states that a generation of this time may have."""
        ends = [*(since for since, _ in self.states[1:]), float("inf")]
        return [
            state
            for (since, state), end in zip(self.states, ends, strict=True)
            if since <= made_ms + _SNAPSHOT_MS and made_ms - _SNAPSHOT_MS <= end
        ]


def distinct_bytes(states):
    """Contents are random, so two objects share no block."""
    return sum({id(each): len(each) for state in states for each in state.values()}.values())
