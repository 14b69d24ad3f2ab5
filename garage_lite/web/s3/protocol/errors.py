"""S3 error responses: codes, HTTP statuses and XML bodies.

One table maps the core's exceptions to S3 error codes, and another maps codes to statuses. Codes
and messages are those of AWS where it has them ("Error responses", Amazon S3 API Reference). This
module converts an exception to a status and bytes, and must not know HTTP libraries or the store.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core import errors as core
from garage_lite.core.limits import HEADER_BYTES_MAX
from garage_lite.web.s3.protocol.xml import DECLARATION, escape

STATUS: Final[dict[str, int]] = {
    "AccessControlListNotSupported": 400,
    "AccessDenied": 403,
    "AccessForbidden": 403,
    "AuthorizationHeaderMalformed": 400,
    "AuthorizationQueryParametersError": 400,
    "BadDigest": 400,
    "BadRequest": 400,
    "BucketAlreadyExists": 409,
    "BucketAlreadyOwnedByYou": 409,
    "BucketNotEmpty": 409,
    "EntityTooLarge": 400,
    "EntityTooSmall": 400,
    "IllegalLocationConstraintException": 400,
    "IncompleteBody": 400,
    "IncorrectNumberOfFilesInPostRequest": 400,
    "InternalError": 500,
    "InvalidAccessKeyId": 403,
    "InvalidArgument": 400,
    "InvalidBucketAclWithObjectOwnership": 400,
    "InvalidBucketName": 400,
    "InvalidBucketState": 409,
    "InvalidChunkSizeError": 403,
    "InvalidDigest": 400,
    "InvalidEncryptionAlgorithmError": 400,
    "InvalidLocationConstraint": 400,
    "InvalidPart": 400,
    "InvalidPartNumber": 416,
    "InvalidPartOrder": 400,
    "InvalidPolicyDocument": 400,
    "InvalidRange": 416,
    "InvalidRequest": 400,
    "InvalidRetentionPeriod": 400,
    "InvalidStorageClass": 400,
    "InvalidTag": 400,
    "InvalidURI": 400,
    "KeyTooLongError": 400,
    "MalformedPOSTRequest": 400,
    "MalformedPolicy": 400,
    "MalformedTrailerError": 400,
    "MalformedXML": 400,
    "MaxPostPreDataLengthExceeded": 400,
    "MetadataTooLarge": 400,
    "MethodNotAllowed": 405,
    "MissingContentLength": 411,
    "NoSuchBucket": 404,
    "NoSuchBucketPolicy": 404,
    "NoSuchCORSConfiguration": 404,
    "NoSuchConfiguration": 404,
    "NoSuchKey": 404,
    "NoSuchLifecycleConfiguration": 404,
    "NoSuchObjectLockConfiguration": 404,
    "NoSuchPublicAccessBlockConfiguration": 404,
    "NoSuchTagSet": 404,
    "NoSuchUpload": 404,
    "NoSuchVersion": 404,
    "NoSuchWebsiteConfiguration": 404,
    "NotFound": 404,
    "NotImplemented": 501,
    "NotModified": 304,
    "ObjectLockConfigurationNotFoundError": 404,
    "OperationAborted": 409,
    "OwnershipControlsNotFoundError": 404,
    "PreconditionFailed": 412,
    "QuotaExceeded": 403,
    "ReplicationConfigurationNotFoundError": 404,
    "RequestHeaderSectionTooLarge": 400,
    "RequestTimeout": 400,
    "RequestTimeTooSkewed": 403,
    "ServerSideEncryptionConfigurationNotFoundError": 404,
    "ServiceUnavailable": 503,
    "SignatureDoesNotMatch": 403,
    "XAmzContentSHA256Mismatch": 400,
}

CODES: Final[dict[type[core.GarageLiteError], str]] = {
    core.NoSuchBucket: "NoSuchBucket",
    core.NoSuchKey: "NoSuchKey",
    core.NoSuchVersion: "NoSuchVersion",
    core.NoSuchUpload: "NoSuchUpload",
    core.NoSuchAccessKey: "InvalidAccessKeyId",
    core.NotFound: "NotFound",
    core.QuotaExceeded: "QuotaExceeded",
    core.Forbidden: "AccessDenied",
    core.BucketAlreadyExists: "BucketAlreadyExists",
    core.BucketAlreadyOwned: "BucketAlreadyOwnedByYou",
    core.BucketNotEmpty: "BucketNotEmpty",
    core.InvalidBucketState: "InvalidBucketState",
    core.InvalidRetentionPeriod: "InvalidRetentionPeriod",
    core.Conflict: "OperationAborted",
    core.PreconditionFailed: "PreconditionFailed",
    core.InvalidName: "InvalidBucketName",
    core.InvalidPart: "InvalidPart",
    core.InvalidPartOrder: "InvalidPartOrder",
    core.EntityTooSmall: "EntityTooSmall",
    core.EntityTooLarge: "EntityTooLarge",
    core.InvalidRange: "InvalidRange",
    core.KeyTooLong: "KeyTooLongError",
    core.HeadersTooLarge: "RequestHeaderSectionTooLarge",
    core.MalformedPolicy: "MalformedPolicy",
    core.AclConflict: "InvalidBucketAclWithObjectOwnership",
    core.InvalidTag: "InvalidTag",
    core.NotAllowedHere: "InvalidRequest",
    core.InvalidSetting: "InvalidRequest",
    core.NotImplementedHere: "NotImplemented",
    core.BadRequest: "InvalidArgument",
    core.BadDigest: "BadDigest",
    core.IncompleteBody: "IncompleteBody",
    core.BodyTooLarge: "EntityTooLarge",
    core.BadContent: "BadRequest",
    core.CallerError: "InvalidRequest",
    core.Unavailable: "ServiceUnavailable",
    core.NodeError: "InternalError",
}
"""A class that is not listed gets the code of its nearest listed ancestor."""

INTERNAL_MESSAGE: Final = "We encountered an internal error. Please try again."
DISK_ERROR_MESSAGE: Final = (
    "A disk has reported an error. Please try again."
    " The administrator can run `garage-lite troubles` for details."
)
DATA_LOST_MESSAGE: Final = (
    "Part of this object's data is missing or damaged, and no other copy was found."
    " The administrator can run `garage-lite troubles` for details."
)


class S3Error(Exception):
    """An error specific to the S3 protocol. `details` become XML elements, in order."""

    def __init__(self, code: str, message: str, *details: tuple[str, str]) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.details: Sequence[tuple[str, str]] = details
        self.headers: Sequence[tuple[str, str]] = ()
        """Response headers in addition to those of every error."""

    @property
    def status(self) -> int:
        return STATUS[self.code]


def as_s3_error(error: BaseException) -> S3Error:
    """Convert any exception to an S3 error. Errors that must not be disclosed become
    InternalError."""
    if isinstance(error, S3Error):
        return error
    if isinstance(error, core.BlockMissing | core.BlockCorrupt):
        return S3Error("InternalError", DATA_LOST_MESSAGE)
    if isinstance(error, core.DiskIoFailed):
        return S3Error("ServiceUnavailable", DISK_ERROR_MESSAGE)
    if isinstance(error, core.GarageLiteError):
        for kind in type(error).__mro__:
            code = CODES.get(kind)
            if code == "InternalError":
                break
            if code is not None:
                return S3Error(code, error.message, *_details(error))
    return S3Error("InternalError", INTERNAL_MESSAGE)


def _details(error: core.GarageLiteError) -> tuple[tuple[str, str], ...]:
    if isinstance(error, core.PreconditionFailed) and error.condition:
        return (("Condition", error.condition),)
    if isinstance(error, core.InvalidRange):
        return (("ActualObjectSize", str(error.size)),)
    if isinstance(error, core.HeadersTooLarge):
        return (("MaxSizeAllowed", str(HEADER_BYTES_MAX)),)
    return ()


def error_xml(error: S3Error, resource: str, request_id: str, host_id: str) -> bytes:
    """Return the XML body of an error response."""
    message = escape(error.message).replace("&quot;", '"')  # AWS leaves quotes unescaped here
    details = "".join(f"<{name}>{escape(value)}</{name}>" for name, value in error.details)
    text = (
        f"{DECLARATION}<Error><Code>{error.code}</Code><Message>{message}</Message>"
        f"{details}<Resource>{escape(resource)}</Resource><RequestId>{request_id}</RequestId>"
        f"<HostId>{host_id}</HostId></Error>"
    )
    return text.encode("utf-8", "replace")


def error_headers(error: S3Error) -> list[tuple[str, str]]:
    """Return the additional response headers for an error."""
    headers = list(error.headers)
    if error.status == 416:
        size = dict(error.details).get("ActualObjectSize", "*")
        headers.append(("Content-Range", f"bytes */{size}"))
    return headers
