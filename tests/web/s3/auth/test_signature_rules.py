"""Tests at a fixed time which signatures are accepted. The texts to sign follow AWS's reference."""

import base64
import hashlib
import hmac
import time
from urllib.parse import urlencode

import pytest

from garage_lite.web.http.repair import REPEATED_PREFIX
from garage_lite.web.s3.auth.alternatives import SignedParts, alternatives
from garage_lite.web.s3.auth.mismatch import public_headers
from garage_lite.web.s3.auth.post_signature import verify_form
from garage_lite.web.s3.auth.sigv4 import (
    Verifier,
    canonical_query,
    canonical_request,
    credential_fields,
    scope_problem,
    timestamp_of,
)
from garage_lite.web.s3.dispatch import verify_signature
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.signature import VerifiedSignature
from tests.web.s3.auth.records import KEY_ID, NOW_S, PLAIN_KEY, cases, outcome

KEY = PLAIN_KEY.key
MOMENT = "20300101T000000Z"
DATE = "Tue, 01 Jan 2030 00:00:00 GMT"
WEEK_S = 604_800
ALGORITHM = "AWS4-HMAC-SHA256"
SCOPE = "20300101/home/s3/aws4_request"
UNSIGNED = "UNSIGNED-PAYLOAD"
HASH = "a" * 64
ACCEPTED = "accepted"
MISMATCH = "SignatureDoesNotMatch"
MALFORMED = "AuthorizationHeaderMalformed"
NEEDS_V4 = "InvalidRequest"


def verifier(region="home", **options):
    return Verifier(region, {KEY_ID: KEY}.get, **options)


def verdict(result):
    return ACCEPTED if isinstance(result, VerifiedSignature) else result


def received(line, headers=None):
    return S3Request(*line.split(), {"host": "box", **(headers or {})}, ".box")


def verify(sent, after_s=0, **options):
    """Return ACCEPTED, the code of the refusal, or None if the request counts as unsigned."""
    return verdict(outcome(verify_signature, verifier(**options), sent, NOW_S + after_s))


# --- Version 4


def sign_v4(text, scope=SCOPE):
    key = f"AWS4{KEY.secret}".encode()
    for part in (*scope.split("/"), text):
        key = hmac.digest(key, part.encode(), "sha256")
    return key.hex()


def signature_v4(line, payload=UNSIGNED, scope=SCOPE):
    method, target = line.split()
    path, _, query = target.partition("?")
    canonical = f"{method}\n{path}\n{query}\nhost:box\n\nhost\n{payload}"
    digest = hashlib.sha256(canonical.encode()).hexdigest()
    return sign_v4(f"{ALGORITHM}\n{MOMENT}\n{scope}\n{digest}", scope)


def headers_v4(line, payload=UNSIGNED, scope=SCOPE):
    signature = signature_v4(line, payload, scope)
    fields = f"Credential={KEY_ID}/{scope},SignedHeaders=host,Signature={signature}"
    return {"x-amz-date": MOMENT, "authorization": f"{ALGORITHM} {fields}"}


def presigned_v4(method="GET", payload=UNSIGNED, expires=60, **more):
    parameters = {
        "X-Amz-Algorithm": ALGORITHM,
        "X-Amz-Credential": f"{KEY_ID}/{SCOPE}",
        "X-Amz-Date": MOMENT,
        "X-Amz-Expires": expires,
        "X-Amz-SignedHeaders": "host",
        **more,
    }
    line = f"{method} /b/a?{urlencode(sorted(parameters.items()))}"
    return f"{line}&X-Amz-Signature={signature_v4(line, payload)}"


SPELLINGS = {
    "a repeated field": ("SignedHeaders=", "SignedHeaders=range,SignedHeaders=", MALFORMED),
    "a missing field": ("SignedHeaders=host,", "", MALFORMED),
    "a long signature": ("Signature=", "Signature=0", MALFORMED),
    "no algorithm": (f"{ALGORITHM} ", "", "InvalidArgument"),
    "capital digits": (signature_v4("GET /b"), signature_v4("GET /b").upper(), ACCEPTED),
}


