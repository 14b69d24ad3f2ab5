"""Exports from a source in memory to a real directory: names, later runs and failures."""

import errno
import itertools
import os

import pytest

from garage_lite.core.model.objects import ObjectMeta, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import VersionTimestamp, object_prefix, object_row
from garage_lite.services.export import source as source_module
from garage_lite.services.export import tree
from garage_lite.services.export.exporter import Exporter
from garage_lite.services.export.folder import open_folder
from garage_lite.services.export.manifest import bucket_record
from garage_lite.services.export.source import BucketFacts, Content, ExportFailed, Unreadable
from tests.services.export.folders import STATE, contents, files, records

BUCKET = bytes(32)
MTIME_MS = 1_700_000_000_123


class MemorySource:
    def __init__(self, objects, clock=1):
        self.bucket = BucketFacts(BUCKET, None, None)
        self.objects, self.table, self.reads, self.broken = {}, {}, [], set()
        for key, content in objects.items():
            self.put(key, content, clock)

    def put(self, key, content, clock, headers=()):
        timestamp = VersionTimestamp(clock, 0, bytes(16))
        version = ObjectVersion(
            timestamp,
            VersionKind.INLINE,
            MTIME_MS,
            len(content),
            null=False,
            meta=ObjectMeta(headers),
        )
        row = object_row(object_prefix(BUCKET, key.encode()), timestamp)
        self.table[row] = version.encode()
        self.objects[key.encode(), timestamp] = content
        return row

    async def rows(self):
        yield sorted(self.table.items())

    async def read(self, entry, newest, key):
        self.reads.append(entry.key.decode())
        content = self.objects.get((entry.key, entry.version.timestamp))

        async def chunks():
            yield content[:1]
            if entry.key.decode() in self.broken:
                raise Unreadable("a block is missing")
            yield content[1:]

        return None if content is None else Content(entry.version, chunks())

    def may_be_outdated(self, entry):
        return False


async def export(source, path, **options):
    with open_folder(str(path), source.bucket.id) as folder:
        exporter = Exporter(source, folder, lambda record: None, **options)
        await exporter.run(bucket_record(source.bucket, "disks", False, 0))
    return exporter.totals


def named(*keys):
    return {key: f"content of {key}".encode() for key in keys}


async def test_awkward_keys_are_all_written_inside_the_folder(tmp_path):
    own = named("a.txt", "a/b", "100% é/x y", "line\u2028break", "e/f")
    renamed = named("../x", "/abs", "a", "a//b", ".", "..", "d/", "nul\0", "x" * 300, "/" * 1024)
    renamed |= named(f"{STATE}/manifest.jsonl")
    markers = {"e/": b"", "empty/": b""}
    out = tmp_path / "out"
    totals = await export(MemorySource(own | renamed | markers), out)
    assert contents(out) == own | renamed | markers
    assert os.listdir(tmp_path) == ["out"] and (out / "empty").is_dir()
    assert own.items() <= files(out).items() and len(files(out)) == len(own | renamed)
    assert totals.complete and totals.renamed == len(renamed)
    assert (out / "a/b").stat().st_mtime_ns == MTIME_MS * 1_000_000


async def test_the_directory_is_renamed_if_the_lookahead_ends_first(tmp_path, monkeypatch):
    monkeypatch.setattr(source_module, "LOOKAHEAD_MAX", 2)
    objects = named("a", "a.1", "a.2", "a.3", "a/b", "a/c")
    totals = await export(MemorySource(objects), tmp_path)
    assert contents(tmp_path) == objects and totals.renamed == 2


async def test_a_file_system_that_ignores_case_and_refuses_names(tmp_path, monkeypatch):
    def as_stored(name):
        if isinstance(name, bytes) and b":" in name:
            raise OSError(errno.EINVAL, "Invalid argument")
        return name.lower().rstrip(b".") if isinstance(name, bytes) else name

    def patched(real):
        return lambda *arguments, **options: real(*map(as_stored, arguments), **options)

    for name in ("open", "stat", "mkdir", "rename", "unlink"):
        monkeypatch.setattr(tree.os, name, patched(getattr(os, name)))
    objects = named("A.txt", "B", "a.txt", "b/c", "c:d", "e:f/g", "h", "h.")
    for _ in range(2):
        totals = await export(MemorySource(objects), tmp_path)
        assert sorted(files(tmp_path).values()) == sorted(objects.values())
        assert totals.renamed == 5
    assert totals.unchanged == len(objects)


