"""Fuzz targets for the files of a backup.

The inputs get valid checksums and names, as anyone can give them in a backup that is not encrypted.
"""

from __future__ import annotations

import json
from dataclasses import asdict
from types import SimpleNamespace

import msgpack
from blake3 import blake3

from garage_lite.core.block import format as block_format
from garage_lite.services.backup.opening import format1
from garage_lite.services.backup.repository import blobs, pack, retention, root, tables
from garage_lite.services.backup.repository.keys import Keys
from garage_lite.services.backup.repository.pack import Kind, PackBuilder
from tests.fuzz.target import Target
from tests.services.backup.repository.memory import Memory

HASH = bytes(range(32))

# --- the root, without its first line and its checksum


def check_root(data):
    header, newline, body = (b"garage-lite backup\n" + data).rpartition(b"\n")
    header += newline
    file = header + root.checksum_line(header, body) + body
    if root.format_of(file) == 1:
        found = format1.decode_index(file)
    else:
        sealed = root.parse_root(file)
        found = sealed and root.open_root(sealed, Keys(HASH if sealed.wrapped else None))
    if found is None:
        return False
    again = root.open_root(root.parse_root(root.encode_root(found, Keys(), bytes)), Keys())
    assert json.dumps(asdict(again)) == json.dumps(asdict(found))
    assert found.retained().generations[:1] == found.generations[:1]
    return True


def _root_seeds():
    summary = root.Summary(1_700_000_000_000, "attic", "0.2.0", 1, 2, 3, 4)
    generation = root.Generation(summary, [HASH.hex()], 5, 6, 0, ["lost"], ["ab"], {"a": 1})
    new = root.Root("id", 1, root.Owner("a", "b"), retention.Retention(), (generation,))
    lines = root.encode_root(new, Keys(), bytes).splitlines()
    old = {**asdict(generation), "settings": {"a": 1}, "metadata": {"a": []}, "block_list": []}
    return [
        b"\n".join([*lines[1:3], lines[4]]),
        f"format 1\nnode {'a' * 64}\nstore {'b' * 32}\n{json.dumps([old])}".encode(),
    ]


# --- a byte that is 2 for an index file, and a pack


NO_CACHE = SimpleNamespace(scratch=SimpleNamespace(db=None), path=None, is_new=True)


async def _call(function, *arguments):
    return function(*arguments)


async def _read_pack(kind, file):
    name = Keys().name_of(pack.contents_at_end(file))
    stored = blobs.Blobs(Memory(stored={pack.path_of(kind, name): file}), Keys(), NO_CACHE, _call)
    if kind == Kind.INDEX:
        _, tables, is_intact = await stored._read_index((name, len(file)))
        assert all(map(pack.is_table_of_contents, tables))
        return is_intact
    for contents in await stored._read_contents((name, len(file))):
        ranges = blobs.ranges_of(name, kind, pack.entries(contents))
        found = [blob for each in ranges for blob in await stored.read_range(each)]
        assert [blob.name for blob in found] == [entry.blob for entry in pack.entries(contents)]
        assert all(blake3(blob.content).digest() == blob.name for blob in found if blob.stored)
        return await stored._is_tail_intact(blobs._Tail(name, kind, contents, len(file)))
    return False


def check_pack(data):
    """Nothing waits, so this needs no event loop, which would cost more than the parsers."""
    try:
        _read_pack(data[0] if data else Kind.DATA, data[1:]).send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a read has waited")


def _pack_seed(kind, *contents):
    builder = PackBuilder(kind, bytes(16))
    for content in contents:
        builder.add(*blobs.stored_form(content))
    return bytes([kind]) + b"".join(builder.finish(Keys()).file)


# --- a manifest, or the rows of a chunk


def check_tables(data):
    manifest, rows = tables.decode_manifest(data), tables.decode_rows(data)
    for chunks in manifest.tables.values() if manifest else ():
        assert [each.first for each in chunks] == sorted({each.first for each in chunks})
        assert all(len(each.base.hex()) == 64 for each in chunks)
    for key, value in sorted((rows or {}).items()):
        assert isinstance(key, bytes)
        assert value is None or isinstance(value, bytes) or len(value[0].hex()) == 64
    return manifest is not None or rows is not None


TARGETS = {
    "backup-root": Target(
        check_root,
        [root, retention, format1],
        _root_seeds(),
        regressions=[_root_seeds()[1].replace(b'"block_bytes": 6', b'"block_bytes": 1e999')],
    ),
    "backup-packs": Target(
        check_pack,
        [pack, blobs, block_format],
        [_pack_seed(Kind.DATA, b"plain", b"text " * 30), _pack_seed(Kind.INDEX, bytes(range(17)))],
    ),
    "backup-tables": Target(
        check_tables,
        [tables],
        [
            msgpack.packb([{"a": 1}, [[16, [[b"a", HASH, None], [b"b", HASH, HASH]]]]]),
            msgpack.packb([[b"a", b"value"], [b"b", None], [b"c", [HASH, 300]]]),
        ],
    ),
}
