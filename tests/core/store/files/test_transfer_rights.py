"""Which rights a copy needs, and which versions a rename may take from "a" to "b"."""

import pytest

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.store.files.transfer_rights import FileTransfer, RenameDecision, RenameRights
from tests.core.store.files.home import EVERYTHING, IF_TAGGED, PUBLIC, TAGGED, allow, deny, outcome
from tests.core.store.files.home import home as home

ALLOWED = RenameDecision.ALLOWED
STAYS = RenameDecision.HISTORY_STAYS
DENIED = RenameDecision.DENIED
EDITOR = [allow("Get*"), allow("PutObject"), allow("PutObjectTagging"), allow("DeleteObject")]


def decide(files, version, *, is_newest=True):
    transfer = FileTransfer(files, b"a", files, b"b", replace=False)
    return RenameRights(files.rights).decide(transfer, version, is_newest=is_newest)


@pytest.mark.parametrize(
    ("statement", "current", "old", "marker"),
    [
        (EVERYTHING, ALLOWED, ALLOWED, ALLOWED),
        (deny("GetObjectVersion", "home/a"), ALLOWED, STAYS, ALLOWED),
        (deny("GetObject*", "home/a"), DENIED, STAYS, STAYS),
        (deny("GetObject*", "home/a", IF_TAGGED), DENIED, STAYS, ALLOWED),
        (deny("PutObject", "home/b"), DENIED, STAYS, STAYS),
        (deny("DeleteObject", "home/a"), DENIED, STAYS, STAYS),
        (allow("DeleteObjectVersion", "home/a"), ALLOWED, ALLOWED, ALLOWED),
        (allow("DeleteObjectVersion", "home/b"), STAYS, STAYS, ALLOWED),
        (deny("DeleteObjectVersion", "home/a"), STAYS, STAYS, ALLOWED),
        (allow("PutObjectVersionTagging", "home/b"), ALLOWED, STAYS, ALLOWED),
        (allow("DeleteObjectVersionTagging", "home/b"), ALLOWED, STAYS, ALLOWED),
        (allow("PutObjectVersionAcl", "home/b"), ALLOWED, STAYS, ALLOWED),
    ],
)
async def test_each_kind_of_version(home, statement, current, old, marker):
    version = await home.store_deleted(b"a", **TAGGED)
    member = await home.member(*EDITOR, statement)
    assert decide(member, version) is current
    assert decide(member, version, is_newest=False) is old
    assert decide(member, await home.objects.newest(home.bucket.id, b"a")) is marker


async def test_without_versioning_there_is_no_protection_to_lose(home):
    await home.configure(versioning=Versioning.OFF.value)
    member = await home.member(*EDITOR, allow("DeleteObjectVersion", "home/b"))
    assert decide(member, await home.store(b"a")) is ALLOWED


@pytest.mark.parametrize("versioning", [Versioning.ENABLED, Versioning.SUSPENDED])
async def test_a_version_that_is_protected_by_its_id_stays(home, versioning):
    await home.configure(versioning=versioning.value)
    version = await home.store(b"a")
    has_its_id = {"StringEquals": {"s3:versionid": version.version_id}}
    member = await home.member(EVERYTHING, deny("DeleteObjectVersion", "*", has_its_id))
    assert decide(member, version) is STAYS


async def test_a_device_gains_nothing_for_its_account(home):
    version = await home.store(b"a")
    member = await home.member(*EDITOR, allow("DeleteObjectVersion", "home/b"))
    assert decide(await home.key(*EDITOR, of=member), version) is STAYS
    assert decide(await home.key(*EDITOR), version) is ALLOWED


async def test_renaming_a_public_version_needs_the_right_to_publish(home):
    assert decide(await home.member(*EDITOR), await home.store(b"a", **PUBLIC)) is DENIED


@pytest.mark.parametrize(
    ("rule", "for_editor"),
    [
        ({"prefix": "b", "noncurrent_days": 1}, STAYS),
        ({"prefix": "a", "noncurrent_days": 1}, ALLOWED),
        ({"noncurrent_days": 1}, ALLOWED),
        ({"prefix": "b", "days": 1}, ALLOWED),
    ],
)
async def test_only_who_may_remove_a_version_may_let_it_expire(home, rule, for_editor):
    await home.configure(lifecycle=build_document([{"enabled": True, **rule}]))
    version = await home.store(b"a")
    assert decide(await home.member(*EDITOR), version) is for_editor
    assert decide(await home.member(EVERYTHING), version) is ALLOWED


NEVER_REPLACES = deny("PutObject", "*", {"Null": {"s3:if-none-match": "true"}})
MUST_ENCRYPT = deny("PutObject", "*", {"Null": {"s3:x-amz-server-side-encryption": "true"}})


@pytest.mark.parametrize(
    ("statement", "stored", "options", "expected"),
    [
        (NEVER_REPLACES, {}, {"replace": True}, "denied"),
        (NEVER_REPLACES, {}, {"replace": False}, "done"),
        (MUST_ENCRYPT, {}, {}, "denied"),
        (MUST_ENCRYPT, {"sse_s3": True}, {}, "done"),
        (deny("PutObjectAcl"), PUBLIC, {"keeps_acl": True}, "denied"),
        (deny("PutObjectAcl"), PUBLIC, {"keeps_acl": False}, "done"),
        (deny("PutObjectAcl"), {}, {"keeps_acl": True}, "done"),
        (deny("PutObjectTagging"), TAGGED, {}, "denied"),
    ],
)
async def test_a_policy_sees_the_headers_of_a_copy(home, statement, stored, options, expected):
    version = await home.store(b"a", **stored)
    member = await home.member(EVERYTHING, statement)
    assert await outcome(member.authorize_copy(b"a", version, member, b"b", **options)) == expected


async def test_a_rule_about_tags_refuses_nothing_while_the_source_is_unknown(home):
    member = await home.member(allow("GetObject", "*", IF_TAGGED), allow("PutObject"))
    assert await outcome(member.authorize_copy(b"a", None, member, b"b")) == "done"
