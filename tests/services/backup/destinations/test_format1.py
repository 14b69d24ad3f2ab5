"""Reads and converts folders of format 1."""

import json
import struct
from zlib import crc32

import pytest
from blake3 import blake3

from garage_lite.services.backup.generations import reader_of, set_retention
from garage_lite.services.backup.opening import format1
from garage_lite.services.backup.opening.connect import claim_repository, describe, open_repository
from garage_lite.services.backup.repository import pack
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST, Retention
from garage_lite.services.backup.repository.root import ROOT, ROOT_COPY
from tests.services.backup.destinations.backups import (
    ENCRYPTED,
    FOLDER,
    ME,
    PLAIN,
    back_up,
    blocks,
    name_of,
    read_back,
    verified,
    writer_of,
)
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

OLD, NEW = blocks(1, 2, 3, 4), blocks(4, 5)
SETTINGS = {"kind": "file", "history": {"sequence": 7}}


@pytest.fixture(autouse=True)
def one_block_a_pack(monkeypatch):
    monkeypatch.setitem(pack.TARGET_BYTES, pack.Kind.DATA, 3000)


def old_folder(data=OLD, file_name="manifest"):
    host = SimHost()

    def piece(directory, content):
        body, name = b"\0" + content, name_of(content).hex()
        host.write(f"{FOLDER}/{directory}/{name}", crc32(body).to_bytes(4, "little") + body)
        return name

    for each in data:
        piece(f"blocks/{name_of(each)[:1].hex()}", each)
    records = b"".join(struct.pack("<32sI", name, 3005) for name in sorted(map(name_of, data)))
    summary = {"made_ms": 1, "hostname": "attic", "version": "0.1.0", "buckets": 1, "objects": 1}
    generation = {
        "summary": {**summary, "object_bytes": 1, "blocks": len(data)},
        "settings": SETTINGS,
        "metadata": {file_name: [piece("metadata", b"one"), piece("metadata", b"two")]},
        "block_list": [piece("metadata", records)],
        **{"metadata_bytes": 6, "block_bytes": 1, "lost_blocks": 0, "problems": []},
    }
    header = f"garage-lite backup\nformat 1\nnode {ME.owner.node}\nstore {ME.owner.store}\n"
    body = json.dumps([generation]) + "\n"
    checksum = blake3((header + body).encode()).hexdigest()
    for name in (ROOT, ROOT_COPY):
        host.write(f"{FOLDER}/{name}", f"{header}checksum {checksum}\n{body}".encode())
    return host


async def convert(host):
    async with claim_repository(host, PLAIN, ME) as repository, writer_of(repository) as writer:
        await format1.convert(repository, writer)


@pytest.mark.tier("medium")
@simulated
async def test_the_old_generation_stays_until_retention_drops_it():
    host = old_folder()
    host.write(f"{FOLDER}/blocks/00/notes.txt", b"not ours")
    host.write(f"{FOLDER}/{format1.block_path(bytes(32))}.new", b"unfinished")
    before = host.contents()
    assert (await describe(host, PLAIN)).root.retention == ONLY_THE_LAST
    assert (await verified(host)).damage.count == 0 and await read_back(host) == [set(OLD)]
    with pytest.raises(BackupFailed, match="can't be encrypted"):
        await back_up(host, NEW, ENCRYPTED)
    assert host.contents() == before
    await set_retention(host, PLAIN, ME, Retention(2, 0, 0, 0))
    assert await read_back(host) == [set(OLD)]
    await back_up(host, NEW)
    assert list(host.contents(f"{FOLDER}/blocks")) == [f"{FOLDER}/blocks/00/notes.txt"]
    assert await read_back(host) == [set(NEW), set(OLD)]
    async with open_repository(host, PLAIN) as repository:
        old = repository.root.generations[1]
        assert await reader_of(repository, old).settings() == SETTINGS
        assert old.history == {"sequence": 7}
        host.files.make_directory("/copy")
        await format1.extract_metadata(repository, old, host.files, "/copy")
    assert host.contents("/copy") == {"/copy/manifest": b"onetwo"}
    await back_up(host, NEW)
    assert not host.files.exists(f"{FOLDER}/metadata") and await read_back(host) == [set(NEW)] * 2


@simulated
async def test_damaged_pieces_are_named_and_repaired_from_the_node():
    host = old_folder()
    await set_retention(host, PLAIN, ME, Retention())
    paths = [format1.block_path(name_of(each)) for each in OLD[2:]]
    host.files.remove(f"{FOLDER}/{paths[0]}")
    host.files.rot(f"{FOLDER}/{paths[1]}", 100)
    named = (await verified(host)).damage.named
    assert set(named) == {f"{paths[0]} is missing", f"{paths[1]} is damaged"}
    await back_up(host, OLD)
    assert await read_back(host) == [set(OLD)] * 2 and not host.files.exists(f"{FOLDER}/blocks")
    host.files.remove(f"{FOLDER}/metadata/{name_of(b'one').hex()}")
    assert (await verified(host)).older_damage.metadata == 1


@simulated
async def test_an_index_that_names_a_file_outside_the_store_is_damaged():
    with pytest.raises(BackupFailed, match="both copies"):
        await read_back(old_folder(file_name="../../etc/passwd"))


@simulated
async def test_converting_needs_room_for_only_a_few_packs():
    data = blocks(*range(40))
    host = old_folder(data)
    host.files.capacity = host.files.used_bytes() * 5 // 4
    await convert(host)
    assert await read_back(host) == [set(data)] and not host.files.exists(f"{FOLDER}/blocks")


@pytest.mark.tier("slow")
def test_a_power_cut_at_any_write_of_the_conversion_loses_nothing():
    host = SimHost(SimFiles(old_folder().files.disk.copy()))
    run(convert(host))

    async def check(cut):
        assert (await verified(cut)).damage.count == 0 and await read_back(cut) == [set(OLD)]
        await convert(cut)
        assert await read_back(cut) == [set(OLD)] and not cut.contents(f"{FOLDER}/blocks")

    seen = set()
    for crash in host.files.crashes(1, 1):
        cut = SimHost(crash.files, seed=2)
        if (state := frozenset(cut.contents().items())) not in seen:
            seen.add(state)
            run(check(cut))
    assert len(seen) > 10
