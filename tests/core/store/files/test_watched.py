"""Which writes count as the loss or the return of a file."""

import asyncio
from dataclasses import replace
from unittest.mock import Mock

import pytest

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.changes.watching import UNWATCHED
from garage_lite.core.model.former_names import FormerPath
from garage_lite.core.model.ordering import Search
from garage_lite.core.store.copy import CopyRequest, CopySource
from garage_lite.core.store.files.watched import Watched, is_rename_part_of_loss
from garage_lite.core.store.objects.delete import DeleteKey
from garage_lite.core.store.objects.requests import PutRequest, WriteCondition
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.core.store.versions.rename_plan import Options
from tests.core.store.files.home import EVERYTHING, SSE_C, deny
from tests.core.store.files.home import home as home
from tests.support.objects import Bytes, open_upload

MINUTE_MS = 60_000


class Reports:
    """Records what the alerts are told."""

    def __init__(self, changes):
        self.lost = []
        self.last = None
        changes.count = self._count
        changes.note_restored = self.restored = Mock()
        changes.note_stored = self.stored = Mock()

    def _count(self, burst, names):
        verb = {(1, 0): "deleted", (0, 1): "replaced"}[burst.deleted, burst.replaced]
        self.lost.append(" ".join([verb, *sorted(map(bytes.decode, names))]))
        self.last = burst


@pytest.fixture
def reports(home):
    return Reports(home.storage.mass_changes)


@pytest.fixture
async def device(home):
    """An access key. Before it acts, the files "a" and "b" have the contents "A" and "B"."""
    await home.store(b"a", b"A")
    await home.store(b"b", b"B")
    return await home.key(EVERYTHING)


async def play(home, files, script):
    for step in script.encode().split(b";"):
        match step.split():
            case [b"put", key, *content]:
                await files.write(key, Bytes(b"".join(content)), ())
            case [b"upload-parts", key, content]:
                request = await open_upload(home, home.bucket, key, content)
                await Watched.of(files).complete(request)
            case [b"delete", *keys]:
                await files.delete(keys)
            case [b"copy", key, new_key]:
                await files.copy(key, files, new_key, replace=True)
            case [b"copy-away", key]:
                await files.copy(key, files.in_bucket(home.other), key, replace=True)
            case [b"rename", key, new_key]:
                await files.move(key, files, new_key, replace=True, deleted=True)
            case [b"make-old-version", key, new_key]:
                await files.rename(key, new_key, replace=True, options=Options(is_old=True))
            case _:
                raise ValueError(step)


SCRIPTS = {
    "put new X": [],
    "put a A": [],
    "put a X": ["replaced a"],
    "upload-parts a X": ["replaced a"],
    "copy a b": ["replaced b"],
    "rename a b": ["replaced b"],
    "rename a new": [],
    "put new A; rename new a": [],
    "make-old-version a b": ["replaced a"],
    "put empty; make-old-version a empty": ["replaced a"],
    "delete a; rename a b": ["deleted a"],
    "delete a missing": ["deleted a"],
    "put empty; delete empty": [],
    "put .DS_Store X; delete .DS_Store": [],
    "put new X; delete new": ["deleted new"],
    "put new A; delete a": [],
    "copy a new; delete a": [],
    "copy-away a; delete a": [],
    "copy a new; delete a new": ["deleted a", "deleted new"],
    "copy a new; put new X; delete a": ["replaced new", "deleted a"],
    "copy a .DS_Store; delete a": ["deleted a"],
    "rename a a.locked; put a.locked X": ["replaced a a.locked"],
    "rename a c; rename c d; rename d e; delete e": ["deleted d e"],
    "rename a folder/a; delete folder/a": ["deleted folder/a"],
}


@pytest.mark.parametrize("script", SCRIPTS)
async def test_what_counts_as_lost(home, device, reports, script):
    await play(home, device, script)
    assert reports.lost == SCRIPTS[script]
    reports.restored.assert_not_called()


async def test_an_exempt_key_loses_nothing(home, device, reports):
    documents = home.bucket.documents.set(UNWATCHED, [device.rights.principal.id], 1)
    await home.keep_bucket(replace(home.bucket, documents=documents))
    await play(home, device, "put a X; make-old-version a b; delete b")
    assert reports.lost == []


