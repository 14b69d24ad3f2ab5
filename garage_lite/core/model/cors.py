"""Validates and evaluates the CORS configuration of a bucket.

The rules follow AWS, with Garage's extensions: the method `*`, methods that S3 does not use, and
`*` in ExposeHeader. The first rule that matches the origin, the method and every requested header
decides the whole request. The S3, website and K2V services all use this module. It must not know
XML or JSON.
"""

from __future__ import annotations

import re
from typing import Final, NotRequired, TypedDict

from garage_lite.core.errors import InvalidSetting
from garage_lite.core.text.message import said

RULES_MAX: Final = 100
DOCUMENT_CHARACTERS_MAX: Final = 64 * 1024
ID_CHARACTERS_MAX: Final = 255
MAX_AGE_SECONDS_MAX: Final = 2**31 - 1
REQUESTED_HEADERS_MAX: Final = 100
"""A preflight that requests more headers is rejected. Preflights need no credentials, so they must
stay cheap."""
METHODS: Final = frozenset(
    ["GET", "PUT", "HEAD", "POST", "DELETE", "SEARCH", "OPTIONS", "PATCH", "CONNECT", "TRACE", "*"]
)

_TOKEN: Final = re.compile(r"[!#$%&'*+.^_`|~0-9A-Za-z-]+", re.ASCII).fullmatch
"""Matches a header name (RFC 9110, section 5.6.2), which may contain `*`."""
_TYPED_ORIGIN: Final = re.compile(
    r"(?:([a-z][a-z0-9+.-]*)://)?([^/?#@]+)(?:[/?#].*)?", re.ASCII
).fullmatch

HeaderList = list[tuple[str, str]]


class CorsRule(TypedDict):
    """One CORS rule, as stored in the bucket's row. Fields that were not given are absent."""

    id: NotRequired[str]
    origins: list[str]
    methods: list[str]
    headers: NotRequired[list[str]]
    expose: NotRequired[list[str]]
    max_age: NotRequired[int]
    """In seconds."""


class CorsDocument(TypedDict):
    rules: list[CorsRule]


def for_any_origin(*, credentials: bool) -> CorsDocument:
    """Return rules that let pages of every origin send all S3 requests."""
    # Neither the origin `*` nor the exposed header `*` applies to a request with credentials.
    origins = [["https://*", "http://*"], ["*"]] if credentials else [["*"]]
    expose = ["ETag", "Date", "Accept-Ranges", "Content-Range", "Content-Encoding"]
    expose += ["Content-Disposition", "Retry-After", "x-amz-bucket-region", "x-amz-version-id", "*"]
    methods = ["GET", "HEAD", "PUT", "POST", "DELETE"]
    rules = [
        CorsRule(origins=one, methods=methods, headers=["*"], expose=expose) for one in origins
    ]
    return CorsDocument(rules=rules)


def check(document: CorsDocument) -> None:
    """Validate a configuration. Raises InvalidSetting, with AWS's message where one exists."""
    rules = document["rules"]
    if not 0 < len(rules) <= RULES_MAX:
        raise InvalidSetting(
            "The number of CORS rules should not exceed allowed limit of 100 rules."
            if rules
            else "A CORS configuration needs at least one rule."
        )
    if sum(map(_characters, rules)) > DOCUMENT_CHARACTERS_MAX:
        raise InvalidSetting("The CORS configuration must not be larger than 64 KB.")
    for rule in rules:
        _check_rule(rule)


def _characters(rule: CorsRule) -> int:
    texts = [rule.get("id", ""), *rule["origins"], *rule["methods"]]
    return sum(map(len, [*texts, *rule.get("headers", []), *rule.get("expose", [])]))


def _check_rule(rule: CorsRule) -> None:
    if len(rule.get("id", "")) > ID_CHARACTERS_MAX:
        raise InvalidSetting("The ID of a CORS rule must not be longer than 255 characters.")
    if not rule["origins"] or not rule["methods"]:
        raise InvalidSetting("A CORS rule needs at least one AllowedOrigin and AllowedMethod.")
    for method in rule["methods"]:
        if method not in METHODS:
            raise InvalidSetting(
                said(
                    t"Found unsupported HTTP method in CORS config. Unsupported method is {method}"
                )
            )
    for origin in rule["origins"]:
        _check_wildcard("AllowedOrigin", origin)
        if not origin.isascii() or not origin.isprintable() or not origin.split() == [origin]:
            raise InvalidSetting(said(t'AllowedOrigin "{origin}" is not a valid origin.'))
    for name in rule.get("headers", []):
        _check_wildcard("AllowedHeader", name)
        _check_name("AllowedHeader", name)
    for name in rule.get("expose", []):
        _check_name("ExposeHeader", name)
    if not 0 <= rule.get("max_age", 0) <= MAX_AGE_SECONDS_MAX:
        raise InvalidSetting("MaxAgeSeconds must be a number of seconds.")


