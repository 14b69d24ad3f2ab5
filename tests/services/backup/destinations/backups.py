"""Writes generations that consist of a few blocks, and reads them back, without a node."""

import contextlib
import random
from dataclasses import replace

from blake3 import blake3

from garage_lite.core.block.format import plain_content
from garage_lite.core.model.block_lists import BlockEntry, encode_page
from garage_lite.core.model.rowkeys import Table
from garage_lite.services.backup.check.repair import Repair
from garage_lite.services.backup.check.verify import verify
from garage_lite.services.backup.generations import need_generations, prune_repository
from garage_lite.services.backup.location import Claimant, Location
from garage_lite.services.backup.opening import format1
from garage_lite.services.backup.opening.connect import claim_repository, open_repository
from garage_lite.services.backup.repository.blobs import BlobWriter, stored_form
from garage_lite.services.backup.repository.pack import Kind
from garage_lite.services.backup.repository.root import Generation, Owner, Summary
from garage_lite.services.backup.repository.tables import Manifest, write_manifest, write_table

FOLDER = "/usb/backup"
PLAIN = Location(FOLDER)
ENCRYPTED = Location(FOLDER, "correct horse", encrypt=True)
ME = Claimant(Owner("a" * 64, "b" * 32))
OTHER = Claimant(Owner("c" * 64, "d" * 32))


def block(seed, size=3000):
    return random.Random(seed).randbytes(size)


def blocks(*seeds):
    return [block(seed) for seed in seeds]


def name_of(data):
    return blake3(data).digest()


def writer_of(repository):
    return contextlib.aclosing(BlobWriter(repository.blobs, repository.host.entropy.token))


async def add_generation(repository, data, **fields):
    async def rows():
        pages = {
            name_of(each): encode_page([BlockEntry(len(each), name_of(each))]) for each in data
        }
        yield [(bytes([Table.PAGE]) + name, pages[name]) for name in sorted(pages)]

    blobs = repository.blobs
    async with writer_of(repository) as writer:
        await format1.convert(repository, writer)
        repair = Repair(repository, lambda progress: None)
        await repair.find_damage()
        for name, stored in map(stored_form, data):
            if not await blobs.scratch.run(blobs.has, name):
                await writer.add(Kind.DATA, name, stored)
        tables = {Table.PAGE: await write_table(writer, rows(), [])}
        manifest = await write_manifest(writer, Manifest({"kind": "test"}, tables))
        await writer.flush()
        summary = Summary(repository.host.clock.now_ms(), "attic", "1", 1, 1, 1, len(data))
        new = Generation(summary, manifest, 0, 0, **fields)
        root = repository.root
        await repository.commit(replace(root, generations=(new, *root.generations)).retained())
        await repair.committed()
        await prune_repository(repository, writer)


async def back_up(host, data, location=PLAIN, claimant=ME, force=False, **fields):
    """Add a generation, and return the claimant as it is afterwards."""
    async with claim_repository(host, location, claimant, force=force) as repository:
        await add_generation(repository, data, **fields)
        return replace(claimant, seen={location.address: repository.seen})


async def read_back(host, location=PLAIN):
    """Return the readable blocks of each generation, newest first."""
    found = []
    async with open_repository(host, location) as repository:
        for generation in repository.root.generations:
            await need_generations(repository, [generation])
            found.append(set())
            for (name,) in await repository.blobs.scratch.query("SELECT blob FROM needed"):
                stored = await repository.read_block(name)
                if stored is not None and stored.size >= 3000:
                    found[-1].add(plain_content(name, stored))
    return found


async def verified(host, location=PLAIN, **options):
    return await verify(host, location, lambda progress: None, **options)


async def path_holding(host, blob, location=PLAIN):
    async with open_repository(host, location) as repository:
        statement = "SELECT name FROM blobs JOIN packs ON id = pack WHERE blob = ?"
        ((name,),) = await repository.blobs.scratch.query(statement, blob)
    return f"{FOLDER}/packs/{name[:1].hex()}/{name.hex()}"
