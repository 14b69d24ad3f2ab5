"""Parses the If header (RFC 4918, section 10.4). It holds if all tests of one of its lists do."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from garage_lite.web.console.dav.errors import DavError

_PART: Final = re.compile(r"\s*(<[^<>]*>|\[[^\[\]]*\]|[()]|[^\s()<\[]+|\S)")


class StateTest(NamedTuple):
    value: str
    is_etag: bool
    """Otherwise the value is a lock token."""
    is_negated: bool


class StateList(NamedTuple):
    url: str | None
    """What it tests, unless that is the request's own resource."""
    tests: list[StateTest]


def parse_if(header: str) -> list[StateList]:
    """Windows may leave out the angle brackets of a token. Raises DavError."""
    lists: list[StateList] = []
    url, is_open, is_negated = None, False, False
    for part in _PART.findall(header):
        if not is_open and part[0] == "<":
            url = part[1:-1]
        elif not is_open and part == "(":
            lists.append(StateList(url, []))
            is_open = True
        elif is_open and part.lower() == "not":
            is_negated = True
        elif is_open and part not in "()<[":
            lists[-1].tests.append(StateTest(part.strip("<>[]"), part[0] == "[", is_negated))
            is_negated = False
        elif is_open and part == ")" and lists[-1].tests and not is_negated:
            is_open = False
        else:
            break
    else:
        if not is_open and (lists or url is None):
            return lists
    raise DavError(400, "The If header can't be read.")
