"""A key that was given a folder finds the way to it, and learns nothing else above it."""

import json
import re
from urllib.parse import quote, urlencode

import pytest
import pytest_asyncio

from garage_lite.core.model.access.grants import Access, Grant
from garage_lite.core.model.access.presets import rewrite
from garage_lite.core.model.accounts import Level
from tests.web.s3.auth.matrix import BUCKET
from tests.web.s3.auth.people import People

pytestmark = pytest.mark.asyncio(loop_scope="module")

ARN = f"arn:aws:s3:::{BUCKET}"
OWN = "Kids/Finn/Phone/"
OTHERS = ("Kids/", "Kids/Finn", "Kids/Finn/Phone 2/a", "Kids/Finn/Phone.txt", "Kids/Mia/a", "Tax/a")
DEVICES = ("device", "members-device", "members-drive")
GIVEN = (*DEVICES, "member", "preset")
HAND_WRITTEN = ("key-policy", "account-policy", "narrowed-member", "bucket-policy")
LISTINGS = {
    "list-type=1": ("ListBucketResult", "marker", "NextMarker"),
    "list-type=2": ("ListBucketResult", "continuation-token", "NextContinuationToken"),
    "versions=": ("ListVersionsResult", "key-marker", "NextKeyMarker"),
}


def statements(folder=OWN, **more):
    inside = {"StringLike": {"s3:prefix": f"{folder}*"}}
    listings = ["s3:ListBucket", "s3:ListBucketVersions"]
    return [
        {"Effect": "Allow", **each, **more}
        for each in (
            {"Action": ["s3:GetObject", "s3:PutObject"], "Resource": f"{ARN}/{folder}*"},
            {"Action": listings, "Resource": ARN, "Condition": inside},
            {"Action": "s3:GetBucketLocation", "Resource": ARN},
        )
    ]


def policy(rules, **more):
    return json.dumps({"Version": "2012-10-17", **more, "Statement": rules})


def device(rules):
    """Release 0.4.0 stored a device's policy with this Id."""
    return policy(rules, Id="GarageLiteDevice")


@pytest_asyncio.fixture(scope="module", loop_scope="module", params=["no ACLs", "ACLs"])
async def m(tmp_path_factory, request):
    """With ACLs on objects, a read is authorized only after the object has been looked up."""
    async with People(tmp_path_factory.mktemp("folders")) as m:
        await m.fill()
        for name in (*OTHERS, "Kids"):
            await m.call("PUT", f"/{BUCKET}/{name.replace(' ', '%20')}", body=b"private")
        assert (await m.call("DELETE", f"/{BUCKET}/Kids")).status == 204
        keys, own = m.callers, statements()
        keys["device"] = await m.keys.create("device", policy=device(own))
        keys["key-policy"] = await m.keys.create("key-policy", policy=policy(own))
        await m.member("members-device", Level.WRITE, limit=device(own))
        await m.member("members-drive", Level.WRITE, OWN, limit=device(statements("")))
        await m.member("member", Level.READ, OWN)
        await m.member("account-policy", policy=policy(own))
        await m.member("narrowed-member", Level.WRITE, OWN, limit=policy(own))
        for name in ("preset", "bucket-policy"):
            keys[name] = await m.keys.create(name)
        text = policy(statements(Principal={"AWS": keys["bucket-policy"].id}))
        text = rewrite(text, BUCKET, lambda _: True, Grant(keys["preset"].id, Access.READ, OWN))
        assert (await m.call("PUT", f"/{BUCKET}", "policy=", body=text.encode())).status == 204
        if request.param == "ACLs":
            rule = b"<Rule><ObjectOwnership>ObjectWriter</ObjectOwnership></Rule>"
            body = b"<OwnershipControls>%s</OwnershipControls>" % rule
            answer = await m.call("PUT", f"/{BUCKET}", "ownershipControls=", body=body)
            assert answer.status == 200
        yield m


async def listing(m, key, kind="list-type=2", **fields):
    """Return the names in a listing and its next marker, or the status of a refusal."""
    fields = {"delimiter": "/", **fields} | dict([kind.split("=")])
    query = urlencode(sorted(fields.items()), quote_via=quote)
    answer = await m.call("GET", f"/{BUCKET}", query, key=key)
    if answer.status != 200:
        assert answer.code == "AccessDenied"
        return answer.status
    root = answer.xml(LISTINGS[kind][0])
    assert b"<Key>" not in answer.body
    following = root.value(LISTINGS[kind][2])
    assert root.value("IsTruncated") == ("true" if following else "false")
    return [each.value("Prefix") for each in root.all("CommonPrefixes")], following


@pytest.mark.parametrize("caller", GIVEN)
async def test_a_listing_shows_the_way_and_nothing_else(m, caller):
    key = m.callers[caller]
    assert await m.listed(key) == [BUCKET]
    way = {"": "Kids/", "K": "Kids/", "Kids/": "Kids/Finn/", "Kids/Finn/": OWN, OWN[:-1]: OWN}
    for kind in LISTINGS:
        assert await listing(m, key, kind) == (["Kids/"], None)
        for prefix, shown in way.items():
            assert await listing(m, key, kind, prefix=prefix) == ([shown], None)
        for prefix in ("Tax/", "Missing/", "Kids/Mia/", "Kids/Finn/Phone 2/"):
            assert await listing(m, key, kind, prefix=prefix) == 403
        for delimiter in ("", "a", "//"):
            assert await listing(m, key, kind, prefix="Kids/", delimiter=delimiter) == 403
    assert await m.status(key, "GET", f"/{BUCKET}", "delimiter=%2F&uploads=") == 403