@cases(("old", "new", "expected"), SPELLINGS)
def test_the_spelling_of_the_header(old, new, expected):
    headers = headers_v4("GET /b")
    headers["authorization"] = headers["authorization"].replace(old, new)
    assert verify(received("GET /b", headers)) == expected


@pytest.mark.parametrize(
    ("line", "if_strict"),
    [("GET /b?location=", ACCEPTED), ("PUT /b?location=", MALFORMED), ("GET /b", MALFORMED)],
)
def test_a_strict_endpoint_tells_another_region_only_its_location(line, if_strict):
    sent = received(line, headers_v4(line))
    assert verify(sent, region="other") == ACCEPTED
    assert verify(sent, region="other", strict_region=True) == if_strict


def test_k2v_encodes_the_path_twice_and_has_no_version_2():
    headers = headers_v4("GET /b/%2520", scope=SCOPE.replace("s3", "k2v"))
    assert verify(received("GET /b/%20", headers), service="k2v") == ACCEPTED
    assert verify(received("GET /b/%2520", headers), service="k2v") == MISMATCH
    assert verify(received(presigned_v2("GET /b/a")), service="k2v") == NEEDS_V4


@pytest.mark.parametrize("signed", [HASH, UNSIGNED])
def test_the_body_of_a_presigned_request_is_held_to_its_stated_hash(signed):
    in_url = received(presigned_v4("PUT", signed, **{"X-Amz-Content-Sha256": HASH}))
    in_header = received(presigned_v4("PUT", signed), {"x-amz-content-sha256": HASH})
    for sent in (in_url, in_header):
        assert verify_signature(verifier(), sent, NOW_S).payload == HASH


def test_an_empty_hash_means_an_unsigned_body():
    headers = headers_v4("PUT /b/a", payload="") | {"x-amz-content-sha256": ""}
    assert verify_signature(verifier(), received("PUT /b/a", headers), NOW_S).payload == UNSIGNED
    assert verify(received(presigned_v4(payload=""), {"x-amz-content-sha256": ""})) == MISMATCH


@pytest.mark.parametrize(("method", "expected"), [("PUT", "text/plain"), ("GET", None)])
def test_only_an_upload_takes_its_media_type_from_the_url(method, expected):
    sent = received(presigned_v4(method, **{"Content-Type": "text/plain"}))
    assert verify(sent) == ACCEPTED
    assert sent.header("content-type") == expected


def test_a_url_needs_a_readable_signature():
    unsigned, _, _ = presigned_v4().partition("&X-Amz-Signature")
    assert verify(received(unsigned)) == "AuthorizationQueryParametersError"
    assert verify(received(f"{unsigned}&X-Amz-Signature=%C3%A9")) == MISMATCH


@pytest.mark.parametrize(
    ("expires", "after_s", "expected"),
    [
        (60, -901, "AccessDenied"),
        (60, -900, ACCEPTED),
        (0, -1, ACCEPTED),
        (-1, -2, "AccessDenied"),
        (WEEK_S, WEEK_S - 1, ACCEPTED),
        (WEEK_S, WEEK_S, "AccessDenied"),
        (WEEK_S + 1, 0, "AccessDenied"),
    ],
)
def test_a_url_lasts_at_most_a_week_and_allows_for_a_fast_clock(expires, after_s, expected):
    assert verify(received(presigned_v4(expires=expires)), after_s) == expected


@pytest.mark.parametrize(
    "credential", [f"/{SCOPE}", f"key/{SCOPE}s", "key/20300101/\0/s3/aws4_request"]
)
def test_an_invalid_credential(credential):
    assert credential_fields(credential) is None


