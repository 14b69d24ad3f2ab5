"""Browsing a generation, and restoring its objects into the running node."""

import re

import pytest

from garage_lite.cli.remote.bucket_restore import check_outcome
from garage_lite.cli.shell.context import CommandFailed
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.workers.bucket_jobs import BucketJobs, JobServices
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.services.backup.files import browsing
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.files.restore import FileRestoreJob
from garage_lite.services.backup.opening.connect import open_repository
from garage_lite.services.backup.repository import tables
from tests.services.backup.machine import BUCKET, examples
from tests.services.backup.packs import damage
from tests.services.backup.round_trip import simulated
from tests.services.backup.varied_data import FILES, doctor, objects_in, read, write_varied
from tests.services.backup.world import FOLDER, LOCATION, SimHost, content
from tests.support.objects import put
from tests.support.waiting import until, until_async

READABLE = {key: data for key, data in FILES.items() if key != "sse-c"}


async def restore_files(running, target, prefix="", *, is_one_key=False, overwrite=False):
    node, host = running.node, running.host
    services = JobServices(
        node.catalog,
        node.listing,
        node.objects,
        node.copies,
        node.uploads,
        host.clock,
        host.entropy,
    )
    jobs = BucketJobs(services, node.workers.runner, JobFiles(host.files, "/node/meta/bucket-jobs"))
    request = FileRequest(FOLDER, None, "files", prefix, is_one_key, overwrite)
    bucket = await node.catalog.find(target)
    job = FileRestoreJob(services, bucket.id, request, lambda: open_repository(host, LOCATION))
    report = jobs.start(job)
    await until_async(lambda: report.state is not JobState.RUNNING, 60)
    return report


@simulated
async def test_a_bucket_comes_back_with_its_etags_tags_and_encryption():
    host = SimHost()
    async with host.running() as running:
        node = running.node
        await write_varied(node)
        await running.back_up()
        await node.buckets.create(global_alias="copy")
        report = await restore_files(running, "copy")
        assert report.state is JobState.FINISHED, report.error
        assert [key for key, reason in report.failures if "SSE-C" in reason] == ["sse-c"]
        assert await objects_in(node, "copy") == READABLE
        buckets = [await node.catalog.find(name) for name in ("files", "copy")]
        for key in READABLE:
            old, new = [await node.objects.head(each.id, key.encode()) for each in buckets]
            assert (new.etag_text, new.attributes.get("tags"), new.meta.encryption is None) == (
                old.etag_text,
                old.attributes.get("tags"),
                old.meta.encryption is None,
            )
        again = await restore_files(running, "copy")
        assert (again.unchanged, again.tallies["restored"].count) == (len(READABLE), 0)
    assert doctor(host).reported == []


@simulated
async def test_only_the_chosen_objects_change_and_newer_ones_only_on_request():
    async with SimHost().running() as running:
        node = running.node
        await write_varied(node)
        await running.back_up()
        files = await node.catalog.find("files")
        for key in (b"medium", b"medium again", b"parts"):
            await node.objects.delete(files, key)
        await put(node, "files", "blocks", b"newer")
        for key in ("medium", "parts"):
            assert (await restore_files(running, "files", key, is_one_key=True)).examined == 1
        assert (await restore_files(running, "files", "bl")).tallies["kept"].examples == ["blocks"]
        left = {key: data for key, data in FILES.items() if key != "medium again"}
        assert await objects_in(node, "files") == {**left, "blocks": b"newer"}
        await restore_files(running, "files", overwrite=True)
        assert await objects_in(node, "files") == FILES
        missing = await restore_files(running, "files", "med", is_one_key=True)
        assert missing.error == "This generation has no object with the key med."


@simulated
async def test_damage_fails_its_objects_and_a_full_disk_ends_the_job():
    host = SimHost()
    async with host.running() as running:
        node = running.node
        await node.buckets.create(global_alias="files")
        for number in range(3):
            await put(node, "files", str(number), content(number))
        await running.back_up()
        damage(host, content(1))
        await put(node, "files", "1", b"newer")
        report = await restore_files(running, "files", overwrite=True)
        assert [(key, "is damaged" in why) for key, why in report.failures] == [("1", True)]
        assert await read(node, "files", "1") == b"newer"
        await node.buckets.create(global_alias="copy")
        host.files.capacity = host.files.used_bytes()
        full = await restore_files(running, "copy")
        assert full.state is JobState.FAILED and "full" in full.error


@pytest.mark.parametrize("page_entries", [1, 500])
@simulated
async def test_a_listing_shows_what_the_node_listed(page_entries, monkeypatch):
    monkeypatch.setattr(browsing, "PAGE_ENTRIES", page_entries)
    monkeypatch.setattr(tables, "CHUNK_BYTES", 400)
    host = SimHost()
    async with host.running() as running:
        node, bucket = running.node, await running.bucket()
        await node.buckets.set_versioning(bucket.id, Versioning.ENABLED)
        for key in ("a", "a", "a.txt", "a/", "a/1", "a/b/2", "a/b/3", "a0", "gone/x", "n\0/x", "z"):
            await put(node, "photos", key, key.encode())
        for key in ("gone/x", "a/b/2"):
            await running.delete(key)
        await node.buckets.create(global_alias="other")
        await put(node, "other", "k", b"")
        await running.back_up()
    async with open_repository(host, LOCATION) as repository:
        (generation,) = repository.root.generations

        async def listed(prefix):
            names, start = [], b""
            while start is not None:
                page = await browsing.list_folder(repository, generation, "photos", prefix, start)
                names += [*page.folders, *(key for key, _ in page.objects)]
                start = page.next
            return sorted(names)

        names = await browsing.list_buckets(repository, generation)
        assert sorted(names.values()) == [["other"], ["photos"]]
        assert await listed(b"") == [b"a", b"a.txt", b"a/", b"a0", b"n\0/", b"z"]
        assert await listed(b"a/") == [b"a/", b"a/1", b"a/b/"]
        assert await listed(b"gone/") == []


def test_the_command_fails_with_a_message_if_an_object_is_not_restored():
    with pytest.raises(CommandFailed, match="1 object could not be restored"):
        check_outcome({"state": "finished", "failed": 1}, "object", "restored")


@pytest.mark.tier("slow")
def test_the_manual_brings_back_a_folder_of_a_deleted_bucket(machine):
    folder, data = str(machine.usb / "backup"), content(1, 100)
    machine.call("PUT", "2026/cat.jpeg", data)
    machine.call("PUT", "2025/dog.jpeg", b"dog")
    machine.asked("SetBackupSchedule", {"folder": folder, "intervalSeconds": 3600})
    until(lambda: (now := machine.asked("GetBackupStatus"))["lastGood"] and not now["isRunning"])
    for key in ("2026/cat.jpeg", "2025/dog.jpeg", ""):
        machine.call("DELETE", key)
    browse, restore = examples("backup.md", "Restore files")
    assert re.search(r"photos +[0-9a-f]{16}\n.*2026/cat.jpeg", machine.follow(browse), re.S)
    with pytest.raises(AssertionError, match="no bucket fotos was found in this backup"):
        machine.cli("backup", "restore-files", folder, "fotos")
    assert machine.asked("ListBuckets") == []
    assert re.search(r"Created the bucket photos.*Restored: +1 ", machine.follow(restore), re.S)
    machine.cli("bucket", "allow", BUCKET, "--read", "--key", "owner")
    assert machine.call("GET", "2026/cat.jpeg") == data
    assert b"dog" not in machine.call("GET")
