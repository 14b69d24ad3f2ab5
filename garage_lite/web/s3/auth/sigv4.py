"""Verification of AWS Signature Version 4, in the Authorization header or a presigned query.

See "Authenticating Requests (AWS Signature Version 4)", Amazon S3 API Reference. This module does
no I/O: the caller supplies the time and the key lookup. Paths and queries are decoded and
re-encoded before hashing, because proxies rewrite them. After a mismatch, the equivalent requests
of alternatives.py are tried.

Verification takes about 8 us per request. It uses one regular expression, caches signing keys,
avoids strptime and does not re-quote plain paths.

K2V requests are signed like those of other AWS services: the path as sent is encoded once more.
"""

from __future__ import annotations

import hmac
import re
from collections.abc import Callable, Mapping, Sequence
from datetime import UTC, datetime, timedelta
from email.utils import parsedate_to_datetime
from functools import lru_cache
from hashlib import sha256
from typing import Final, NamedTuple
from urllib.parse import quote_from_bytes, unquote_to_bytes

from garage_lite.core.limits import CLOCK_SKEW_SECONDS_MAX, PRESIGN_SECONDS_MAX
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.web.s3.auth.alternatives import SignedParts, alternatives
from garage_lite.web.s3.auth.mismatch import likely_cause, mismatch, public_headers, public_query
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.request import decode_query_part
from garage_lite.web.s3.protocol.signature import SigningKey, VerifiedSignature

ALGORITHM: Final = "AWS4-HMAC-SHA256"
S3: Final = "s3"
UNSIGNED_PAYLOAD: Final = "UNSIGNED-PAYLOAD"
EMPTY_PAYLOAD: Final = sha256().hexdigest()
_DAY_SECONDS: Final = 86_400
_REGION_CHARACTERS_MAX: Final = 255
"""Regions are part of the keys of `SigningKeys`, so their length is limited."""
_NEED_NO_SIGNATURE: Final = frozenset(
    ["x-amz-content-sha256", "x-amz-date", "x-amz-cf-id", "x-amz-user-agent"]
)
"""The first two are part of the signed text wherever they take effect. The others, which CloudFront
and browser SDKs add, have no effect."""
_DUMMY_SECRET: Final = "0" * 64
"""Dummy secret for unknown access keys, so that they take as long to check as known ones."""

_AUTHORIZATION = re.compile(
    r"AWS4-HMAC-SHA256 +Credential=([^,\s]+)\s*,\s*SignedHeaders=([^,\s]+)\s*,"
    r"\s*Signature="
).fullmatch
"""The usual spelling of the header, up to the signature."""
_USUAL_SIGNATURE = re.compile(r"[0-9a-f]{64}").fullmatch
_AUTHORIZATION_FIELD = re.compile(r"(\w+) *= *([^,\s]+)[,\s]*")
_SIGNATURE = re.compile(r"[0-9a-fA-F]{64}").fullmatch
_FRACTION = re.compile(r"[.,][0-9]+(?=Z)")
_TIMESTAMP = re.compile(r"(\d{4})(\d\d)(\d\d)T(\d\d)(\d\d)(\d\d)Z", re.ASCII).fullmatch
_PLAIN_PATH = re.compile(r"[A-Za-z0-9_.~/-]*").fullmatch
_PLAIN_QUERY = re.compile(r"[A-Za-z0-9_.~-]*").fullmatch
_BLANKS = re.compile(r"[ \t]+")
_PRESIGNED: Final = (
    "X-Amz-Algorithm",
    "X-Amz-Credential",
    "X-Amz-Date",
    "X-Amz-Expires",
    "X-Amz-SignedHeaders",
    "X-Amz-Signature",
)


Headers = Mapping[str, str]
"""Request headers by lower-case name, with repeated ones joined by commas."""


class SigningKeys:
    """A bounded cache of derived keys by (secret, date, region). It is cleared when it is full."""

    def __init__(self, entries_max: int = 1024, service: str = S3) -> None:
        self._service = service
        self._cache: dict[tuple[str, str, str], SigningKey] = {}
        self._entries_max = entries_max

    def get(self, secret: str, date: str, region: str) -> SigningKey:
        known = self._cache.get((secret, date, region))
        if known is not None:
            return known
        key = b"AWS4" + secret.encode()
        for part in (date, region, self._service, "aws4_request"):
            key = hmac.digest(key, part.encode(), "sha256")
        if len(self._cache) >= self._entries_max:
            self._cache.clear()
        made = self._cache[secret, date, region] = SigningKey(key)
        return made


