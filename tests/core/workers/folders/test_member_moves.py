"""Tests that a member's move gives nobody more at any name than that member has there."""

import asyncio
import json
import random
from contextlib import suppress
from dataclasses import replace
from itertools import product

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import AccessDenied
from garage_lite.core.model.access.actions import LISTINGS, ON_OBJECTS
from garage_lite.core.model.access.settings import compiled, policy_document
from garage_lite.core.model.accounts import Level
from garage_lite.core.store.files.following_rules import Fate
from garage_lite.core.store.files.principal import Client, Kind, Principal
from garage_lite.core.store.files.rights import Rights
from tests.core.workers.folders.household import Household, simulated, single_node
from tests.sim.cases.scripted import BUCKET, VERSIONED, at, run_on
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import run

pytestmark = pytest.mark.tier("slow")
NAMED = replace(VERSIONED, aliases=LwwMap().set("home", True, 1))
FOLDERS = ["".join(path) for n in (1, 2) for path in product(["a/", "b/", "c/"], repeat=n)]
PEOPLE = ["ann", "bob", "mia"]
EVERYTHING = {"Effect": "Allow", "Action": "s3:*", "Resource": "arn:aws:s3:::home/*"}


def rule(effect, action, pattern, **more):
    resource = f"arn:aws:s3:::home/{pattern}"
    return {"Effect": effect, "Action": f"s3:{action}", "Resource": resource, **more}


def policy(*statements):
    return json.dumps({"Statement": list(statements)})


async def set_level(h, name, folder, level, bucket=None):
    """Unlike `give`, this also stores a grant that a wider one makes redundant."""
    account, place = h.account(name) or await h.accounts.create(name), (bucket or h.bucket).id
    await h.accounts.change(account, lambda now, us: now.with_level(place, folder, level, us))


async def three_files(h, mia=Level.WRITE):
    await h.put("Old/1", "Old/2", "Old/3")
    await set_level(h, "mia", "", mia)
    await h.give("bob", "Old/", Level.WRITE)


@simulated
async def test_two_renames_give_no_permanent_deletion_in_another_folder(h):
    await h.put("Camera/old", "Kid/drawing")
    await h.give("kid", "Kid/", Level.WRITE)
    await h.give("kid", "", Level.EDIT)
    await h.run("move", "Camera/", "Older/", by="kid")
    job = await h.run("move", "Kid/", "Camera/", by="kid")
    assert (job.stop, job.access[0][:3]) == (None, ["lowered", "account", "kid"])
    assert h.grants("kid") == {"": "edit", "Camera/": "edit"}


@simulated
async def test_a_bucket_without_versions_lowers_the_grant_too(h):
    h.bucket = BUCKET
    await three_files(h, Level.EDIT)
    await h.run("move", "Old/", "New/", by="mia")
    assert h.grants("bob") == {"New/": "edit"}


@pytest.mark.parametrize(
    ("statements", "level"),
    [
        ([EVERYTHING], "write"),
        ([EVERYTHING, rule("Deny", "*", "Other/*")], "write"),
        ([EVERYTHING, rule("Deny", "DeleteObjectVersion", "New/deep/*")], "edit"),
        ([EVERYTHING, rule("Deny", "PutObject", "New/*.exe")], "read"),
        ([EVERYTHING, rule("Deny", "GetObjectVersion", "New/deep/*")], None),
        ([EVERYTHING | {"Condition": {"Bool": {"aws:SecureTransport": "false"}}}], None),
        ([EVERYTHING | {"Action": ["s3:List*", "s3:*Object"]}], None),
    ],
)
@simulated
async def test_only_what_a_policy_always_allows_is_passed_on(h, statements, level):
    await h.store_bucket(NAMED)
    await h.put("Old/1")
    await h.give("bob", "Old/", Level.WRITE)
    await h.accounts.create("mia", policy=policy(*statements))
    job = await h.run("move", "Old/", "New/", by="mia", access=Fate.FOLLOWS)
    assert job.stop == (None if level else "undecided")
    assert h.grants("bob") == ({"New/": level} if level else {"Old/": "write"})


