"""Compares the answers of a single node's file index with those of a scan."""

import asyncio
import itertools
import random
from dataclasses import replace

import pytest

from garage_lite.core.crdt import Lww
from garage_lite.core.disk import file_index as building
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.ordering import SORTS, Order, Search
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.files import index_answers
from garage_lite.core.store.files.bin import BinView
from garage_lite.core.store.files.indexed import indexed_usage
from garage_lite.core.store.files.search import View
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.versions import scan
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.core.table import file_index
from tests.core.store.files.answers import all_entries, bin_rows, screen, size_of
from tests.core.store.files.support import files_of, index_of
from tests.core.store.world import World

pytestmark = pytest.mark.tier("medium")
FOLDERS = [b"", b"a/", b"a/b/", b"a//", b"a b/", "Été/".encode(), b"a\0/"]
NAMES = [b"", b"1", b"01", b"A", b"a", b"a\0", b"x 10.jpg", b"x 9.jpg", "été".encode(), b"n" * 300]
ORDERS = [Order(*each) for each in itertools.product(SORTS, (False, True))]
NEWEST = View(b"f/", file_index.NEWEST_FIRST, Search(""), limit=200)


@pytest.fixture
async def w(tmp_path):
    async with World(tmp_path) as world:
        await set_versioning(world, Versioning.ENABLED)
        world.index = index_of(world)
        world.indexes, world.indexed = (
            world.tables.replica.file_indexes,
            files_of(world, None, world.index),
        )
        yield world


@pytest.fixture
def _short_stretches(monkeypatch):
    for name, value in (("CHUNK_ROWS", 3), ("ROWS_MAX", 12), ("DELETED_ROWS_MAX", 5)):
        monkeypatch.setattr(index_answers, name, value)
    monkeypatch.setattr(index_answers, "ENTRIES_MAX", 2)
    monkeypatch.setattr(building, "STEP_KEYS", 2)
    monkeypatch.setattr(scan, "PAGE_VERSIONS", 3)


async def set_versioning(w, state):
    w.bucket = replace(w.bucket, versioning=Lww(w.clock.now_us(), state))
    await w.keep_bucket(w.bucket)


def index_rows(w):
    batches = w.metadata.scan(bytes([Table.FILE_INDEX]), bytes([Table.FILE_INDEX + 1]))
    return {key: value for batch in batches for key, value in zip(*batch, strict=True)}


def is_complete(w):
    return w.indexes.position(w.bucket.id, w.metadata) == file_index.COMPLETE


async def change_something(w, chance):
    key = chance.choice(FOLDERS) + chance.choice(NAMES) or b"top"
    w.clock.us += chance.choice((0, 0, 10**6, 10**9))
    versions = (await Listing(w.tables).versions(w.bucket.id)).entries
    if (kind := chance.random()) < 0.6 or not versions:
        await w.put(key, bytes(chance.randrange(4)))
    elif kind < 0.8:
        job_ms = chance.choice((None, 5))
        keys = {each.key for each in chance.choices(versions, k=2)}
        await w.objects.delete_many(w.bucket, [DeleteKey(each, job_ms=job_ms) for each in keys])
    elif kind < 0.95:
        await w.objects.delete(w.bucket, *chance.choice(versions)[:2])
    else:
        await set_versioning(w, chance.choice((Versioning.ENABLED, Versioning.SUSPENDED)))


async def compare(w):
    both = w.indexed, files_of(w)
    searches = [(Order(), words) for words in ("a", "ÉTÉ", "x jpg", "a/b", "b/")]
    for folder in FOLDERS[:3]:
        for order, words in [*((each, "") for each in ORDERS), *searches, (ORDERS[3], "1")]:
            one, other = [await all_entries(each, folder, order, Search(words)) for each in both]
            assert one == other, (folder, order, words)
        for words in ("", "b"):
            one, other = [await bin_rows(each, BinView(folder, Search(words))) for each in both]
            assert one == other, (folder, words)
        assert await size_of(both[0], folder) == await size_of(both[1], folder)
    total, marker, is_deleted = file_index.Usage(), scan.START, False
    while marker is not None:
        part, marker, is_deleted = await scan.measure(
            Listing(w.tables), w.bucket.id, marker, is_deleted
        )
        total = total.plus(part)
    listing = Listing(w.tables, w.index)
    assert await indexed_usage(listing, w.bucket.id, [b""], build=False) == (total, True)


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.usefixtures("_short_stretches")
async def test_an_index_that_was_built_among_writes_answers_like_a_scan(w, seed, caplog):
    caplog.set_level("INFO", building.__name__)
    chance = random.Random(seed)
    for _ in range(40):
        await change_something(w, chance)
    while not (
        await asyncio.gather(w.indexes.build_step(w.bucket.id), change_something(w, chance))
    )[0]:
        pass
    for _ in range(2):
        await compare(w)
        for _ in range(40):
            await change_something(w, chance)
    kept = index_rows(w)
    assert not caplog.records, "the index was discarded"
    await w.indexes.discard(w.bucket.id, "a test compares it")
    await compare(w)
    assert index_rows(w) == kept


