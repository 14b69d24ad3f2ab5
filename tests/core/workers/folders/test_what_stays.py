"""Tests what a move says about the versions that it leaves behind and the links that stop."""

import json
from dataclasses import replace

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.model.access.settings import compiled, policy_document
from garage_lite.core.model.accounts import Level
from garage_lite.core.store.files.effects import Comparison
from tests.core.workers.folders.household import simulated
from tests.sim.cases.scripted import BUCKET, VERSIONED

medium = pytest.mark.tier("medium")
RULE = {"id": "bin", "enabled": True, "noncurrent_days": 30}


async def left_by(h, *names, **options):
    """Move, and return the readers and the days, on which the preview and the report must agree."""
    draft = h.jobs.draft(h.request("move", *names, **options))
    await draft.preview(10**9)
    said = await draft.left_behind(await draft.plan())
    job = await h.run("move", *names, **options)
    assert job.left_behind == (said and list(said))
    return said and (sorted(each.name for each in said.readers), said.days)


@pytest.mark.parametrize(
    ("rule", "days"),
    [
        (RULE, 30),
        pytest.param(RULE | {"newer_noncurrent": 1}, None, marks=medium),
        pytest.param(RULE | {"prefix": "sh/f/a"}, None, marks=medium),
    ],
)
@simulated
async def test_a_move_to_another_bucket_names_who_still_reads_the_versions(h, rule, days):
    await h.store_bucket(replace(VERSIONED, lifecycle=Lww(1, {"rules": [rule]})))
    await h.put("sh/f/tax")
    for name, folder in {"ann": "sh/", "bob": "sh/f/", "cat": "other/"}.items():
        await h.give(name, folder)
    await h.share("above", "sh/")
    assert await left_by(h, "sh/f/", "f/", to=BUCKET) == (["ann"], days)


@simulated
async def test_within_a_bucket_only_a_history_that_stays_is_reported(h):
    await h.put("sh/a", "sh/b")
    await h.give("ann", "sh/")
    await h.give("mia", "sh/", Level.EDIT)
    await h.give("mia", "own/", Level.WRITE)
    assert await left_by(h, "sh/a", "own/a") is None
    assert await left_by(h, "sh/b", "own/b", by="mia") == (["ann", "mia"], None)


@simulated
async def test_nobody_is_said_to_lose_files_that_they_can_still_read(h):
    await h.put("sh/f/a")
    for name, old, new in (
        ("ann", Level.READ, Level.EDIT),
        ("bob", Level.WRITE, Level.READ),
        ("cat", Level.EDIT, Level.EDIT),
    ):
        await h.give(name, "sh/f/", old)
        await h.accounts.allow(h.accounts.find(name), BUCKET.id, "", new)
    await h.give("dan", "sh/f/")
    draft = h.jobs.draft(request := h.request("move", "sh/f/", "f/", to=BUCKET))
    target = replace(BUCKET, lifecycle=Lww(1, {"rules": [RULE, {"id": "all", "days": 9}]}))
    buckets, plan = (draft.task.files.bucket, target), await draft.plan()
    found = await Comparison(h.jobs.services.sharing, *buckets, request.chosen, plan).effects()
    lists = found.gains, found.gains_writing, found.loses, found.loses_writing
    assert [[each.name for each in one] for one in lists] == [[], ["ann"], ["dan"], ["bob"]]
    assert found.mentions == [("lifecycle", "all", True)]


async def links_named(h, *names):
    draft = h.jobs.draft(request := h.request("move", *names))
    bucket, plan = draft.task.files.bucket, await draft.plan()
    sharing = h.jobs.services.sharing
    found = await Comparison(sharing, bucket, bucket, request.chosen, plan).effects()
    lists = found.gains, found.follows, found.loses
    return [sum(each.kind == "link" for each in one) for one in lists]


@simulated
async def test_a_link_follows_only_where_it_works(h):
    await h.put("sh/f/a")
    await h.give("mia", "sh/", Level.WRITE)
    kinds = {"folder": "sh/f/", "upload": "sh/f/", "file": "sh/f/a"}
    for kind, key in kinds.items():
        await h.share(kind, key, kind, by="mia")
    await h.share("administrator", "sh/f/")
    assert await links_named(h, "sh/f/", "sh/g/") == [0, 4, 0]
    assert await links_named(h, "sh/", "new/") == [0, 4, 0], "her grant follows too"
    assert await links_named(h, "sh/f/", "priv/f/") == [0, 1, 3]
    await h.run("move", "sh/f/", "priv/f/")
    assert not any(map(h.link, kinds))
    assert await links_named(h, "priv/f/", "sh/f/") == [3, 1, 0]

    denied = {"Action": "s3:GetObject", "Resource": "arn:aws:s3:::home/no/*"}
    text = json.dumps({"Statement": [denied | {"Effect": "Deny", "Principal": "*"}]})
    policy = Lww(1, policy_document(text, compiled(text)))
    await h.store_bucket(replace(VERSIONED, aliases=LwwMap().set("home", True, 1), policy=policy))
    assert await links_named(h, "priv/f/", "no/f/") == [0, 0, 1]
