"""What a client may have signed, if its Version 4 signature does not match the request as received.

Proxies remove or rewrite some headers, and clients differ in how they build the canonical request.
Every alternative here has the same meaning as the received request, so accepting a signature for it
permits nothing that the client did not ask for. They are only tried after a mismatch.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from itertools import islice, product
from typing import Final, NamedTuple
from urllib.parse import unquote

from garage_lite.web.http.repair import REPEATED_PREFIX

ALTERNATIVES_MAX: Final = 48
"""Limits the work that a wrong signature causes."""

_USUAL_VALUES: Final = {
    "accept-encoding": ("identity", "gzip"),
    "connection": ("keep-alive", "Keep-Alive", "close"),
    "expect": ("100-continue", "100-Continue"),
    "transfer-encoding": ("chunked",),
}
"""Headers that only concern the transfer, and the values that clients sign for them."""
_REPEATABLE: Final = ("content-type", "user-agent")
"""Headers of which only the first applies, although a client signs all of them."""
_DEFAULT_PORTS: Final = (":443", ":80")
_PORT: Final = re.compile(r":[0-9]+\Z").search
_ENCODED_NON_ASCII: Final = re.compile(r"(?:%[89A-F][0-9A-F])+")


class SignedParts(NamedTuple):
    """The parts of a canonical request. The path and the query are in their final form."""

    method: str
    path: str
    query: str
    headers: Mapping[str, str]
    signed_headers: str
    payload: str


def alternatives(
    received: SignedParts, raw_path: str, payloads: Sequence[str], parameters: Mapping[str, str]
) -> Iterator[SignedParts]:
    """Yield the requests that are equivalent to `received`, starting with itself.

    `payloads` are the payload hashes that the client may have signed. `parameters` are the query
    parameters of a presigned URL.
    """
    names = sorted(set(received.signed_headers.lower().split(";")))
    header_lists = dict.fromkeys([received.signed_headers, ";".join(names)])
    paths = dict.fromkeys([received.path, raw_path, _decode_non_ascii(raw_path)])
    header_values = [_values(name, received.headers, parameters) for name in names]
    combinations = product(header_lists, paths, payloads, *header_values)
    for signed_headers, path, payload, *values in islice(combinations, ALTERNATIVES_MAX):
        headers = dict(zip(names, values, strict=True))
        yield SignedParts(received.method, path, received.query, headers, signed_headers, payload)


def _decode_non_ascii(path: str) -> str:
    """Undo the encoding that web/http/repair.py applies to a path that was sent in raw UTF-8."""
    return _ENCODED_NON_ASCII.sub(lambda found: unquote(found[0], errors="surrogateescape"), path)


def _values(name: str, headers: Mapping[str, str], parameters: Mapping[str, str]) -> list[str]:
    """Return the values that a signed header may have had when the client sent it."""
    received = headers.get(name)
    values = [received or "", *_USUAL_VALUES.get(name, ())]
    if received is None:
        values += _implied_values(name, headers, parameters)
    elif name == "host":
        values += _other_spellings_of_host(received)
    elif name in _REPEATABLE and REPEATED_PREFIX + name in headers:
        values.append(f"{received},{headers[REPEATED_PREFIX + name]}")
    return list(dict.fromkeys(values))


def _implied_values(
    name: str, headers: Mapping[str, str], parameters: Mapping[str, str]
) -> list[str]:
    """Return the value that takes effect although the header is missing, if there is one."""
    if name == "content-length" and "transfer-encoding" not in headers:
        return ["0"]  # A request with neither header has no body.
    # An x-amz-* parameter of a presigned URL counts as a header, unless it is a checksum.
    counts_as_header = name.startswith("x-amz-") and "-checksum-" not in name
    if counts_as_header and name in parameters:
        return [parameters[name]]
    return []


def _other_spellings_of_host(host: str) -> list[str]:
    """Return the host without its default port, or with each default port if it has no port."""
    if host.endswith(_DEFAULT_PORTS):
        name, _, _ = host.rpartition(":")
        return [name]
    if _PORT(host):
        return []
    return [host + port for port in _DEFAULT_PORTS]