class _Claim(NamedTuple):
    """The signature parameters that a request states."""

    access_key_id: str
    date: str
    region: str
    signed_headers: str
    timestamp: str
    scope: str


def split_target(target: str) -> tuple[str, str]:
    """Split a raw request target into (path, query)."""
    path, _, query = target.partition("?")
    return path, query


def canonical_path(path: str) -> str:
    """Return the path, decoded and re-encoded."""
    if _PLAIN_PATH(path):
        return path
    raw = unquote_to_bytes(path.encode("utf-8", "surrogateescape"))
    return quote_from_bytes(raw, safe="/-_.~")


def canonical_query(query: str, without: str = "") -> str:
    """Return the parameters decoded, re-encoded and sorted, omitting the one named `without`."""
    if not query:
        return ""
    pairs = []
    for item in query.split("&"):
        if item:
            name, _, value = item.partition("=")
            if name != without:
                pairs.append((_canonical_part(name), _canonical_part(value)))
    pairs.sort()
    return "&".join([f"{name}={value}" for name, value in pairs])


def _canonical_part(text: str) -> str:
    if _PLAIN_QUERY(text):
        return text
    return quote_from_bytes(decode_query_part(text), safe="-_.~")


@lru_cache(maxsize=256)
def seconds_of(timestamp: str) -> int | None:
    """Parse a timestamp like `20260131T235959Z` into seconds since 1970, or None if it is
    invalid."""
    found = _TIMESTAMP(timestamp)
    if found is None:
        return None
    try:
        return int(datetime(*map(int, found.groups()), tzinfo=UTC).timestamp())  # type: ignore[arg-type,misc]
    except ValueError:
        return None


def iso_time(seconds: int) -> str:
    """Format a time like `2026-01-31T23:59:59Z`."""
    moment = datetime(1970, 1, 1, tzinfo=UTC) + timedelta(seconds=seconds)  # also beyond time_t
    return moment.strftime("%Y-%m-%dT%H:%M:%SZ")


def canonical_request(
    method: str, path: str, query: str, headers: Headers, signed_headers: str, payload: str
) -> str:
    """Return the text whose hash is signed. A signed header that is missing counts as empty."""
    names, form = _canonical_headers(signed_headers)
    try:
        lines = form % tuple(map(headers.__getitem__, names))
    except KeyError:
        lines = form % tuple(headers.get(name, "") for name in names)
    if "  " in lines or "\t" in lines:
        lines = _BLANKS.sub(" ", lines)
    return f"{method}\n{path}\n{query}\n{lines}\n{signed_headers}\n{payload}"


@lru_cache(maxsize=16)
def _canonical_headers(signed_headers: str) -> tuple[list[str], str]:
    """Return the lower-case header names, and a format string for their canonical lines."""
    lines = signed_headers.replace("%", "%%").replace(";", ":%s\n")
    return signed_headers.lower().split(";"), f"{lines}:%s\n"


def sign(signing_key: SigningKey, timestamp: str, scope: str, canonical: str) -> str:
    """Return the signature of a canonical request in hexadecimal."""
    text = _string_to_sign(timestamp, scope, canonical)
    return signing_key.sign(text.encode("utf-8", "surrogateescape"))


def _string_to_sign(timestamp: str, scope: str, canonical: str) -> str:
    digest = sha256(canonical.encode("utf-8", "surrogateescape")).hexdigest()
    return f"{ALGORITHM}\n{timestamp}\n{scope}\n{digest}"


