"""Tests the decisions of permissions.py and own_folders.py as tables."""

from types import SimpleNamespace

import pytest

from garage_lite.core.errors import AccessDenied, InvalidArgument, NoSuchKey, NoSuchVersion
from garage_lite.core.model.buckets import Permission
from garage_lite.web.s3.auth.facts import RequestFacts
from garage_lite.web.s3.auth.permissions import (
    allowed_options,
    bind_variables,
    check_access,
    check_owner,
    check_permission,
    hide_existence,
    is_listed,
    may_list_key,
    require,
)
from garage_lite.web.s3.protocol.operations import RequiredPermission
from garage_lite.web.s3.protocol.request import AccessDecision
from tests.web.s3.auth.policies import allow, deny
from tests.web.s3.auth.records import (
    DEVICE,
    FOLDER,
    KEY_ID,
    ME,
    OTHER_BUCKET_ID,
    OTHER_KEY_ID,
    PLAIN_KEY,
    UNSIGNED,
    bucket_with,
    cases,
    identity_policy,
    key_with,
    member,
    outcome,
    preset,
    request,
)

REFUSED = "AccessDenied"
GRANTED = AccessDecision(by_policy=False)
BY_POLICY = AccessDecision(by_policy=True)
AFTER_LOOKUP = AccessDecision(by_policy=True, checks_object=True)

GET = "s3:GetObject"
LIST = "s3:ListBucket"
READS = allow(ME, GET)
LISTS = allow(ME, LIST, "")
NO_LISTING = deny(ME, LIST, "")
IF_TAGGED = {"StringEquals": {"s3:ExistingObjectTag/use": "open"}}
ONLY_TOP = {"StringEquals": {"s3:prefix": ""}}
HAND_WRITTEN = identity_policy(*preset())


def decide(sent):
    needed = Permission[sent.operation.permission.name]
    has_permission = needed in sent.bucket.permissions_of(sent.key_id)
    return outcome(check_access, sent, has_permission=has_permission)


def owned(*statements):
    return bucket_with(*statements, permission=Permission.ALL)


def shows(*folders):
    return AccessDecision(by_policy=True, shown_folders=[each.encode() for each in folders])


def from_minio(*statements):
    return key_with(identity_policy(*statements, Id="MinIO"))


EDITED = bucket_with(permission=Permission.EDIT)
ON_OBJECTS = {
    "a stranger": ("GET /a", bucket_with(), REFUSED),
    "a permission": ("GET /a", owned(), GRANTED),
    "a permission and an Allow": ("GET /a", owned(READS), GRANTED),
    "an Allow": ("GET /a", bucket_with(READS), BY_POLICY),
    "an Allow of another folder": ("GET /a", bucket_with(allow(ME, GET, "/b/*")), REFUSED),
    "a Deny within an Allow": ("GET /a", bucket_with(READS, deny(ME, GET, "/a")), REFUSED),
    "reading is not writing": ("PUT /a", bucket_with(READS), REFUSED),
    "reading is not reading versions": ("GET /a?versionId=1", bucket_with(READS), REFUSED),
    "denied attributes": (
        "GET /a?attributes",
        bucket_with(READS, deny(ME, "s3:GetObjectAttributes")),
        REFUSED,
    ),
    "a condition on tags": ("GET /a", bucket_with(allow(ME, GET, **IF_TAGGED)), AFTER_LOOKUP),
    "listing tells a 404 from a 403": ("GET /a", bucket_with(LISTS), AFTER_LOOKUP),
    "listing is not deleting": ("DELETE /a", bucket_with(LISTS), REFUSED),
    "an editor deletes": ("DELETE /a", EDITED, GRANTED),
    "an editor removes no version": ("DELETE /a?versionId=1", EDITED, REFUSED),
    "an editor removes one by policy": (
        "DELETE /a?versionId=1",
        bucket_with(allow(ME, "s3:DeleteObjectVersion"), permission=Permission.EDIT),
        BY_POLICY,
    ),
    "a batch by a stranger": ("POST /?delete", bucket_with(), REFUSED),
    "a batch by a reader": ("POST /?delete", bucket_with(READS), REFUSED),
    "a batch by permission": ("POST /?delete", owned(), GRANTED),
    "a batch of files": (
        "POST /?delete",
        bucket_with(allow(ME, "s3:DeleteObject", "/a")),
        BY_POLICY,
    ),
    "a batch of versions": (
        "POST /?delete",
        bucket_with(allow(ME, "s3:DeleteObjectVersion")),
        BY_POLICY,
    ),
}
TOP_DENIED = owned(deny(ME, "s3:*", "", **ONLY_TOP))
ON_THE_BUCKET = {
    "an ACL allows a listing": ("GET /", bucket_with(acl="public-read"), GRANTED),
    "no prefix counts as an empty one": ("GET /", TOP_DENIED, REFUSED),
    "another prefix": ("GET /?prefix=a", TOP_DENIED, GRANTED),
    "HeadBucket has no prefix": ("HEAD /", TOP_DENIED, GRANTED),
    "a setting has no prefix": ("GET /?cors", TOP_DENIED, GRANTED),
    "an Allow of no prefix": (
        "GET /",
        bucket_with(allow(ME, LIST, "", Null={"s3:prefix": "true"})),
        BY_POLICY,
    ),
    "an owner repairs the policy": ("PUT /?policy", owned(deny("*", "s3:*", "")), GRANTED),
    "a Deny binds an owner otherwise": ("DELETE /", owned(deny("*", "s3:*", "")), REFUSED),
    "a stranger repairs no policy": ("PUT /?policy", bucket_with(), REFUSED),
}