@pytest.mark.parametrize(
    ("day", "is_valid"),
    [("20291230", False), ("20291231", True), ("20300102", True), ("20300101T", False)],
)
def test_a_signing_key_may_be_one_day_off(day, is_valid):
    assert (scope_problem((KEY_ID, day, "home", "s3"), None, MOMENT) is None) is is_valid


@pytest.mark.parametrize(
    "date", ["20300101T000000.5Z", "1 Jan 2030 02:00:00 +0200", "1 Jan 2030 00:00:00 -0000"]
)
def test_a_date_does_not_depend_on_the_nodes_time_zone(date, monkeypatch):
    try:
        with monkeypatch.context() as patch:
            patch.setenv("TZ", "EST5")
            time.tzset()
            assert timestamp_of(date) == MOMENT
    finally:
        time.tzset()


def test_a_credential_may_have_slashes_in_its_key_and_a_long_region():
    region = "r" * 255
    fields = credential_fields(f"a/b/20300101/{region}/s3/aws4_request")
    assert fields == ("a/b", "20300101", region, "s3")


def test_a_date_that_does_not_exist_is_refused():
    headers = headers_v4("GET /b") | {"x-amz-date": "20301301T000000Z"}
    assert verify(received("GET /b", headers)) == "AccessDenied"


def test_a_path_may_be_signed_in_raw_utf8():
    assert verify(received("GET /b/%C3%A9", headers_v4("GET /b/é"))) == ACCEPTED


def test_a_late_request_is_told_its_limit():
    with pytest.raises(S3Error) as expired:
        verify_signature(verifier(), received(presigned_v4(expires=60)), NOW_S + 901)
    assert ("Expires", "2030-01-01T00:01:00Z") in expired.value.details
    with pytest.raises(S3Error) as skewed:
        verify_signature(verifier(), received("GET /b", headers_v4("GET /b")), NOW_S + 901)
    assert ("MaxAllowedSkewMilliseconds", "900000") in skewed.value.details


def test_empty_parameters_and_tabs_are_not_signed():
    assert canonical_query("b=1&&a&", without="X-Amz-Signature") == "a=&b=1"
    assert "\nx:a b\n" in canonical_request("GET", "/", "", {"x": "a\tb"}, "x", UNSIGNED)


EQUIVALENT_VALUES = {
    "no port": ("host", {"host": "box"}, {"box", "box:80", "box:443"}),
    "a default port": ("host", {"host": "[::1]:443"}, {"[::1]", "[::1]:443"}),
    "another port": ("host", {"host": "box:3900"}, {"box:3900"}),
    "no body": ("content-length", {}, {"", "0"}),
    "a chunked body": ("content-length", {"transfer-encoding": "chunked"}, {""}),
    "a parameter that takes effect": ("x-amz-acl", {}, {"", "in URL"}),
    "a header overrides a parameter": ("x-amz-acl", {"x-amz-acl": "a"}, {"a"}),
    "an ignored checksum": ("x-amz-checksum-sha256", {}, {""}),
    "an ignored condition": ("if-match", {}, {""}),
    "one media type": ("content-type", {"content-type": "a"}, {"a"}),
    "two media types": (
        "content-type",
        {"content-type": "a", f"{REPEATED_PREFIX}content-type": "b"},
        {"a", "a,b"},
    ),
    "half of a list": (
        "if-none-match",
        {"if-none-match": "a", f"{REPEATED_PREFIX}if-none-match": "b"},
        {"a"},
    ),
}


@cases(("name", "headers", "expected"), EQUIVALENT_VALUES)
def test_a_client_may_have_signed_only_a_value_with_the_same_effect(name, headers, expected):
    parts = SignedParts("PUT", "/b/a", "", headers, name, UNSIGNED)
    tried = alternatives(parts, "/b/a", [UNSIGNED], {name: "in URL"})
    assert {each.headers[name] for each in tried} == expected


def test_an_error_shows_no_header_that_may_be_secret():
    shown = public_headers({"host": "box", "cookie": "a", "x-amz-security-token": "b"})
    assert shown == {"host": "box", "cookie": "(hidden)", "x-amz-security-token": "(hidden)"}


