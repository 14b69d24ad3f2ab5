"""What becomes of one version of a backup, in the cases that a whole restore rarely reaches."""

import asyncio
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest

from garage_lite.core.errors import QuotaExceeded
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, PRIVATE
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.store.files.readers import LINK_WARNING
from garage_lite.core.store.timeline import ORIGIN
from garage_lite.services.backup.files import writing
from garage_lite.services.backup.files.chosen import Chosen, ChosenSource, in_place
from garage_lite.services.backup.files.request import FileRequest
from garage_lite.services.backup.files.restore import FileRestoreJob
from garage_lite.services.backup.files.writing import Outcome, VersionWriter
from garage_lite.services.export.source import Content, Entry, Unreadable
from tests.services.backup.file_jobs import jobs_of
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import FOLDER, SimHost

pytestmark = pytest.mark.tier("medium")

SAVED = b"saved"
GO_BACK = {"history": True, "keeps_replaced": True}


class OneFile(ChosenSource):
    def __init__(self, bucket_id):
        self.bucket = SimpleNamespace(id=bucket_id)

    def may_be_outdated(self, entry):
        return False

    async def read(self, entry, newest, key):
        async def chunks():
            yield SAVED

        return Content(entry.version, chunks())


class Case:
    """A bucket with versions, and a backup of its file `a`."""

    def __init__(self, running, bucket, version):
        self.running = running
        self.bucket = bucket
        self.source = OneFile(bucket.id)
        self.entry = Entry(b"a", version, current=True)
        self.wanted = in_place(self.entry)
        self.made_ms = self.to_ms = self.now_ms

    @property
    def now_ms(self):
        return self.running.host.clock.now_ms()

    async def change(self, content):
        """Write the file, or delete it if `content` is None."""
        await asyncio.sleep(1)
        await (self.running.put(a=content) if content else self.running.delete("a"))
        await asyncio.sleep(1)

    async def confirm(self, preview=False, overwrite=False, **options):
        request = FileRequest(
            FOLDER, self.to_ms, "photos", "", is_one_key=False, overwrite=overwrite, **options
        )
        services = (await jobs_of(self.running)).services
        self.job = FileRestoreJob(services, self.bucket.id, request, None, preview)
        self.job.position.made_ms = self.to_ms
        self.writer = VersionWriter(
            self.job, request, self.source, self.job._rules(), lambda *_: None
        )

    async def restore(self, is_taken=False, was_damaged=False):
        chosen = Chosen(self.entry, self.wanted, self.made_ms)
        result = await self.writer.restore(chosen, is_taken=is_taken, was_damaged=was_damaged)
        return result.outcome

    async def files(self):
        return await self.running.objects()

    async def attribute(self, name):
        return (await self.running.node.objects.head(self.bucket.id, b"a")).attributes.get(name)


@asynccontextmanager
async def backed_up():
    async with SimHost().running() as running:
        bucket = await running.bucket()
        await running.node.buckets.set_versioning(bucket.id, Versioning.ENABLED)
        await running.put(a=SAVED)
        await asyncio.sleep(1)
        yield Case(running, bucket, await running.node.objects.head(bucket.id, b"a"))


def lose_blocks(monkeypatch):
    async def has_content(*_):
        return False

    monkeypatch.setattr(writing, "has_content", has_content)


@simulated
async def test_the_same_content_is_written_only_while_blocks_are_lacking(monkeypatch):
    async with backed_up() as case:
        await case.confirm()
        await case.change(SAVED)
        assert await case.restore(was_damaged=True) is Outcome.REPAIRED
        lose_blocks(monkeypatch)
        assert await case.restore(was_damaged=False) is Outcome.UNCHANGED
        assert await case.restore(was_damaged=True) is Outcome.RESTORED


@simulated
async def test_a_different_file_stays_even_if_it_is_damaged(monkeypatch):
    async with backed_up() as case:
        await case.change(b"newer")
        await case.confirm()
        assert await case.restore() is Outcome.KEPT
        lose_blocks(monkeypatch)
        with pytest.raises(Unreadable, match="--overwrite replaces it"):
            await case.restore(was_damaged=True)
        await case.confirm(new_folder="new")
        assert await case.restore(was_damaged=True) is Outcome.RESTORED
        assert await case.restore(was_damaged=True) is Outcome.UNCHANGED
        assert await case.files() == {"a": b"newer", "new/a": SAVED}