@cases(("line", "on", "expected"), ON_OBJECTS | ON_THE_BUCKET)
def test_a_key_without_an_identity(line, on, expected):
    assert decide(request(line, on)) == expected


def test_an_owners_own_policy_can_forbid_changing_the_buckets_policy():
    limited = key_with(identity_policy(deny(ME, "s3:PutBucketPolicy", "")))
    assert decide(request("PUT /?policy", owned(), limited)) == REFUSED


def test_no_policy_opens_itself_or_the_buckets_deletion_to_unsigned_requests():
    public = bucket_with(allow("*", "s3:*", ""))
    assert decide(request("GET /", public, UNSIGNED)) == BY_POLICY
    for line in ("DELETE /", "GET /?policy", "PUT /?policy", "DELETE /?policy"):
        assert decide(request(line, public, UNSIGNED)) == REFUSED


def test_a_form_is_decided_on_the_key_that_would_be_stored():
    inbox = bucket_with(allow(ME, "s3:PutObject", "/in/*"), **{"ignore-leading-slash": True})
    sent = request("POST /", inbox, form={"key": "/in/a"})
    assert decide(sent) == AccessDecision(by_policy=True, form_key=b"in/a")
    assert sent.key == b""
    assert decide(request("POST /", inbox, form={"key": "out/a"})) == REFUSED


TOP_LISTINGS = {
    "a device": (bucket_with(), DEVICE, shows("Kids/")),
    "a member": (bucket_with(), member(), shows("Kids/")),
    "a preset": (bucket_with(*preset()), PLAIN_KEY, shows("Kids/")),
    "a device with a preset": (bucket_with(*preset("A/")), DEVICE, shows("A/", "Kids/")),
    "a preset that is no folder": (bucket_with(*preset("log-")), PLAIN_KEY, REFUSED),
    "a hand-written policy": (bucket_with(), key_with(HAND_WRITTEN), REFUSED),
    "a member's narrowed key": (bucket_with(), member(key_policy=HAND_WRITTEN), REFUSED),
    "another key's preset": (
        bucket_with(*preset(key_id=OTHER_KEY_ID)),
        key_with(HAND_WRITTEN),
        REFUSED,
    ),
    "a grant in another bucket": (
        bucket_with(),
        member(bucket_id=OTHER_BUCKET_ID, policy=HAND_WRITTEN),
        REFUSED,
    ),
    "a Deny of the top": (bucket_with(deny(ME, LIST, "", **ONLY_TOP)), DEVICE, REFUSED),
    "a Deny of the folder": (
        bucket_with(deny(ME, LIST, "", StringEquals={"s3:prefix": FOLDER})),
        DEVICE,
        REFUSED,
    ),
}


