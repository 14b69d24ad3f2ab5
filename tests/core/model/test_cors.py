"""Tests for the semantics of a bucket's CORS rules."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidSetting
from garage_lite.core.model.cors import (
    REQUESTED_HEADERS_MAX,
    CorsDocument,
    CorsRule,
    allowed,
    check,
    requested,
    response_headers,
)

PAGE = "https://app.example"
ORIGIN = "Access-Control-Allow-Origin"
CREDENTIALS = "Access-Control-Allow-Credentials"


def one(**fields: object) -> CorsDocument:
    rule: CorsRule = {"origins": [PAGE], "methods": ["GET"]}
    rule.update(fields)  # type: ignore[typeddict-item]
    return {"rules": [rule]}


def origin_of(document: CorsDocument, origin: str, method: str = "GET") -> str | None:
    found = allowed(document, origin, method)
    return None if found is None else dict(found)[ORIGIN]


def test_the_single_origin_that_asked_is_answered() -> None:
    document = one(origins=["https://other.example", PAGE])
    found = allowed(document, PAGE, "GET")
    assert found is not None
    assert dict(found) == {
        ORIGIN: PAGE,
        CREDENTIALS: "true",
        "Access-Control-Allow-Methods": "GET",
        "Vary": "Origin",
    }
    assert allowed(document, "https://app.example.evil", "GET") is None
    assert allowed(document, PAGE, "PUT") is None


def test_a_wildcard_origin_is_answered_with_a_wildcard_and_no_credentials() -> None:
    found = dict(allowed(one(origins=["*"]), PAGE, "GET") or [])
    assert found[ORIGIN] == "*"
    assert CREDENTIALS not in found


@pytest.mark.parametrize(
    ("pattern", "origin", "taken"),
    [
        ("https://*.example", PAGE, True),
        ("https://*.example", "https://.example", True),
        ("https://*", PAGE, True),
        ("*.example", PAGE, True),
        ("*.example", "https://example", False),
        ("ab*ba", "aba", False),
        ("ab*ba", "abba", True),
        ("null", "null", True),
    ],
)
def test_one_wildcard(pattern: str, origin: str, taken: bool) -> None:
    assert origin_of(one(origins=[pattern]), origin) == (origin if taken else None)


@given(st.text("ab*", max_size=6), st.text("ab", max_size=8))
def test_a_pattern_takes_what_a_regular_expression_would(pattern: str, text: str) -> None:
    import re

    if pattern.count("*") > 1 or pattern in ("*", ""):
        return
    expected = re.fullmatch(re.escape(pattern).replace(r"\*", ".*"), text) is not None
    assert (origin_of(one(origins=[pattern]), text) is not None) == expected


def test_a_preflight_answers_the_names_that_were_requested() -> None:
    document = one(headers=["X-Amz-*", "content-type"], max_age=600, expose=["ETag"])
    names = requested(" X-AMZ-Date,Content-Type ,,")
    found = dict(allowed(document, PAGE, "GET", names) or [])
    assert found["Access-Control-Allow-Headers"] == "x-amz-date, content-type"
    assert found["Access-Control-Max-Age"] == "600"
    assert found["Access-Control-Expose-Headers"] == "ETag"
    assert found["Vary"] == (
        "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"
    )
    assert allowed(document, PAGE, "GET", ["authorization"]) is None
    assert allowed(one(), PAGE, "GET", ["authorization"]) is None
    assert "Access-Control-Allow-Headers" not in dict(allowed(one(), PAGE, "GET", []) or [])


def test_what_is_no_header_name_is_never_echoed() -> None:
    assert allowed(one(headers=["*"]), PAGE, "GET", ["x y"]) is None
    assert allowed(one(headers=["*"]), PAGE, "GET", ["a"] * (REQUESTED_HEADERS_MAX + 1)) is None


def test_the_first_rule_that_takes_the_whole_request_decides() -> None:
    document: CorsDocument = {
        "rules": [
            {"origins": ["*"], "methods": ["GET"]},
            {"origins": [PAGE], "methods": ["PUT"], "headers": ["*"], "max_age": 5},
            {"origins": [PAGE], "methods": ["*"]},
        ]
    }
    assert origin_of(document, PAGE) == "*"
    assert dict(allowed(document, PAGE, "PUT", ["a"]) or [])["Access-Control-Max-Age"] == "5"
    found = dict(allowed(document, PAGE, "DELETE", []) or [])
    assert found["Access-Control-Allow-Methods"] == "DELETE"
    assert allowed(document, PAGE, "GET", ["a"]) is None


def test_every_answer_of_a_bucket_with_rules_varies_by_origin() -> None:
    assert response_headers(None, PAGE, "GET") == []
    assert response_headers(one(), None, "GET") == [("Vary", "Origin")]
    assert response_headers(one(), "https://evil.example", "GET") == [("Vary", "Origin")]
    assert (ORIGIN, PAGE) in response_headers(one(), PAGE, "GET")


@pytest.mark.parametrize(
    "fields",
    [
        {"methods": ["FETCH"]},
        {"methods": ["get"]},
        {"methods": []},
        {"origins": []},
        {"origins": ["https://*.*"]},
        {"origins": [""]},
        {"origins": ["https://a b"]},
        {"origins": ["https://a\r\nX: y"]},
        {"headers": ["*-*"]},
        {"headers": ["a:b"]},
        {"headers": [""]},
        {"expose": ["x y"]},
        {"expose": ["a\nb"]},
        {"max_age": -1},
        {"max_age": 2**31},
        {"id": "i" * 256},
        {"headers": ["h" * 1000] * 70},
    ],
)
def test_bad_rules_are_refused(fields: dict[str, object]) -> None:
    with pytest.raises(InvalidSetting):
        check(one(**fields))


def test_the_number_of_rules_is_bounded() -> None:
    rule: CorsRule = {"origins": ["*"], "methods": ["GET"], "expose": ["*"], "id": "a"}
    check({"rules": [rule] * 100})
    with pytest.raises(InvalidSetting, match="100 rules"):
        check({"rules": [rule] * 101})
    with pytest.raises(InvalidSetting):
        check({"rules": []})
