"""Tests the validation of requests against their types."""

from typing import Annotated, Literal, NotRequired, TypedDict

import pytest

from garage_lite.web.admin.api.common import UNCHECKED, Count
from garage_lite.web.admin.protocol.errors import Malformed
from garage_lite.web.admin.protocol.validation import from_query, validated, without_extra_fields


class Inner(TypedDict):
    atLeast: Count


class Request(TypedDict):
    name: str
    neverExpires: NotRequired[bool | None]
    limit: NotRequired[Count]
    offsetMinutes: NotRequired[int]
    tags: NotRequired[list[str]]
    roles: NotRequired[list[Inner]]
    redundancy: NotRequired[Inner | Literal["maximum"] | None]
    credentials: NotRequired[dict[str, str]]
    rules: NotRequired[Annotated[list[Inner], UNCHECKED]]


@pytest.mark.parametrize(
    "fields",
    [
        {"neverExpires": False, "limit": 0, "offsetMinutes": -60, "tags": []},
        {"redundancy": "maximum", "roles": [{"atLeast": 1}], "credentials": {"a": ""}},
        {"redundancy": {"atLeast": 2}, "rules": {"anything": None}},
    ],
)
def test_valid_fields_stay_and_null_ones_go(fields):
    request = {"name": "", **fields}
    assert validated({"limit": None, "unknown": None, **request}, Request) == request


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"name": None}, "the request is missing the field `name`"),
        ({"name": 1}, "the field `name` must be a string"),
        ({"name": "\ud800"}, "in valid Unicode"),
        ({"rules": [{"a": ["\ud800"]}]}, "the field `rules` must be in valid Unicode"),
        ({"name": "x" * 70_000}, "of reasonable length"),
        ({"neverExpires": 1}, "the field `neverExpires` must be true or false"),
        ({"limit": -1}, "must be a whole number from 0 to"),
        ({"limit": 2**63}, "must be a whole number from 0 to"),
        ({"limit": True}, "must be a whole number from 0 to"),
        ({"limit": 1.5}, "must be a whole number from 0 to"),
        ({"tags": "a"}, "the field `tags` must be a list of strings"),
        ({"tags": ["a", None]}, "the field `tags` must be a list of strings"),
        ({"roles": [{}]}, "roles is missing the field `atLeast`"),
        ({"roles": [1]}, "roles must be a JSON object"),
        ({"redundancy": "most"}, 'must be {"atLeast": ...} or "maximum"'),
        ({"redundancy": []}, 'must be {"atLeast": ...} or "maximum"'),
        ({"credentials": {"a": 1}}, "the field `credentials` must be a string"),
        ({"b": 1, "a": 1}, "the request has unknown fields: a, b"),
        ({"neverExpire": True}, "unknown fields: neverExpire (did you mean `neverExpires`?)"),
    ],
)
def test_an_error_names_the_field(fields, message):
    with pytest.raises(Malformed) as caught:
        validated({"name": "k", **fields}, Request)
    assert message in caught.value.message


def test_a_request_may_be_null_or_a_list():
    assert validated(None, None) is None
    assert validated(None, list[str]) == []
    for value, kind in (({"a": 1}, None), ([], None), ([], Request), ({}, list[str])):
        with pytest.raises(Malformed):
            validated(value, kind)


def test_a_query_gives_numbers_and_booleans_as_text():
    query = {"name": "12", "limit": "12", "neverExpires": ""}
    assert from_query(query, Request) == {"name": "12", "limit": 12, "neverExpires": False}
    for odd in ({"limit": "١"}, {"limit": "9" * 5000}, {"limit": "-1"}, {"neverExpires": "yes"}):
        with pytest.raises(Malformed):
            validated(from_query({"name": "k", **odd}, Request), Request)


def test_extra_fields_are_removed_at_any_depth_but_misspellings_stay():
    removed = []
    request = {"name": "k", "names": [], "roles": [{"atLeast": 1, "x": 1}], "isImport": True}
    typos = {"never_expires": True, "Limit": 1, "tgas": []}
    kept = without_extra_fields(request | typos, Request, removed)
    assert kept == {"name": "k", "roles": [{"atLeast": 1}], **typos}
    assert removed == ["names", "x", "isImport"]