class Verifier:
    """The signature verifier of an endpoint. `find_key` maps an access key id to its key, or None.

    Signatures for any region are accepted unless `strict_region` is set.
    """

    def __init__(
        self,
        region: str,
        find_key: Callable[[str], AccessKey | None],
        service: str = S3,
        *,
        strict_region: bool = False,
        signature_v2: bool = True,
    ) -> None:
        self.required_region = region if strict_region else None
        self.accepts_v2 = signature_v2 and service == S3
        self.service = service
        self.signing_keys = SigningKeys(service=service)
        self._find_key = find_key

    def secret_of(self, access_key_id: str) -> tuple[AccessKey | None, str]:
        """Return the access key and its secret, or None and a dummy secret if the key is
        unknown."""
        key = self._find_key(access_key_id)
        return (None, _DUMMY_SECRET) if key is None or key.deleted else (key, key.secret)

    def verify_header(
        self, method: str, target: str, headers: Headers, now_s: int
    ) -> VerifiedSignature:
        """Verify a request that has an Authorization header. Raises S3Error."""
        text = headers.get("authorization") or ""
        date = headers.get("x-amz-date") or headers.get("date") or ""
        path, _, query = target.partition("?")
        query = canonical_query(query) if query else ""
        # Clients call GetBucketLocation to find out which region to sign for.
        region = None if query == "location=" and method == "GET" else self.required_region
        signature = text[-64:]
        claim = None
        if _USUAL_SIGNATURE(signature):
            claim = _usual_claim(text[:-64], date, region, self.service)
        if claim is None:
            credential, signed_headers, signature = _parse_authorization(text)
            claim = _claim_of_header(credential, signed_headers, date, region, self.service)
        check_skew(claim.timestamp, now_s)
        payload = headers.get("x-amz-content-sha256")
        payloads = (UNSIGNED_PAYLOAD, EMPTY_PAYLOAD) if payload is None else (payload,)
        return self._check(claim, signature, method, path, query, headers, payloads, {})

    def verify_query(
        self, method: str, target: str, query: Mapping[str, str], headers: Headers, now_s: int
    ) -> VerifiedSignature:
        """Verify a presigned request, whose decoded parameters are `query`. Raises S3Error.

        An Authorization header of another scheme is ignored, since clients keep it on a redirect.
        """
        if headers.get("authorization", "").startswith("AWS"):
            raise S3Error(
                "InvalidArgument",
                "Only one auth mechanism allowed; only the X-Amz-Algorithm query parameter or the"
                " Authorization header should be specified.",
            )
        claim = _claim_of_query(query, self.required_region, now_s, self.service)
        payload = query.get("X-Amz-Content-Sha256") or headers.get("x-amz-content-sha256")
        path, raw_query = split_target(target)
        canonical = canonical_query(raw_query, without="X-Amz-Signature")
        signature = query["X-Amz-Signature"].lower()
        payloads = (payload, UNSIGNED_PAYLOAD) if payload else (UNSIGNED_PAYLOAD,)
        verified = self._check(claim, signature, method, path, canonical, headers, payloads, query)
        return verified._replace(payload=payload) if payload else verified

    def _check(
        self,
        claim: _Claim,
        signature: str,
        method: str,
        raw_path: str,
        query: str,
        headers: Headers,
        payloads: Sequence[str],
        parameters: Mapping[str, str],
    ) -> VerifiedSignature:
        """Verify the signature. See `alternatives` for the last two arguments."""
        key_id, date, region, signed_headers, timestamp, scope = claim
        _check_all_signed(tuple(headers), signed_headers)
        key, secret = self.secret_of(key_id)
        signing_key = self.signing_keys.get(secret, date, region)
        if self.service != S3:
            raw_path = quote_from_bytes(raw_path.encode("utf-8", "surrogateescape"), safe="/-_.~")
        payload = payloads[0]
        parts = (method, canonical_path(raw_path), query, headers, signed_headers, payload)
        valid = _matches(signing_key, claim, canonical_request(*parts), signature)
        signer = require_key(key, key_id)
        if not valid:
            received = SignedParts(*parts)
            for other in alternatives(received, raw_path, payloads, parameters):
                if _matches(signing_key, claim, canonical_request(*other), signature):
                    payload = other.payload
                    break
            else:
                raise _mismatch(claim, received)
        payload = payload or UNSIGNED_PAYLOAD
        return VerifiedSignature(signer, payload, timestamp, scope, signing_key, signature)


def _matches(signing_key: SigningKey, claim: _Claim, canonical: str, signature: str) -> bool:
    expected = sign(signing_key, claim.timestamp, claim.scope, canonical)
    return signature.isascii() and hmac.compare_digest(expected, signature)


def _mismatch(claim: _Claim, received: SignedParts) -> S3Error:
    public = received._replace(
        query=public_query(received.query), headers=public_headers(received.headers)
    )
    return mismatch(
        claim.access_key_id,
        likely_cause(received.headers, received.signed_headers.lower().split(";")),
        (
            "StringToSign",
            _string_to_sign(claim.timestamp, claim.scope, canonical_request(*received)),
        ),
        ("CanonicalRequest", canonical_request(*public)),
    )


def require_key(key: AccessKey | None, access_key_id: str) -> AccessKey:
    """Return the key if it exists. Raises InvalidAccessKeyId."""
    if key is None:
        raise S3Error(
            "InvalidAccessKeyId",
            "The AWS Access Key Id you provided does not exist in our records.",
            ("AWSAccessKeyId", access_key_id),
        )
    return key


