"""Checks S3, K2V and WebDAV against their tables, for every kind of key."""

import json
import re
from datetime import UTC, datetime, timedelta
from functools import partial

import pytest
import pytest_asyncio

from garage_lite.web.console.dav.service import HANDLERS as DAV_METHODS
from garage_lite.web.k2v.operations import OPERATIONS as K2V_ROUTES
from garage_lite.web.s3.protocol.operations import OPERATIONS, Scope, find_operation
from tests.rights.box import FROM_AFAR
from tests.rights.callers import KEYS, LIMITED, new_caller, policy
from tests.rights.table import Row, check_rows, read_table
from tests.web.console.dav.client import basic, digest

pytestmark = pytest.mark.asyncio(loop_scope="module")

S3, ACLS, K2V, DAV = (read_table(name, KEYS) for name in ("s3", "s3_acls", "k2v", "webdav"))
ALWAYS_FOR_OWNERS = ("GetBucketPolicy", "PutBucketPolicy", "DeleteBucketPolicy")
TRY_UNIMPLEMENTED = (
    "public",
    "read-write",
    "owner",
    "vault",
    "folder-writer",
    "member-writer",
    "member-owner",
)
"""To save time, only the strongest caller of each kind sends the requests that can do nothing."""
LOCKED = {
    "x-amz-object-lock-mode": "GOVERNANCE",
    "x-amz-object-lock-retain-until-date": "2100-01-01T00:00:00Z",
}


@pytest_asyncio.fixture(scope="module", loop_scope="module", autouse=True)
async def _foreign_bucket(box):
    await box.prepare("PUT", "/foreign")
    await box.prepare("PUT", "/foreign/photos/file", body="content")


async def s3_values(caller):
    """Store what the rows of s3.txt refer to, and return their variables."""
    box, folder = caller.box, f"/{caller.bucket}/photos"
    await caller.write("private/file")
    held = {"x-amz-tagging": "a=b", "x-amz-object-lock-legal-hold": "ON"}
    values = {"bucket": caller.bucket}
    for name, headers in (
        ("file", {}),
        ("edited", {}),
        ("labelled", LOCKED | held),
        *((f"locked{number}", LOCKED) for number in (1, 2, 3)),
    ):
        reply = await box.prepare("PUT", f"{folder}/{name}", body="content", headers=headers)
        values[name] = reply.headers["x-amz-version-id"]
    begun = await box.prepare("POST", f"{folder}/new?uploads")
    values["upload"] = re.search("<UploadId>([^<]+)", begun.body.decode())[1]
    values["tomorrow"] = f"{datetime.now(UTC) + timedelta(days=1):%Y-%m-%dT%H:%M:%SZ}"
    return values


async def locking_caller(box, name):
    """Return a caller whose bucket has Object Lock, and the variables of s3.txt."""
    caller = await new_caller(box, name, [])
    await caller.on_bucket("SetBucketObjectLock")
    values = await s3_values(caller)
    await caller.take(KEYS[name])
    return caller, values


def parts_of(row):
    """Return the depth of a row's path, and the names in its query."""
    path, _, query = row.target.partition("?")
    return min(path.rstrip("/").count("/"), 2), re.findall(r"(?:^|&)([^=&]+)", query)


async def test_the_s3_table_has_exactly_the_operations_of_the_product():
    rows = [row for row in S3 if not row.target.startswith("/minio/")]
    assert {row.operation for row in rows} == set(OPERATIONS)
    without_actions = {row.name for row in rows if not (row.needs or row.status == "501")}
    assert without_actions & set(OPERATIONS) == {
        "ListBuckets",
        "CreateBucket",
        "WriteGetObjectResponse",
    }
    for row in rows:
        depth, query = parts_of(row)
        scope = (Scope.SERVICE, Scope.BUCKET, Scope.OBJECT)[depth]
        assert find_operation(row.method, scope, query, row.headers).name == row.operation


async def test_the_k2v_and_webdav_tables_have_exactly_the_routes_of_the_product():
    routes = [(method, each.name) for (method, _, _), each in K2V_ROUTES.items()]
    assert sorted((row.method, row.name) for row in K2V if "," not in row.name) == sorted(routes)
    assert {row.method for row in DAV} == {"OPTIONS", *DAV_METHODS}


