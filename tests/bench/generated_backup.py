"""Generates a large encrypted backup without a node that has its objects.

The program backs up a node with an empty bucket. This module adds the objects to that generation,
as backup-format.md describes them. A pack of large files is a hole of the right size, which only
the index describes, so nothing may read or check such a pack.
"""

import asyncio
import os
import subprocess
from dataclasses import replace

import msgpack
from blake3 import blake3

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.limits import MIB
from garage_lite.core.model import rowkeys
from garage_lite.core.model.block_lists import BlockEntry, encode_page
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind
from garage_lite.core.model.rowkeys import Table, VersionTimestamp
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.location import Location
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.blobs import stored_form
from garage_lite.services.backup.repository.pack import Kind, PackBuilder
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY, encode_root
from garage_lite.services.backup.repository.tables import CHUNK_BYTES, read_manifest
from tests.bench.backup import PASSPHRASE, PASSPHRASES, backup, key_of, opened, store_random_objects

LARGE_SIZES = (1_500_000, 2_500_000)
"""A million files have 2 TB and 2.5 million blocks."""


class _Packs:
    def __init__(self, folder, keys):
        self._folder, self._keys = folder, keys
        self._open = {}
        self._holes, self._hole_bytes = [], 0

    def add(self, kind, blob, stored):
        if kind in self._open and not self._open[kind].has_room_for(stored.size):
            self._finish(kind)
        if kind not in self._open:
            self._open[kind] = PackBuilder(kind, os.urandom(16))
        self._open[kind].add(blob, stored)
        return blob

    def add_metadata(self, content):
        return self.add(Kind.METADATA, *stored_form(content))

    def add_uncompressed(self, kind, content):
        return self.add(kind, blake3(content).digest(), StoredBlock(False, [content]))

    def add_hole(self, size):
        if self._hole_bytes + size > pack.TARGET_BYTES[Kind.DATA]:
            self._finish_holes()
        blob = os.urandom(32)
        self._holes.append(blob + size.to_bytes(4, "little") + b"\0")
        self._hole_bytes += size
        return blob

    def _create(self, kind, contents):
        path = self._folder / pack.path_of(kind, self._keys.name_of(contents))
        path.parent.mkdir(parents=True, exist_ok=True)
        if kind is not Kind.INDEX:
            self.add_uncompressed(Kind.INDEX, contents)
        return path.open("wb")

    def _finish(self, kind):
        made = self._open.pop(kind).finish(self._keys)
        with self._create(kind, made.contents) as file:
            file.writelines(made.file)

    def _finish_holes(self):
        contents = b"".join([bytes((Kind.DATA,)), os.urandom(16), *self._holes])
        with self._create(Kind.DATA, contents) as file:
            file.truncate(self._keys.stored_size(pack.padded_size(contents, True)))
        self._holes, self._hole_bytes = [], 0

    def flush(self):
        if self._holes:
            self._finish_holes()
        for kind in Kind:
            if kind in self._open:
                self._finish(kind)


def _chunks(packs, rows):
    chunks, some, size = [], [], 0
    for row in sorted(rows):
        some.append(row)
        size += len(row[0]) + len(row[1]) + 8
        if size >= CHUNK_BYTES:
            chunks.append([some[0][0], packs.add_metadata(msgpack.packb(some)), None])
            some, size = [], 0
    if some:
        chunks.append([some[0][0], packs.add_metadata(msgpack.packb(some)), None])
    return chunks


async def _template(node, folder):
    async with opened(node) as running:
        bucket = running.catalog.resolve("bench").id
    async with open_repository(Host(), Location(str(folder), PASSPHRASE)) as repository:
        manifest = await read_manifest(repository.blobs, repository.root.generations[0].manifest)
        return bucket, repository.keys, repository.root, manifest


def generate(node, folder, small, small_bytes, large=0):
    """Make a backup of a new node. It has `small` real objects, and then `large` others."""
    store_random_objects(node, (), 0)
    words = backup(node, "create", folder, "--encrypt")
    subprocess.run(words, env=os.environ | PASSPHRASES, capture_output=True, check=True)
    bucket, keys, root, manifest = asyncio.run(_template(node, folder))
    (old,), packs = root.generations, _Packs(folder, keys)
    versions, pages, total, blocks_count = [], [], 0, 0
    for number in range(small + large):
        size = small_bytes if number < small else LARGE_SIZES[number % 2]
        if number < small:
            blocks = [BlockEntry(size, packs.add_uncompressed(Kind.DATA, os.urandom(size)))]
        else:
            sizes = (min(MIB, size - at) for at in range(0, size, MIB))
            blocks = [BlockEntry(each, packs.add_hole(each)) for each in sizes]
        clock = old.summary.made_ms * 1000 - (small + large - number) * 1000
        stamp = VersionTimestamp(clock, 0, os.urandom(16))
        version = ObjectVersion(
            stamp, VersionKind.BLOCKS, clock // 1000, size, os.urandom(16)
        )._replace(supersedes=Supersedes.ALL, order_final=True)
        prefix = rowkeys.object_prefix(bucket, key_of(number).encode())
        versions.append((rowkeys.object_row(prefix, stamp), version.encode()))
        pages.append((rowkeys.page_row(bucket, stamp.id, end=size), encode_page(blocks)))
        total, blocks_count = total + size, blocks_count + len(blocks)
    tables = {int(table): chunks for table, chunks in manifest.tables.items()}
    tables[Table.OBJECT.value] = _chunks(packs, versions)
    tables[Table.PAGE.value] = _chunks(packs, pages)
    data = msgpack.packb([manifest.settings, sorted(tables.items())])
    row_bytes = sum(len(key) + len(value) for rows in (versions, pages) for key, value in rows)
    generation = replace(
        old,
        summary=replace(
            old.summary, objects=small + large, object_bytes=total, blocks=blocks_count
        ),
        manifest=[packs.add_metadata(data[at : at + MIB]).hex() for at in range(0, len(data), MIB)],
        metadata_bytes=old.metadata_bytes + row_bytes,
        block_bytes=total,
    )
    packs.flush()
    content = encode_root(replace(root, generations=(generation,)), keys, os.urandom)
    for name in (ROOT, ROOT_COPY):
        (folder / name).write_bytes(content)
