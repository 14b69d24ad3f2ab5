"""Records what each home writes to and reads from its destinations."""

import asyncio
from collections import Counter, defaultdict
from dataclasses import dataclass
from functools import partialmethod

from garage_lite.services.backup.backends.folder import FolderBackend
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.pack import Kind, PackBuilder
from garage_lite.services.friends.backend import FriendBackend
from tests.sim.year.wire import current_place


@dataclass
class Written:
    """A pack that a destination has accepted."""

    at: float
    size: int
    kind: Kind
    blobs: set


class Traffic:
    """Between one home and one destination. Bytes count by `Kind`, or by None for other files."""

    def __init__(self):
        self.sent, self.received = Counter(), Counter()
        self.writes = []
        """The time and the size of each write."""
        self.packs = {}
        self.removed = set()
        """A power cut may bring such a file back, until the next pruning."""
        self.reads = defaultdict(list)
        """The time, the start and the end of each read, by file."""

    def is_read_since(self, name, time):
        reached = 0
        for start, end in sorted(each[1:] for each in self.reads[name] if each[0] >= time):
            if start <= reached:
                reached = max(reached, end)
        return reached >= self.packs[name].size


def record_traffic(monkeypatch):
    """Return the `Traffic` by home and address."""
    found, built, time = defaultdict(Traffic), {}, asyncio.get_running_loop().time
    finish = PackBuilder.finish

    def finishing(builder, keys):
        made = finish(builder, keys)
        blobs = {each.blob for each in pack.entries(made.contents)}
        built[pack.path_of(builder.kind, made.name)] = builder.kind, blobs
        return made

    def watch(backend_type):
        read, write, remove = backend_type.read, backend_type.write, backend_type.remove

        async def reading(backend, name, offset, length):
            data = await read(backend, name, offset, length)
            if data and (place := current_place()):
                traffic = found[place, backend.address]
                traffic.received[built.get(name, [None])[0]] += len(data)
                traffic.reads[name].append((time(), offset, offset + len(data)))
            return data

        async def writing(backend, name, buffers, write=write):
            size, traffic = sum(map(len, buffers)), found[current_place(), backend.address]
            await write(backend, name, buffers)
            traffic.sent[built.get(name, [None])[0]] += size
            traffic.writes.append((time(), size))
            if name in built:
                traffic.packs[name] = Written(time(), size, *built[name])

        async def removing(backend, name):
            found[current_place(), backend.address].removed.add(name)
            await remove(backend, name)

        monkeypatch.setattr(backend_type, "remove", removing)
        monkeypatch.setattr(backend_type, "read", reading)
        monkeypatch.setattr(backend_type, "write", writing)
        if stage := getattr(backend_type, "stage", None):
            monkeypatch.setattr(backend_type, "stage", partialmethod(writing, write=stage))

    monkeypatch.setattr(PackBuilder, "finish", finishing)
    watch(FolderBackend)
    watch(FriendBackend)
    return found