# --- Version 2


def signature_v2(line, date, headers):
    method, resource = line.split()
    lines = [method, headers.get("content-md5", ""), "", date]
    lines += [f"{name}:{headers[name]}" for name in sorted(headers) if name.startswith("x-amz-")]
    return sign_v2("\n".join([*lines, resource]))


def sign_v2(text):
    return base64.b64encode(hmac.digest(KEY.secret.encode(), text.encode(), "sha1")).decode()


def headers_v2(line, signed_date=DATE, **headers):
    signature = signature_v2(line, signed_date, headers)
    return {"date": DATE, **headers, "authorization": f"AWS {KEY_ID}:{signature}"}


def presigned_v2(line, expires=NOW_S + 60, **headers):
    signature = signature_v2(line, str(expires), headers)
    query = urlencode({"AWSAccessKeyId": KEY_ID, "Expires": expires, "Signature": signature})
    return f"{line}&{query}" if "?" in line else f"{line}?{query}"


OLD_DATE = "Mon, 01 Jan 2029 00:00:00 GMT"
DATES = {
    "as in AWS": ("", {"x-amz-date": DATE, "date": OLD_DATE}, ACCEPTED),
    "as in MinIO": (DATE, {"x-amz-date": DATE}, ACCEPTED),
    "an old request with a new Date": ("", {"x-amz-date": OLD_DATE}, "RequestTimeTooSkewed"),
    "no signed date": ("", {}, MISMATCH),
    "the signature of an expired URL": ("1", {"x-amz-date": DATE, "date": "1"}, MISMATCH),
}


@cases(("signed_date", "headers", "expected"), DATES)
def test_the_date_that_counts_is_signed(signed_date, headers, expected):
    assert verify(received("GET /b/a", headers_v2("GET /b/a", signed_date, **headers))) == expected


DIGESTS = {
    "no digest": ("PUT /b/a?retention", {}, NEEDS_V4),
    "an empty digest": ("PUT /b/a?retention", {"content-md5": ""}, NEEDS_V4),
    "MD5": ("PUT /b/a?retention", {"content-md5": "digest"}, ACCEPTED),
    "SHA-256": ("PUT /b/a?retention", {"x-amz-content-sha256": HASH}, ACCEPTED),
    "a read": ("GET /b/?object-lock", {}, ACCEPTED),
    "an upload": ("PUT /b/a", {}, ACCEPTED),
}


@cases(("line", "headers", "expected"), DIGESTS)
def test_the_body_that_sets_a_lock_is_signed(line, headers, expected):
    assert verify(received(line, headers_v2(line, **headers))) == expected
    assert verify(received(presigned_v2(line, **headers), headers)) == expected


RESOURCES = {
    "an empty value": ("GET /b/a?acl&versionId=1", "GET /b/a?acl=&versionId=1", ACCEPTED),
    "an added subresource": ("GET /b/a", "GET /b/a?acl", MISMATCH),
    "an added value": ("GET /b/a?versionId", "GET /b/a?versionId=1", MISMATCH),
    "a harmless ampersand": ("GET /b/a?versionId=1&2", "GET /b/a?versionId=1%262", ACCEPTED),
    "a hidden parameter": ("GET /b/a?acl=&versionId=1=", "GET /b/a?acl=%26versionId=1=", NEEDS_V4),
    "the bucket without its slash": ("GET /b/", "GET /b", ACCEPTED),
    "the bucket for the object /": ("DELETE /b//", "DELETE /b/", MISMATCH),
}


@cases(("signed", "sent", "expected"), RESOURCES)
def test_a_signature_holds_for_one_resource(signed, sent, expected):
    assert verify(received(sent, headers_v2(signed))) == expected


@pytest.mark.parametrize(("host", "expected"), [("b.box", ACCEPTED), ("other.box", MISMATCH)])
def test_the_bucket_in_the_host_name_is_signed(host, expected):
    assert verify(received("GET /a", headers_v2("GET /b/a", host=host))) == expected


