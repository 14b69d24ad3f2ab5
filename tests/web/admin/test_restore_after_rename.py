"""Tests going back in time after renames have joined the versions of several files."""

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.model import former_names
from garage_lite.core.store import restore_plan
from garage_lite.core.store.restore_checks import RestorePoint
from garage_lite.core.store.versions.recovery import undelete
from garage_lite.core.workers import bucket_restore
from tests.core.store.versions.histories import Histories
from tests.web.admin.versioned_bucket import (
    versioned_bucket,  # noqa: F401
)

medium = pytest.mark.tier("medium")
AROUND = "doc>a a>b b>c c>d d>e e>doc"


async def purge_warnings(bucket, after):
    job = await bucket.do(
        "PurgeBucketWrites", {"bucketId": bucket.hex, "after": after, "allKeys": True}
    )
    return [each["code"] for each in (await bucket.ended(job, "ListBucketPurges"))["warnings"]]


async def play(bucket, steps):
    """`a>b` renames, `-a` deletes, and `a=text` writes."""
    histories = Histories(bucket.lone.context.storage, bucket.row)
    for step in steps.split():
        bucket.moment()
        if ">" in step:
            await histories.rename(*step.encode().split(b">"), replace=True)
        elif step.startswith("-"):
            await bucket.delete(step[1:].encode())
        else:
            await bucket.put(*step.encode().split(b"="))


async def files(bucket):
    state = await bucket.state()
    return " ".join(f"{key.decode()}={found[0].decode()}" for key, found in state.items())


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("", "-doc junk>doc", "doc=good"),
        ("", f"junk>doc {AROUND}", "doc=good"),
        ("", "doc>new", "junk=junk new=good"),
        *(
            pytest.param(*each, marks=medium)
            for each in [
                ("", "junk>doc", "doc=good"),
                ("more=more", "junk>doc doc=later more>doc", "doc=good"),
                ("", "junk>doc doc>new", "new=good"),
                ("", "doc>junk junk>doc", "doc=good"),
                ("", "-junk junk>doc doc>new", "new=good"),
                ("-doc", "junk>doc", "doc=junk"),
                ("-doc", f"junk>doc {AROUND}", "doc=junk"),
                ("junk>doc", "doc=later", "doc=junk"),
                ("junk>doc", AROUND, "doc=junk"),
                (AROUND, "junk>doc", "doc=good"),
            ]
        ),
    ],
)
async def test_a_name_gets_its_own_file_back(bucket, monkeypatch, before, after, expected):
    monkeypatch.setattr(bucket_restore, "PAGE_VERSIONS", 2)
    await play(bucket, f"doc=older junk=old doc=good junk=junk {before}")
    then = bucket.moment()
    await play(bucket, after)
    versions = await bucket.versions()
    await bucket.restore(then)
    restored = await bucket.versions()
    assert await files(bucket) == expected and restored >= versions
    await bucket.restore(then)
    assert await bucket.versions() == restored


def test_a_version_remembers_the_names_that_it_had_longest():
    attributes = LwwMap()
    for name, until_ms in zip("abcdef", (1000, 1001, 2000, 2002, 3000, 4000), strict=True):
        names = former_names.with_former_name(attributes, name.encode(), until_ms)
        attributes = attributes.set(former_names.FORMER_NAMES, names, until_ms)
    times = (999, 1000, 1001, 2001, 3999)
    found = [former_names.path_at(attributes, b"g", at).digest for at in times]
    a, c, f = map(former_names.digest_of, (b"a", b"c", b"f"))
    assert found == [a, "", c, "", f]
    assert former_names.path_at(attributes, b"g", 4000) is None


async def as_an_older_release_stored_it(bucket):
    for entry in (await bucket.listing.versions(bucket.id)).entries:
        for name in () if entry.is_marker else ("paths", "replaced"):
            await bucket.lone.objects.set_attribute(
                bucket.id, entry.key, entry.version_id, name, None
            )


