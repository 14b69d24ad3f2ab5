"""The stored bytes: what the manual says of them, and what an encrypted destination can see."""

import asyncio
import base64

import pytest
from blake3 import blake3

from garage_lite.core.model.buckets import Versioning
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY
from tests.services.backup.independent_reader import Reader
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import BLOCK_BYTES, FOLDER, SimHost, content
from tests.sim.harness.files import SimFiles
from tests.support.objects import put_multipart

PLAIN, ENCRYPTED = Location(FOLDER), Location(FOLDER, "lamp füße", encrypt=True)


def files_of(host):
    return {path.removeprefix(f"{FOLDER}/"): data for path, data in host.contents(FOLDER).items()}


@pytest.mark.parametrize("location", [PLAIN, ENCRYPTED], ids=["plain", "encrypted"])
@simulated
async def test_a_reader_that_follows_the_manual_restores_every_kind_of_object(location):
    first = {
        "empty": b"",
        "in a row": b"short",
        "in a blob": content(1)[:2000],
        "blocks": content(2, 20) + b"end",
        "text": b"compressible " * 1000,
        "zero\0byte": b"escaped",
        "zero": b"a prefix",
        "deleted": b"later",
        **{f"other/{number}": b"unchanged" for number in range(30)},
    }
    parts, host = (content(3, 3), content(4, 1) + b"end"), SimHost()
    async with host.running() as node:
        await node.node.buckets.set_versioning((await node.bucket()).id, Versioning.ENABLED)
        await node.put(**first)
        await put_multipart(node.node, await node.bucket(), b"parts", *parts)
        await node.back_up(path=location)
        await node.put(text=b"replaced")
        await node.delete("deleted")
        await node.back_up(path=location)
    first["parts"] = b"".join(parts)
    second = first | {"text": b"replaced", "deleted": None, "unknown": None}
    for generation, expected in enumerate((second, first)):
        reader = Reader(files_of(host), location.passphrase, generation)
        assert {key: reader.read(b"photos", key.encode()) for key in expected} == expected
        assert any(changes for _, _, changes in reader.tables[16]) == (expected is second)
        if location.encrypt:
            rootless = {n: d for n, d in files_of(host).items() if n not in (ROOT, ROOT_COPY)}
            assert Reader(rootless, location.passphrase, generation).tables == reader.tables


def spellings(secret):
    """Yield the secret, in hex, and in base64 at each alignment."""
    yield from (secret, secret.hex().encode())
    for skipped in range(3):
        yield base64.b64encode(secret[skipped:][: (len(secret) - skipped) // 3 * 3])


@pytest.mark.tier("medium")
@pytest.mark.parametrize("location", [PLAIN, ENCRYPTED], ids=["plain", "encrypted"])
@simulated
async def test_markers_reach_only_a_destination_that_is_not_encrypted(location):
    class Watched(SimFiles):
        """Keeps what was ever renamed into the backup, which pruning may remove again."""

        def rename(self, source, target):
            super().rename(source, target)
            if target.startswith(FOLDER):
                written.append(target.encode() + host.read(target))

    written, host = [], SimHost(Watched())
    host.files.make_directory("/usb")
    block = content(1)[: BLOCK_BYTES - 14] + b"MARKER-CONTENT"
    async with host.running() as node:
        await node.node.buckets.create(global_alias="photos")
        await node.put(**{"MARKER-NAME": block, "small": b"MARKER-INLINE"})
        for number in range(5):
            await node.put(changing=content(number))
            await node.back_up(path=location)
            await asyncio.sleep(1)
        node_id = bytes.fromhex((await host.root(location)).owner.node)
    markers = [b"MARKER-CONTENT", b"MARKER-NAME", b"MARKER-INLINE", b"photos", b"attic"]
    markers += [blake3(block).digest(), node_id]
    everything = b"".join(written)
    if location is PLAIN:  # Rows may be compressed.
        everything += b"".join(Reader(files_of(host)).blobs.values())
    found = [each for each in markers if any(text in everything for text in spellings(each))]
    assert found == (markers if location is PLAIN else [])
    assert len(written) > len(files_of(host))