@cases(("on", "by", "expected"), TOP_LISTINGS)
def test_who_is_shown_the_way_to_a_folder(on, by, expected):
    assert decide(request("GET /?delimiter=/", on, by)) == expected


BY_A_DEVICE = {
    "the parent": ("GET /?delimiter=/&prefix=Kids/", shows(FOLDER)),
    "another folder": ("GET /?delimiter=/&prefix=Tax/", REFUSED),
    "the parent recursively": ("GET /?prefix=Kids", REFUSED),
    "the name of its folder": ("HEAD /Kids/Phone", AFTER_LOOKUP),
    "the marker of the parent": ("HEAD /Kids/", AFTER_LOOKUP),
    "an ACL in its folder": ("GET /Kids/Phone/a?acl", "NotImplemented"),
    "an ACL elsewhere": ("GET /a?acl", REFUSED),
    "the removal of a version": ("DELETE /Kids/Phone/a?versionId=1", REFUSED),
}


@cases(("line", "expected"), BY_A_DEVICE)
def test_what_a_device_gets_beyond_its_policy(line, expected):
    assert decide(request(line, by=DEVICE)) == expected


def test_only_a_device_lists_its_folder_without_the_slash():
    sent = request("GET /?prefix=Kids/Phone", by=DEVICE)
    assert decide(sent) == AccessDecision(by_policy=True, listed_prefix=FOLDER)
    assert sent.query == {"prefix": "Kids/Phone"}
    assert decide(request("GET /?prefix=Kids/Phone", by=member())) == REFUSED


def test_the_uploads_above_a_folder_are_not_listed():
    """That listing ignores `shown_folders`, and so would show the names of others."""
    on = bucket_with(allow("*", "s3:*", "", StringLike={"s3:prefix": f"{FOLDER}*"}))
    assert decide(request(f"GET /?uploads&prefix={FOLDER}", on, member())) == BY_POLICY
    assert decide(request("GET /?uploads&delimiter=/", on, member())) == REFUSED


LISTS_FOLDER = allow(ME, LIST, "", StringLike={"s3:prefix": f"{FOLDER}*"})
LISTS_TOP = allow(ME, LIST, "", **ONLY_TOP)
HEADS = {
    "a stranger": (bucket_with(), PLAIN_KEY, REFUSED),
    "a member with a folder": (bucket_with(), member(), BY_POLICY),
    "a member under a Deny": (bucket_with(NO_LISTING), member(), REFUSED),
    "a key that lists no folder": (
        bucket_with(),
        key_with(identity_policy(READS, LISTS_TOP)),
        REFUSED,
    ),
    "a key that does not see the bucket": (
        bucket_with(LISTS_FOLDER),
        from_minio(allow(ME, GET, f"/{FOLDER}*")),
        REFUSED,
    ),
    "a preset": (bucket_with(*preset()), PLAIN_KEY, BY_POLICY),
    "a preset under a Deny": (bucket_with(*preset(), NO_LISTING), PLAIN_KEY, REFUSED),
    "another key's preset": (bucket_with(READS, *preset(key_id=OTHER_KEY_ID)), PLAIN_KEY, REFUSED),
}


@cases(("on", "by", "expected"), HEADS)
def test_who_may_head_a_bucket_without_listing_all_of_it(on, by, expected):
    assert decide(request("HEAD /", on, by)) == expected


SEEN = {
    "no identity": (PLAIN_KEY, False),
    "any right": (key_with(identity_policy(READS)), True),
    "MinIO: only reading": (from_minio(READS), False),
    "MinIO: listing a folder": (from_minio(LISTS_FOLDER), False),
    "MinIO: listing the top": (from_minio(LISTS_TOP), True),
    "MinIO: the location": (from_minio(allow(ME, "s3:GetBucketLocation", "")), True),
    "MinIO: a condition that holds": (
        from_minio(allow(ME, LIST, "", StringEquals={"aws:userid": KEY_ID})),
        True,
    ),
}


