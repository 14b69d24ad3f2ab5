"""Sets bucket policies and reads the presets that they amount to."""

from __future__ import annotations

import json

from garage_lite.core.model.access.presets import stored_text
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.store.bucket_settings import POLICY

OWN = {
    "Effect": "Deny",
    "Principal": "*",
    "Action": "s3:ListBucket",
    "Resource": "arn:aws:s3:::photos",
    "Condition": {"NumericGreaterThan": {"s3:max-keys": 10}},
}


def policy(lone, name="photos"):
    return json.loads(stored_text(lone.context.catalog.resolve(name)) or "null")


async def put_policy(lone, document):
    context = lone.context
    access = BucketConfig(context.buckets, context.catalog)
    await access.set(context.catalog.resolve("photos"), POLICY, json.dumps(document))


async def target(lone, bucket=None):
    key = await lone.do("CreateKey", {"name": "alice"})
    return {"bucketId": bucket or await lone.bucket(), "accessKeyId": key["accessKeyId"]}


def presets(bucket):
    return [(each["access"], each["prefix"]) for each in bucket.get("presetKeys", [])]