@pytest.mark.parametrize("is_shared", [False, True])
@pytest.mark.parametrize("options", [{"originals": True}, {"by": "GK1", "prefix": "p/"}])
async def test_a_version_with_an_unknown_path_is_shown_to_nobody_new(bucket, is_shared, options):
    await play(bucket, "a/lease=secret")
    then = bucket.moment()
    await play(bucket, "a/lease=redacted a/lease>p/lease")
    await as_an_older_release_stored_it(bucket)
    if is_shared:
        await bucket.do("CreateAccount", {"name": "ann"})
        grant = {"name": "ann", "bucketId": bucket.hex, "folder": "p/", "access": "read"}
        await bucket.do("AllowBucketAccount", grant)
    for confirm in (False, True):
        assert (await bucket.restore(then, confirm, **options))["failed"] == is_shared
    assert await files(bucket) == ("p/lease=redacted" if is_shared else "p/lease=secret")


async def test_an_undo_uses_the_folder_for_changes_without_an_author(bucket):
    await play(bucket, "p/a=1 p/b=2 q/c=3")
    then = bucket.moment()
    await play(bucket, "p/a=x -p/b -q/c")
    job = await bucket.restore(then, by="GK1", prefix="p/")
    assert job["unattributed"]["examples"] == ["p/a", "p/b"]
    assert await files(bucket) == "p/a=1 p/b=2"


async def test_a_file_keeps_its_first_path_through_many_renames(bucket):
    await play(bucket, "0=good")
    then = bucket.moment()
    await play(bucket, " ".join(f"{n}>{n + 1}" for n in range(20)))
    assert len((await bucket.lone.objects.head(bucket.id, b"20")).attributes.get("paths")) == 16
    await play(bucket, "-20")
    await bucket.restore(then, originals=True)
    assert await files(bucket) == "0=good"


async def test_a_clock_that_was_ahead_makes_no_two_versions_current(bucket):
    await play(bucket, "a=1")
    bucket.lone.disk.clock.us += 30_000_000
    await play(bucket, "a=2")
    bucket.lone.disk.clock.us -= 30_000_000
    await play(bucket, "a=3")
    job = await bucket.restore(bucket.moment(60_000), originals=True)
    assert (await files(bucket), job["failed"]) == ("a=3", 0)


async def test_files_beyond_the_limit_of_one_key_are_counted(bucket, monkeypatch):
    monkeypatch.setattr(restore_plan, "WANTED_MAX", 2)
    await play(bucket, "a=1 b=2 c=3")
    then = bucket.moment()
    await play(bucket, "a>c b>c -c")
    job = await bucket.restore(then, originals=True)
    assert (job["restored"]["objects"], job["failed"]) == (2, 1)


async def test_what_is_moved_and_deleted_after_the_confirmation_stays_deleted(bucket):
    await play(bucket, "a=1")
    jobs, now_ms = await bucket.lone.context.bucket_jobs.get(), bucket.lone.context.clock.now_ms()
    point = RestorePoint(b"", now_ms, originals=True)
    job = bucket_restore.RestoreJob(jobs.services, bucket.row, point, preview=False)
    await play(bucket, "a>b -b")
    jobs.start(job)
    await job.job.wait()
    assert (await files(bucket), job.report.failed) == ("", 1)


async def test_a_purge_keeps_a_renamed_file_and_says_that_a_restore_is_needed(bucket):
    await play(bucket, "doc=good junk=junk")
    then = bucket.moment()
    await play(bucket, "-doc junk>doc")
    assert await purge_warnings(bucket, bucket.moment()) == []
    assert not await undelete(bucket.listing, bucket.lone.objects, bucket.row, b"doc")
    assert await purge_warnings(bucket, then) == ["rename"]
    assert await files(bucket) == "doc=junk"
    await bucket.restore(then)
    assert await files(bucket) == "doc=good"
