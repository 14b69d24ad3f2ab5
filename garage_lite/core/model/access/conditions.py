"""Compiles and evaluates the conditions of policy statements.

The values of a request come from a `Facts` function, so this module does not know HTTP.
"""

from __future__ import annotations

import operator
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from enum import Enum
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from math import isfinite
from typing import Final

from garage_lite.core.errors import MalformedPolicy
from garage_lite.core.model.access.wildcard import Patterns
from garage_lite.core.text.message import said

Facts = Callable[[str], Sequence[str] | None]
"""Returns the request's values for a condition key, which are empty if it has none. None means that
the key is checked by another request: the condition then holds in an Allow and fails in a Deny."""
Network = IPv4Network | IPv6Network


class Kind(Enum):
    """The type of a condition key's values."""

    STRING = "String"
    NUMBER = "Numeric"
    DATE = "Date"
    BOOL = "Bool"
    ADDRESS = "IpAddress"


SOURCE_IP: Final = "aws:sourceip"
PREFIX: Final = "s3:prefix"
COPY_SOURCE: Final = "s3:x-amz-copy-source"
EXISTING_TAG: Final = "s3:existingobjecttag/"
REQUEST_TAG: Final = "s3:requestobjecttag/"
REQUEST_TAG_KEYS: Final = "s3:requestobjecttagkeys"
OPERATION: Final = "operation"
"""The name of the S3 operation. Only statements that the node derives can test it."""
LISTING_KEYS: Final = frozenset([PREFIX, "s3:delimiter", "s3:max-keys"])
UPLOAD_HEADER_KEYS: Final = frozenset(
    f"s3:x-amz-{name}"
    for name in (
        *("acl", "storage-class", "website-redirect-location", "metadata-directive"),
        *("server-side-encryption", "server-side-encryption-customer-algorithm"),
        *("server-side-encryption-aws-kms-key-id", "grant-full-control", "grant-read"),
        *("grant-write", "grant-read-acp", "grant-write-acp"),
    )
)
"""Keys for the headers that describe a new object."""
LOCK_MODE: Final = "s3:object-lock-mode"
LOCK_UNTIL: Final = "s3:object-lock-retain-until-date"
LOCK_DAYS: Final = "s3:object-lock-remaining-retention-days"
LOCK_HOLD: Final = "s3:object-lock-legal-hold"
LOCK_KEYS: Final = frozenset([LOCK_MODE, LOCK_UNTIL, LOCK_DAYS, LOCK_HOLD])
"""Keys for the lock that a request asks for."""
SIGNATURE_AGE: Final = "s3:signatureage"
SIGNATURE_VERSION: Final = "s3:signatureversion"
AUTH_TYPE: Final = "s3:authtype"
PAYLOAD_HASH: Final = "s3:x-amz-content-sha256"
TLS_VERSION: Final = "s3:tlsversion"
PRINCIPAL_TYPE: Final = "aws:principaltype"
IF_MATCH: Final = "s3:if-match"
IF_NONE_MATCH: Final = "s3:if-none-match"
CREATES_OBJECT: Final = "s3:objectcreationoperation"
OWNERSHIP: Final = "s3:x-amz-object-ownership"
OF_USERS: Final = {
    PRINCIPAL_TYPE: "User",
    "aws:principalisawsservice": "false",
    "aws:viaawsservice": "false",
}
"""The values that are the same for every requester who is not anonymous."""
REQUEST_KEYS: Final[dict[str, tuple[Kind, ...]]] = {
    **dict.fromkeys([*OF_USERS, CREATES_OBJECT], (Kind.BOOL, Kind.STRING)),
    **dict.fromkeys([SIGNATURE_AGE, TLS_VERSION], (Kind.NUMBER,)),
    **dict.fromkeys([SIGNATURE_VERSION, AUTH_TYPE, PAYLOAD_HASH, PRINCIPAL_TYPE], (Kind.STRING,)),
    **dict.fromkeys([IF_MATCH, IF_NONE_MATCH, OWNERSHIP], (Kind.STRING,)),
}
"""Keys for how a request was signed and sent."""
_STRING_KEYS: Final = (
    *("aws:referer", "aws:useragent", "aws:userid", "aws:username", "s3:versionid", "s3:delimiter"),
    *(PREFIX, COPY_SOURCE, REQUEST_TAG_KEYS, EXISTING_TAG, REQUEST_TAG, *UPLOAD_HEADER_KEYS),
)
_KINDS: Final[dict[str, tuple[Kind, ...]]] = {
    **dict.fromkeys(_STRING_KEYS, (Kind.STRING,)),
    **REQUEST_KEYS,
    SOURCE_IP: (Kind.ADDRESS,),
    "aws:securetransport": (Kind.BOOL, Kind.STRING),
    "aws:currenttime": (Kind.DATE,),
    "aws:epochtime": (Kind.DATE, Kind.NUMBER),
    LOCK_MODE: (Kind.STRING,),
    LOCK_UNTIL: (Kind.DATE,),
    LOCK_DAYS: (Kind.NUMBER,),
    LOCK_HOLD: (Kind.STRING,),
    "s3:max-keys": (Kind.NUMBER, Kind.STRING),
}
_COMPARISONS: Final = {
    "Equals": operator.eq,
    "LessThan": operator.lt,
    "LessThanEquals": operator.le,
    "GreaterThan": operator.gt,
    "GreaterThanEquals": operator.ge,
}
_OPERATORS: Final = {
    **dict.fromkeys(["StringEquals", "StringEqualsIgnoreCase", "StringLike"], Kind.STRING),
    **{f"{kind.value}{name}": kind for kind in (Kind.NUMBER, Kind.DATE) for name in _COMPARISONS},
    "Bool": Kind.BOOL,
    "IpAddress": Kind.ADDRESS,
}
_NEGATIONS: Final = {
    "StringNotEquals": "StringEquals",
    "StringNotEqualsIgnoreCase": "StringEqualsIgnoreCase",
    "StringNotLike": "StringLike",
    "NumericNotEquals": "NumericEquals",
    "DateNotEquals": "DateEquals",
    "NotIpAddress": "IpAddress",
}
_PRIVATE_PREFIX_MIN: Final = {4: 8, 6: 32}
"""AWS considers a wider range of source addresses to be public."""


