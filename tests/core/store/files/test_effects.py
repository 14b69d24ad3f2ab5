"""The preview of a move or copy names everybody who gains or loses access."""

import asyncio
from dataclasses import replace

import pytest

from garage_lite.core.model.accounts import Level
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.files import effects
from garage_lite.core.store.files.effects import AccessChange, Comparison, Difference
from garage_lite.core.store.files.following_rules import Fate, Follower, Plan
from garage_lite.core.store.files.selection import Selection
from tests.core.store.files.sharing import (
    allow,
    configure,
    deny,
    following,
    grant,
    policy,
    selection,
    stopped_renames,
)
from tests.core.workers.folders.household import simulated
from tests.sim.cases.scripted import BUCKET

OLD_TO_NEW = selection({"Old/": "New/"})
BOTH = Permission.READ | Permission.WRITE


async def preview(h, chosen=OLD_TO_NEW, *, is_copy=False, choice=None, by=None, to=None):
    """Return the preview's lists that name somebody."""
    move = following(h, chosen, by=by, to=to)
    plan = None if is_copy else await move.plan(choice, stopped_renames(h))
    comparison = Comparison(h.jobs.services.sharing, h.bucket, to or h.bucket, chosen, plan)
    result = await comparison.effects()
    return {
        title: [party.name or party.kind for party in getattr(result, title)]
        for title in ("gains", "gains_writing", "loses", "loses_writing", "follows")
        if getattr(result, title)
    }


@pytest.mark.parametrize(
    ("less", "more", "difference"),
    [
        (Permission.READ, Permission.READ, Difference.NOTHING),
        (BOTH, Permission.NONE, Difference.NOTHING),
        (Permission.READ, BOTH, Difference.WRITING),
        (Permission.NONE, Permission.READ, Difference.ACCESS),
        (Permission.WRITE, BOTH, Difference.ACCESS),
    ],
)
def test_the_difference_between_two_rights(less, more, difference):
    unchanged = AccessChange(BOTH, BOTH)
    assert effects.gain_in([unchanged, AccessChange(before=less, after=more)]) is difference
    assert effects.loss_in([unchanged, AccessChange(before=more, after=less)]) is difference


@pytest.mark.parametrize("reader", ["ann", "public", "New/sub/"], ids=["account", "public", "link"])
@simulated
async def test_a_reader_of_only_a_subfolder_is_named(h, reader):
    await h.put("Old/a", "Old/sub/b")
    if reader == "ann":
        await grant(h, "ann", "New/sub/")
    elif reader == "public":
        await configure(h, allow("New/sub/*"))
    else:
        await h.share("link", "New/sub/")
    assert await preview(h) == {"gains": [reader]}


@simulated
async def test_keys_are_named_unless_an_account_stands_for_them(h):
    await h.put("Old/a")
    named = await h.node.keys.create("by bucket", policy=policy(allow("Other/*")))
    await configure(h, allow("New/*", Principal={"AWS": named.id}))
    await h.node.keys.create("by policy", policy=policy(allow("New/*")))
    await grant(h, "ann", "New/")
    await h.node.keys.create("phone", account=h.account("ann").id, policy=policy(allow("New/*")))
    assert sorted((await preview(h))["gains"]) == ["ann", "by bucket", "by policy"]


@simulated
async def test_a_website_is_named_only_while_it_is_served(h):
    await h.put("Old/a")
    await configure(h, deny("Old/*"), deny("New/*", "s3:PutObject"))
    await h.accounts.create("boss", admin=True)
    assert await preview(h) == {}
    await configure(h, is_website=True)
    assert await preview(h) == {"gains": ["website"]}
    await configure(h, is_restricted=True)
    assert await preview(h) == {}


@simulated
async def test_disabled_accounts_and_upload_links_gain_nothing(h):
    await h.put("Old/a")
    await grant(h, "ann", "New/")
    await h.share("hers", "Old/", by="ann")
    await h.accounts.disable(h.account("ann"))
    await h.share("upload", "New/", "upload")
    assert await preview(h) == {}


@pytest.mark.parametrize(
    "chosen",
    [selection({"Old/b": "New/b"}), Selection.of_contents(b"Old/", "", [b"Old/a"], b"New/")],
    ids=["a file", "contents"],
)
@simulated
async def test_only_a_move_takes_access_away(h, chosen):
    await h.put("Old/a", "Old/b")
    await grant(h, "ann", "Old/")
    assert await preview(h, chosen) == {"loses": ["ann"]}
    assert await preview(h, chosen, is_copy=True) == {}