async def test_a_failed_object_leaves_no_file_and_the_next_run_reads_only_it(tmp_path):
    source = MemorySource(named("a", "b", "c"))
    source.broken = {"b"}
    assert not (await export(source, tmp_path)).complete
    assert files(tmp_path) == named("a", "c")
    assert [r["reason"] for r in records(tmp_path) if r["status"] == "failed"] == [
        "a block is missing"
    ]
    source.broken, source.reads = set(), []
    assert (await export(source, tmp_path)).complete
    assert files(tmp_path) == named("a", "b", "c") and source.reads == ["b"]


async def test_a_later_run_replaces_only_its_own_older_files(tmp_path):
    await export(MemorySource(named("deleted", "edited", "newer", "older"), clock=5), tmp_path)
    (tmp_path / "edited").write_bytes(b"mine")
    source = MemorySource({"edited": b"new", "newer": b"CONTENT OF NEWER"}, clock=6)
    source.put("older", b"outdated", clock=4)
    for _ in range(2):
        totals = await export(source, tmp_path)
        expected = named("deleted", "older") | {"edited": b"mine", "newer": b"CONTENT OF NEWER"}
        assert expected.items() <= files(tmp_path).items() and len(files(tmp_path)) == 6
        assert contents(tmp_path)["older"] == b"outdated" and totals.kept == 2


async def test_a_file_that_was_cut_short_is_not_unchanged_although_it_has_its_date(tmp_path):
    source = MemorySource(named("cut", "gone", "whole"))
    await export(source, tmp_path)
    date_ns = (tmp_path / "cut").stat().st_mtime_ns
    os.truncate(tmp_path / "cut", 1)
    os.utime(tmp_path / "cut", ns=(date_ns, date_ns))
    (tmp_path / "gone").unlink()
    totals = await export(source, tmp_path)
    assert totals.unchanged == 1 and contents(tmp_path) == named("cut", "gone", "whole")


async def test_symbolic_links_are_not_followed(tmp_path):
    out, outside = tmp_path / "out", tmp_path / "outside"
    outside.mkdir()
    await export(MemorySource({}), out)
    (out / "d").symlink_to(outside)
    (out / "f").symlink_to(outside / "f")
    await export(MemorySource(named("d/x", "f")), out)
    assert contents(out) == named("d/x", "f") and not os.listdir(outside)


async def test_older_versions_are_counted_or_exported(tmp_path):
    source = MemorySource({"k.txt": b"old"})
    source.put("k.txt", b"new", clock=2)
    assert (await export(source, tmp_path)).omitted == 1
    assert files(tmp_path) == {"k.txt": b"new"}
    await export(source, tmp_path, all_versions=True)
    older = records(tmp_path)[1]["path"]
    assert older.startswith("k.20231114T221320Z~")
    assert files(tmp_path) == {"k.txt": b"new", older: b"old"}


async def test_an_invalid_row_makes_the_older_version_uncertain(tmp_path):
    source = MemorySource({"k": b"old"})
    source.table[source.put("k", b"new", clock=2)] = b"\x91\x63"
    assert not (await export(source, tmp_path)).complete
    assert records(tmp_path)[0]["uncertain"] and records(tmp_path, "damage")[0]["key"] == "k"


async def test_an_object_deleted_after_the_listing_is_recorded(tmp_path):
    source = MemorySource(named("a"))
    source.objects.clear()
    assert (await export(source, tmp_path)).complete
    assert [record["status"] for record in records(tmp_path)] == ["deleted"]


async def test_a_folder_that_is_in_use_is_refused(tmp_path):
    (tmp_path / "mine").write_bytes(b"x")
    with pytest.raises(ExportFailed, match="is not empty"):
        await export(MemorySource({}), tmp_path)
    assert os.listdir(tmp_path) == ["mine"]
    out = tmp_path / "out"
    with open_folder(str(out), b"\1" * 32), pytest.raises(ExportFailed, match="another export"):
        await export(MemorySource({}), out)
    with pytest.raises(ExportFailed, match="another bucket"):
        await export(MemorySource({}), out)