def _check_wildcard(element: str, pattern: str) -> None:
    if pattern.count("*") > 1:
        raise InvalidSetting(said(t'{element} "{pattern}" can not have more than one wildcard.'))


def _check_name(element: str, name: str) -> None:
    if not _TOKEN(name):
        raise InvalidSetting(said(t'{element} "{name}" is not a valid header name.'))


def requested(header: str | None) -> list[str]:
    """Return the names in an Access-Control-Request-Headers header, in lower case."""
    names = [name.strip().lower() for name in (header or "").split(",")]
    return [name for name in names if name]


def allowed(
    document: CorsDocument | None,
    origin: str,
    method: str,
    requested_headers: list[str] | None = None,
) -> HeaderList | None:
    """Return the response headers that allow a request from `origin`, or None if it is not allowed.

    `requested_headers` lists the headers that a preflight requests. It is None for the actual
    request, whose headers a preflight has already allowed.

    A rule with the bare origin `*` responds with `*`. Any other rule echoes the request's origin.
    The response lists requested header names and never patterns, which browsers do not understand.
    """
    if document is None or len(requested_headers or ()) > REQUESTED_HEADERS_MAX:
        return None
    names = requested_headers or []
    for rule in document["rules"]:
        if (
            any(_matches_origin(pattern, origin) for pattern in rule["origins"])
            and ("*" in rule["methods"] or method in rule["methods"])
            and _allows_all(rule.get("headers", []), names)
        ):
            return _headers(rule, origin, method, requested_headers)
    return None


def response_headers(document: CorsDocument | None, origin: str | None, method: str) -> HeaderList:
    """Return the CORS headers for the response to an actual request, whether it succeeds or fails.

    If the bucket has any rules, every response includes `Vary: Origin`. Otherwise a cache could
    serve a response meant for another origin, or for none, to a page that cannot use it.
    """
    if document is None:
        return []
    found = allowed(document, origin, method) if origin else None
    return [("Vary", "Origin")] if found is None else found


def _headers(
    rule: CorsRule, origin: str, method: str, requested_headers: list[str] | None
) -> HeaderList:
    any_origin = "*" in rule["origins"]
    methods = method if "*" in rule["methods"] else ", ".join(rule["methods"])
    headers = [
        ("Access-Control-Allow-Origin", "*" if any_origin else origin),
        ("Access-Control-Allow-Methods", methods),
    ]
    if not any_origin:
        headers.append(("Access-Control-Allow-Credentials", "true"))
    if rule.get("expose"):
        headers.append(("Access-Control-Expose-Headers", ", ".join(rule["expose"])))
    if requested_headers is None:
        return [*headers, ("Vary", "Origin")]
    if requested_headers:
        headers.append(("Access-Control-Allow-Headers", ", ".join(requested_headers)))
    if "max_age" in rule:
        headers.append(("Access-Control-Max-Age", str(rule["max_age"])))
    vary = "Origin, Access-Control-Request-Headers, Access-Control-Request-Method"
    return [*headers, ("Vary", vary)]


def _allows_all(patterns: list[str], names: list[str]) -> bool:
    if not names:
        return True
    lower = [pattern.lower() for pattern in patterns]
    return all(
        _TOKEN(name) is not None and any(_matches(pattern, name) for pattern in lower)
        for name in names
    )


def _matches_origin(pattern: str, origin: str) -> bool:
    """Match an origin against a pattern as written, or as a browser would send that address: in
    lower case, with a scheme (HTTPS if there is none), and without a path or a default port.

    Patterns are stored as written, because tools compare them with what they sent.
    """
    if _matches(pattern, origin):
        return True
    lower = pattern.lower()
    if "*" not in lower and origin.rpartition("/")[2] not in lower:
        return False
    typed = _TYPED_ORIGIN(lower)
    if typed is None:
        return False
    scheme = typed[1] or "https"
    host = typed[2].removesuffix({"http": ":80", "https": ":443"}.get(scheme, ""))
    return host != "*" and _matches(f"{scheme}://{host}", origin)


def _matches(pattern: str, text: str) -> bool:
    """Match `text` against a pattern in which one `*` stands for zero or more characters. The parts
    before and after the `*` must not overlap."""
    start, wildcard, end = pattern.partition("*")
    if not wildcard:
        return pattern == text
    return len(text) >= len(start) + len(end) and text.startswith(start) and text.endswith(end)
