"""Validates the website configuration of a bucket and routes website requests.

The configuration follows AWS, with Garage's extension that a routing rule with code 200 or 404
serves another object at the requested URL. Routing yields a sequence of steps to try in order, and
the caller checks which objects exist. This module must not know XML, JSON or HTTP.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final, NotRequired, TypedDict
from urllib.parse import quote, quote_from_bytes

from garage_lite.core.errors import InvalidSetting
from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.text.message import coded, said

RULES_MAX: Final = 1000
"""Garage's limit. A request may scan all rules."""
DOCUMENT_BYTES_MAX: Final = 128 * 1024
"""AWS's limit. Every node keeps the configuration in memory, in the bucket's row."""
DEFAULT_INDEX: Final = "index.html"
DEFAULT_CODE: Final = 302
"""Garage's default. AWS uses 301, which browsers cache permanently, even if it was a mistake."""
REDIRECT_CODES: Final = frozenset([301, 302, 303, 307, 308])
SERVE_CODES: Final = frozenset([200, 404])
PROTOCOLS: Final = ("http", "https")
FOLDER_CODE: Final = 302
CACHE_SECONDS: Final = "website-cache-seconds"
"""The bucket document with the cache lifetime of missing keys, and of objects that declare none. It
is separate from the configuration, which S3 clients replace as a whole."""
CACHE_SECONDS_MAX: Final = 86_400

_HOST: Final = re.compile(r"(?=.{1,255}\Z)[\w.~:%\[\]-]*(/[!-~]*)?", re.ASCII).fullmatch
"""Matches a host name with an optional port and, as in AWS, an optional path."""
_PATH_SAFE: Final = "/-_.~!$&'()*+,;=:@"
"""Characters that may appear unencoded in a path (RFC 3986, section 3.3)."""
_NOT_IN_URL: Final = re.compile(r'[^!-~]|["<>\\]|%(?![0-9A-Fa-f]{2})')
"""Matches what must be encoded even in the owner's text. Browsers read a backslash as a slash."""


class RedirectTo(TypedDict):
    """The target of a routing rule. The key is unchanged without `replace_key` or
    `replace_prefix`."""

    code: int
    unnamed_code: NotRequired[bool]
    """No code was given, so `code` is the default and is omitted from responses to S3 clients."""
    host: NotRequired[str]
    protocol: NotRequired[str]
    replace_key: NotRequired[str]
    replace_prefix: NotRequired[str]


class RoutingRule(TypedDict):
    """A routing rule. Its condition is `prefix` and `error`. With neither, it matches every
    request."""

    redirect: RedirectTo
    prefix: NotRequired[str]
    error: NotRequired[int]
    """The status that the response would have without this rule."""


class RedirectAll(TypedDict):
    host: str
    protocol: NotRequired[str]


class WebsiteDocument(TypedDict):
    index_document: str
    error_document: str | None
    rules: NotRequired[list[RoutingRule]]
    redirect_all: NotRequired[RedirectAll]
    """If present, this overrides all other settings."""


def check(document: WebsiteDocument) -> None:
    """Validate a configuration. Raises InvalidSetting, with AWS's message where one exists."""
    index, error = document["index_document"], document["error_document"]
    if not index or "/" in index or len(index.encode()) > KEY_BYTES_MAX:
        raise InvalidSetting("The IndexDocument Suffix is not well formed.")
    if error is not None and not 0 < len(error.encode()) <= KEY_BYTES_MAX:
        raise InvalidSetting("The ErrorDocument Key is not well formed.")
    rules = document.get("rules", [])
    if len(rules) > RULES_MAX:
        raise InvalidSetting(
            said(t"The number of routing rules must not exceed allowed limit of {RULES_MAX} rules.")
        )
    every = document.get("redirect_all")
    if every is not None:
        if rules or error is not None:
            raise InvalidSetting(
                "RedirectAllRequestsTo cannot be provided in conjunction with other Routing Rules."
            )
        _check_target(every["host"], every.get("protocol"))
    for rule in rules:
        _check_rule(rule)
    if _document_bytes(document) > DOCUMENT_BYTES_MAX:
        raise InvalidSetting("The website configuration must not be larger than 128 KB.")


def check_cache_seconds(value: object) -> None:
    if type(value) is not int or not 0 <= value <= CACHE_SECONDS_MAX:
        raise InvalidSetting(
            coded(
                "website.cache_seconds",
                t"The website cache time must be a whole number of seconds from 0 to"
                t" {CACHE_SECONDS_MAX}.",
                names="most",
            )
        )