@dataclass(frozen=True, slots=True)
class Condition:
    """The test of one condition key."""

    operator: str
    key: str
    """In lower case, except for the name of a tag."""
    values: tuple[str, ...]
    test: Callable[[str], bool]
    """Tests one of the request's values."""
    if_absent: bool
    needs_all: bool = False

    def holds(self, found: Sequence[str]) -> bool:
        if not found:
            return self.if_absent
        if len(found) == 1:
            return self.test(found[0])
        return all(map(self.test, found)) if self.needs_all else any(map(self.test, found))

    @property
    def excludes_public(self) -> bool:
        """Whether the condition limits a statement to fixed networks, access keys or accounts."""
        if self.operator == "IpAddress":
            networks = map(_network, self.values)
            return all(
                n.is_private or n.prefixlen >= _PRIVATE_PREFIX_MIN[n.version] for n in networks
            )
        return self.operator == "StringEquals" and self.key in ("aws:userid", "aws:username")


def compile_condition(name: str, key_name: str, values: Sequence[str]) -> Condition:
    """Compile the test of a key with the operator `name`. Raises MalformedPolicy."""
    family, slash, tag = key_name.partition("/")
    family = family.lower() + slash
    if family not in _KINDS or (slash and not tag):
        raise MalformedPolicy(
            said(t"Policy has an invalid or unsupported condition key: {key_name!a}")
        )
    key = family + tag
    if key == COPY_SOURCE:
        values = [value.removeprefix("/") for value in values]
    if name == "Null":
        wanted = set(map(_boolean, values))
        return Condition(name, key, tuple(values), lambda _: "false" in wanted, "true" in wanted)
    quantifier, _, rest = name.rpartition(":")
    plain = rest.removesuffix("IfExists")
    positive = _NEGATIONS.get(plain, plain)
    if positive not in _OPERATORS or quantifier not in ("", "ForAllValues", "ForAnyValue"):
        raise MalformedPolicy(said(t"Invalid or unsupported Condition type: {name!a}"))
    if _OPERATORS[positive] not in _KINDS[family]:
        raise MalformedPolicy(said(t"The Condition type {name} does not apply to {key_name!a}"))
    matches, negated = _matcher(positive, values), positive != plain
    test = (lambda value: not matches(value)) if negated else matches
    needs_all = quantifier == "ForAllValues" or (negated and not quantifier)
    return Condition(name, key, tuple(values), test, needs_all or rest != plain, needs_all)


def _matcher(name: str, values: Sequence[str]) -> Callable[[str], bool]:
    """Return a function that tells whether a request's value matches any of `values`."""
    kind = _OPERATORS[name]
    if name == "StringLike":
        return Patterns(values).matches
    if name == "StringEqualsIgnoreCase":
        folded = frozenset(value.casefold() for value in values)
        return lambda value: value.casefold() in folded
    if kind in (Kind.STRING, Kind.BOOL):
        return frozenset(map(_boolean, values) if kind is Kind.BOOL else values).__contains__
    if kind is Kind.ADDRESS:
        networks = tuple(map(_network, values))
        return lru_cache(maxsize=8)(lambda value: is_within(value, networks))
    compare = _COMPARISONS[name.removeprefix(kind.value)]
    limits = [_seconds(value) if kind is Kind.DATE else _number(value) for value in values]

    def compares(value: str) -> bool:
        try:
            number = float(value)
        except ValueError:
            return False
        return any(compare(number, limit) for limit in limits)

    return compares


def is_within(address: str, networks: Sequence[Network]) -> bool:
    """Return whether a valid IP address is in one of the networks."""
    parsed = ip_address(address)
    return any(parsed in network for network in networks)


def _boolean(text: str) -> str:
    if text.lower() not in ("true", "false"):
        raise MalformedPolicy(said(t"A condition needs true or false, not {text!a}"))
    return text.lower()


def _network(text: str) -> Network:
    try:
        return ip_network(text, strict=False)
    except ValueError:
        raise MalformedPolicy(said(t"Invalid IP address in Conditions: {text!a}")) from None


def _number(text: str) -> float:
    try:
        number = float(text)
    except ValueError:
        number = float("nan")
    if not isfinite(number):
        raise MalformedPolicy(said(t"A condition needs a number, not {text!a}"))
    return number


def _seconds(text: str) -> float:
    """Parse an ISO 8601 time, which is in UTC unless it says otherwise, or a Unix time."""
    if text.isdigit():
        return _number(text)
    try:
        moment = datetime.fromisoformat(text)
        return moment.replace(tzinfo=moment.tzinfo or UTC).timestamp()
    except ValueError, OverflowError:
        raise MalformedPolicy(said(t"A condition needs an ISO 8601 date, not {text!a}")) from None