@pytest.mark.parametrize(("who", "stop"), [("mia", "undecided"), (None, None)])
@simulated
async def test_a_deny_in_the_bucket_policy_counts_unless_it_binds_everyone(h, who, stop):
    only = {"Condition": {"StringEquals": {"aws:username": who}}} if who else {}
    text = policy(rule("Deny", "GetObject", "New/secret/*", Principal="*", **only))
    await h.store_bucket(replace(NAMED, policy=Lww(1, policy_document(text, compiled(text)))))
    await three_files(h)
    assert (await h.run("move", "Old/", "New/", by="mia")).stop == stop


@pytest.mark.parametrize(
    ("kind", "key", "denied"),
    [("file", "Old/1", "New/1"), ("folder", "Old/", "New/x/*"), ("upload", "Old/", "New/x/*")],
)
@simulated
async def test_a_link_does_not_follow_to_where_the_member_is_refused(h, kind, key, denied):
    await h.store_bucket(NAMED)
    await h.put("Old/1")
    await h.share("link", key, kind)
    action = "PutObject" if kind == "upload" else "GetObject"
    await h.accounts.create("mia", policy=policy(EVERYTHING, rule("Deny", action, denied)))
    job = await h.run("move", "Old/", "New/", by="mia", access=Fate.FOLLOWS)
    assert (job.stop, h.link("link").key) == ("undecided", key)


@simulated
async def test_a_grant_that_is_lowered_or_given_during_the_move_is_never_too_high(h):
    await three_files(h, Level.EDIT)
    job, go_on = await h.paused("move", "Old/", "New/", by="mia")
    assert h.grants("bob") == {"Old/": "write"}
    await h.give("ann", "Old/", Level.WRITE)
    go_on.set()
    await h.ended(job)
    assert h.grants("ann") == h.grants("bob") == {"New/": "edit"}


@pytest.mark.parametrize("level", [Level.EDIT, Level.READ, None])
@pytest.mark.parametrize("restarts", [False, True])
def test_a_job_goes_by_the_present_rights(level, restarts):
    files = SimFiles()

    async def check(h, job):
        await h.ended(job)
        for name in ("bob", "mia"):
            assert h.grants(name).get("New/") == level
        assert (h.link("upload").key == "New/") == (level is Level.EDIT)

    async def before():
        async with single_node(files) as h:
            await three_files(h)
            await set_level(h, "mia", "Old/", Level.WRITE)
            await h.share("upload", "Old/", "upload")
            job, go_on = await h.paused("move", "Old/", "New/", by="mia")
            assert h.grants("mia")["New/"] == "write"
            await set_level(h, "mia", "", level)
            if restarts:
                return files.crash(random.Random(1), 1.0, len(files.journal))
            go_on.set()
            return await check(h, job)

    async def after(disk):
        await asyncio.sleep(86_400)
        async with single_node(disk, 2) as h:
            (job,) = (await h.jobs.load()).records()
            await check(h, job)

    disk = run(before(), 1)
    if restarts:
        run(after(disk), 2)


@simulated
async def test_an_administrator_who_is_demoted_meanwhile_passes_on_a_members_rights(h):
    await three_files(h, Level.EDIT)
    for name in ("mia", "root"):
        await h.accounts.set(h.account(name) or await h.accounts.create(name), admin=True)
    job, go_on = await h.paused("move", "Old/", "New/", by="mia")
    await h.accounts.set(h.account("mia"), admin=False)
    go_on.set()
    await h.ended(job)
    assert h.grants("bob") == {"New/": "edit"}


