"""Tests which settings and keys an import takes over, when it does so, and what it reports."""

from __future__ import annotations

import json
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from garage_lite.core.model.buckets import Permission, Versioning
from garage_lite.core.model.compatibility import ANONYMOUS_POLICY, IGNORE_LEADING_SLASH, switched_on
from garage_lite.core.model.cors import allowed
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.object_lock.configuration import default_retention, is_lock_enabled
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.bucket_settings import POLICY
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.takeover.garage import GarageTakeover
from garage_lite.services.transfer.takeover.garage_api import GarageAdmin
from garage_lite.services.transfer.takeover.implicit import ORIGIN
from garage_lite.services.transfer.takeover.service import BucketTakeover
from tests.web.admin.conftest import lone  # noqa: F401

# ruff: noqa: F811


def xml(root, content):
    return f"<{root}>{content}</{root}>".encode()


def cors(origin):
    rule = f"<AllowedOrigin>{origin}</AllowedOrigin><AllowedMethod>GET</AllowedMethod>"
    return xml("CORSConfiguration", f"<CORSRule>{rule}</CORSRule>")


def lifecycle(**actions):
    rules = (
        f"<Rule><ID>{name}</ID><Status>Enabled</Status><Filter></Filter>{action}</Rule>"
        for name, action in actions.items()
    )
    return xml("LifecycleConfiguration", "".join(rules))


def statement(effect="Allow", principal="*", **more):
    resource = "arn:aws:s3:::photos/*"
    found = {"Effect": effect, "Principal": {"AWS": [principal]}, "Resource": resource}
    return found | {"Action": "s3:GetObject"} | more


def policy(*statements):
    return json.dumps({"Version": "2012-10-17", "Statement": statements}).encode()


def encryption(algorithm):
    name = "ApplyServerSideEncryptionByDefault"
    rule = f"<Rule><{name}><SSEAlgorithm>{algorithm}</SSEAlgorithm></{name}></Rule>"
    return xml("ServerSideEncryptionConfiguration", rule)


EXPIRE = "<Expiration><Days>30</Days></Expiration>"
WEBSITE = xml("WebsiteConfiguration", "<IndexDocument><Suffix>index.html</Suffix></IndexDocument>")
VERSIONED = xml("VersioningConfiguration", "<Status>Enabled</Status>")
LOCKED = xml(
    "ObjectLockConfiguration",
    "<ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule><DefaultRetention><Mode>COMPLIANCE</Mode>"
    "<Days>1</Days></DefaultRetention></Rule>",
)
UNKNOWN_DENY = statement("Deny", Condition={"StringEquals": {"ldap:user": "eve"}})


class Source:
    """Stands in for the S3 client. A setting is a body, or an error to raise."""

    endpoint = SimpleNamespace(url="http://source")

    def __init__(self, settings, server="AmazonS3"):
        self.settings, self.server = settings, server

    async def server_headers(self, bucket, origin):
        return {"server": self.server} | self.settings.get("headers", {})

    async def list_objects(self, bucket, prefix, any_order):
        if keys := [key for key in self.settings.get("listed", ()) if key.startswith(prefix)]:
            yield [SimpleNamespace(key=key) for key in keys]

    async def head(self, bucket, key):
        if key not in self.settings["served"]:
            raise errors.Missing

    async def get_subresource(self, bucket, name):
        if isinstance(found := self.settings.get(name), Exception):
            raise found
        return found


def access_of(lone):
    context = lone.context
    return BucketConfig(context.buckets, context.catalog)


def photos(lone):
    return lone.context.catalog.resolve("photos")


async def begin(lone, source, garage=None, versions=False):
    if not lone.context.catalog.buckets_named("photos"):
        await lone.bucket()
    takeover = BucketTakeover(access_of(lone), source, garage, "photos", photos(lone).id)
    await takeover.before_copy(versions=versions)
    return takeover


async def run(lone, settings, garage=None, server="AmazonS3"):
    """Take the settings over, and return the notes as text."""
    takeover = await begin(lone, Source(settings, server), garage)
    await takeover.after_copy(complete=True)
    return "\n".join(f"{kind}: {message}" for kind, message in takeover.notes())


async def test_what_could_harm_the_copy_waits_until_it_is_complete(lone):
    settings = {
        "versioning": VERSIONED,
        "object-lock": LOCKED,
        "encryption": encryption("AES256"),
        "lifecycle": lifecycle(old=EXPIRE),
        "policy": policy(statement()),
    }
    takeover = await begin(lone, Source(settings))
    assert is_lock_enabled(photos(lone)) and photos(lone).documents.get("encryption")
    assert photos(lone).policy.value is None
    await takeover.after_copy(complete=False)
    assert photos(lone).lifecycle.value is None and default_retention(photos(lone)) is None
    assert sum("It waits" in note.message for note in takeover.notes()) == 2
    notes = await run(lone, settings)
    assert photos(lone).lifecycle.value and default_retention(photos(lone)).days == 1
    assert notes.startswith("public: The bucket is public. Anyone may read all objects.")
    assert "skipped" not in notes and "conflict" not in notes