@simulated
async def test_a_grant_that_is_lowered_or_in_doubt_is_not_said_to_follow(h):
    await h.put("Old/a")
    await grant(h, "mia", "", Level.EDIT)
    await grant(h, "ann", "Old/", Level.WRITE)
    assert await preview(h) == {"follows": ["ann"]}
    assert await preview(h, by="mia") == {}
    await h.put("New/private")
    await grant(h, "bob", "Old/")
    await grant(h, "bob", "New/")
    assert await preview(h) == {"follows": ["bob"]}
    assert await preview(h, choice=Fate.ENDS) == {"loses": ["ann"], "follows": ["bob"]}


@pytest.mark.parametrize(
    ("kind", "denial", "expected"),
    [
        ("folder", deny("Old/*.pdf"), {"gains": ["Old/"]}),
        ("folder", deny("New/*.pdf"), {"loses": ["Old/"]}),
        ("folder", deny("*"), {}),
        ("upload", deny("*"), {"follows": ["Old/"]}),
    ],
)
@simulated
async def test_a_link_that_follows_is_named_by_where_it_works(h, kind, denial, expected):
    await h.put("Old/a.pdf")
    await h.share("link", "Old/", kind)
    await configure(h, denial)
    assert await preview(h) == expected


@simulated
async def test_a_condition_on_the_user_is_evaluated(h):
    await h.put("Old/a")
    await grant(h, "ann", "New/")
    await grant(h, "bob", "New/")
    is_ann = {"StringEquals": {"aws:username": "ann"}}
    is_user = {"StringEquals": {"aws:PrincipalType": "User"}}
    await configure(h, deny("New/*", Condition=is_ann))
    assert await preview(h) == {"gains": ["bob"]}
    await asyncio.sleep(1)
    await configure(h, allow("New/*"), deny("New/*", Condition=is_user))
    assert await preview(h) == {"gains": ["public"]}


@simulated
async def test_a_key_with_a_permission_gains_a_file_that_leaves_a_deny(h):
    await h.put("Old/a")
    nameless = await h.node.keys.create("")
    h.bucket = replace(h.bucket, keys=h.bucket.keys.set(nameless.id, int(Permission.READ), 1))
    await configure(h, deny("Old/*"))
    assert await preview(h) == {"gains": [nameless.id]}


@simulated
async def test_a_grant_that_ends_is_named_even_if_its_folder_is_empty(h):
    await grant(h, "ann", "Old/empty/")
    assert await preview(h, to=BUCKET) == {"loses": ["ann"]}
    await h.put("Old/a")
    assert await preview(h, to=BUCKET) == {"loses": ["ann"]}


@simulated
async def test_a_subfolder_among_the_contents_is_compared(h):
    await h.put("Old/sub/a", "Old/other/excluded")
    await grant(h, "ann", "New/sub/")
    await grant(h, "bob", "New/other/")
    chosen = Selection.of_contents(b"Old/", "", [b"Old/other/excluded"], b"New/")
    assert await preview(h, chosen) == {"gains": ["ann"]}


@simulated
async def test_a_file_is_compared_beside_a_folder(h):
    await h.put("Old/a", "Old/b/c")
    await grant(h, "ann", "New/")
    await grant(h, "ann", "Old/b/")
    chosen = selection({"Old/a": "New/a", "Old/b/": "New/b/"})
    assert await preview(h, chosen, is_copy=True) == {"gains": ["ann"]}


@simulated
async def test_a_preview_says_when_it_has_too_few_samples(h, monkeypatch):
    monkeypatch.setattr(effects, "SAMPLES_MAX", 2)
    chosen = selection({"Old/": "New/", "a": "New/a", "b": "New/b"})
    await grant(h, "ann", "Elsewhere/")
    await grant(h, "ann", "Old/sub/", bucket=BUCKET)
    await h.share("link", "Old/file", "file")
    comparison = Comparison(h.jobs.services.sharing, h.bucket, h.bucket, chosen, plan=None)
    assert not (await comparison.effects()).is_partial
    await grant(h, "ann", "Old/sub/")
    assert (await comparison.effects()).is_partial


@simulated
async def test_only_a_grant_that_stays_reads_the_versions_left_behind(h):
    plan = Plan()
    for name, fate in {"ann": Fate.FOLLOWS, "bob": Fate.ENDS, "cat": Fate.STAYS}.items():
        await grant(h, name, "Old/")
        plan.fates[Follower(h.account(name), "Old/", "New/")] = fate
    comparison = Comparison(h.jobs.services.sharing, h.bucket, h.bucket, OLD_TO_NEW, plan)
    assert [party.name for party in (await comparison.left_behind()).readers] == ["cat"]