async def test_a_recursive_listing_of_the_folders_name_has_only_that_folder(m):
    key = await m.keys.create("recursive", policy=device(statements("PC/")))
    for name in ("PC", "PC-2/a", "PC/deep/a", "PCs"):
        await m.call("PUT", f"/{BUCKET}/{name}", body=b"x")
    for query in ("prefix=PC", "list-type=2&prefix=PC", "prefix=PC&versions="):
        answer = await m.call("GET", f"/{BUCKET}", query, key=key)
        assert re.findall(b"<Key>(.*?)</Key>", answer.body) == [b"PC/deep/a"]
    for caller in (*GIVEN, *HAND_WRITTEN):
        found = await listing(m, m.callers[caller], prefix=OWN[:-1], delimiter="")
        assert found == (([], None) if caller in DEVICES else 403)
        for prefix in ("", "Kids/Finn", OWN[:-2]):
            assert await listing(m, m.callers[caller], prefix=prefix, delimiter="") == 403


@pytest.mark.parametrize("caller", GIVEN)
async def test_the_names_on_the_way_are_missing_whatever_is_stored_there(m, caller):
    """They are a delete marker, a folder's marker, someone else's file, and nothing."""
    key = m.callers[caller]
    for method in ("HEAD", "GET"):
        for name in ("Kids", "Kids/", "Kids/Finn", "Kids/Finn/Phone"):
            answer = await m.call(method, f"/{BUCKET}/{name}", key=key)
            assert answer.status == 404
            assert not {"etag", "x-amz-delete-marker", "x-amz-version-id"} & set(answer.headers)
        for name in ("Kid", "Kids//", "Kids/Mia", "Kids/Finn/Phone.txt", "Tax/a", "missing"):
            assert await m.status(key, method, f"/{BUCKET}/{name}") == 403
    file = f"/{BUCKET}/Kids/Finn"
    for method, query in (("PUT", ""), ("DELETE", ""), ("GET", "tagging="), ("GET", "acl=")):
        assert await m.status(key, method, file, query) == 403
    assert await m.status(key, "PUT", f"/{BUCKET}/{OWN}copy", x_amz_copy_source=file) == 403


@pytest.mark.parametrize("caller", GIVEN)
async def test_creating_the_bucket_again_says_that_it_can_be_used(m, caller):
    """rclone stops at BucketAlreadyExists, and git-annex at any error. Nothing changes."""
    key, before = m.callers[caller], m.names.resolve(BUCKET)
    answer = await m.call("PUT", f"/{BUCKET}", key=key, headers={"x-amz-acl": "public-read"})
    if caller in ("member", "preset"):
        assert answer.code == "BucketAlreadyOwnedByYou"
    else:
        assert answer.status == 200
    assert await m.status(key, "PUT", f"/{BUCKET}", x_amz_bucket_object_lock_enabled="true") == 409
    assert await m.status(key, "PUT", "/another") == 403
    assert m.names.resolve(BUCKET) == before


async def test_a_device_is_told_that_it_has_no_acls(m):
    """s3cmd copies and moves after a 501, and stops at a 403."""
    for caller, status in (("device", 501), ("members-device", 501), ("key-policy", 403)):
        assert await m.status(m.callers[caller], "GET", f"/{BUCKET}/{OWN}a", "acl=") == status


@pytest.mark.parametrize("caller", HAND_WRITTEN)
async def test_a_hand_written_policy_means_what_it_does_in_aws(m, caller):
    key = m.callers[caller]
    assert await listing(m, key, prefix=OWN) == ([], None)
    for prefix in ("", "Kids/Finn/", OWN[:-1]):
        assert await listing(m, key, prefix=prefix) == 403
    assert await m.status(key, "HEAD", f"/{BUCKET}/{OWN[:-1]}") == 403


@pytest.mark.parametrize(
    "condition",
    [
        {"StringNotLike": {"s3:prefix": f"{OWN}*"}},
        {"StringLike": {"s3:prefix": f"{OWN}*"}},
        {"Bool": {"aws:SecureTransport": "false"}},
    ],
)
async def test_a_deny_hides_the_way(m, condition):
    deny = {"Effect": "Deny", "Action": "s3:ListBucket", "Resource": ARN, "Condition": condition}
    key = await m.keys.create("denied", policy=device([*statements(), deny]))
    assert [await listing(m, key, kind) for kind in LISTINGS] == [403, 403, 403]
    assert await m.status(key, "HEAD", f"/{BUCKET}/{OWN[:-1]}") == 403


async def test_a_device_sees_no_folder_that_its_owner_lacks(m):
    key = await m.member("moved", Level.WRITE, "Tax/", limit=device(statements()))
    assert await listing(m, key) == 403
    assert await m.status(key, "HEAD", f"/{BUCKET}/{OWN[:-1]}") == 403


@pytest.mark.parametrize("kind", LISTINGS)
async def test_several_folders_come_in_pages(m, kind):
    rules = [each for folder in ("é &/", "a/2/", "a/1/", "a b/") for each in statements(folder)]
    key = await m.keys.create("several", policy=device(rules))
    assert await listing(m, key, kind, **{"max-keys": 0}) == ([], None)
    first, marker = await listing(m, key, kind, **{"max-keys": 2})
    assert first == ["a b/", "a/"]
    rest = {"max-keys": 1, LISTINGS[kind][1]: marker}
    assert await listing(m, key, kind, **rest) == (["é &/"], None)
