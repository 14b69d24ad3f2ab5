"""GetBucketEncryption, PutBucketEncryption and DeleteBucketEncryption.

The store applies the default (`core/store/objects/sse_s3.py`), so it covers every way to upload.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.store.objects.sse_s3 import ALGORITHM, DOCUMENT, default_document
from garage_lite.core.wire.features import Feature
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.config_xml import (
    check_children,
    read_document,
    text,
    texts,
    tree_xml,
)
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import KMS_ALGORITHMS, kms_not_implemented
from garage_lite.web.s3.protocol.request import S3Request
from garage_lite.web.s3.protocol.responses import malformed_xml, xml_response
from garage_lite.web.s3.protocol.xml import Element

_ROOT: Final = "ServerSideEncryptionConfiguration"
_DEFAULT: Final = "ApplyServerSideEncryptionByDefault"
_BYTES_MAX: Final = 16 * 1024


async def get_bucket_encryption(context: S3Context, request: S3Request) -> HttpResponse:
    stored = request.bucket.documents.get(DOCUMENT)
    if stored is None:
        raise S3Error(
            "ServerSideEncryptionConfigurationNotFoundError",
            "The server side encryption configuration was not found",
        )
    rule = {_DEFAULT: {"SSEAlgorithm": ALGORITHM}, "BucketKeyEnabled": stored["bucketKey"]}
    return xml_response(_ROOT, tree_xml({"Rule": rule}))


async def put_bucket_encryption(context: S3Context, request: S3Request) -> HttpResponse:
    document = parse_default(await read_document(request, _ROOT, _BYTES_MAX))
    context.require_feature(Feature.ENCRYPTION)
    await context.buckets.set_documents(request.bucket.id, {DOCUMENT: document})
    return HttpResponse()


async def delete_bucket_encryption(context: S3Context, request: S3Request) -> HttpResponse:
    await context.buckets.set_documents(request.bucket.id, {DOCUMENT: None})
    return HttpResponse(204)


def parse_default(root: Element) -> dict[str, Any]:
    """Return the document to store. Raises MalformedXML, InvalidArgument or NotImplemented."""
    check_children(root, ["Rule"])
    rule = root.child("Rule")
    default = None if rule is None else rule.child(_DEFAULT)
    if rule is None or default is None:
        raise malformed_xml()
    check_children(rule, [_DEFAULT, "BucketKeyEnabled", "BlockedEncryptionTypes"])
    check_children(default, ["SSEAlgorithm", "KMSMasterKeyID"])
    algorithm = text(default, "SSEAlgorithm")
    if algorithm in KMS_ALGORITHMS:
        raise kms_not_implemented()
    bucket_key = (text(rule, "BucketKeyEnabled") or "false").lower()
    if (algorithm or "").upper() != ALGORITHM or bucket_key not in ("true", "false"):
        raise malformed_xml()
    if text(default, "KMSMasterKeyID"):
        raise S3Error("InvalidArgument", "A KMSMasterKeyID is not applicable to AES256.")
    blocked = rule.child("BlockedEncryptionTypes")
    if blocked is not None:
        check_children(blocked, ["EncryptionType"], ["EncryptionType"])
        if set(texts(blocked, "EncryptionType")) - {"NONE"}:
            raise S3Error("NotImplemented", "Blocking an encryption type is not implemented.")
    return default_document(bucket_key=bucket_key == "true")
