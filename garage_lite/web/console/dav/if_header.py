"""Parses and evaluates the If header (RFC 4918, section 10.4). Pure.

    If: </dav/family/a.doc> (<lock token> ["etag"]) (Not <lock token>)

Each pair of parentheses is a list of tests. The header holds if all tests of one list do.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from typing import Final, NamedTuple

from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.store.objects.requests import etag_matches
from garage_lite.web.console.dav.errors import DavError

_PART: Final = re.compile(r"\s*(<[^<>]*>|\[[^\[\]]*\]|[()]|[^\s()<\[]+|\S)")
"""Matches `<text>`, `[text]`, a parenthesis, a bare word, or a bracket that is never closed."""
_UNREADABLE: Final = "The If header can't be read."


class StateTest(NamedTuple):
    value: str
    is_etag: bool
    """Otherwise the value is a lock token."""
    is_negated: bool

    def holds(self, version: ObjectVersion | None, tokens: Collection[str]) -> bool:
        """Return whether a resource with this version and these lock tokens passes the test."""
        if self.is_etag:
            matches = version is not None and etag_matches(self.value, version)
        else:
            matches = self.value in tokens
        return not matches if self.is_negated else matches


class StateList(NamedTuple):
    url: str | None
    """The resource that it tests, or None for that of the request."""
    tests: list[StateTest]


def parse_if(header: str) -> list[StateList]:
    """Return the lists of an If header. A URL applies to those after it. Raises DavError.

    A URL after the last list is accepted and ignored, but a header that has only URLs is refused.
    """
    lists: list[StateList] = []
    url = None
    parts: Iterator[str] = iter(_PART.findall(header))
    for part in parts:
        if part.startswith("<") and part.endswith(">"):
            url = part[1:-1]
        elif part == "(":
            lists.append(StateList(url, _parse_tests(parts)))
        else:
            raise DavError(400, _UNREADABLE)
    if url is not None and not lists:
        raise DavError(400, _UNREADABLE)
    return lists


def _parse_tests(parts: Iterator[str]) -> list[StateTest]:
    """Consume the parts of one list with its closing parenthesis, and return its tests."""
    tests: list[StateTest] = []
    is_negated = False
    for part in parts:
        if part == ")" and tests and not is_negated:
            return tests
        if part in ("(", ")", "<", "["):
            break
        if part.lower() == "not":
            if is_negated:  # The grammar allows one `Not` for each test.
                break
            is_negated = True
            continue
        # A bare word counts as a token, because Windows may leave out the angle brackets.
        value = part.strip("<>[]")
        tests.append(StateTest(value, is_etag=part.startswith("["), is_negated=is_negated))
        is_negated = False
    raise DavError(400, _UNREADABLE)
