"""The file service with real rights, on a store in this process.

There are two buckets with versioning, "home" and "other". Each member has an identity policy.
"""

import json
from dataclasses import replace
from itertools import count

import pytest

from garage_lite.core.crdt import Lww, LwwMap
from garage_lite.core.errors import AccessDenied, CallerError
from garage_lite.core.ids import BucketId
from garage_lite.core.model.access.settings import ACL_ATTRIBUTE, OWNERSHIP, Ownership
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.accounts import Account
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.object_lock.configuration import LockMode
from garage_lite.core.model.object_lock.retention import Retention, VersionLock, with_initial_lock
from garage_lite.core.model.tags import initial_attributes
from garage_lite.core.store.catalog.account_rows import account_update
from garage_lite.core.store.catalog.bucket_rows import key_update
from garage_lite.core.store.catalog.cache import CatalogCache
from garage_lite.core.store.files.principal import Client, Kind, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.files.transfer import NotTransferred
from garage_lite.core.store.listing.service import Listing
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.store.share_links import LinkKind, ShareLink
from garage_lite.web.s3.protocol.tags import parse_tagging_header
from tests.core.store.files.support import index_of
from tests.core.store.versions.histories import Histories
from tests.core.store.world import World
from tests.support.objects import put

# Options for `Home.store`.
TAGGED = {"attributes": initial_attributes(parse_tagging_header("secret=yes"))}
PUBLIC = {"attributes": LwwMap().set(ACL_ATTRIBUTE, "public-read", 0)}
LOCKED = {"attributes": with_initial_lock(LwwMap(), VersionLock(legal_hold=True))}
_RETENTION = Retention(LockMode.GOVERNANCE, until_ms=2_000_000_000_000)
GOVERNED = {"attributes": with_initial_lock(LwwMap(), VersionLock(_RETENTION))}
SSE_C = {"customer_key": CustomerKey.checked(bytes(32), "cLyPS3KoaSFGi/joRB3OUQ==")}

IF_TAGGED = {"StringEquals": {"s3:ExistingObjectTag/secret": "yes"}}


def allow(action, resource="*", condition=None):
    statement = {
        "Effect": "Allow",
        "Action": f"s3:{action}",
        "Resource": f"arn:aws:s3:::{resource}",
    }
    if condition:
        statement["Condition"] = condition
    return statement


def deny(action, resource="*", condition=None):
    return allow(action, resource, condition) | {"Effect": "Deny"}


def below(prefix):
    """Return the condition that a listing is of this prefix or a longer one."""
    return {"StringLike": {"s3:prefix": f"{prefix}*"}}


EVERYTHING = allow("*")


async def outcome(operation):
    """Return "done", "denied", the reason of a NotTransferred, or the name of another error."""
    try:
        await operation
    except AccessDenied:
        return "denied"
    except NotTransferred as error:
        return error.reason
    except CallerError as error:
        return type(error).__name__
    return "done"


def before_next_call(owner, method, action):
    """Await `action()` when a method is next called, as if another request came just before."""
    original = getattr(owner, method)

    async def overtaken(*arguments, **options):
        setattr(owner, method, original)
        await action()
        return await original(*arguments, **options)

    setattr(owner, method, overtaken)


class Home(World):
    async def __aenter__(self):
        await super().__aenter__()
        self._numbers = count(1)
        self.catalog = await CatalogCache.load(self.tables)
        self.listing = Listing(self.tables, index_of(self))
        self.bucket = replace(
            self.bucket,
            aliases=LwwMap().set("home", True, 1),
            documents=LwwMap().set(OWNERSHIP, Ownership.WRITER.value, 1),
        )
        await self.configure(versioning=Versioning.ENABLED.value)
        aliases = LwwMap().set("other", True, 1)
        self.other = replace(self.bucket, id=BucketId(bytes(32)), aliases=aliases)
        await self.keep_bucket(self.other)
        self.admin = Files(self, Principal.of_user("", Client()), self.bucket)
        return self

    async def configure(self, **settings):
        stamp = next(self._numbers)
        changes = {name: Lww(stamp, value) for name, value in settings.items()}
        self.bucket = replace(self.bucket, **changes)
        await self.keep_bucket(self.bucket)

    async def member(self, *statements):
        settings = LwwMap().set("policy", json.dumps({"Statement": statements}), 1)
        account = Account(f"member{next(self._numbers)}", created_us=1, settings=settings)
        await self.tables.write([account_update(account)])
        return Files(self, Principal.of_user(account.id, Client()), self.bucket)

    async def key(self, *statements, of=None):
        """Return the files of a new access key, which is a device if it is `of` a member."""
        key = AccessKey(
            f"GK{next(self._numbers):024}",
            "secret",
            created_ms=1,
            account=of.rights.principal.id if of else "",
            policy=Lww(1, json.dumps({"Statement": statements})),
        )
        await self.tables.write([key_update(key)])
        return Files(self, Principal(Kind.KEY, Client(), key.id), self.bucket)

    def link(self, creator, key="", etag=""):
        """Return the files of a link to a folder, or with `etag` to a file."""
        kind = LinkKind.FILE if etag else LinkKind.FOLDER
        account = creator.rights.principal.id
        link = ShareLink("token", self.bucket.id.hex(), key, etag, 1 << 62, kind, account=account)
        return Files(self, Principal.of_link(link, Client()), self.bucket)

    async def store(self, key, content=b"content", bucket=None, **options):
        return await put(self, bucket or self.bucket, key, content, **options)

    async def store_deleted(self, key, content=b"content", **options):
        version = await self.store(key, content, **options)
        await self.objects.delete(self.bucket, key)
        return version

    async def history(self, key, bucket=None):
        """Return the contents of a key, oldest first. None stands for a delete marker."""
        return await Histories(self.storage, bucket or self.bucket).contents(key)

    def forbid_conditional_writes(self):
        """Act as a cluster does whose consistency mode is not "consistent"."""
        self.tables.linearizable = False
        self.tables.active.compare_and_set = lambda *_, **__: pytest.fail("a conditional write")


@pytest.fixture
async def home(tmp_path):
    async with Home(tmp_path) as world:
        yield world
