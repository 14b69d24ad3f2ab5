"""Makes the cluster match a declaration. A second run writes nothing, and nothing is deleted."""

from __future__ import annotations

import json
import re
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from typing import Any, Protocol

from garage_lite.core.errors import CallerError, InvalidArgument
from garage_lite.core.model.access.identity_policy import (
    MINIO_ID,
    for_bucket,
    parse_identity_policy,
)
from garage_lite.core.model.access.parser import parse_policy
from garage_lite.core.model.access.variables import USER_ID, USERNAME
from garage_lite.core.model.accounts import folded
from garage_lite.services.provisioning.declaration import (
    Declaration,
    DeclaredBucket,
    DeclaredKey,
    DeclaredUser,
    Statements,
    allow,
    minio_policy,
)
from garage_lite.web.admin.api import Call, ops
from garage_lite.web.admin.protocol.fields import parse_date_ms
lazy from garage_lite.web.admin.api.accounts import (
    AccountInfo,
    CreateAccountRequest,
    UpdateAccountRequest,
)
lazy from garage_lite.web.admin.api.bucket_settings import BucketAccessSwitchRequest
lazy from garage_lite.web.admin.api.buckets import (
    ListBucketsResponseItem,
    PublicAccess,
    UpdateBucketRequestBody,
)
lazy from garage_lite.web.admin.api.keys import (
    GetKeyInfoResponse,
    ImportKeyRequest,
    UpdateKeyRequestBody,
)

type Holder = AccountInfo | GetKeyInfoResponse


class Caller(Protocol):
    async def __call__[Response](self, call: Call[Response], /) -> Response:
        """Call an admin operation. A refusal is a CallerError. Other errors end the run."""