def _check_rule(rule: RoutingRule) -> None:
    error, redirect = rule.get("error"), rule["redirect"]
    if error is not None and not 400 <= error <= 599:
        raise InvalidSetting(
            said(
                t"The provided HTTP error code ({error}) is not valid. Valid codes are 4XX or 5XX."
            )
        )
    for text in (rule.get("prefix", ""), redirect.get("replace_key", "")):
        _check_key(text)
    _check_key(redirect.get("replace_prefix", ""))
    if "replace_key" in redirect and "replace_prefix" in redirect:
        raise InvalidSetting("You can only define ReplaceKeyPrefix or ReplaceKey but not both.")
    code, host, protocol = redirect["code"], redirect.get("host"), redirect.get("protocol")
    if code not in REDIRECT_CODES and code not in SERVE_CODES:
        raise InvalidSetting(
            said(
                t"The provided HTTP redirect code ({code}) is not valid. Valid codes are 301, 302,"
                t" 303, 307, 308, 200 and 404."
            )
        )
    if code in SERVE_CODES and (host is not None or protocol is not None):
        raise InvalidSetting(
            said(t"An HttpRedirectCode of {code} is not acceptable alongside HostName or Protocol.")
        )
    _check_target(host, protocol)


def _check_key(text: str) -> None:
    if len(text.encode()) > KEY_BYTES_MAX:
        raise InvalidSetting("A key or prefix in a routing rule is too long.")


def _check_target(host: str | None, protocol: str | None) -> None:
    if host is not None and not _HOST(host):
        raise InvalidSetting("The HostName of a redirect is not valid.")
    if protocol is not None and protocol not in PROTOCOLS:
        raise InvalidSetting(
            "Invalid protocol, protocol can be http or https."
            " If not defined the protocol will be selected automatically."
        )


def _document_bytes(document: WebsiteDocument) -> int:
    texts = [document["index_document"], document["error_document"] or ""]
    for rule in document.get("rules", []):
        redirect = rule["redirect"]
        texts += [rule.get("prefix", ""), redirect.get("host", "")]
        texts += [redirect.get("replace_key", ""), redirect.get("replace_prefix", "")]
    return sum(len(text.encode()) for text in texts)


def is_single_page(document: WebsiteDocument) -> bool:
    """Return whether the rule for all missing keys serves the index document in their place."""
    rule = find_rule(document, b"", 404)
    return rule is not None and _serves_index(rule, document["index_document"])


def with_single_page(document: WebsiteDocument, is_on: bool, old_index: str) -> WebsiteDocument:
    """Add or remove the rule of a single-page application, which may still name `old_index`.

    Other rules are kept. The new rule precedes only those that would hide it.
    """
    index = document["index_document"]
    rules = [
        rule
        for rule in document.get("rules", [])
        if not _serves_index(rule, old_index) and not _serves_index(rule, index)
    ]
    if is_on:
        place = next((n for n, rule in enumerate(rules) if _is_fallback(rule)), len(rules))
        rules.insert(place, {"error": 404, "redirect": {"code": 200, "replace_key": index}})
    changed = document.copy()
    changed["rules"] = rules
    if not rules:
        del changed["rules"]
    return changed


def _is_fallback(rule: RoutingRule) -> bool:
    return rule.get("error") == 404 and not rule.get("prefix")


def _serves_index(rule: RoutingRule, index: str) -> bool:
    redirect = rule["redirect"]
    is_index = redirect.get("replace_key") in (index, "")
    return _is_fallback(rule) and redirect["code"] == 200 and is_index


@dataclass(frozen=True, slots=True)
class ServeStep:
    """A routing step that serves the object, if it exists."""

    key: bytes
    status: int = 200


@dataclass(frozen=True, slots=True)
class RedirectStep:
    """A routing step that redirects the client. If `if_exists` is set, that object must exist."""

    location: str
    status: int
    if_exists: bytes | None = None


RoutingStep = ServeStep | RedirectStep


@dataclass(frozen=True, slots=True)
class WebsiteRequest:
    """The parts of a website request that routing depends on."""

    domain: str
    """The name in the Host header, without the port."""
    path: bytes
    """The percent-decoded path, starting with a slash."""
    query: str = ""
    """The query string as received, without the question mark."""

    @property
    def key(self) -> bytes:
        """The object key before the index document's name is appended. It is b"" at the root."""
        return self.path[1:]