@lru_cache(maxsize=16)
def _usual_claim(start: str, date: str, region: str | None, expected_service: str) -> _Claim | None:
    """Parse the header up to its signature, or return None if its spelling is unusual.

    Cached, because a client's parameters stay the same within a second.
    """
    found = _AUTHORIZATION(start)
    if found is None:
        return None
    return _claim_of_header(found[1], found[2], date, region, expected_service)


def _claim_of_header(
    credential: str, signed_headers: str, date: str, region: str | None, expected_service: str
) -> _Claim:
    """Parse the header's parameters. `date` is the value of x-amz-date or Date."""
    timestamp = timestamp_of(date)
    fields = credential_fields(credential)
    if fields is None:
        raise S3Error(
            "AuthorizationHeaderMalformed",
            "The authorization header is malformed; the Credential is mal-formed; expecting"
            ' "<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request".',
        )
    problem = scope_problem(fields, region, timestamp, expected_service)
    if problem:
        raise S3Error(
            "AuthorizationHeaderMalformed",
            f"The authorization header is malformed; {problem}",
            *region_details(region),
        )
    return _claim(fields, signed_headers, timestamp)


def region_details(required_region: str | None) -> list[tuple[str, str]]:
    """Return the error detail from which clients learn the region that they must sign for."""
    return [] if required_region is None else [("Region", required_region)]


def _claim(fields: tuple[str, str, str, str], signed_headers: str, timestamp: str) -> _Claim:
    key_id, date, region, service = fields
    scope = f"{date}/{region}/{service}/aws4_request"
    return _Claim(key_id, date, region, signed_headers, timestamp, scope)


def _parse_authorization(text: str) -> tuple[str, str, str]:
    """Return the credential, signed headers and signature of a header in an unusual spelling."""
    rest = text.removeprefix(ALGORITHM).lstrip()
    fields: dict[str, str] = {}
    position = 0
    while (found := _AUTHORIZATION_FIELD.match(rest, position)) and found[1] not in fields:
        fields[found[1]], position = found[2], found.end()
    if (
        not text.startswith(ALGORITHM)
        or position < len(rest)
        or rest.endswith(",")  # there was a second, empty Authorization header
        or not fields.keys() >= {"Credential", "SignedHeaders"}
        or not _SIGNATURE(fields.get("Signature", ""))
    ):
        raise _unreadable_authorization(text)
    return fields["Credential"], fields["SignedHeaders"], fields["Signature"].lower()


def _unreadable_authorization(text: str) -> S3Error:
    if not text.strip():
        return S3Error("AccessDenied", "Access Denied.")
    if text.startswith("AWS4-ECDSA"):
        return S3Error("NotImplemented", "AWS Signature Version 4A is not implemented.")
    if not text.startswith(ALGORITHM):
        return S3Error("InvalidArgument", "Unsupported Authorization Type")
    return S3Error(
        "AuthorizationHeaderMalformed",
        "The authorization header is malformed; it needs Credential, SignedHeaders and Signature.",
    )


def credential_fields(credential: str) -> tuple[str, str, str, str] | None:
    """Split a credential into access key id, date, region and service, or return None if invalid.

    The access key id may contain slashes.
    """
    fields = credential.rsplit("/", 4)
    if len(fields) != 5 or fields[4] != "aws4_request" or not fields[0]:
        return None
    if len(fields[2]) > _REGION_CHARACTERS_MAX or not fields[2].isprintable():
        return None
    return fields[0], fields[1], fields[2], fields[3]


def scope_problem(
    fields: tuple[str, str, str, str],
    region: str | None,
    timestamp: str,
    expected_service: str = S3,
) -> str | None:
    """Return why the credential does not match this endpoint and the date of `timestamp`, or None.

    A `region` of None allows any. The date may be a day off, as with a client that uses local time.
    """
    _, date, credential_region, service = fields
    if region is not None and credential_region != region:
        return f"the region '{credential_region}' is wrong; expecting '{region}'"
    if service != expected_service:
        return f"incorrect service '{service}'. This endpoint belongs to '{expected_service}'."
    if (signed_at := seconds_of(timestamp)) is None or date == timestamp[:8]:
        return None
    same_time = seconds_of(date + timestamp[8:])
    if same_time is None or abs(same_time - signed_at) > _DAY_SECONDS:
        return (
            f"invalid credential date '{date}'."
            f" This date is not the same as X-Amz-Date: '{timestamp[:8]}'."
        )
    return None


