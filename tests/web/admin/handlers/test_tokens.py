"""Tests for the admin token operations, in Garage's request and response formats."""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Any

import pytest

from garage_lite.web.admin.protocol.auth import TokenAuthorizer
from tests.web.admin.conftest import TOKEN, Lone


async def test_a_token_is_shown_once(lone: Lone) -> None:
    made = await lone.do(
        "CreateAdminToken",
        {"name": "ui", "scope": ["ListKeys"], "expiration": "2030-01-01T00:00:00.250+01:00"},
    )
    text = made.pop("secretToken")
    assert re.fullmatch(r"[0-9a-f]{24}\.[A-Za-z0-9_-]{43}", text)
    assert made == {
        "id": text[:24],
        "created": "2023-11-14T22:13:20Z",
        "name": "ui",
        "expiration": "2029-12-31T23:00:00.250Z",
        "expired": False,
        "scope": ["ListKeys"],
    }
    assert await lone.do("GetAdminTokenInfo", {"id": text[:24]}) == made
    assert await lone.do("GetAdminTokenInfo", {"search": "UI"}) == made
    assert await lone.do("GetAdminTokenInfo", {"search": text[:5]}) == made


async def test_the_defaults_of_a_new_token(lone: Lone) -> None:
    made = await lone.do("CreateAdminToken", {})
    assert made["name"] == "token_20231114_2213"
    assert (made["scope"], made["expiration"], made["expired"]) == (["*"], None, False)
    assert (await lone.do("CreateAdminToken", {"scope": []}))["scope"] == []


async def test_the_list_names_those_of_the_configuration_first(lone: Lone) -> None:
    made = await lone.do("CreateAdminToken", {})
    del made["secretToken"]
    both = TokenAuthorizer(
        lone.context.access.tokens, lone.disk.clock, admin_token=TOKEN, metrics_token="m"
    )
    listed = await replace(lone, context=replace(lone.context, access=both)).do("ListAdminTokens")
    assert [(each["id"], each["name"], each["scope"]) for each in listed[:2]] == [
        (None, "admin_token (from daemon configuration)", ["*"]),
        (None, "metrics_token (from daemon configuration)", ["Metrics"]),
    ]
    assert listed[2:] == [made]


async def test_a_token_changes_and_goes(lone: Lone) -> None:
    made = await lone.do("CreateAdminToken", {"name": "a", "expiration": "2023-11-14T22:13:19Z"})
    assert made["expired"]
    body: dict[str, Any] = {"name": "b", "neverExpires": True, "scope": ["ListKeys", "Metrics"]}
    changed = await lone.do("UpdateAdminToken", {"id": made["id"], "body": body})
    assert (changed["name"], changed["expiration"]) == ("b", None)
    assert changed["scope"] == ["ListKeys", "Metrics"] and "secretToken" not in changed
    assert await lone.do("UpdateAdminToken", {"id": made["id"]}) == changed
    assert await lone.do("DeleteAdminToken", {"id": made["id"]}) is None
    for name in ("GetAdminTokenInfo", "UpdateAdminToken", "DeleteAdminToken"):
        gone = await lone.refused(name, {"id": made["id"]})
        assert (gone.status, gone.code) == (404, "NoSuchAdminToken")


@pytest.mark.parametrize(
    ("body", "words"),
    [
        ({"expiration": "2030-01-01T00:00:00Z", "neverExpires": True}, "cannot specify"),
        ({"expiration": "tomorrow"}, "RFC 3339"),
        ({"scopes": ["*"]}, "unknown fields: scopes"),
        ({"scope": "*"}, "a list"),
        ({"scope": [1]}, "list of strings"),
        ({"scope": ["x"] * 300}, "at most 256 operation names"),
        ({"scope": ["x" * 200]}, "at most 256 operation names"),
        ({"name": "x" * 300}, "at most 256 characters"),
        ([], "must be a JSON object"),
    ],
)
async def test_bad_changes_are_refused_and_change_nothing(
    lone: Lone, body: Any, words: str
) -> None:
    made = await lone.do("CreateAdminToken", {"name": "a"})
    error = await lone.refused("UpdateAdminToken", {"id": made["id"], "body": body})
    assert (error.code, error.status) == ("InvalidRequest", 400) and words in error.message
    assert (await lone.refused("CreateAdminToken", body)).status == 400
    listed = await lone.do("ListAdminTokens")
    assert [each["name"] for each in listed if each["id"]] == ["a"]


async def test_searches_that_find_not_exactly_one(lone: Lone) -> None:
    for parameters, words in (
        ({"search": "none"}, "0 matching admin tokens"),
        ({}, "Either id or search"),
        ({"id": "a", "search": "b"}, "Either id or search"),
    ):
        error = await lone.refused("GetAdminTokenInfo", parameters)
        assert error.status == 400 and words in error.message
