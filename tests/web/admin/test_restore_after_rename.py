"""Tests going back in time after renames have joined the versions of several files."""

import pytest

from garage_lite.core.crdt import LwwMap
from garage_lite.core.model import former_names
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
    found = [former_names.name_at(attributes, at).digest for at in (999, 1000, 1001, 2001, 3999)]
    a, c, f = map(former_names.digest_of, (b"a", b"c", b"f"))
    assert found == [a, "", c, "", f]
    assert former_names.name_at(attributes, 4000) is None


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