@simulated
async def test_a_suspect_version_replaces_nothing():
    async with backed_up() as case:
        await case.change(b"newer")
        await case.confirm(**GO_BACK)
        case.wanted = case.wanted._replace(is_suspect=True)
        assert await case.restore() is Outcome.SUSPECT
        assert await case.files() == {"a": b"newer"}


@simulated
async def test_a_loss_after_the_confirmation_is_not_undone():
    async with backed_up() as case:
        await case.change(None)
        await case.confirm(**GO_BACK)
        await asyncio.sleep(1)
        case.wanted = case.wanted._replace(lost_ms=case.now_ms)
        assert await case.restore() is Outcome.LATER
        assert await case.files() == {}
        await case.change(SAVED)
        assert await case.restore() is Outcome.UNCHANGED


@simulated
async def test_a_name_that_another_version_gets_is_left_to_it():
    async with backed_up() as case:
        await case.change(None)
        await case.confirm(**GO_BACK)
        assert await case.restore(is_taken=True) is Outcome.RESTORED
        assert await case.restore(is_taken=True) is Outcome.UNCHANGED
        assert await case.files() == {"a (2)": SAVED}


@simulated
async def test_a_version_for_a_new_folder_replaces_nothing_outside_it():
    async with backed_up() as case:
        await case.change(b"newer")
        await case.confirm(history=True, new_folder="new")
        await case.restore(is_taken=True)
        assert await case.files() == {"a": b"newer", "new/a": SAVED}


@pytest.mark.parametrize(
    ("backup", "expected"), [("earlier", b"newer"), ("later", SAVED), ("of another bucket", SAVED)]
)
@simulated
async def test_the_bucket_knows_the_chosen_time_better_only_than_its_earlier_backup(
    backup, expected
):
    async with backed_up() as case:
        await case.change(b"newer")
        case.to_ms = case.now_ms
        if backup == "later":
            case.made_ms = case.to_ms + 1
        elif backup == "of another bucket":
            case.source = OneFile(bytes(32))
        await case.confirm(**GO_BACK)
        await case.restore()
        assert await case.files() == {"a": expected}


@simulated
async def test_a_rename_in_another_bucket_does_not_decide_the_name_here():
    async with backed_up() as case:
        await case.change(b"newer")
        case.source = OneFile(bytes(32))
        case.wanted = in_place(Entry(b"renamed", case.entry.version, current=True))._replace(
            path=b"a"
        )
        await case.confirm(**GO_BACK)
        await case.restore()
        assert await case.files() == {"a": SAVED}


@simulated
async def test_a_preview_warns_and_counts_the_quota_but_writes_nothing(monkeypatch):
    monkeypatch.setattr(writing, "check_readers", lambda *_: LINK_WARNING)
    async with backed_up() as case:
        await case.change(b"newer")
        await case.confirm(preview=True, **GO_BACK)
        case.writer.room = len(SAVED)
        assert await case.restore() is Outcome.RESTORED
        assert case.job.report.warnings == [LINK_WARNING]
        with pytest.raises(QuotaExceeded):
            await case.restore()
        assert await case.files() == {"a": b"newer"}


@pytest.mark.parametrize("history", [False, True])
@simulated
async def test_only_going_back_records_where_a_copy_came_from(history):
    async with backed_up() as case:
        await case.change(None)
        await case.confirm(history=history)
        await case.restore()
        assert (await case.attribute(ORIGIN) is not None) is history


@pytest.mark.parametrize(("saved", "restored"), [(PRIVATE, PRIVATE), ("public-read", None)])
@simulated
async def test_only_a_private_acl_comes_back(saved, restored):
    async with backed_up() as case:
        await case.change(None)
        version = case.entry.version
        attributes = version.attributes.set(ACL_ATTRIBUTE, saved, 0)
        case.entry = Entry(b"a", version._replace(attributes=attributes), current=True)
        await case.confirm()
        await case.restore()
        assert await case.attribute(ACL_ATTRIBUTE) == restored