@pytest.mark.tier("medium")
async def test_a_run_that_stops_at_any_step_is_completed_by_the_next(tmp_path, monkeypatch):
    """From the chosen call on, every change fails, so the run cannot clean up either."""
    before = named("a", "d/b", "z")
    after = {"a": b"CONTENT OF A", "c/new": b"new", "d/b": b"changed"}
    left = float("inf")

    def failing(real):
        def call(*arguments, **options):
            nonlocal left
            left -= 1
            if left < 0:
                raise OSError(errno.ENOSPC, "No space left on device")
            return real(*arguments, **options)

        return call

    for name in ("rename", "mkdir", "unlink", "rmdir"):
        monkeypatch.setattr(os, name, failing(getattr(os, name)))
    for name in ("fsync", "fdatasync"):
        monkeypatch.setattr(os, name, failing(lambda descriptor: None))
    for step in itertools.count():
        out = tmp_path / str(step)
        await export(MemorySource(before), out)
        left = step
        try:
            await export(MemorySource(after, clock=2), out)
        except OSError:
            left = float("inf")
        else:
            break
        assert set(before) <= set(files(out))
        assert files(out).items() <= before.items() | after.items()
        if (out / STATE / "journal.jsonl").exists():
            with (out / STATE / "journal.jsonl").open("ab") as journal:
                journal.write(b'{"type": "obj')
        totals = await export(MemorySource(after, clock=2), out)
        assert files(out) == before | after and totals.kept == 1, step
    left = float("inf")
    assert step > 15


@pytest.mark.parametrize(
    ("text", "expected_ms"),
    [
        ("1600000000.123456789", 1_600_000_000_123),
        ("1600000000.5", 1_600_000_000_500),
        ("1600000000", 1_600_000_000_000),
        *((text, MTIME_MS) for text in ("0", "-5", "nan", "9999999999", "1600000000000", "")),
    ],
)
async def test_a_file_gets_its_own_date_and_is_recognized_later(tmp_path, text, expected_ms):
    source = MemorySource({})
    source.put("a", b"photo", 1, (("x-amz-meta-mtime", text),))
    assert [(await export(source, tmp_path)).unchanged for _ in range(2)] == [0, 1]
    assert (tmp_path / "a").stat().st_mtime_ns == expected_ms * 1_000_000


async def test_a_file_that_the_release_exported_with_the_upload_date_is_recognized(tmp_path):
    source = MemorySource({"a": b"photo"})
    await export(source, tmp_path)
    manifest = tmp_path / STATE / "manifest.jsonl"
    manifest.write_text(manifest.read_text().replace("fileModifiedMs", "unknown"))
    source.put("a", b"photo", 1, (("x-amz-meta-mtime", "1600000000"),))
    assert [(await export(source, tmp_path)).unchanged for _ in range(2)] == [1, 1]
    assert files(tmp_path) == {"a": b"photo"}


@pytest.mark.parametrize("number", [errno.EPERM, errno.EOPNOTSUPP, None])
async def test_a_disk_that_refuses_or_ignores_dates(tmp_path, monkeypatch, number):
    def utime(*_, **__):
        if number is not None:
            raise OSError(number, os.strerror(number))

    source = MemorySource(named("same", "overwritten", "edited"))
    with monkeypatch.context() as patch:
        patch.setattr(os, "utime", utime)
        with open_folder(str(tmp_path), BUCKET) as folder:
            exporter = Exporter(source, folder, lambda record: None)
            await exporter.run(bucket_record(source.bucket, "disks", False, 0))
        assert folder.lacks_dates and exporter.totals.complete
        assert (await export(source, tmp_path)).unchanged == 3
    assert {record["modifiedMs"] for record in records(tmp_path)} == {MTIME_MS}
    source.put("overwritten", b"new", 2)
    (tmp_path / "edited").write_bytes(b"CONTENT OF EDITED")
    os.utime(tmp_path / "edited", (1e9, 1e9))
    assert (await export(source, tmp_path)).unchanged == 1
    assert contents(tmp_path) == named("same", "edited") | {"overwritten": b"new"}
    assert len(files(tmp_path)) == 4 and files(tmp_path)["edited"] == b"CONTENT OF EDITED"