class Applier:
    """One run. A refused entry is added to `problems`, and the others are still applied."""

    def __init__(self, call: Caller, source_buckets: Collection[str] | None = None) -> None:
        """With `source_buckets`, the users come from a server that had only those buckets. They are
        then kept out of the other buckets that were here before them."""
        self._call, self._source_buckets = call, source_buckets
        self._buckets: dict[str, ListBucketsResponseItem] = {}
        self._key_ids: set[str] = set()
        self.changes: list[str] = []
        self.problems: list[str] = []
        self.warnings: list[str] = []
        """What was left as it is, and may not be what the owner expects."""
        self.withheld: set[str] = set()

    async def run(self, wanted: Declaration) -> None:
        self.problems += wanted.problems
        buckets = await self._call(ops.ListBuckets({}))
        self._buckets = {name: each for each in buckets for name in each["globalAliases"]}
        self._key_ids = {each["id"] for each in await self._call(ops.ListKeys({}))}
        accounts = {folded(each["name"]) for each in await self._call(ops.ListAccounts())}
        for bucket in wanted.buckets:
            with self._entry(f"The bucket {bucket.name}"):
                await self._bucket(bucket)
        for user in wanted.users:
            with self._entry(f"The user {user.keys[0].id}"):
                await self._user(user, exists=folded(user.account) in accounts)
        for key in wanted.keys:
            with self._entry(f"The key {key.id}"):
                await self._key(key, None)
        missing = wanted.used_buckets - {*self._buckets, *(each.name for each in wanted.buckets)}
        self.warnings += [f"The bucket {name} does not exist." for name in sorted(missing)]
        await self._find_leftovers(wanted)

    async def _find_leftovers(self, wanted: Declaration) -> None:
        """Name the keys of earlier runs that still work, although they are no longer declared."""
        declared = {key.id for user in wanted.users for key in user.keys}
        for key_id in sorted(self._key_ids - declared - {key.id for key in wanted.keys}):
            if re.fullmatch("GK[0-9a-f]{24}", key_id):
                continue  # It was generated here.
            key = await self._call(ops.GetKeyInfo({"id": key_id}))
            if key["expired"] or key.get("disabled"):
                continue
            holder: Holder = key
            if "account" in key:
                holder = await self._account(key["account"])
            if _is_declared(holder):
                self.warnings.append(
                    f"The key {key_id} is not in this file, and still works. To end it, run"
                    f" `garage-lite key delete --yes {key_id}`."
                )

    @contextmanager
    def _entry(self, title: str) -> Iterator[None]:
        try:
            yield
        except CallerError as error:
            self.problems.append(f"{title} could not be set up. {error.message}")

    async def _account(self, name: str) -> AccountInfo:
        return await self._call(ops.GetAccountInfo({"name": name}))

    async def _change(self, what: str, call: Call[Any]) -> None:
        await self._call(call)
        self.changes.append(what)

    async def _bucket(self, wanted: DeclaredBucket) -> None:
        name = wanted.name
        if name not in self._buckets:
            await self._change(
                f"Created the bucket {name}", ops.CreateBucket({"globalAlias": name})
            )
        now = await self._call(ops.GetBucketInfo({"globalAlias": name}))
        bucket_id = now["id"]

        async def put(what: str, call: Call[Any]) -> None:
            await self._change(f"Set the {what} of the bucket {name}", call)

        def switch(enabled: bool | None) -> BucketAccessSwitchRequest:
            return {"bucketId": bucket_id, "enabled": bool(enabled)}

        if wanted.versioning not in (None, now.get("versioning") == "Enabled"):
            await put("versioning", ops.SetBucketVersioning(switch(wanted.versioning)))
        if wanted.quota not in (None, now["quotas"]["maxSize"]):
            quotas = now["quotas"] | {"maxSize": wanted.quota}
            await put("quota", ops.UpdateBucket({"id": bucket_id, "body": {"quotas": quotas}}))
        seconds = wanted.website_cache_seconds
        if seconds is not None and seconds != now.get("websiteCacheSeconds", 0):
            body: UpdateBucketRequestBody = {"websiteCacheSeconds": seconds}
            await put("website cache time", ops.UpdateBucket({"id": bucket_id, "body": body}))
        stored = (await self._call(ops.GetBucketPolicy({"bucketId": bucket_id})))["policy"]
        policy = _without_public(stored) if stored and wanted.public is False else wanted.policy
        if policy is not None and policy != stored:
            await put("policy", ops.SetBucketPolicy({"bucketId": bucket_id, "policy": policy}))
        opened: PublicAccess = now.get("publicAccess") or {"read": [], "list": []}
        is_public = "*" in opened["read"] if wanted.public else any(opened.values())
        if wanted.public not in (None, is_public):
            await put("public access", ops.SetBucketPublic(switch(wanted.public)))
        if wanted.object_lock not in (None, "objectLock" in now):
            if not wanted.object_lock:
                raise InvalidArgument("Object Lock can't be turned off.")
            await put("Object Lock", ops.SetBucketObjectLock({"bucketId": bucket_id}))

    async def _user(self, user: DeclaredUser, *, exists: bool) -> None:
        name, own = user.account, user.keys[0]
        now = await self._account(name) if exists else None
        if await self._stored_key(own, user.account) is None and now and _is_in_use(now):
            raise InvalidArgument(f"Another account is named {now['name']}.")
        fields: UpdateAccountRequest = {
            "name": name,
            "policy": self._policy(user.policy, user.account, now),
            "disabled": user.disabled,
        }
        title = f"the account {user.account}{' (disabled)' if user.disabled else ''}"
        if now is None:
            new: CreateAccountRequest = {
                "name": name,
                "policy": fields["policy"],
                "disabled": user.disabled,
                "invite": False,
            }
            await self._change(f"Created {title}", ops.CreateAccount(new))
        elif now.get("policy") != fields["policy"] or user.disabled not in (
            None,
            now["state"] == "disabled",
        ):
            await self._change(f"Updated {title}", ops.UpdateAccount(fields))
        if now and now["state"] == "disabled" and user.disabled is None:
            self.warnings.append(
                f"The account {user.account} stays disabled until `garage-lite account enable`."
            )
        for key in user.keys:
            with self._entry(f"The key {key.id}"):
                await self._key(key, user.account)

    async def _stored_key(self, key: DeclaredKey, account: str | None) -> GetKeyInfoResponse | None:
        if key.id not in self._key_ids:
            return None
        now = await self._call(ops.GetKeyInfo({"id": key.id, "showSecretKey": True}))
        if now.get("account") != account:
            raise InvalidArgument(
                f"Another key has the id {key.id}. Set its rights with `garage-lite key policy`."
            )
        return now

    async def _key(self, key: DeclaredKey, account: str | None) -> None:
        now, policy = await self._stored_key(key, account), None
        if key.policy is not None:
            policy = minio_policy(key.policy) if account else self._policy(key.policy, key.id, now)
        if now is None:
            new: ImportKeyRequest = {
                "accessKeyId": key.id,
                "secretAccessKey": key.secret,
                "name": key.name,
                "account": account,
                "policy": policy,
                "expiration": key.expiration,
            }
            made = await self._call(ops.ImportKey(new))
            details = [f" for {account}"] * bool(account) + [" (expired)"] * made["expired"]
            details += [" (its secret is short)"] * (len(key.secret) < 16)
            self.changes.append(f"Created the key {key.id}{''.join(details)}")
            return
        if now["secretAccessKey"] != key.secret:
            raise InvalidArgument(
                "It exists with another secret, which stays valid. A secret can't be changed:"
                " delete this key, and use another name."
            )
        # A limit that was set here stays.
        if now["expired"] and now["expiration"] != key.expiration:
            self.warnings.append(f"The key {key.id} stays expired until `garage-lite key set`.")
        fields: UpdateKeyRequestBody = {"policy": policy, "expiration": key.expiration}
        ends = [parse_date_ms(text) for text in (key.expiration, now["expiration"]) if text]
        if len(ends) == 2 and ends[0] >= ends[1]:
            fields["expiration"] = None
        if policy == now.get("policy") or (
            account is None and "policy" in now and not _is_declared(now)
        ):
            fields["policy"] = None
        if any(fields.values()):
            await self._change(
                f"Updated the key {key.id}", ops.UpdateKey({"id": key.id, "body": fields})
            )

    def _policy(self, statements: Statements, name: str, holder: Holder | None) -> str:
        text, source = minio_policy(statements), self._source_buckets
        if source is None:
            return text
        parsed = parse_identity_policy(text, {USERNAME: name, USER_ID: name})
        allows = [each.statement for each in parsed if not each.statement.deny]
        created = None if holder is None else holder["created"]
        reached = [
            alias
            for alias, bucket in sorted(self._buckets.items())
            if not any(each in source for each in bucket["globalAliases"])
            if created is None or parse_date_ms(bucket["created"]) <= parse_date_ms(created)
            if for_bucket(allows, [alias])
        ]
        self.withheld.update(reached)
        denial = allow(["s3:*"], *(f"{each}/*" for each in reached)) | {"Effect": "Deny"}
        return minio_policy([*statements, denial]) if reached else text


def _without_public(text: str) -> str:
    """Return a bucket policy without the statements that allow everyone something."""
    root, compiled = json.loads(text), parse_policy(text).statements
    given = root["Statement"] if isinstance(root["Statement"], list) else [root["Statement"]]
    kept = [each for each, parsed in zip(given, compiled, strict=True) if not parsed.is_public]
    return text if kept == given else json.dumps(root | {"Statement": kept})


def _is_declared(holder: Holder) -> bool:
    """Return whether the policy of an account or a key is from an earlier run."""
    return bool(json.loads(holder.get("policy", "{}")).get("Id") == MINIO_ID)


def _is_in_use(account: AccountInfo) -> bool:
    """An account that is not in use is what an interrupted run leaves behind."""
    signs = ("administrator", "grants", "createBucket", "keys", "invitationExpires")
    return any(map(account.get, signs)) or account["state"] == "active" or not account["hasPolicy"]
