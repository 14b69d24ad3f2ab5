"""Verification of a POST form's signature: Version 4, or Version 2 for older uploaders.

The access key and the signature are form fields. Only the policy is signed; post_policy.py checks
what it allows.
"""

from __future__ import annotations

import base64
import hmac
from collections.abc import Mapping
from typing import Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.limits import CLOCK_SKEW_SECONDS_MAX, PRESIGN_SECONDS_MAX
from garage_lite.web.s3.auth.sigv4 import (
    ALGORITHM,
    UNSIGNED_PAYLOAD,
    Verifier,
    credential_fields,
    require_signer,
    scope_problem,
    seconds_of,
)
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.signature import VerifiedSignature

_V2: Final = ("awsaccesskeyid", "signature")
_V4: Final = ("x-amz-algorithm", "x-amz-credential", "x-amz-date", "x-amz-signature")


def verify_form(
    verifier: Verifier, fields: Mapping[str, str], now_s: int
) -> VerifiedSignature | None:
    """Verify the signature of the form's policy. Return None if the form is unsigned.

    `fields` are keyed by lower-case name. Raises InvalidArgument if only some of the signature
    fields are present, and AccessDenied, InvalidAccessKeyId, SignatureDoesNotMatch or
    AuthorizationQueryParametersError.
    """
    names = _V4 if any(name in fields for name in _V4) else _V2
    if "policy" not in fields and not any(name in fields for name in names):
        return None
    for name in ("policy", *names):
        if name not in fields:
            raise missing_field(name)
    return (_verify_v4 if names is _V4 else _verify_v2)(verifier, fields, now_s)


def missing_field(name: str) -> S3Error:
    return S3Error(
        "InvalidArgument",
        f"Bucket POST must contain a field named '{name}'.  If it is specified, please check the"
        " order of the fields.",
        ("ArgumentName", name),
        ("ArgumentValue", ""),
    )


def _verify_v4(verifier: Verifier, fields: Mapping[str, str], now_s: int) -> VerifiedSignature:
    algorithm, credential, timestamp, signature = (fields[name] for name in _V4)
    if algorithm != ALGORITHM:
        raise S3Error(
            "InvalidArgument",
            f'X-Amz-Algorithm only supports "{ALGORITHM}"',
            ("ArgumentName", "x-amz-algorithm"),
            ("ArgumentValue", algorithm),
        )
    claimed = credential_fields(credential)
    problem = (
        "it is mal-formed"
        if claimed is None
        else scope_problem(claimed, verifier.region, timestamp)
    )
    if claimed is None or problem:
        raise S3Error(
            "AuthorizationQueryParametersError",
            f"Error parsing the X-Amz-Credential parameter; {problem}",
            ("Region", verifier.region),
        )
    signed_at = seconds_of(timestamp)
    if signed_at is None or not -CLOCK_SKEW_SECONDS_MAX <= now_s - signed_at <= PRESIGN_SECONDS_MAX:
        raise AccessDenied("Invalid according to Policy: x-amz-date is not of the last week.")
    key_id, date, region, _ = claimed
    key, secret = verifier.secret_of(key_id)
    signing_key = verifier.signing_keys.get(secret, date, region)
    expected = signing_key.sign(fields["policy"].encode())
    valid = hmac.compare_digest(expected.encode(), signature.encode())
    return VerifiedSignature(require_signer(valid, key, key_id), UNSIGNED_PAYLOAD)


def _verify_v2(verifier: Verifier, fields: Mapping[str, str], now_s: int) -> VerifiedSignature:
    key_id, signature = (fields[name] for name in _V2)
    key, secret = verifier.secret_of(key_id)
    digest = hmac.digest(secret.encode(), fields["policy"].encode(), "sha1")
    valid = hmac.compare_digest(base64.b64encode(digest), signature.encode())
    return VerifiedSignature(require_signer(valid, key, key_id), UNSIGNED_PAYLOAD)
