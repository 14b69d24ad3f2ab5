"""Buckets, keys and authenticated requests as plain records, to test decisions without a node."""

import json
from types import SimpleNamespace
from typing import NamedTuple

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.grants import Access, Grant, statements_of
from garage_lite.core.model.access.identity import Identity
from garage_lite.core.model.access.parser import parse_policy
from garage_lite.core.model.access.presets import device_policy
from garage_lite.core.model.access.settings import policy_document
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import Account
from garage_lite.core.model.buckets import Bucket, Permission, Versioning
from garage_lite.web.http.origin import Environment
from garage_lite.web.s3.handlers.post import PostForm
from garage_lite.web.s3.protocol.errors import S3Error, as_s3_error
from garage_lite.web.s3.protocol.operations import find_operation
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.signature import ANONYMOUS, VerifiedSignature

BUCKET_ID = BucketId(bytes(32))
OTHER_BUCKET_ID = BucketId(b"\1" * 32)
KEY_ID = "GK" + "0" * 24
OTHER_KEY_ID = "GK" + "1" * 24
ME = {"AWS": KEY_ID}
FOLDER = "Kids/Phone/"
NOW_S = 1_893_456_000
"""2030-01-01T00:00:00Z"""
CLOCK = SimpleNamespace(now_ms=lambda: NOW_S * 1000, now_us=lambda: NOW_S * 1_000_000)


class Caller(NamedTuple):
    key: AccessKey
    account: Account | None = None


def lww_map(values):
    return LwwMap({name: Lww(1, value) for name, value in values.items()})


def policy_text(*statements, **members):
    return json.dumps({"Version": "2012-10-17", **members, "Statement": statements})


def identity_policy(*statements, **members):
    """Return a policy with these statements, but without their principals."""
    copies = [dict(statement) for statement in statements]
    for statement in copies:
        del statement["Principal"]
    return policy_text(*copies, **members)


def preset(prefix=FOLDER, key_id=KEY_ID):
    return statements_of(Grant(key_id, Access.READ, prefix), "bucket")


def key_with(policy):
    return Caller(AccessKey(KEY_ID, "secret", 0, policy=Lww(1, policy)))


def member(folder=FOLDER, *, bucket_id=BUCKET_ID, key_policy=None, **settings):
    """Return a key of the account Mia, which may read one folder."""
    levels = lww_map({f"{bucket_id.hex()}/{folder}": "read"})
    account = Account("Mia", 1, settings=lww_map(settings), levels=levels)
    key = AccessKey(KEY_ID, "secret", 0, account=account.id, policy=Lww(1, key_policy))
    return Caller(key, account)


PLAIN_KEY = key_with(None)
DEVICE = key_with(device_policy("bucket", FOLDER))
UNSIGNED = Caller(ANONYMOUS.key)


def bucket_with(*statements, permission=Permission.NONE, acl=None, **documents):
    """Return a versioned bucket with this policy, on which KEY_ID has `permission`."""
    text = policy_text(*statements)
    return Bucket(
        BUCKET_ID,
        0,
        aliases=lww_map({"bucket": True}),
        keys=lww_map({KEY_ID: int(permission)} if permission else {}),
        versioning=Lww(1, Versioning.ENABLED),
        policy=Lww(1, policy_document(text, parse_policy(text)) if statements else None),
        acl=Lww(1, acl),
        documents=lww_map(documents),
    )


def request(line, on=None, by=PLAIN_KEY, *, headers=None, form=None):
    """Return the request for a line such as `GET /photo?acl`, whose path is within the bucket."""
    method, target = line.split()
    made = S3Request(method, f"/bucket{target}", headers or {}, None)
    made.form = None if form is None else PostForm(None, form, "file")
    made.verified = VerifiedSignature(by.key, "UNSIGNED-PAYLOAD")
    made.operation = find_operation(method, made.scope, made.query, made.headers)
    made.bucket = on or bucket_with()
    made.environment = Environment(CLOCK, [])
    if by.account or by.key.policy.value:
        made.identity = Identity(by.key, by.account)
    made.normalize()
    return made


def outcome(function, *arguments, **options):
    """Return a function's result, or the S3 code of the error that it raises."""
    try:
        return function(*arguments, **options)
    except (GarageLiteError, S3Error) as error:
        return as_s3_error(error).code


def cases(names, table):
    """Parametrize a test with a dict that has the name and the arguments of each case."""
    return pytest.mark.parametrize(names, list(table.values()), ids=list(table))
