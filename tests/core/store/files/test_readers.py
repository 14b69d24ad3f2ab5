"""A restore shows no version to anybody who could not read it before."""

import asyncio

import pytest

from garage_lite.core.errors import NotAllowedHere
from garage_lite.core.model import former_names
from garage_lite.core.model.former_names import FormerPath
from garage_lite.core.store.files.readers import check_readers, protects_a_part
from garage_lite.core.store.listing.pages import version_entry
from garage_lite.core.store.restore_plan import Wanted
from tests.core.store.files.sharing import HOME, allow, configure, deny, grant, policy
from tests.core.workers.folders.household import simulated
from tests.sim.cases.scripted import BUCKET
from tests.support.objects import put

READERS = ["account", "link", "public", "key"]
REFUSALS = {"moved since": "moved", "numbered": "numbered", "shared with": "shared since"}


async def share(h, reader, folder):
    await configure(h)
    if reader == "account":
        await grant(h, "ann", folder)
    elif reader == "link":
        await h.share("link", folder)
    elif reader == "public":
        await configure(h, allow(f"{folder}*"))
    else:
        await h.node.keys.create("app", policy=policy(allow(f"{folder}*")))


async def old_version(h, key):
    return version_entry(key, await put(h.node, h.bucket, key, b"text"), is_latest=False)


async def moment(h):
    """Return a time after everything so far, and before everything that follows."""
    await asyncio.sleep(1)
    now_ms = h.clock.now_ms()
    await asyncio.sleep(1)
    return now_ms


async def verdict(h, wanted, key=None, **options):
    version = await h.node.objects.head(h.bucket.id, wanted.version.key)
    store = h.jobs.services.store
    try:
        warning = check_readers(store, h.bucket, wanted, version, key or wanted.path, **options)
    except NotAllowedHere as error:
        (refusal,) = (name for text, name in REFUSALS.items() if text in str(error))
        return refusal
    return "warning" if warning else "allowed"


@pytest.mark.parametrize("reader", READERS)
@simulated
async def test_a_version_gets_no_name_that_has_more_readers(h, reader):
    await share(h, reader, "shared/")
    wanted = Wanted(await old_version(h, b"shared/a"), b"shared/a", None, is_new_there=True)
    for former, expected in {b"private/a": "moved", b"shared/b": "allowed", None: "moved"}.items():
        current = wanted._replace(version=wanted.version._replace(is_latest=True))
        assert await verdict(h, current._replace(former=FormerPath(former, 0, 1))) == expected
    assert await verdict(h, wanted) == "moved"

    private = Wanted(await old_version(h, b"private/a"), b"private/a", None)
    assert await verdict(h, private, b"shared/a (2)") == "numbered"
    assert await verdict(h, private, b"private/a (2)") == "allowed"


@simulated
async def test_a_name_escapes_no_deny_that_has_a_condition(h):
    outside = {"NotIpAddress": {"aws:SourceIp": "192.0.2.0/24"}}
    await configure(h, allow("*"), deny("a/tax.pdf", Condition=outside), deny("b/*"))
    tax = Wanted(await old_version(h, b"a/tax.pdf"), b"a/tax.pdf", None)
    assert await verdict(h, tax) == "allowed"
    assert await verdict(h, tax, b"a/tax (2).pdf") == "numbered"
    in_denied_folder = Wanted(await old_version(h, b"b/x"), b"b/x", None)
    assert await verdict(h, in_denied_folder, b"b/x (2)") == "allowed"