def steps(document: WebsiteDocument, request: WebsiteRequest) -> Iterator[RoutingStep]:
    """Lazily yield the steps to try, in order. If none applies, the response is 404.

    The order follows AWS. Rules without an error condition come first, then the object itself.
    Next, a path that looks like a folder is redirected to the URL with a trailing slash, if that
    has an index document. Rules for 404 come last. In each group, the first matching rule decides.
    """
    every = document.get("redirect_all")
    if every is not None:
        yield RedirectStep(
            _location(every["host"], every.get("protocol"), "", request.key, request), 301
        )
        return
    key = request.key
    rule = find_rule(document, key, None)
    status = 200
    if rule is not None:
        step = follow(document, rule, request)
        if isinstance(step, RedirectStep):
            yield step
            return
        key, status = _target_key(rule, request.key), step.status
    yield ServeStep(_with_index(document, key), status)
    if status == 200 and key and not key.endswith(b"/"):
        folder = key + b"/"
        location = _location(None, None, "", folder, request)
        yield RedirectStep(location, FOLDER_CODE, if_exists=_with_index(document, folder))
    fallback = find_rule(document, request.key, 404)
    if fallback is not None:
        yield follow(document, fallback, request)


def find_rule(document: WebsiteDocument, key: bytes, error: int | None) -> RoutingRule | None:
    """Return the first rule that matches `key` and `error`. An `error` of None selects rules
    without an error condition."""
    rules = document.get("rules")
    if not rules:
        return None
    # Rule prefixes are text. Invalid UTF-8 in the key decodes to surrogates, which no prefix
    # contains, so matching the text is equivalent to matching the bytes. Encoding a thousand
    # prefixes instead would take longer than the rest of the request.
    name = key.decode("utf-8", "surrogateescape")
    for rule in rules:
        if name.startswith(rule.get("prefix", "")) and rule.get("error") == error:
            return rule
    return None


def follow(document: WebsiteDocument, rule: RoutingRule, request: WebsiteRequest) -> RoutingStep:
    """Return the step that results from applying `rule` to the request."""
    redirect = rule["redirect"]
    if redirect["code"] in SERVE_CODES:
        return ServeStep(_with_index(document, _target_key(rule, request.key)), redirect["code"])
    written, rest = _target(rule, request.key)
    location = _location(redirect.get("host"), redirect.get("protocol"), written, rest, request)
    return RedirectStep(location, redirect["code"])


def _target(rule: RoutingRule, key: bytes) -> tuple[str, bytes]:
    """Return the owner's text and the part of the visitor's key that follows it."""
    redirect = rule["redirect"]
    if "replace_key" in redirect:
        return redirect["replace_key"], b""
    if "replace_prefix" in redirect:
        return redirect["replace_prefix"], key[len(rule.get("prefix", "").encode()) :]
    return "", key


def _target_key(rule: RoutingRule, key: bytes) -> bytes:
    written, rest = _target(rule, key)
    return written.encode() + rest


def _with_index(document: WebsiteDocument, key: bytes) -> bytes:
    if not key or key.endswith(b"/"):
        return key + document["index_document"].encode()
    return key


def _location(
    host: str | None, protocol: str | None, written: str, key: bytes, request: WebsiteRequest
) -> str:
    """Return the URL that consists of the owner's text, the visitor's key and the request's query.

    `written` is part of a URL, and may have a query, a fragment and escapes. `key` is only data.
    The URL is on the same site unless a host or a protocol is given.
    """
    site, slash, folder = (host or "").strip("/").partition("/")
    written = _NOT_IN_URL.sub(lambda found: quote(found[0]), folder + slash + written)
    if not site and protocol is None:
        written = written.lstrip("/")  # The owner has written a path of this site.
    is_in_query = "?" in written and "#" not in written
    target = written + quote_from_bytes(key, safe="/" if is_in_query else _PATH_SAFE)
    if request.query:
        target, mark, fragment = target.partition("#")
        target += f"{'&' if '?' in target else '?'}{request.query}{mark}{fragment}"
    if not site and protocol is None:
        # A URL that starts with two slashes would point to another site.
        return f"/%2F{target[1:]}" if target.startswith("/") else f"/{target}"
    scheme = f"{protocol}:" if protocol else ""
    return f"{scheme}//{site or request.domain}/{target}"