async def test_a_deletion_in_the_console_counts_only_for_other_owners(home, device, reports):
    current = await home.admin.existing([b"a"])
    await Watched.of(home.admin).delete_many(home.bucket, [DeleteKey(b"a")], current)
    assert reports.lost == []
    member = await home.member(EVERYTHING)
    await play(home, member, "put b X")
    assert not reports.last.is_confirmed
    await play(home, member, "delete b")
    assert reports.last.is_confirmed
    await play(home, device, "put c X; delete c")
    assert not reports.last.is_confirmed


async def test_another_author_finishes_a_move_only_within_the_bucket(home, device, reports):
    await play(home, device, "copy a new; copy-away b")
    await play(home, await home.key(EVERYTHING), "delete a b")
    assert reports.lost == ["deleted b"]


@pytest.mark.parametrize(("content", "lost"), [(b"A", []), (b"longer", ["deleted a"])])
async def test_a_copy_in_parts_is_recognized_by_its_size(home, device, reports, content, lost):
    Watched.of(device).copied(home.bucket.id, (await device.stat(b"a")).version, b"new")
    await home.store(b"new", content)
    await device.delete([b"a"])
    assert reports.lost == lost


async def test_a_refused_deletion_is_no_loss(device, reports):
    await device.delete([b"a"], WriteCondition(if_match='"other"'))
    assert reports.lost == []


async def test_removing_a_version_counts_if_it_is_the_current_one(home, device, reports):
    old = await device.write(b"a", Bytes(b"A"), ())
    current = await device.write(b"a", Bytes(b"A"), ())
    for version, lost in [(old, []), (current, ["deleted a"])]:
        await Watched.of(device).delete_many(home.bucket, [DeleteKey(b"a", version.version_id)])
        assert reports.lost == lost
    assert not reports.last.has_versions


@pytest.mark.parametrize("versioning", [Versioning.ENABLED, Versioning.SUSPENDED])
@pytest.mark.parametrize("script", ["put a X", "delete a"])
async def test_a_loss_says_whether_the_version_stays(home, device, reports, versioning, script):
    await home.configure(versioning=versioning.value)
    await play(home, device, script)
    assert reports.last.has_versions == (versioning is Versioning.ENABLED)


@pytest.mark.parametrize("versioning", [Versioning.ENABLED, Versioning.SUSPENDED])
async def test_a_write_may_overtake_the_read_of_the_old_version(home, device, reports, versioning):
    async def late(read):
        await is_written.wait()
        is_written.clear()
        return await read()

    async def put_first(request):
        version = await put(request)
        is_written.set()
        return version

    await home.store(b"new and longer")
    await home.store_deleted(b"deleted")
    await home.configure(versioning=versioning.value)
    await home.store(b"c")
    is_written = asyncio.Event()
    put = home.objects.put
    home.objects.put = put_first
    home.tables.active.read_ahead = lambda read: asyncio.create_task(late(read))
    await play(home, device, "put c X; put new X; put deleted X")
    assert reports.lost == ["replaced c"]


async def test_the_read_of_the_old_version_may_come_in_time(home, device, reports):
    home.tables.active.read_ahead = Mock(side_effect=lambda read: asyncio.create_task(read()))
    home.listing.versions = lambda *_, **__: pytest.fail("a second read")
    await play(home, device, "put a X; put new X")
    assert reports.lost == ["replaced a"]
    assert reports.last.has_all_contents
    assert home.tables.active.read_ahead.call_count == 2


async def test_a_repeated_completion_whose_file_is_gone_is_no_loss(home, device, reports):
    await home.configure(versioning=Versioning.SUSPENDED.value)
    request = await open_upload(home, home.bucket, b"new", b"X")
    await Watched.of(device).complete(request)
    await home.store(b"new", b"later")
    await Watched.of(device).complete(request)
    assert reports.lost == []


async def test_a_repair_is_no_loss(home, device, reports):
    home.storage.mass_changes.is_repair = lambda *_: True
    await play(home, device, "put a X")
    assert reports.lost == []


