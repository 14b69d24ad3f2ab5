"""What each kind of principal may do, asked of `Rights` directly."""

from dataclasses import replace

import pytest

from garage_lite.core.errors import AccessDenied
from garage_lite.core.model import authors
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, PRIVATE
from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.files.principal import Client, Kind, Principal
from garage_lite.core.store.files.rights import Rights, Standing, may_create_bucket
from garage_lite.core.store.files.scope import Scope
from tests.core.store.files.sharing import HOME, allow, configure, deny, grant, policy
from tests.core.workers.folders.household import simulated
from tests.sim.cases.scripted import BUCKET
from tests.support.objects import put

GET = "s3:GetObject"
PUT = "s3:PutObject"
VISITOR = Principal(Kind.VISITOR, Client())
IS_SECRET = {"StringEquals": {"s3:ExistingObjectTag/secret": "yes"}}


def rights_of(h, principal, bucket=None):
    return Rights(h.catalog, h.clock, principal, bucket or h.bucket)


async def member_with(h, *statements):
    await configure(h)
    await h.accounts.create("ann", policy=policy(*statements))
    return rights_of(h, h.principal("ann"))


async def link_to(h, key, kind, by=None):
    await h.share(kind, key, kind, by)
    return rights_of(h, Principal.of_link(h.link(kind), Client()))


def listing(operator, value, key="s3:prefix", **more):
    condition = {operator: {key: value}}
    return allow("", "s3:ListBucket", Resource=HOME, Condition=condition) | more