async def put_files(w, count, name=b"f/%d"):
    for start in range(0, count, 100):
        await asyncio.gather(
            *(w.put(name % n, b"x") for n in range(start, min(start + 100, count)))
        )


async def test_a_bucket_that_nobody_opens_has_no_index(w):
    await put_files(w, 5)
    await w.indexed.search(View(b"", Order(), Search("1")), build=False)
    assert await indexed_usage(Listing(w.tables, w.index), w.bucket.id, [b""], build=False) is None
    assert not index_rows(w)


async def test_a_first_screen_reads_what_it_shows(w):
    await put_files(w, 1500)
    await w.objects.delete(w.bucket, b"f/7")
    entries, found, read = await screen(w.indexed, NEWEST)
    assert (len(entries), found) == (200, 1499) and read <= 1 + index_answers.CHUNK_ROWS
    assert (await screen(w.indexed, View(b"", Order(), Search(""))))[1:] == (1, 1)
    assert (await w.indexed.bin(BinView(b"", Search("")), b"", FIRST)).read == 1


@pytest.mark.parametrize("kind", [file_index.FOLDER, file_index.ENTRY, file_index.DELETED])
@pytest.mark.parametrize("damage", ["garbled", "wrong"])
async def test_a_damaged_index_is_not_believed_and_is_built_again(w, kind, damage):
    await put_files(w, 5)
    await w.objects.delete(w.bucket, b"f/3")
    await compare(w)
    sound = index_rows(w)
    key = next(key for key in sound if key.startswith(file_index.prefix_of(w.bucket.id, kind)))
    if damage == "garbled":
        await w.metadata.commit([(key, b"?")])
    else:  # a row for a name that does not exist
        await w.metadata.commit(
            [(key + (b"g/" if kind == file_index.FOLDER else b"0"), sound[key])]
        )
    await all_entries(w.indexed, b"f/", Order(), Search(""))
    await bin_rows(w.indexed, BinView(b"f/", Search("")))
    await compare(w)
    assert index_rows(w) == sound


@pytest.mark.parametrize("value", [b"?", None])
async def test_a_write_does_not_fail_for_a_damaged_index(w, value):
    await put_files(w, 2)
    await screen(w.indexed, NEWEST)
    await w.metadata.commit([(file_index.prefix_of(w.bucket.id, file_index.FOLDER) + b"f/", value)])
    await w.objects.delete(w.bucket, b"f/1")
    assert not is_complete(w)
    await compare(w)


async def test_a_record_that_its_index_rows_would_overfill_discards_the_index(w, monkeypatch):
    await put_files(w, 40)
    await screen(w.indexed, NEWEST)
    monkeypatch.setattr(building, "TRANSACTION_BYTES_MAX", 4096)
    await w.objects.delete_many(w.bucket, [DeleteKey(b"f/%d" % n) for n in range(30)])
    assert not is_complete(w)
    await compare(w)


async def test_an_index_of_another_epoch_is_replaced(w):
    await put_files(w, 3)
    await screen(w.indexed, NEWEST)
    w.tables.replica.file_indexes = w.indexes = building.FileIndexes(w.metadata, w.tables.latest())
    w.indexes.epoch, w.index._indexes = b"next", w.indexes
    await w.objects.delete(w.bucket, b"f/1")
    await w.put(b"f/new", b"")
    assert not is_complete(w)
    await compare(w)


@pytest.mark.usefixtures("_short_stretches")
async def test_a_search_starts_again_if_its_index_is_gone(w):
    await put_files(w, 30)
    view = View(b"", Order(), Search("1"))
    first = await w.indexed.search(view)
    await w.indexes.discard(w.bucket.id, "a test says so")
    second = await w.indexed.search(view, first.next, build=False)
    assert isinstance(first.next, bytes) and (second.has_restarted, second.found) == (True, 12)


@pytest.mark.parametrize("source", ["scan", "index"])
async def test_system_files_are_neither_listed_nor_counted(w, source, monkeypatch):
    monkeypatch.setattr(index_answers, "CHUNK_ROWS", 3)
    keys = b"a a._b b ._a THUMBS.DB ._d/a ._d/._a empty/ empty/.DS_Store only/._a only/._b".split()
    for key in keys:
        await w.put(key, b"")
    while not await w.indexes.build_step(w.bucket.id):
        pass
    files, shown = files_of(w) if source == "scan" else w.indexed, [b"._d/", *keys[:3], b"empty/"]
    for order in ORDERS:
        found = await files.search(View(b"", order, Search(""), hides_system=True))
        assert sorted(each.key for each in found.entries) == [*shown, b"only/"]
        assert (found.found, found.has_hidden) == (6, True)
    assert (await files.search(View(b"", Order(), Search("a"), hides_system=True))).found == 3
    assert (await files.search(View(b"", Order(), Search("")))).found == 8
    await w.objects.delete_many(w.bucket, [DeleteKey(key) for key in keys])
    found = await files.bin(BinView(b"", Search(""), hides_system=True), b"", FIRST)
    counts = {each.row.path: each.row.files for each in found.rows}
    assert (counts, found.found) == (dict.fromkeys(shown, 1) | {b"empty/": 0}, 5)