def test_the_key_ends_at_the_last_colon():
    headers = {"date": DATE, "authorization": f"AWS {KEY_ID}:more:signature"}
    assert verify(received("GET /b/a", headers)) == "InvalidAccessKeyId"


URLS = {
    "its last second": (presigned_v2("GET /b/a", NOW_S + 1), ACCEPTED),
    "its expiry": (presigned_v2("GET /b/a", NOW_S), "AccessDenied"),
    "the largest 64-bit time": (presigned_v2("GET /b/a", 2**63 - 1), ACCEPTED),
    "a longer time": (presigned_v2("GET /b/a", 10**19), "AccessDenied"),
    "a digit that is not ASCII": (presigned_v2("GET /b/a", "²"), "AccessDenied"),
    "any policy": (presigned_v2("PUT /b/?policy"), ACCEPTED),
    "a listing's format": (presigned_v2("GET /b/") + "&list-type=2", ACCEPTED),
    "a listing's prefix": (presigned_v2("GET /b/") + "&prefix=a", NEEDS_V4),
    "a header": (presigned_v2("PUT /b/a", **{"x-amz-a": "b:c"}) + "&x-amz-a=b:c", ACCEPTED),
    "a renamed header": (presigned_v2("PUT /b/a", **{"x-amz-a": "b:c"}) + "&x-amz-a:b=c", NEEDS_V4),
    "only a key": (f"GET /b/a?AWSAccessKeyId={KEY_ID}", None),
    "only a signature": ("GET /b/a?Signature=a", None),
}


@cases(("line", "expected"), URLS)
def test_a_url_of_version_2(line, expected):
    assert verify(received(line)) == expected


def test_a_url_does_not_excuse_an_invalid_header():
    """A policy's conditions would take such a request for one that is signed in its header."""
    sent = received(presigned_v2("GET /b/a"), {"authorization": f"AWS {KEY_ID}:"})
    assert verify(sent) == "InvalidArgument"


# --- forms

FORM = {
    "policy": "text",
    "x-amz-credential": f"{KEY_ID}/{SCOPE}",
    "x-amz-signature": sign_v4("text"),
}


@pytest.mark.parametrize(
    ("age_s", "expected"),
    [(-901, "AccessDenied"), (-900, ACCEPTED), (WEEK_S, ACCEPTED), (WEEK_S + 1, "AccessDenied")],
)
def test_a_form_without_a_date_lasts_a_week_from_the_day_of_its_credential(age_s, expected):
    assert verdict(outcome(verify_form, verifier(), FORM, NOW_S + age_s)) == expected


@pytest.mark.parametrize("missing", FORM)
def test_a_partly_signed_form_is_not_taken_for_an_unsigned_one(missing):
    fields = {name: value for name, value in FORM.items() if name != missing}
    assert outcome(verify_form, verifier(), fields, NOW_S) == "InvalidArgument"


BAD_CREDENTIAL = "AuthorizationQueryParametersError"
FOR_K2V = FORM["x-amz-credential"].replace("s3", "k2v")
FORM_V2 = {"policy": "text", "awsaccesskeyid": KEY_ID, "signature": sign_v2("text")}
FORMS = {
    "unsigned": ({"key": "a"}, None),
    "another policy": (FORM | {"policy": "other"}, MISMATCH),
    "another service": (FORM | {"x-amz-credential": FOR_K2V}, BAD_CREDENTIAL),
    "no scope": (FORM | {"x-amz-credential": KEY_ID}, BAD_CREDENTIAL),
    "Version 2": (FORM_V2, ACCEPTED),
    "Version 2 with another policy": (FORM_V2 | {"policy": "other"}, MISMATCH),
}


@cases(("fields", "expected"), FORMS)
def test_the_signature_of_a_form(fields, expected):
    assert verdict(outcome(verify_form, verifier(), fields, NOW_S)) == expected