@pytest.mark.parametrize("reader", ["account", "link", "public"])
@simulated
async def test_a_file_does_not_return_to_a_folder_that_was_shared_after_it_left(h, reader):
    version = await old_version(h, b"private/a")
    moved = version._replace(is_latest=True)
    before_ms = await moment(h)
    await share(h, reader, "shared/")
    after_ms = await moment(h)

    def left(path, at_ms):
        return Wanted(moved, path, after_ms, FormerPath(path, 0, at_ms))

    assert await verdict(h, left(b"shared/a", before_ms)) == "shared since"
    assert await verdict(h, left(b"shared/a", after_ms)) == "allowed"
    assert await verdict(h, left(b"other/a", before_ms)) == "allowed"
    assert await verdict(h, left(b"shared/folder/", before_ms)) == "allowed"
    assert await verdict(h, left(b"other/a", before_ms)._replace(path=b"shared/a")) == "allowed"
    assert await verdict(h, Wanted(moved, b"shared/a", None), seen_ms=before_ms) == "shared since"

    never_left = Wanted(await old_version(h, b"shared/b"), b"shared/b", before_ms)
    assert await verdict(h, never_left) == ("warning" if reader == "link" else "allowed")


@pytest.mark.parametrize(
    ("folder", "bucket", "expected"),
    [("a/", None, "allowed"), ("other/", None, "shared since"), ("a/", BUCKET, "shared since")],
    ids=["above", "another folder", "another bucket"],
)
@simulated
async def test_an_older_grant_counts_only_if_it_covered_the_file(h, folder, bucket, expected):
    moved = (await old_version(h, b"private/x"))._replace(is_latest=True)
    await grant(h, "ann", folder, bucket=bucket)
    left_ms = await moment(h)
    await grant(h, "ann", "a/b/")
    assert await verdict(h, Wanted(moved, b"a/b/x", left_ms)) == expected


CAME_AS_OLD = FormerPath(b"private/a", 0, 9, was_replaced=True)


@pytest.mark.parametrize(
    ("former", "fields", "expected"),
    [
        pytest.param(CAME_AS_OLD, {}, "moved", id="came below newer content"),
        pytest.param(CAME_AS_OLD, {"is_latest": True}, "allowed", id="is current now"),
        pytest.param(CAME_AS_OLD, {"size": 0}, "allowed", id="is empty"),
        pytest.param(CAME_AS_OLD._replace(was_replaced=False), {}, "allowed", id="came as current"),
        pytest.param(CAME_AS_OLD._replace(path=b"shared/b"), {}, "allowed", id="same folder"),
        pytest.param(CAME_AS_OLD._replace(since_ms=5), {}, "allowed", id="a path is forgotten"),
    ],
)
@simulated
async def test_a_version_is_not_restored_where_it_was_never_current(h, former, fields, expected):
    version = await old_version(h, b"shared/a")
    names = former_names.with_former_name(version.attributes, former.path, former.until_ms)
    paths = former_names.with_former_path(version.attributes, former)
    attributes = version.attributes.set(former_names.FORMER_NAMES, names, 1)
    attributes = attributes.set(former_names.FORMER_PATHS, paths, 1)
    version = version._replace(attributes=attributes, **fields)
    assert await verdict(h, Wanted(version, b"shared/a", None)) == expected


@pytest.mark.parametrize("holder", ["bucket", "account", "key"])
@pytest.mark.parametrize(
    ("effect", "element", "protects"),
    [
        ("Deny", "Resource", True),
        ("Allow", "NotResource", True),
        ("Allow", "Resource", False),
        ("Deny", "NotResource", False),
    ],
)
@simulated
async def test_which_policies_protect_a_part_of_a_folder(h, holder, effect, element, protects):
    statement = {"Effect": effect, "Action": "s3:GetObject", element: f"{HOME}/a/tax/*"}
    await configure(h)
    if holder == "bucket":
        await configure(h, statement)
    elif holder == "account":
        await h.accounts.create("ann", policy=policy(statement))
    else:
        await h.node.keys.create("app", policy=policy(statement))
    assert protects_a_part(h.catalog, h.bucket, "a/") is protects
    assert protects_a_part(h.catalog, h.bucket, "a/", b"a/tax/1") is protects
    assert not protects_a_part(h.catalog, h.bucket, "a/", b"a/other")
    assert not protects_a_part(h.catalog, h.bucket, "a/tax/")
    assert not protects_a_part(h.catalog, h.bucket, "b/")