async def test_a_copy_onto_itself_is_no_loss_and_may_bring_back_a_version(home, device, reports):
    old = (await device.stat(b"a")).version
    await home.store(b"a", b"X")
    for version_id, returned in [(None, 0), (old.version_id, 1)]:
        source = CopySource(home.bucket.id, b"a", version_id, authorize=None)
        await Watched.of(device).copy_object(CopyRequest(source, home.bucket, b"a", headers=()))
        assert reports.stored.call_count == returned
    assert reports.lost == []


OWN_KEY = SSE_C["customer_key"]
OTHER_KEY = CustomerKey.checked(b"1" * 32, "GoDL8oWeAZVZNl1r5Hh5Tg==")


@pytest.mark.parametrize(
    ("old_key", "new_key", "is_lost"),
    [
        pytest.param(None, OTHER_KEY, True, id="encrypted"),
        pytest.param(OWN_KEY, OTHER_KEY, True, id="another key"),
        pytest.param(OWN_KEY, OWN_KEY, False, id="the same key"),
        pytest.param(OWN_KEY, None, False, id="decrypted"),
    ],
)
@pytest.mark.parametrize("way", ["onto itself", "copy and delete", "in parts and delete"])
async def test_a_copy_that_needs_a_new_customer_key_loses_the_file(
    home, device, reports, way, old_key, new_key, is_lost
):
    original = await home.store(b"a", customer_key=old_key)
    if way == "in parts and delete":
        Watched.of(device).copied(home.bucket.id, original, b"new")
        await home.store(b"new", customer_key=new_key)
    else:
        source = CopySource(home.bucket.id, b"a", customer_key=old_key, authorize=None)
        name = b"a" if way == "onto itself" else b"new"
        request = CopyRequest(source, home.bucket, name, customer_key=new_key)
        await Watched.of(device).copy_object(request)
    if way != "onto itself":
        await device.delete([b"a"])
    assert bool(reports.lost) == is_lost


async def test_the_same_content_is_lost_under_a_customer_key_only(home, device, reports):
    source = CopySource(home.bucket.id, b"a", authorize=None)
    await Watched.of(device).copy_object(CopyRequest(source, home.bucket, b"new", sse_s3=True))
    await device.delete([b"a"])
    await Watched.of(device).put(PutRequest(home.bucket, b"b", Bytes(b"B"), customer_key=OTHER_KEY))
    assert reports.lost == ["replaced b"]


async def test_each_way_out_of_the_bin_is_reported(home, device, reports):
    version = (await device.stat(b"a")).version
    (marker,) = await device.delete([b"a"])
    await Watched.of(device).delete_many(home.bucket, [DeleteKey(b"a", marker.version_id)])
    (marker,) = await device.delete([b"a"])
    await device.remove_version(b"a", marker.version_id, None)
    await device.delete([b"a"])
    await device.restore_deleted(b"a", version.version_id)
    await device.remove_version(b"a", version.version_id, None)
    assert reports.restored.call_count == 3


async def test_a_job_reports_only_the_files_that_it_has_restored(home, device, reports):
    await device.delete([b"a", b"b"])
    member = await home.member(EVERYTHING, deny("PutObject", "home/b"))
    deleted, _ = await member.deleted(b"", FIRST, Search(""))
    await member.restore_found(deleted)
    reports.restored.assert_called_once_with(home.bucket.id.hex(), b"a")


@pytest.mark.parametrize(
    ("old_path", "renamed_by", "age_ms", "expected"),
    [
        (b"old.jpg", "laptop", 0, True),
        (b"old.jpg", None, 0, True),
        (b"old.jpg", "phone", 0, False),
        (None, "laptop", 0, False),
        (b"folder/new.jpg", "laptop", 0, False),
        (b"old.jpg", "laptop", -1, False),
        (b"old.jpg", "laptop", 5 * MINUTE_MS - 1, True),
        (b"old.jpg", "laptop", 5 * MINUTE_MS, False),
        (b"new.png", "laptop", 60 * MINUTE_MS - 1, True),
        (b"new.png", "laptop", 60 * MINUTE_MS, False),
    ],
)
def test_which_rename_is_part_of_a_loss(old_path, renamed_by, age_ms, expected):
    previous = FormerPath(old_path, since_ms=0, until_ms=1000, renamed_by=renamed_by)
    assert is_rename_part_of_loss(previous, b"new.jpg", "laptop", 1000 + age_ms) == expected
