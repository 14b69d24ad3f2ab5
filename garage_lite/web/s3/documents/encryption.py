"""A bucket's default encryption in S3's XML.

The store applies the default (`core/store/objects/sse_s3.py`), so it covers every way to upload.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.core.store.objects.sse_s3 import ALGORITHM, default_document
from garage_lite.web.s3.protocol.config_xml import (
    Tree,
    check_children,
    text,
    texts,
)
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.headers import KMS_ALGORITHMS, kms_not_implemented
from garage_lite.web.s3.protocol.responses import malformed_xml
from garage_lite.web.s3.protocol.xml import Element

MISSING: Final = (
    "ServerSideEncryptionConfigurationNotFoundError",
    "The server side encryption configuration was not found",
)
_DEFAULT: Final = "ApplyServerSideEncryptionByDefault"


def write(stored: dict[str, Any]) -> Tree:
    rule = {_DEFAULT: {"SSEAlgorithm": ALGORITHM}, "BucketKeyEnabled": stored["bucketKey"]}
    return {"Rule": rule}


def read(root: Element) -> dict[str, Any]:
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