def test_rights_that_another_node_lowers_count_on_every_node():
    async def test(cluster):
        async def start(node):
            homes.append(h := Household(node))
            await three_files(h)
            return await h.paused("move", "Old/", "New/", by="mia")

        async def finish(node):
            go_on.set()
            await homes[0].ended(job)

        async def check(node):
            await node.catalog.ensure_fresh()
            assert Household(node).grants("bob") == {"New/": "edit"}

        homes = []
        job, go_on = await at(cluster, 0, start)
        await at(cluster, 1, lambda node: set_level(Household(node), "mia", "", Level.EDIT))
        await at(cluster, 0, finish)
        await at(cluster, 2, check)

    run_on(test)


def abilities(h, principal):
    """Return each action that the principal may take, with the bucket and the name."""
    found = set()
    for bucket, folder in product((NAMED, BUCKET), FOLDERS):
        rights = Rights(h.catalog, h.clock, principal, bucket)
        for name in (f"{folder}x", f"{folder}a/x"):
            with suppress(AccessDenied):
                found |= {(bucket.id, name, a) for a in ON_OBJECTS if rights.may(a, name.encode())}
                listings = LISTINGS - {"s3:ListBucketMultipartUploads"}
                lists = (a for a in listings if rights.may_list(name[:-1].encode(), a, deep=True))
                found |= {(bucket.id, name, action) for action in lists}
    return found


async def random_home(h, rng):
    """Return a function that yields everybody who has rights, each with a name."""
    await h.store_bucket(NAMED)
    await h.put(*(f"{folder}{n}" for n, folder in enumerate(rng.sample(FOLDERS, 4))))
    keys = []
    for name in PEOPLE:
        await set_level(h, name, "", rng.choice([None, Level.EDIT, Level.EDIT, Level.WRITE]))
        await set_level(h, name, "", Level.EDIT, BUCKET)
        for folder in rng.sample(FOLDERS[:3], 1) + rng.sample(FOLDERS, 2):
            await set_level(h, name, folder, rng.choice([Level.READ, Level.EDIT, Level.WRITE]))
        action = rng.choice(["*", "GetObject", "GetObjectVersion", "DeleteObjectVersion"])
        own = rule(rng.choice(["Allow", "Deny"]), action, f"{rng.choice(FOLDERS)}*")
        await h.accounts.set(h.account(name), policy=policy(own))
        limit = policy(rule("Allow", "*", f"{rng.choice(FOLDERS)}*"))
        keys.append(await h.node.keys.create(name, account=h.account(name).id, policy=limit))
    for kind in ("folder", "upload"):
        await h.share(kind, rng.choice(FOLDERS), kind, by=rng.choice([None, *PEOPLE]))

    def principals():
        yield from ((name, h.principal(name)) for name in PEOPLE)
        yield from ((key.id, Principal(Kind.KEY, Client(), key.id)) for key in keys)
        for link in filter(None, map(h.link, ("folder", "upload"))):
            yield link.token, Principal.of_link(link, Client())

    return principals


@pytest.mark.parametrize("seed", range(12))
@simulated
async def test_random_moves_raise_nobodys_rights_beyond_the_movers(h, seed):
    rng, moved = random.Random(seed), 0
    principals = await random_home(h, rng)
    before = {name: abilities(h, each) for name, each in principals()}
    for _ in range(25):
        key = rng.choice(sorted(await h.files()) or ["a/"])
        source = rng.choice([folder for folder in FOLDERS if key.startswith(folder)] or FOLDERS)
        target = rng.choice([f for f in FOLDERS if not (f[:2] == source[:2] and f != source)])
        mover, to = rng.choice(PEOPLE), BUCKET if rng.random() < 0.05 else None
        if source == target:
            continue
        access = rng.choice([Fate.FOLLOWS, Fate.ENDS])
        job = await h.run("move", source, target, by=mover, to=to, access=access, skip=True)
        moved += job.done.keys
        after = {name: abilities(h, each) for name, each in principals()}
        for name, now in after.items():
            assert now - before.get(name, set()) - before[mover] == set(), (name, job.request)
        before = after
    assert moved
