"""Which present files a restore from a backup replaces."""

import asyncio
from functools import partial

import pytest

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.workers.runtime.job import JobState
from garage_lite.services.backup.files.export_source import BackupExportSource
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.files.restore import FileRestoreJob
from garage_lite.services.backup.opening.connect import open_repository
from tests.core.store.versions.histories import Histories
from tests.services.backup.file_jobs import jobs_of
from tests.services.backup.round_trip import simulated
from tests.services.backup.varied_data import objects_in
from tests.services.backup.world import FOLDER, LOCATION, SimHost
from tests.support.objects import put

pytestmark = pytest.mark.tier("medium")

PLAIN = FileRequest(FOLDER, None, "photos", prefix="", is_one_key=False, overwrite=False)
OVERWRITE = PLAIN._replace(overwrite=True)
NEW_FOLDER = PLAIN._replace(new_folder="new")
KEEP_REPLACED = PLAIN._replace(keeps_replaced=True)
GO_BACK = KEEP_REPLACED._replace(history=True)
OVERWRITE_BACK = OVERWRITE._replace(history=True)


class Story:
    """Plays steps on a node, and then runs the restore that one of them has confirmed.

    `a=1` writes a file, `-a` deletes it, and `a>b` renames it. `versions` turns versioning on,
    `backup` makes a backup, and `then` is the time to go back to. `confirm` or `preview` creates
    the job.
    """

    def __init__(self, running, request):
        self.running = running
        self.request = request

    async def restore(self, steps):
        """Return the files after the restore."""
        self.jobs = await jobs_of(self.running)
        for step in steps.split():
            await self.play(step)
            await asyncio.sleep(1)
        self.report = self.jobs.start(self.job)
        await self.job.job.wait()
        assert self.report.state is JobState.FINISHED, self.report.error
        files = await objects_in(self.running.node, "photos")
        return " ".join(f"{key}={data.decode()}" for key, data in files.items())

    async def play(self, step):
        node = self.running.node
        bucket = await self.running.bucket()
        if step == "backup":
            await self.running.back_up()
        elif step == "versions":
            await node.buckets.set_versioning(bucket.id, Versioning.ENABLED)
        elif step == "then":
            self.request = self.request._replace(to_ms=self.running.host.clock.now_ms())
        elif step in ("confirm", "preview"):
            opener = partial(open_repository, self.running.host, LOCATION)
            self.job = FileRestoreJob(
                self.jobs.services, bucket.id, self.request, opener, preview=step == "preview"
            )
        elif ">" in step:
            await Histories(node.storage, bucket).rename(*step.encode().split(b">"), replace=True)
        elif step.startswith("-"):
            await node.objects.delete(bucket, step[1:].encode())
        else:
            key, text = step.split("=")
            await put(node, bucket, key, text.encode())


@pytest.mark.parametrize(
    ("asked", "steps", "expected"),
    [
        # A different file is replaced only on request.
        (PLAIN, "versions a=1 b=2 backup a=x -b confirm", "a=x b=2"),
        (OVERWRITE, "a=1 backup a=x confirm", "a=1"),
        (OVERWRITE, "a=1 backup a=x preview", "a=x"),
        (NEW_FOLDER, "a=1 b=2 backup a=x confirm", "a=x b=2 new/a=1"),
        (NEW_FOLDER, "a=1 backup a=x new/a=y confirm", "a=x new/a=y"),
        # A replaced file can be kept only as a version.
        (KEEP_REPLACED, "versions a=1 backup a=x confirm", "a=1"),
        (KEEP_REPLACED, "a=1 b=2 backup a=x -b confirm", "a=x b=2"),
        # What happens after the confirmation is not undone.
        (OVERWRITE, "versions a=1 b=2 backup confirm a=x -b", "a=x"),
        (GO_BACK, "versions a=1 then confirm -a backup", ""),
        # A file that was moved onto the name stays, unless the request only overwrites.
        (OVERWRITE_BACK, "versions a=1 b=2 backup then a>b backup confirm", "b=1 b (2)=2"),
        (OVERWRITE, "versions a=1 b=2 backup a>b confirm", "a=1 b=2"),
        # Going back to a time keeps what the bucket had then, even if no backup has seen it.
        (GO_BACK, "versions a=1 b=2 backup a=x then b=y confirm", "a=x b=2"),
        (OVERWRITE, "a=1 backup a=x then confirm", "a=1"),
    ],
)
@simulated
async def test_the_files_after_a_restore(asked, steps, expected):
    async with SimHost().running() as running:
        assert await Story(running, asked).restore(steps) == expected


@simulated
async def test_a_version_that_may_be_outdated_only_fills_a_free_name(monkeypatch):
    monkeypatch.setattr(BackupExportSource, "may_be_outdated", lambda *_: True)
    async with SimHost().running() as running:
        story = Story(running, OVERWRITE)
        assert await story.restore("a=1 b=2 backup a=x -b confirm") == "a=x b=2"
        assert "damage may hide" in dict(story.report.failures)["a"]


@pytest.mark.parametrize("change", ["a=x", "-a"])
@simulated
async def test_a_write_between_the_comparison_and_the_restore_stays(monkeypatch, change):
    read = BackupExportSource.read

    async def write_and_read(*arguments):
        await story.play("a=new")
        return await read(*arguments)

    monkeypatch.setattr(BackupExportSource, "read", write_and_read)
    async with SimHost().running() as running:
        story = Story(running, OVERWRITE)
        assert await story.restore(f"a=1 backup {change} confirm") == "a=new"
