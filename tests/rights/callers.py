"""The callers that the tables name. Each gets its rights as an owner would give them.

Every caller has a bucket of its own, so that no request changes the outcome for another caller. The
tables ask for files in the folder `photos/`. A caller that is "outside" has the folder `photo/`.
"""

from __future__ import annotations

import json
from dataclasses import dataclass

from tests.rights.box import PASSWORD, Box
from tests.rights.table import Row
from tests.support.process import Key

INSIDE, OUTSIDE = "photos", "photo"
ALL = {"read": True, "write": True, "owner": True}
KEEPS = {"permanentDelete": False}


@dataclass
class Caller:
    box: Box
    bucket: str
    bucket_id: str = ""
    key: Key | None = None
    account: str = ""
    cookie: str = ""

    async def take(self, steps):
        for step in steps:
            await step(self)

    async def on_bucket(self, operation, **fields):
        return await self.box.do(operation, bucketId=self.bucket_id, **fields)

    async def new_key(self, **fields):
        self.key = Key.of(await self.box.do("CreateKey", **fields))

    async def new_account(self, **fields):
        """Create an account, log it in, and give it a key."""
        self.account = self.box.new_name("person")
        link = (await self.box.do("CreateAccount", name=self.account, **fields))["invitation"]
        self.cookie = await self.box.cookie_from(link["path"], f"password={PASSWORD}")
        await self.new_key(account=self.account)

    async def write(self, *keys):
        for each in keys:
            await self.box.prepare("PUT", f"/{self.bucket}/{each}", body="content")

    async def console_key(self, route, **fields):
        cookie = self.cookie or self.box.admin_cookie
        self.key = Key.of(await self.box.ask(cookie, "POST", route, **fields))

    async def wizard_key(self):
        with self.box.with_wizard("has_layout") as progress:
            progress.drafts["made"] = self.bucket
            row = Row("", "POST", "/setup/bucket", form=f"purpose=other&bucket={self.bucket}")
            await self.box.browse(self.box.admin_cookie, row)
        shown = await self.box.do("GetKeyInfo", id=progress.drafts["key"], showSecretKey="true")
        self.key = Key.of(shown)


def policy(effect, action, **more):
    statement = {"Effect": effect, "Action": action, "Resource": "arn:aws:s3:::*", **more}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement]})


# --- the steps that make a caller


def key(**fields):
    return lambda c: c.new_key(**fields)


def on_key(operation, **fields):
    return lambda c: c.on_bucket(operation, accessKeyId=c.key.access_key, **fields)


def allow(**permissions):
    return on_key("AllowBucketKey", permissions=permissions)


def prefix(folder, **fields):
    return on_key("AllowBucketKeyPrefix", prefix=folder, **fields)


def vault(c):
    return c.box.do("CreateVault", globalAlias=c.bucket, accessKeyId=c.key.access_key)


def expire(c):
    return c.box.do("UpdateKey", id=c.key.access_key, body={"expiration": "2020-01-01T00:00:00Z"})


async def mistype(c):
    c.key = Key(c.key.access_key, "0" * 64)


def account(**fields):
    return lambda c: c.new_account(**fields)


def on_account(operation, **fields):
    return lambda c: c.box.do(operation, name=c.account, **fields)


def give(access, operation="AllowBucketAccount", **fields):
    return lambda c: c.on_bucket(operation, name=c.account, access=access, **fields)


def own_key(**fields):
    return lambda c: c.console_key("/v2/CreateKey", **fields)


def device(folder):
    return lambda c: c.console_key("/api/devices", name=folder, place=f"{c.bucket}/", reuse=True)


async def device_from_admin(c):
    fields = {"name": INSIDE, "account": c.account, "reuse": True}
    c.key = Key.of(await c.box.ask(c.box.admin_cookie, "POST", "/api/devices", **fields))


async def key_that_the_policy_names(c):
    """A policy can name an account's key only before that key exists."""
    c.key = Key(c.box.new_name("imported"), "s" * 40)
    test = {"StringEquals": {"aws:userid": c.key.access_key}}
    members = {"Principal": "*", "Resource": f"arn:aws:s3:::{c.bucket}*", "Condition": test}
    await c.on_bucket("SetBucketPolicy", policy=policy("Allow", "s3:*", **members))
    login = {"accessKeyId": c.key.access_key, "secretAccessKey": c.key.secret_key}
    await c.box.do("ImportKey", account=c.account, **login)


def drive(c):
    return c.console_key("/api/drives", name="laptop", place=f"{c.bucket}/")


def switch(operation, enabled=True):
    return lambda c: c.on_bucket(operation, enabled=enabled)