async def test_a_rule_that_the_source_no_longer_has_is_off_during_the_copy(lone):
    await run(lone, {"lifecycle": lifecycle(old=EXPIRE)})
    await begin(lone, Source({"lifecycle": lifecycle(old=EXPIRE)}))
    assert photos(lone).lifecycle.value
    takeover = await begin(lone, Source({"lifecycle": lifecycle(new=EXPIRE)}))
    assert photos(lone).lifecycle.value is None
    await takeover.after_copy(complete=True)
    assert photos(lone).lifecycle.value["rules"][0]["id"] == "new"
    assert [note.kind for note in takeover.notes()] == ["taken"]


async def test_suspended_versioning_is_enabled_while_versions_are_copied(lone):
    source = Source({"versioning": xml("VersioningConfiguration", "<Status>Suspended</Status>")})
    for _ in range(2):
        takeover = await begin(lone, source, versions=True)
        assert photos(lone).versioning.value == Versioning.ENABLED
        await takeover.after_copy(complete=True)
        assert photos(lone).versioning.value == Versioning.SUSPENDED


async def test_what_is_not_supported_is_listed(lone):
    queue = "<QueueConfiguration><Queue>arn:minio:sqs::1:webhook</Queue></QueueConfiguration>"
    every = "<ExpiredObjectAllVersions>true</ExpiredObjectAllVersions>"
    settings = {
        "encryption": encryption("aws:kms"),
        "replication": xml("ReplicationConfiguration", "<Rule></Rule>"),
        "notification": xml("NotificationConfiguration", queue),
        "lifecycle": lifecycle(
            tier=f"<Transition><Days>1</Days></Transition>{EXPIRE}",
            every=f"<Expiration><Days>9</Days>{every}</Expiration>",
            plain=EXPIRE,
        ),
        "policy": policy(statement(principal="arn:aws:iam:::user/alice")),
        "cors": b"<html>",
        "tagging": errors.Denied(),
        "ownershipControls": errors.Unsupported(),
    }
    notes = await run(lone, settings)
    for part in ("KMS", "replication", "sqs::1", "'tier'", "'every'", "alice", "CORS", "tags"):
        assert part in notes
    assert "ownership" not in notes and "public:" not in notes
    assert [rule["id"] for rule in photos(lone).lifecycle.value["rules"]] == ["plain"]


async def test_only_allow_statements_are_left_out_of_a_policy(lone):
    deny = statement("Deny", Resource="arn:aws:s3:::photos/private/*")
    await run(lone, {"policy": policy(statement(principal="alice"), statement(), deny)})
    assert json.loads(photos(lone).policy.value["text"])["Statement"] == [statement(), deny]


@pytest.mark.parametrize(
    "change",
    [
        {"policy": policy(statement(), UNKNOWN_DENY)},
        {"policy": policy(statement(), statement("Deny", "alice"))},
        {"policy": b'{"Statement": [], "Statement": []}'},
    ],
)
async def test_no_access_is_granted_without_its_restrictions(lone, change):
    settings = {"policy": policy(statement()), "website": WEBSITE}
    assert "as a website" in await run(lone, settings)
    notes = await run(lone, settings | change)
    assert photos(lone).policy.value is None and photos(lone).website.value is None
    assert "Not taken over: bucket policy" in notes and "public:" not in notes


async def test_changing_the_policy_here_does_not_take_the_website_down(lone):
    deny = statement("Deny", Resource="arn:aws:s3:::photos/private/*")
    settings = {"policy": policy(deny), "website": WEBSITE}
    await run(lone, settings, server="garage-lite")
    await access_of(lone).set(photos(lone), POLICY, None)
    notes = await run(lone, settings, server="garage-lite")
    assert photos(lone).website.value and photos(lone).policy.value is None
    assert "conflict" in notes and "skipped" not in notes


async def test_a_policy_needs_its_public_access_block(lone):
    await run(lone, {"policy": policy(statement()), "publicAccessBlock": errors.Denied()})
    assert photos(lone).policy.value is None


async def test_a_website_with_empty_document_names_is_taken(lone):
    names = "<ErrorDocument><Key></Key></ErrorDocument><IndexDocument><Suffix/></IndexDocument>"
    await run(lone, {"website": xml("WebsiteConfiguration", names), "policy": policy(statement())})
    assert photos(lone).website.value == {"index_document": "index.html", "error_document": None}


