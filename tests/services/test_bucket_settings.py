"""Every bucket setting survives a backup, is exported, and is imported or reported."""

from __future__ import annotations

import json
from types import SimpleNamespace

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from garage_lite.core.model.buckets import Permission
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.bucket_settings import NOTIFICATIONS, SETTINGS, AdminUse
from garage_lite.services.export.manifest import bucket_record, encode
from garage_lite.services.export.source import BucketFacts
from garage_lite.services.transfer.client.backoff import Backoff
from garage_lite.services.transfer.takeover.garage import GarageTakeover
from garage_lite.services.transfer.takeover.garage_api import GarageAdmin
from garage_lite.services.transfer.takeover.service import BucketTakeover
from garage_lite.web.admin.api.buckets import BucketSettings, UpdateBucketRequestBody
from garage_lite.web.admin.handlers.bucket_config import UPDATED_MEMBERS, settings_json
from garage_lite.web.admin.protocol.validation import validated
from tests.core.store.setting_examples import EXAMPLES, set_examples
from tests.services.backup.round_trip import simulated
from tests.services.backup.world import SimHost
from tests.web.admin.conftest import lone  # noqa: F401
from tests.web.world import S3World

# ruff: noqa: F811

VALUES = {setting.name: EXAMPLES[setting.name].value for setting in SETTINGS}


def values_of(bucket):
    return {setting.name: setting.value(bucket) for setting in SETTINGS}


def exported(bucket):
    record = bucket_record(BucketFacts(bucket.id, bucket, None), "node", False, 0)
    return json.loads(encode(record))["settings"]


@pytest.fixture
async def photos(lone):
    """A bucket that has every setting."""
    context = lone.context
    config = BucketConfig(context.buckets, context.catalog)
    return await set_examples(config, context.storage.tables, bytes.fromhex(await lone.bucket()))


async def test_the_admin_api_s_types_agree_with_the_table(photos):
    assert (
        validated(settings_json(photos), BucketSettings).keys()
        == BucketSettings.__annotations__.keys()
    )
    assert set(UPDATED_MEMBERS.values()) == UpdateBucketRequestBody.__annotations__.keys()


@simulated
async def test_a_backup_restores_every_setting():
    host = SimHost()
    async with host.running() as running:
        node = running.node
        config = BucketConfig(node.buckets, node.catalog)
        await set_examples(config, node.tables, (await running.bucket()).id)
        await running.back_up()
    other = host.new_machine()
    await other.restore()
    async with other.running() as running:
        assert values_of(await running.bucket()) == VALUES


async def test_an_export_has_every_setting(photos):
    found = exported(photos)
    for setting in SETTINGS:
        assert found[setting.json_name] == EXAMPLES[setting.name].exported


async def test_an_export_names_the_settings_that_are_not_set(lone):
    await lone.bucket()
    found = exported(lone.context.catalog.resolve("photos"))
    assert {
        s.json_name: found[s.json_name] for s in SETTINGS if found[s.json_name] is not None
    } == {
        "versioning": "off",
        "quotas": {"maxSize": None, "maxObjects": None},
        "tags": {},
        "notificationRules": [],
    }


async def test_an_export_has_the_former_periods_of_a_vault(lone):
    for days in (9, 2):
        await lone.do("CreateVault", {"globalAlias": "safe", "days": days, "mode": "compliance"})
    found = exported(lone.context.catalog.resolve("safe"))
    assert found["vault"] and [each["days"] for each in found["formerVaultPeriods"]] == [9]


async def test_the_admin_api_shows_and_updates_settings_as_declared(lone, photos):
    info = await lone.do("GetBucketInfo", {"id": photos.id.hex()})
    other = await lone.bucket("other")
    for setting in (each for each in SETTINGS if each.admin is not AdminUse.NONE):
        shown = info[setting.json_name]
        assert shown == EXAMPLES[setting.name].exported
        if setting.admin is AdminUse.UPDATE:
            body = {setting.json_name: shown}
            if setting.name == "website":
                body = {"websiteAccess": shown | {"enabled": True}}
            await lone.do("UpdateBucket", {"id": other, "body": body})
            assert setting.value(lone.context.catalog.resolve("other")) == VALUES[setting.name]


class Source:
    """Answers an import's requests from the S3 API of a node."""

    endpoint = SimpleNamespace(url="http://source")

    def __init__(self, world, bucket):
        self.world, self.bucket = world, bucket

    async def server_headers(self, bucket, origin):
        return (await self.world.call("GET", f"/{bucket}", "location=")).headers

    async def get_subresource(self, bucket, name):
        answer = await self.world.call("GET", f"/{bucket}", f"{name}=")
        assert answer.status in (200, 404)
        return answer.body if answer.status == 200 else None

    async def admin(self, request):
        names = {"id": "1", "globalAliases": ["photos"], "localAliases": []}
        answers = {
            "/v2/ListKeys": [{"id": "GKsource"}],
            "/v2/ListBuckets": [names],
            "/v2/GetBucketInfo": {"keys": [], "websiteAccess": True, **settings_json(self.bucket)},
        }
        return web.json_response(answers[request.path])


async def test_an_import_takes_every_setting_over_or_says_that_it_does_not(lone, tmp_path):
    context = lone.context
    config = BucketConfig(context.buckets, context.catalog)
    bucket_id = bytes.fromhex(await lone.bucket())
    (tmp_path / "source").mkdir()
    async with S3World(tmp_path / "source") as w:
        made = await w.buckets.create(global_alias="photos")
        await w.buckets.allow(made, w.key.id, Permission.ALL)
        source = Source(w, await set_examples(BucketConfig(w.buckets, w.names), w.tables, made))
        async with (
            RawTestServer(source.admin) as server,
            GarageAdmin(str(server.make_url("")), "token", "", Backoff(attempts=1)) as admin,
        ):
            garage = GarageTakeover(admin, config, context.keys, "GKsource")
            await garage.load()
            takeover = BucketTakeover(config, source, garage, "photos", bucket_id)
            await takeover.before_copy(versions=False)
            await takeover.after_copy(complete=True)

    assert values_of(context.catalog.bucket_by_id(bucket_id)) == VALUES | {NOTIFICATIONS.name: None}
    report = "\n".join(note.message for note in takeover.notes())
    assert "Not taken over: notifications to arn:aws:sqs:garage:000000000000:hook" in report
    taken = report.rpartition("Taken over: ")[2]
    assert [setting for setting in SETTINGS if setting.title not in taken] == [NOTIFICATIONS]
