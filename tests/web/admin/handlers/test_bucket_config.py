"""Tests for the JSON form of CORS and lifecycle rules."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from garage_lite.core.model.setting_json import cors_json, lifecycle_json
from garage_lite.core.store import bucket_settings
from garage_lite.web.admin.handlers.bucket_config import read_rules
from garage_lite.web.admin.protocol.errors import AdminError

read_cors = partial(read_rules, bucket_settings.CORS)
read_lifecycle = partial(read_rules, bucket_settings.LIFECYCLE)

CORS = {
    "ID": "a",
    "AllowedHeader": ["*"],
    "AllowedMethod": ["GET", "PUT"],
    "AllowedOrigin": ["https://a.example"],
    "ExposeHeader": ["ETag"],
    "MaxAgeSeconds": 60,
}
LIFECYCLE: list[dict[str, Any]] = [
    {"ID": "a", "Status": "Enabled", "Filter": {}, "Expiration": {"Days": 3}},
    {
        "ID": "b",
        "Status": "Disabled",
        "Filter": {"And": {"ObjectSizeGreaterThan": 5, "Prefix": "p/"}},
        "Expiration": {"Date": "2030-01-01T00:00:00.000Z"},
    },
    {
        "ID": "c",
        "Status": "Enabled",
        "Filter": {"Prefix": "x"},
        "Expiration": {"ExpiredObjectDeleteMarker": True},
        "NoncurrentVersionExpiration": {"NoncurrentDays": 2, "NewerNoncurrentVersions": 1},
        "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 7},
    },
]


def test_rules_are_told_as_they_were_given() -> None:
    cors, lifecycle = read_cors([CORS]), read_lifecycle(LIFECYCLE)
    assert cors is not None and cors_json(cors) == [CORS]
    assert lifecycle is not None and lifecycle_json(lifecycle) == LIFECYCLE
    assert read_cors([]) is None
    assert read_lifecycle([]) is None


def test_a_prefix_in_the_old_form_is_told_as_a_filter() -> None:
    rule = {"ID": "old", "Status": "Enabled", "Expiration": {"Days": 3}}
    lifecycle = read_lifecycle([rule | {"Prefix": "x"}])
    assert lifecycle is not None and lifecycle["rules"][0]["old_form"]
    assert lifecycle_json(lifecycle) == [rule | {"Filter": {"Prefix": "x"}}]


def test_what_is_null_is_left_out() -> None:
    bare = {"AllowedMethod": ["GET"], "AllowedOrigin": ["*"]}
    document = read_cors([bare | {"ID": None, "MaxAgeSeconds": None}])
    assert document is not None
    assert cors_json(document) == [bare | {"AllowedHeader": [], "ExposeHeader": []}]


@pytest.mark.parametrize(
    "rules",
    [
        [1],
        [[]],
        ["x"],
        [{}],
        [CORS | {"Unknown": 1}],
        [CORS | {"MaxAgeSeconds": "soon"}],
        [CORS | {"MaxAgeSeconds": 1.5}],
        [CORS | {"MaxAgeSeconds": {"a": 1}}],
        [CORS | {"AllowedMethod": ["FETCH"]}],
        [CORS | {"AllowedOrigin": [["*"]]}],
        [CORS] * 101,
    ],
)
def test_bad_cors_rules_get_400(rules: list[Any]) -> None:
    with pytest.raises(AdminError) as refused:
        read_cors(rules)
    assert refused.value.status == 400


@pytest.mark.parametrize(
    ("rule", "status"),
    [
        ({}, 400),
        (LIFECYCLE[0] | {"Status": "on"}, 400),
        (LIFECYCLE[0] | {"Expiration": {"Days": 0}}, 400),
        (LIFECYCLE[0] | {"Expiration": {"Days": True}}, 400),
        (LIFECYCLE[0] | {"Prefix": "x", "Filter": {"Prefix": "y"}}, 400),
        (LIFECYCLE[0] | {"Filter": {"Tag": {"Value": "a"}}}, 400),
        (LIFECYCLE[0] | {"Transition": {"Days": 1, "StorageClass": "GLACIER"}}, 501),
    ],
)
def test_bad_lifecycle_rules(rule: dict[str, Any], status: int) -> None:
    with pytest.raises(AdminError) as refused:
        read_lifecycle([rule])
    assert refused.value.status == status