PEOPLE = {
    "anonymous": [],
    "member": [account()],
    "member-creator": [account(createBucket=True, quota=10**6)],
    "member-outside": [account(), give("write", folder=OUTSIDE)],
    "member-folder-reader": [account(), give("read", folder=INSIDE)],
    "member-folder-writer": [account(), give("write", folder=INSIDE)],
    "member-reader": [account(), give(None)],  # Reading is the default.
    "member-editor": [account(), give("write", **KEEPS)],
    "member-space": [],  # The bucket is the member's private space; see `new_caller`.
    "member-writer": [account(), give("write")],
    "member-owner": [account(), give("owner")],
    "administrator": [account(administrator=True)],
    "disabled": [account(administrator=True), on_account("UpdateAccount", disabled=True)],
}
"""These have a login and a key."""

_FULL = [key(), allow(**ALL)]
_OWNER = PEOPLE["member-owner"]
KEYS = PEOPLE | {
    "stranger": [key()],
    "creator": [key(allow={"createBucket": True})],
    "reader": [key(), allow(read=True)],
    "editor": [key(), allow(write=True, **KEEPS)],
    "writer": [key(), allow(write=True)],
    "owner": [key(), allow(owner=True)],
    "read-write": [key(), allow(read=True, write=True)],
    "full": _FULL,
    "wizard": [Caller.wizard_key],
    "expired": [key(allow={"createBucket": True}), allow(**ALL), expire],
    # A preset must replace the permissions that its key had.
    "folder-reader": [*_FULL, prefix(INSIDE)],
    "folder-editor": [*_FULL, prefix(INSIDE, write=True, **KEEPS)],
    "folder-writer": [*_FULL, prefix(INSIDE, write=True)],
    "folder-outside": [*_FULL, prefix(OUTSIDE, write=True)],
    "vault": [*_FULL, vault],
    "vault-with-write": [key(), vault, allow(read=True, write=True)],
    "device": [*_OWNER, device(INSIDE)],
    "device-outside": [device(OUTSIDE)],
    "drive": [*_OWNER, drive],
    "member-owner-keeping": [*_OWNER, own_key(**KEEPS)],
    "public": [switch("SetBucketPublic")],
}

LIMITED = {
    "deleted": [*_FULL, lambda c: c.box.do("DeleteKey", id=c.key.access_key)],
    "wrong-secret": [*_FULL, mistype],
    "denied": [*_FULL, on_key("DenyBucketKey", permissions=ALL)],
    "denied-editor": [*KEYS["editor"], on_key("DenyBucketKey", permissions={"write": True})],
    "lowered-to-editor": [*KEYS["writer"], allow(write=True, **KEEPS)],
    "preset-removed": [*KEYS["folder-writer"], on_key("RemoveBucketKeyPreset")],
    "vault-removed": [*KEYS["vault"], on_key("RemoveBucketKeyPreset")],
    "account-deleted": [*_OWNER, on_account("DeleteAccount")],
    "demoted": [*PEOPLE["administrator"], on_account("SetAccountAdministrator", enabled=False)],
    "member-denied": [*_OWNER, give("read", "DenyBucketAccount")],
    "member-folder-denied": [*PEOPLE["member-folder-writer"], give("read", "DenyBucketAccount")],
    "member-denied-write": [*_OWNER, give("write", "DenyBucketAccount")],
    "member-denied-owner": [*_OWNER, give("owner", "DenyBucketAccount")],
    "device-of-denied": [*KEYS["device"], give("read", "DenyBucketAccount")],
    "given-device-of-denied": [*_OWNER, device_from_admin, give("read", "DenyBucketAccount")],
    "drive-of-reader": [*PEOPLE["member-reader"], drive],
    "wide-key-of-reader": [*PEOPLE["member-reader"], own_key(policy=policy("Allow", "s3:*"))],
    "named-key-of-member": [account(), key_that_the_policy_names],
    "keeping-stranger": [key(**KEEPS)],
    "private-again": [*KEYS["public"], switch("SetBucketPublic", False)],
    "public-blocked": [*KEYS["public"], switch("SetBucketPublicAccessBlock")],
}
"""These have lost rights, or have asked for more than they can get."""


async def new_caller(box: Box, name: str, steps=None) -> Caller:
    """Create the caller and its bucket, which keeps versions and has `photos/file`."""
    caller = Caller(box, box.new_name("bucket"))
    if name == "member-space":
        await caller.new_account(space={"globalAlias": caller.bucket, **KEEPS})
    operation = "GetBucketInfo" if caller.account else "CreateBucket"
    caller.bucket_id = (await box.do(operation, globalAlias=caller.bucket))["id"]
    await caller.on_bucket("SetBucketVersioning", enabled=True)
    await caller.write("photos/file")
    await caller.take((KEYS | LIMITED)[name] if steps is None else steps)
    return caller