async def test_a_website_is_taken_only_if_it_is_public_at_the_source(lone):
    assert "serves every object" in await run(lone, {"website": WEBSITE}, server="AmazonS3")
    assert photos(lone).website.value is None
    assert "as a website" in await run(lone, {"website": WEBSITE, "policy": errors.Unsupported()})


async def test_a_later_import_follows_the_source_but_not_over_the_owners_changes(lone):
    await run(lone, {"cors": cors("a"), "policy": policy(statement())})
    await run(lone, {"cors": cors("b"), "lifecycle": lifecycle(old=EXPIRE)})
    assert photos(lone).cors.value["rules"][0]["origins"] == ["b"]
    assert photos(lone).policy.value is None
    own = {"rules": [{"origins": ["mine"], "methods": ["GET"]}]}
    await lone.context.buckets.configure(photos(lone).id, {"cors": own, "lifecycle": None})
    notes = await run(lone, {"cors": cors("c"), "lifecycle": lifecycle(old=EXPIRE)})
    assert photos(lone).cors.value == own and photos(lone).lifecycle.value is None
    assert notes.count("conflict: Kept as set here") == 2


async def test_a_bucket_with_objects_of_its_own_is_not_exposed_expired_or_locked(lone, monkeypatch):
    async def counters(bucket_id):
        return Counters(objects=1)

    monkeypatch.setattr(lone.context.buckets, "counters", counters)
    settings = {"policy": policy(statement()), "lifecycle": lifecycle(old=EXPIRE)}
    for _ in range(2):
        notes = await run(lone, settings | {"object-lock": LOCKED, "cors": cors("a")})
        bucket = photos(lone)
        assert not (bucket.policy.value or bucket.lifecycle.value or is_lock_enabled(bucket))
        assert bucket.cors.value and notes.count("objects of its own") == 3


# --- Garage's Admin API

SECRET = "s" * 64
KEYS = ("GKimporter", "GKreader00", "GKconflict", "GKunused00")
NAMES = {
    "id": "b1",
    "globalAliases": ["photos", "taken", "www.example.org"],
    "localAliases": [{"accessKeyId": "GKreader00", "alias": "mine"}],
}


def garage_answer(request):
    wanted = request.query.get("id")
    if "key" in request.path.lower():
        key = {"accessKeyId": wanted, "name": "app", "permissions": {"createBucket": True}}
        key |= {"secretAccessKey": SECRET, "expiration": "2100-01-01T00:00:00Z"}
        return key if wanted else [{"id": each} for each in KEYS]
    if wanted is None:
        return [NAMES, {"id": "b2", "globalAliases": ["hidden"], "localAliases": []}]
    return NAMES | {
        "websiteAccess": True,
        "websiteConfig": {"indexDocument": "index.html", "errorDocument": None},
        "keys": [{"accessKeyId": each, "permissions": {"read": True}} for each in KEYS[:3]],
        "quotas": {"maxSize": None, "maxObjects": 2},
    }


@asynccontextmanager
async def garage_of(lone, version="v2", token="token", answer=garage_answer):
    async def serve(request):
        if not request.path.startswith(f"/{version}/"):
            return web.json_response({"code": "InvalidRequest", "message": "Unknown"}, status=400)
        if request.headers["Authorization"] != "Bearer token":
            return web.json_response({"code": "AccessDenied", "message": "Bad token"}, status=403)
        return web.json_response(answer(request))

    async with (
        RawTestServer(serve) as server,
        GarageAdmin(f"http://127.0.0.1:{server.port}", token, "", Backoff()) as admin,
    ):
        garage = GarageTakeover(admin, access_of(lone), lone.context.keys, KEYS[0])
        await garage.load()
        yield garage