@lru_cache(maxsize=16)
def timestamp_of(date: str) -> str:
    """Convert the value of x-amz-date or Date to a signature timestamp. Return it unchanged if it
    is invalid."""
    if _TIMESTAMP(whole_seconds := _FRACTION.sub("", date[:64])):
        return whole_seconds
    try:
        parsed = parsedate_to_datetime(date)
        # A date without a zone (`-0000`) is in UTC.
        moment = parsed.astimezone(UTC) if parsed.tzinfo else parsed
    except ValueError, OverflowError:
        return date
    return moment.strftime("%Y%m%dT%H%M%SZ")


def check_skew(timestamp: str, now_s: int) -> None:
    """Raise AccessDenied for an invalid timestamp, or RequestTimeTooSkewed."""
    signed_at = seconds_of(timestamp)
    if signed_at is None:
        raise S3Error(
            "AccessDenied", "AWS authentication requires a valid Date or x-amz-date header"
        )
    if abs(now_s - signed_at) > CLOCK_SKEW_SECONDS_MAX:
        raise S3Error(
            "RequestTimeTooSkewed",
            "The difference between the request time and the current time is too large.",
            ("RequestTime", timestamp),
            ("ServerTime", iso_time(now_s)),
            ("MaxAllowedSkewMilliseconds", str(CLOCK_SKEW_SECONDS_MAX * 1000)),
        )


def _claim_of_query(
    query: Mapping[str, str], region: str | None, now_s: int, expected_service: str
) -> _Claim:
    values = [query.get(name, "") for name in _PRESIGNED]
    if not all(values):
        raise _query_error(
            "Query-string authentication version 4 requires the X-Amz-Algorithm,"
            " X-Amz-Credential, X-Amz-Signature, X-Amz-Date, X-Amz-SignedHeaders, and"
            " X-Amz-Expires parameters."
        )
    algorithm, credential, timestamp, expires, signed_headers, _ = values
    if algorithm != ALGORITHM:
        raise _query_error(f'X-Amz-Algorithm only supports "{ALGORITHM}"')
    fields = credential_fields(credential)
    if fields is None:
        raise _query_error(
            "Error parsing the X-Amz-Credential parameter; the Credential is mal-formed; expecting"
            ' "<YOUR-AKID>/YYYYMMDD/REGION/SERVICE/aws4_request".'
        )
    problem = scope_problem(fields, region, timestamp, expected_service)
    if problem:
        raise S3Error(
            "AuthorizationQueryParametersError",
            f"Error parsing the X-Amz-Credential parameter; {problem}",
            *region_details(region),
        )
    _check_lifetime(timestamp, expires, now_s)
    return _claim(fields, signed_headers, timestamp)


def _query_error(message: str) -> S3Error:
    return S3Error("AuthorizationQueryParametersError", message)


def _check_lifetime(timestamp: str, expires: str, now_s: int) -> None:
    signed_at = seconds_of(timestamp)
    if signed_at is None:
        raise _query_error("X-Amz-Date must be in the ISO8601 form yyyyMMddTHHmmssZ")
    if not re.fullmatch(r"[+-]?[0-9]{1,18}", expires):
        raise _query_error("X-Amz-Expires should be a number")
    lifetime = int(expires)
    if not 0 <= lifetime <= PRESIGN_SECONDS_MAX:
        # The value is well-formed but can never be valid, so reject it like an expired URL.
        raise S3Error(
            "AccessDenied",
            "X-Amz-Expires must be non-negative and less than a week (in seconds); that is, at"
            f" most {PRESIGN_SECONDS_MAX}",
            ("X-Amz-Expires", expires),
        )
    if signed_at > now_s + CLOCK_SKEW_SECONDS_MAX:
        raise S3Error("AccessDenied", "Request is not valid yet", ("ServerTime", iso_time(now_s)))
    if now_s >= signed_at + lifetime:
        raise S3Error(
            "AccessDenied",
            "Request has expired",
            ("X-Amz-Expires", expires),
            ("Expires", iso_time(signed_at + lifetime)),
            ("ServerTime", iso_time(now_s)),
        )


@lru_cache(maxsize=16)
def _check_all_signed(headers: tuple[str, ...], signed_headers: str) -> None:
    """Check that Host and all x-amz-* headers that have an effect are signed."""
    signed = signed_headers.lower().split(";")
    missing = [] if "host" in signed else ["host"]
    missing += [
        name
        for name in headers
        if name[:6] == "x-amz-" and name not in signed and name not in _NEED_NO_SIGNATURE
    ]
    if missing:
        raise S3Error(
            "AccessDenied",
            "There were headers present in the request which were not signed",
            ("HeadersNotSigned", ", ".join(missing)),
        )
