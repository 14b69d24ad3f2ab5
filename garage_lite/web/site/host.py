"""Maps the Host header and target of a website request to a bucket name. No I/O.

Ambiguous requests are rejected, so that they cannot reach the wrong bucket. That covers a missing
or repeated Host header, a user name in it, and a different host in the target.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final
from urllib.parse import quote_from_bytes, unquote_to_bytes

from garage_lite.core.errors import BadRequest
from garage_lite.core.model.host_names import normal_host, port_aliases, without_root
from garage_lite.core.model.website import WebsiteRequest
from garage_lite.core.text.message import said

DOMAIN_CHARACTERS_MAX: Final = 253

_QUERY_SAFE: Final = "%/?:@-_.~!$&'()*+,;=[]|"
_NAME = re.compile(r"([A-Za-z0-9_-]+(?:\.[A-Za-z0-9_-]+)*)\.?(?::[0-9]{0,5})?", re.ASCII).fullmatch
_LITERAL = re.compile(r"(\[[0-9A-Fa-f:.]+\])(?::[0-9]{0,5})?", re.ASCII).fullmatch
_ABSOLUTE = re.compile(r"https?://([^/?]*)(.*)", re.ASCII | re.IGNORECASE | re.DOTALL).fullmatch


class BadHost(BadRequest):
    """The request does not say in one word which site it is for."""


def domain_of(authority: str) -> str:
    """Return the host in lower case, without port and trailing dot. Raises BadHost."""
    found = _NAME(authority) or _LITERAL(authority)
    if found is None or len(found[1]) > DOMAIN_CHARACTERS_MAX:
        raise BadHost
    return found[1].lower()


def ascii_name(name: str) -> str:
    """Encode an international name. Raises BadRequest where Python's codec would silently turn some
    letters into others."""
    if name.isascii():
        return name
    try:
        encoded = name.encode("idna")
        if encoded.decode("idna") == name:
            return encoded.decode()
    except UnicodeError:
        pass
    raise BadRequest(said(t"Enter {name[:100]!r} in its ASCII form, which contains `xn--`."))


def bucket_name(domain: str, root_domain: str | None) -> str:
    """Return the global bucket name for a domain: the part before the root domain, or all of it."""
    return without_root(domain, normal_host(root_domain))


def site_aliases(domain: str, root_domain: str | None) -> set[str]:
    """Return the global bucket names that lead to a domain on the website port."""
    return port_aliases(domain, normal_host(root_domain))


def read_target(target: str, hosts: Sequence[str]) -> WebsiteRequest:
    """Parse a request's domain, path and query. `hosts` are the values of its Host headers.

    Raises BadHost, or BadRequest if the target is not a path or the path is not UTF-8.
    """
    if len(hosts) != 1:
        raise BadHost
    domain = domain_of(hosts[0])
    if not target.startswith("/"):
        absolute = _ABSOLUTE(target)
        if absolute is None:
            raise BadRequest("The target of the request is not a path.")
        if domain_of(absolute[1]) != domain:
            raise BadHost
        target = absolute[2]
        target = target if target.startswith("/") else f"/{target}"
    path, _, query = target.partition("?")
    raw_query = query.partition("#")[0].encode("utf-8", "surrogateescape")
    path = path.partition("#")[0]
    return WebsiteRequest(domain, _decoded(path), quote_from_bytes(raw_query, safe=_QUERY_SAFE))


def _decoded(path: str) -> bytes:
    raw = path.encode("utf-8", "surrogateescape")
    if b"%" in raw:
        raw = unquote_to_bytes(raw)
    try:
        raw.decode()
    except UnicodeDecodeError as error:
        raise BadRequest("The path is not UTF-8.") from error
    return raw