@pytest.mark.parametrize("name", KEYS)
async def test_s3_and_k2v(box, name):
    caller, values = await locking_caller(box, name)
    await check_rows(K2V, name, partial(box.signed, caller.key, service="k2v"), values)
    rows = [row for row in S3 if row.status != "501" or name in TRY_UNIMPLEMENTED]
    await check_rows(rows, name, partial(box.signed, caller.key), values)
    await caller.on_bucket("SetBucketObjectAcls", enabled=True)
    await box.prepare("PUT", f"/{caller.bucket}/open", headers={"x-amz-acl": "public-read"})
    await check_rows(ACLS, name, partial(box.signed, caller.key), values)


def drive_of(caller):
    key = caller.key
    login = {"authorization": basic(key.access_key, key.secret_key)} if key else {}
    return lambda row: caller.box.send("admin", row, login)


@pytest.mark.parametrize("name", KEYS)
async def test_webdav(box, name):
    caller = await new_caller(box, name, [])
    await caller.write("private/file", "photos/moved", "photos/deleted", "photos/folder/file")
    await caller.take(KEYS[name])
    await check_rows(DAV, name, drive_of(caller), {"bucket": caller.bucket})


async def test_outside_the_home_a_drive_needs_digest_with_the_right_secret(box):
    row = Row("", "GET", "/dav/foreign/photos/file", headers=FROM_AFAR)
    asked = (await box.send("admin", row, {})).headers["www-authenticate"], "GET", row.target
    name, secret = box.root.access_key, box.root.secret_key
    for login, expected in (
        (basic(name, secret), "refused"),
        (digest(name, "wrong", *asked, 1), "refused"),
        (digest(name, secret, *asked, 2), "allowed"),
    ):
        assert row.outcome(await box.send("admin", row, {"authorization": login})) == expected


@pytest.mark.parametrize("name", LIMITED)
async def test_rights_that_were_limited_or_taken_away(box, name):
    caller = await new_caller(box, name)

    def send(row):
        if row.operation == "WebDAV":
            return drive_of(caller)(row)
        return box.signed(caller.key, row, "k2v" if row.operation == "K2V" else "s3")

    await check_rows(read_table("limited", LIMITED), name, send, {"bucket": caller.bucket})


async def test_a_policy_must_allow_exactly_the_actions_of_a_row(box):
    caller, values = await locking_caller(box, "full")
    keys = {"denied": caller.key}
    for name in ("all others", "exact"):
        await caller.new_key()
        keys[name] = caller.key

    def statement(name, effect, **members):
        who, resource = {"AWS": keys[name].access_key}, f"arn:aws:s3:::{caller.bucket}*"
        return {"Effect": effect, "Principal": who, "Resource": resource, **members}

    for row in (each.filled(values) for each in S3):
        actions = [f"s3:{each}" for each in row.needs.split()]
        for action in actions:
            statements = [
                statement("denied", "Deny", Action=action),
                statement("all others", "Allow", NotAction=action),
                statement("exact", "Allow", Action=actions),
            ]
            await caller.on_bucket("SetBucketPolicy", policy=json.dumps({"Statement": statements}))
            expected = {"all others": "refused"}
            if action == actions[-1]:  # The request may use up its object, so it is sent once.
                expected["exact"] = "allowed"
            if row.name in ALWAYS_FOR_OWNERS:
                expected["denied"] = "allowed"
            else:
                expected = {"denied": "refused"} | expected
            found = {name: row.outcome(await box.signed(keys[name], row)) for name in expected}
            assert found == expected, (row.name, action)


async def test_under_a_maximum_retention_a_policy_cannot_allow_longer_locks(box):
    caller, _ = await locking_caller(box, "stranger")
    await caller.new_key(policy=policy("Allow", "s3:*"))
    for limit, status in (({"days": 1}, 403), ({"remove": True}, 200)):
        await caller.on_bucket("SetBucketMaxRetention", **limit)
        for headers in (LOCKED, {"x-amz-object-lock-legal-hold": "ON"}):
            row = Row("", "PUT", f"/{caller.bucket}/new", headers=headers)
            assert (await box.signed(caller.key, row)).status == status, headers