@simulated
async def test_conditions_see_the_client_and_the_operation(h):
    def facts(client):
        rights = rights_of(h, Principal(Kind.VISITOR, client))
        return rights.facts("PutObject", options={"s3:if-none-match": "*"})

    known = facts(Client("192.0.2.1", secure=True))
    assert known.sent("aws:sourceip") == ("192.0.2.1",)
    assert known.sent("aws:securetransport") == ("true",)
    assert known.sent("aws:epochtime") == (str(h.clock.now_ms() // 1000),)
    assert known.sent("s3:if-none-match") == ("*",)
    assert known.sent("s3:x-amz-acl") == ()
    assert facts(Client()).sent("aws:securetransport") == ("false",)
    assert facts(None).sent("aws:sourceip") is None


@simulated
async def test_a_deny_for_one_user_binds_only_that_user(h):
    await configure(h, allow("*"), deny("*", Condition={"StringEquals": {"aws:username": "ann"}}))
    for name, may_read in {"ann": False, "bob": True}.items():
        await grant(h, name, "")
        assert rights_of(h, h.principal(name)).may(GET, b"a") is may_read


@simulated
async def test_a_website_lets_anybody_read_what_is_not_private(h):
    version = await put(h.node, h.bucket, "a", b"text")
    private = version._replace(attributes=version.attributes.set(ACL_ATTRIBUTE, PRIVATE, 1))
    visitor = rights_of(h, VISITOR)
    assert not visitor.may_read(b"a", version)
    await configure(h, is_website=True)
    assert visitor.may_read(b"a", version)
    assert visitor.may_read(b"absent", None)
    assert not visitor.may_read(b"a", private)
    assert not visitor.may(PUT, b"a")
    await configure(h, is_restricted=True)
    assert not visitor.may_read(b"a", version)


@simulated
async def test_a_missing_file_is_reported_only_where_that_reveals_no_names(h):
    reader = await member_with(h, allow("*"))
    visitor = rights_of(h, VISITOR)
    await configure(h, allow("*"), deny("tagged/*", Condition=IS_SECRET))
    assert not visitor.may_read(b"absent", None)
    await configure(h, is_website=True)
    assert visitor.may_read(b"absent", None)
    assert not visitor.may_read(b"tagged/absent", None)
    assert not reader.may_read(b"absent", None)
    for link in (await link_to(h, "a/file", "file"), await link_to(h, "a/", "folder")):
        assert link.may_know_absent(b"a/file")
        assert not link.may_know_absent(b"b/file")


@simulated
async def test_a_link_allows_only_its_actions_on_its_files(h):
    file = await link_to(h, "a/1", "file")
    assert file.may(GET, b"a/1")
    assert not file.may(GET, b"a/12")
    folder = await link_to(h, "a/", "folder")
    assert folder.may(GET, b"a/1")
    assert folder.hides_unreadable
    assert not folder.may(PUT, b"a/1")
    assert not rights_of(h, folder.principal, BUCKET).may(GET, b"a/1")
    assert folder.wholly_listable(folder.listable(b"a/")) is None
    await configure(h, is_restricted=True)
    assert not folder.may(GET, b"a/1")


@simulated
async def test_a_link_allows_no_more_than_its_account_may(h):
    await grant(h, "ann", "a/")
    link = await link_to(h, "a/", "folder", by="ann")
    await h.revoke("ann", "a/")
    assert not link.may(GET, b"a/1")


@pytest.mark.parametrize("how", ["disable", "delete"])
@simulated
async def test_an_administrator_may_do_everything_until_the_account_ends(h, how):
    await configure(h, deny("*"))
    await h.accounts.create("remaining", admin=True, password="hash")
    account = await h.accounts.create("ann", admin=True)
    rights = rights_of(h, h.principal("ann"))
    assert rights.may(GET, b"a")
    assert rights.sees_bucket
    assert rights.folders() == [""]
    assert not rights.may_be_denied(GET)
    assert not rights.hides_unreadable
    assert rights.wholly_listable(rights.listable(b"")) == [b""]
    await getattr(h.accounts, how)(account)
    with pytest.raises(AccessDenied):
        rights.may(GET, b"a")


@pytest.mark.parametrize("how", ["expired", "deleted"])
@simulated
async def test_a_key_has_its_permissions_until_it_ends(h, how):
    key = await h.node.keys.create("app")
    rights = rights_of(h, Principal(Kind.KEY, Client(), key.id))
    assert not rights.sees_bucket
    permissions = h.bucket.keys.set(key.id, int(Permission.READ), 1)
    await h.store_bucket(replace(h.bucket, keys=permissions))
    assert rights.sees_bucket
    assert rights.may(GET, b"a")
    if how == "expired":
        await h.node.keys.set_expiration(key.id, h.clock.now_ms() - 1)
    else:
        await h.node.keys.delete(key.id)
    with pytest.raises(AccessDenied):
        rights.may(GET, b"a")


@simulated
async def test_a_deny_is_told_from_a_missing_allow(h):
    version = await put(h.node, h.bucket, "a", b"text")
    rights = await member_with(h, allow("a"), deny("b"))
    assert rights.standing(GET, b"a", version) is Standing.ALLOWED
    assert rights.standing(GET, b"b", version) is Standing.DENIED
    assert rights.standing(GET, b"c", version) is Standing.NOT_ALLOWED
    assert rights.has_own_denial
    assert rights.may_be_denied(GET)
    assert not rights.may_be_denied(PUT)


@simulated
async def test_a_copy_reads_its_source_and_writes_its_target(h):
    rights = await member_with(h, allow("*", PUT))
    source = rights.facts("CopyObject", b"a").load(None)
    source.is_source = True
    assert not rights.permits(source)


@simulated
async def test_an_operation_is_decided_again_with_the_stored_tags(h):
    rights = await member_with(h, allow("a/*", Condition=IS_SECRET))
    await h.put("a/untagged")
    scope = Scope(h.jobs.services.store, rights.principal, h.bucket)
    for key in (b"a/untagged", b"elsewhere"):
        with pytest.raises(AccessDenied):
            await scope.authorize(rights.facts("GetObject", key))


@simulated
async def test_a_member_is_led_to_her_folders_and_lists_no_others(h):
    await grant(h, "ann", "a/b/")
    rights = rights_of(h, h.principal("ann"))
    assert rights.sees_bucket
    assert rights.folders_toward_own(b"") == [b"a/"]
    assert rights.folders_toward_own(b"a/b/") == []
    rights.require_list(b"a/b/")
    with pytest.raises(AccessDenied, match="Open one of your folders"):
        rights.require_list(b"a/")
    for ask in (rights.require_list, rights.listable, rights.folders_toward_own):
        with pytest.raises(AccessDenied, match="not allowed"):
            ask(b"other/")


@simulated
async def test_the_right_to_list_one_level_does_not_list_subfolders(h):
    rights = await member_with(h, allow("*"), listing("StringEquals", "/", "s3:delimiter"))
    assert rights.may_list(b"")
    assert rights.wholly_listable(rights.listable(b"")) is None
    with pytest.raises(AccessDenied, match="not allowed"):
        rights.require_list(b"")


ALL_OF_A = listing("StringLike", "a/*")
ONLY_A = listing("StringEquals", "a/")
LISTINGS = {
    "a wildcard": ([ALL_OF_A], [b"a/"]),
    "an exact prefix": ([ONLY_A], None),
    "a pattern without a wildcard": ([listing("StringLike", "a/")], None),
    "all but a subfolder": ([listing("StringNotLike", "a/secret/*")], None),
    "a denied subfolder": ([ALL_OF_A, listing("StringLike", "a/secret/*", Effect="Deny")], None),
    "another exact prefix": ([ALL_OF_A, listing("StringEquals", "b/")], [b"a/"]),
    "another action": ([ALL_OF_A, ONLY_A | {"Action": "s3:ListBucketVersions"}], [b"a/"]),
    "another condition": ([listing("StringNotEquals", "bot", "aws:UserAgent")], [b"a/"]),
}


@pytest.mark.parametrize(("statements", "prefixes"), LISTINGS.values(), ids=LISTINGS)
@simulated
async def test_a_folder_is_wholly_listable_only_without_exceptions(h, statements, prefixes):
    rights = await member_with(h, *statements)
    assert rights.wholly_listable(rights.listable(b"a/")) == prefixes


@simulated
async def test_only_an_account_that_is_allowed_to_creates_buckets(h):
    for name, may in {"ann": True, "bob": False}.items():
        await h.accounts.create(name, creates_buckets=may)
        assert may_create_bucket(h.catalog, h.clock, h.principal(name), "new") is may


def test_the_author_of_a_principals_changes():
    assert Principal(Kind.KEY, None, "GK1").author == "GK1"
    assert VISITOR.author == authors.ANONYMOUS
    assert Principal.of_user("1:ann", None).author == authors.of_account("1:ann")


@pytest.mark.parametrize("client", [None, Client("192.0.2.1", secure=True)])
def test_a_stored_principal_keeps_its_client(client):
    principal = Principal.of_user("1:ann", client)
    assert Principal.unpack(principal.pack()) == principal


def test_a_link_is_never_taken_from_a_stored_principal():
    with pytest.raises(ValueError, match="looked up"):
        Principal.unpack(["link", None, "", ["token"]])
