"""A value of every bucket setting. A setting without one fails each test that uses these."""

from __future__ import annotations

import json
from typing import Any, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.notifications.rules import TARGETS, arn_of
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.bucket_settings import SETTINGS
from garage_lite.core.store.settings import SharedSettings


class Example(NamedTuple):
    value: Any
    exported: Any


def policy(effect: str = "Allow", **more: Any) -> str:
    statement = {"Effect": effect, "Principal": "*", "Resource": "arn:aws:s3:::photos/*"}
    return json.dumps({"Statement": [statement | {"Action": "s3:GetObject"} | more]})


_EVENT = {"id": "new", "events": ["s3:ObjectCreated:*"], "prefix": "a/", "suffix": ".jpg"}
_RETENTION = {"days": 3, "mode": "GOVERNANCE"}
EXAMPLES = {
    "versioning": Example(1, "enabled"),
    "encryption": Example({"algorithm": "AES256", "bucketKey": True}, "AES256"),
    "website": Example(
        {"index_document": "start.html", "error_document": "404.html"},
        {"indexDocument": "start.html", "errorDocument": "404.html", "routingRules": []},
    ),
    "quotas": Example([10**9, 1000], {"maxSize": 10**9, "maxObjects": 1000}),
    "cors": Example(
        {"rules": [{"origins": ["*"], "methods": ["GET"]}]},
        [
            {
                "AllowedOrigin": ["*"],
                "AllowedMethod": ["GET"],
                "AllowedHeader": [],
                "ExposeHeader": [],
            }
        ],
    ),
    "lifecycle": Example(
        {"rules": [{"id": "old", "enabled": True, "prefix": "tmp/", "days": 9}]},
        [
            {
                "ID": "old",
                "Status": "Enabled",
                "Filter": {"Prefix": "tmp/"},
                "Expiration": {"Days": 9},
            }
        ],
    ),
    "tags": Example([["owner", "Zoé"]], {"owner": "Zoé"}),
    "policy": Example(policy(), policy()),
    "acl": Example("authenticated-read", "authenticated-read"),
    "public_access_block": Example(["BlockPublicAcls"], ["BlockPublicAcls"]),
    "ownership": Example("ObjectWriter", "ObjectWriter"),
    "object-lock": Example(_RETENTION, _RETENTION),
    "max-retention": Example(30, 30),
    "website-cache-seconds": Example(10, 10),
    "ignore-leading-slash": Example(True, True),
    "anonymous-policy": Example(True, True),
    "notification": Example(
        {"rules": [_EVENT | {"kind": "Queue", "arn": arn_of("hook", "garage")}]},
        [_EVENT | {"target": "hook"}],
    ),
}


async def add_target(config: BucketConfig, tables: Any) -> None:
    """Define the notification target that the example names."""
    target = {"url": "http://hook.invalid/", "token": None}
    await SharedSettings(tables, config.catalog).set(TARGETS, {"hook": target})


async def set_examples(config: BucketConfig, tables: Any, bucket_id: BucketId) -> Bucket:
    await add_target(config, tables)
    for setting in SETTINGS:
        bucket = config.catalog.bucket_by_id(bucket_id)
        await config.set(bucket, setting, EXAMPLES[setting.name].value)
    return config.catalog.bucket_by_id(bucket_id)
