"""Tests for the website configuration in the Admin API."""

from __future__ import annotations

from typing import Any

import pytest

from garage_lite.core.model.setting_json import website_json
from garage_lite.core.model.website import WebsiteDocument
from tests.web.admin.conftest import Lone

RULES = [
    {
        "Condition": {"HttpErrorCodeReturnedEquals": 404, "KeyPrefixEquals": "docs/"},
        "Redirect": {
            "HostName": "example.net",
            "Protocol": "https",
            "HttpRedirectCode": 303,
            "ReplaceKeyPrefixWith": "documents/",
        },
    },
    {"Condition": None, "Redirect": {"HttpRedirectCode": 200, "ReplaceKeyWith": "app.html"}},
]


async def update(lone: Lone, bucket: str, **access: Any) -> Any:
    return await lone.do("UpdateBucket", {"id": bucket, "body": {"websiteAccess": access}})


async def test_routing_rules(lone: Lone) -> None:
    bucket = await lone.bucket()
    shown = await update(lone, bucket, enabled=True, indexDocument="i", routingRules=RULES)
    assert shown["websiteConfig"]["routingRules"] == RULES
    shown = await update(lone, bucket, enabled=True, indexDocument="j")
    assert shown["websiteConfig"] == {
        "indexDocument": "j",
        "errorDocument": None,
        "routingRules": RULES,
    }, "rules that are not named stay"
    shown = await update(lone, bucket, enabled=True, indexDocument="j", routingRules=[])
    assert shown["websiteConfig"]["routingRules"] == []


async def test_a_single_page_application(lone: Lone) -> None:
    async def save(index: str, **access: Any) -> tuple[bool, list[Any]]:
        shown = await update(lone, bucket, enabled=True, indexDocument=index, **access)
        return "singlePage" in shown["websiteConfig"], shown["websiteConfig"]["routingRules"]

    def for_missing(code: int, key: str) -> Any:
        redirect = {"HttpRedirectCode": code, "ReplaceKeyWith": key}
        return {"Condition": {"HttpErrorCodeReturnedEquals": 404}, "Redirect": redirect}

    bucket, own = await lone.bucket(), for_missing(302, "lost")
    assert await save("i", singlePage=True) == (True, [for_missing(200, "i")])
    assert await save("i", routingRules=[*RULES, own]) == (False, [*RULES, own])
    for index, switch in (("i", True), ("j", True), ("k", None), ("k", None)):
        rules = [*RULES, for_missing(200, index), own]
        assert await save(index, singlePage=switch) == (True, rules)
    assert await save("l", singlePage=False) == (False, [*RULES, own])
    other_page = [for_missing(200, "app.html")]
    assert await save("i", routingRules=other_page) == (False, other_page)
    assert await save("j", singlePage=False) == (False, other_page)


async def test_a_code_that_is_not_named_is_garages(lone: Lone) -> None:
    bucket = await lone.bucket()
    rule = {"Redirect": {"HostName": "example.net"}}
    shown = await update(lone, bucket, enabled=True, indexDocument="i", routingRules=[rule])
    assert shown["websiteConfig"]["routingRules"] == [
        {"Condition": None, "Redirect": {"HostName": "example.net", "HttpRedirectCode": 302}}
    ]


async def test_redirect_of_all_requests(lone: Lone) -> None:
    bucket = await lone.bucket()
    every = {"HostName": "example.net", "Protocol": "https"}
    shown = await update(lone, bucket, enabled=True, redirectAllRequestsTo=every)
    assert shown["websiteConfig"]["redirectAllRequestsTo"] == every
    shown = await update(lone, bucket, enabled=True, indexDocument="i")
    assert "redirectAllRequestsTo" not in shown["websiteConfig"]


@pytest.mark.parametrize(
    "access",
    [
        {"enabled": True, "indexDocument": ""},
        {"enabled": True, "indexDocument": "i", "errorDocument": ""},
        {"enabled": True, "indexDocument": "i", "routingRules": {}},
        {"enabled": True, "indexDocument": "i", "routingRules": [1]},
        {"enabled": True, "indexDocument": "i", "routingRules": [{}]},
        {"enabled": True, "indexDocument": "i", "routingRules": [{"Redirect": {}, "More": 1}]},
        {"enabled": True, "indexDocument": "i", "routingRules": [{"Redirect": {"Code": 301}}]},
        {
            "enabled": True,
            "indexDocument": "i",
            "routingRules": [{"Redirect": {"HttpRedirectCode": 300}}],
        },
        {
            "enabled": True,
            "indexDocument": "i",
            "routingRules": [{"Redirect": {"HttpRedirectCode": "301"}}],
        },
        {"enabled": True, "redirectAllRequestsTo": {}},
        {
            "enabled": True,
            "redirectAllRequestsTo": {"HostName": "h"},
            "routingRules": [{"Redirect": {"HostName": "h"}}],
        },
    ],
)
async def test_refused(lone: Lone, access: dict[str, Any]) -> None:
    bucket = await lone.bucket()
    body = {"id": bucket, "body": {"websiteAccess": access}}
    assert (await lone.refused("UpdateBucket", body)).status == 400
    assert not (await lone.do("GetBucketInfo", {"id": bucket}))["websiteAccess"]


def test_the_plainest_document() -> None:
    plain = WebsiteDocument(index_document="i", error_document=None)
    assert website_json(plain) == {
        "indexDocument": "i",
        "errorDocument": None,
        "routingRules": [],
    }


async def test_the_cache_time(lone: Lone) -> None:
    bucket = await lone.bucket()

    def request(value: Any) -> Any:
        return {"id": bucket, "body": {"websiteCacheSeconds": value}}

    await lone.do("UpdateBucket", request(10))
    for invalid in (-1, 86_401, 1.5, "5", True):
        assert "0 to 86400" in (await lone.refused("UpdateBucket", request(invalid))).message
    shown = await update(lone, bucket, enabled=True, indexDocument="i")
    assert shown["websiteCacheSeconds"] == 10
    assert "websiteCacheSeconds" not in await lone.do("UpdateBucket", request(0))