@cases(("by", "expected"), SEEN)
def test_which_identity_learns_a_buckets_name(by, expected):
    assert is_listed(request("GET /", by=by), bucket_with()) is expected


ERRORS = {
    "a missing key": ("GET /Tax", NoSuchKey, REFUSED),
    "a missing version": ("GET /Tax?versionId=1", NoSuchVersion, REFUSED),
    "a refusal": ("GET /Tax", AccessDenied, None),
    "a missing key that it may list": ("GET /Kids/Phone/a", NoSuchKey, None),
    "a forbidden file with its folder's name": ("GET /Kids", AccessDenied, "NoSuchKey"),
    "the tags of its folder's name": ("GET /Kids?tagging", NoSuchKey, REFUSED),
    "an error that tells nothing": ("GET /Kids", InvalidArgument, None),
    "a write, whose source may be missing": ("PUT /Tax", NoSuchKey, None),
}


@cases(("line", "error", "replacement"), ERRORS)
def test_which_errors_are_replaced_for_a_device(line, error, replacement):
    assert outcome(hide_existence, request(line, by=DEVICE), error("message")) == replacement


def test_a_condition_on_a_copys_source_also_limits_what_it_reveals():
    on = bucket_with(allow(ME, "s3:*", "", StringEquals={"s3:x-amz-copy-source": "bucket/other"}))
    sent = request("PUT /copy", on, headers={"x-amz-copy-source": "bucket/a"})
    source = RequestFacts(sent, (on, b"a", None))
    source.is_source = True
    assert not may_list_key(source)
    target = RequestFacts(sent, (on, b"other", None))
    target.source = source
    assert not may_list_key(target)


@pytest.mark.parametrize(("action", "error"), [(GET, None), ("s3:PutObject", REFUSED)])
def test_the_source_of_a_copy_is_read_and_not_written(action, error):
    on = bucket_with(allow(ME, action))
    sent = request("PUT /copy", on, headers={"x-amz-copy-source": "bucket/a"})
    source = RequestFacts(sent, (on, b"a", None))
    source.is_source = True
    assert outcome(require, source) == error


def test_only_the_allowed_optional_actions_are_returned():
    sent = request("GET /a", bucket_with(READS, allow(ME, "s3:GetObjectTagging")))
    assert allowed_options(RequestFacts(sent)) == ["s3:GetObjectTagging"]


PERSONAL = bucket_with(allow("*", GET, "/${aws:username}/*"))
BINDINGS = {
    "variables": (PERSONAL, PLAIN_KEY, KEY_ID),
    "no signature": (PERSONAL, UNSIGNED, None),
    "no variables": (bucket_with(READS), PLAIN_KEY, None),
}


@cases(("on", "by", "expected"), BINDINGS)
def test_whose_name_fills_in_the_variables(on, by, expected):
    sent = request("GET /a", on, by)
    bind_variables(SimpleNamespace(identity=lambda key_id: key_id), sent, on)
    assert sent.identity == expected


K2V = {
    "a reader": (Permission.READ, PLAIN_KEY, ["READ"]),
    "a writer": (Permission.WRITE, PLAIN_KEY, ["WRITE"]),
    "an editor": (Permission.EDIT, PLAIN_KEY, ["WRITE"]),
    "a member who reads the bucket": (Permission.NONE, member(""), ["READ"]),
    "a member who reads a folder": (Permission.NONE, member(), []),
}


@cases(("permission", "by", "allowed"), K2V)
def test_the_permissions_for_k2v(permission, by, allowed):
    sent = request("GET /a", bucket_with(permission=permission), by)
    for name in ("READ", "WRITE", "OWNER"):
        error = outcome(check_permission, sent, sent.bucket, RequiredPermission[name])
        assert error == (None if name in allowed else REFUSED)


@pytest.mark.parametrize(
    ("permission", "error"), [(Permission.OWNER, None), (Permission.WRITE, REFUSED)]
)
def test_the_expected_owner_must_have_the_owner_permission(permission, error):
    header = "x-amz-expected-bucket-owner"
    sent = request("GET /a", bucket_with(permission=permission), headers={header: KEY_ID})
    assert outcome(check_owner, sent, sent.bucket, header) == error