@pytest.mark.parametrize("version", ["v1", "v2"])
async def test_keys_names_permissions_and_quotas_come_from_garage(lone, version):
    catalog = lone.context.catalog
    await lone.context.keys.import_key("GKconflict", "another secret here", "ours")
    other = await lone.bucket("taken")
    not_owner = dict.fromkeys(("policy", "website"), errors.Denied())
    async with garage_of(lone, version) as garage:
        assert garage.distinct(["www.example.org", "photos", "x"]) == ["photos", "x"]
        notes = await run(lone, not_owner, garage)
        assert catalog.key("GKunused00") is None
        await garage.take_the_rest(["photos"])
    reader, bucket = catalog.key("GKreader00"), photos(lone)
    assert (reader.secret, reader.create_bucket.value) == (SECRET, True)
    assert reader.expiration_ms.value == 4_102_444_800_000 and catalog.key("GKunused00")
    assert catalog.resolve("mine", reader.id) == catalog.resolve("www.example.org") == bucket
    assert dict(bucket.keys.items()) == dict.fromkeys(KEYS[:2], Permission.READ)
    assert bucket.quotas.value == [None, 2] and bucket.website.value
    assert catalog.resolve("taken").id.hex() == other and "has the name taken" in notes
    assert catalog.key("GKconflict").secret == "another secret here"
    told = str(garage.notes.summary())
    assert "another secret" in told and "the bucket hidden" in told and SECRET not in told + notes

    await lone.context.buckets.deny(bucket.id, reader.id, Permission.ALL)
    await lone.context.buckets.remove_alias(bucket.id, "www.example.org")
    await lone.context.keys.delete("GKimporter")
    async with garage_of(lone, version) as garage:
        interrupted = await begin(lone, Source(not_owner), garage)
        assert photos(lone).quotas.value is None and "set: quotas" in str(interrupted.notes())
        await run(lone, not_owner, garage)
    assert photos(lone).quotas.value == [None, 2]
    assert not dict(photos(lone).keys.items()) and not catalog.buckets_named("www.example.org")
    assert "was deleted here" in str(garage.notes.summary())


@pytest.mark.parametrize(
    "options, message",
    [
        ({"token": "wrong"}, "Admin API at .* denies access"),
        ({"answer": lambda request: {"hello": 1}}, "does not respond as Garage's Admin API"),
        ({"answer": lambda request: []}, "belongs to a different server"),
    ],
)
async def test_an_unusable_admin_api_is_named(lone, options, message):
    with pytest.raises(errors.RemoteError, match=message):
        async with garage_of(lone, **options):
            pass


OPEN = {"access-control-allow-origin": ORIGIN, "access-control-allow-credentials": "true"}
MINIO_IDS = {"x-amz-request-id": "18F54265322943A0", "x-amz-id-2": "64e8fcaa" * 8}


@pytest.mark.parametrize(("server", "ids"), [("MinIO", {}), ("nginx", MINIO_IDS)])
async def test_what_minio_does_implicitly_is_turned_on_until_the_owner_objects(lone, server, ids):
    deny = statement("Deny", Action="s3:PutObject")
    mixed = statement(Principal={"AWS": ["bob", "*"]})
    settings = {"headers": OPEN | ids, "policy": policy(deny, statement("Deny", "alice"), mixed)}
    for _ in range(2):
        notes = await run(lone, settings, server=server)
        assert "hidden objects" in notes and "statement 2" in notes and "conflict" not in notes
    assert switched_on(photos(lone)) == [IGNORE_LEADING_SLASH, ANONYMOUS_POLICY]
    assert json.loads(POLICY.value(photos(lone)))["Statement"] == [deny, statement(Principal="*")]
    rules = photos(lone).cors.value
    headers = dict(allowed(rules, "http://localhost:3000", "PUT", ["content-type"]))
    assert headers["Access-Control-Allow-Credentials"] == "true"
    assert "ETag" in headers["Access-Control-Expose-Headers"]
    assert allowed(rules, "capacitor://localhost", "POST")

    off = {"corsRules": [], "ignoreLeadingSlash": False, "anonymousPolicy": False}
    await lone.do("UpdateBucket", {"id": photos(lone).id.hex(), "body": off})
    notes = await run(lone, settings, server=server)
    assert notes.count("conflict") == 3 and "a Deny statement can lock" in notes
    assert not switched_on(photos(lone)) and photos(lone).cors.value is None


async def test_a_policy_that_was_written_here_keeps_binding_keys(lone):
    await run(lone, {"policy": policy(statement())}, server="MinIO")
    await run(lone, {}, server="MinIO")
    await access_of(lone).set(photos(lone), POLICY, policy(statement("Deny")))
    await run(lone, {"policy": policy(statement())}, server="MinIO")
    assert ANONYMOUS_POLICY not in switched_on(photos(lone))


async def test_a_minio_with_few_origins_does_not_get_all(lone):
    assert "MINIO_API_CORS_ALLOW_ORIGIN" in await run(lone, {}, server="MinIO")
    assert photos(lone).cors.value is None


@pytest.mark.parametrize(
    ("settings", "is_on"),
    [
        ({"listed": ["a"], "served": ["/a"]}, True),
        ({"listed": ["a"], "served": []}, False),
        ({"listed": ["!", "/!"], "served": ["/!"]}, False),
        ({"policy": errors.Unsupported("(Unimplemented action: GetBucketPolicy)")}, True),
        ({"policy": errors.Unsupported()}, False),
    ],
)
async def test_leading_slashes_are_ignored_if_the_source_does_so(lone, settings, is_on):
    assert "MinIO" not in await run(lone, settings, server="")
    assert switched_on(photos(lone)) == [IGNORE_LEADING_SLASH] * is_on
