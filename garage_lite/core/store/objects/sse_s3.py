"""SSE-S3: encryption of a version's content with a key that the cluster keeps.

Each version or multipart upload gets a random object key. The keyring wraps it with the cluster
key, and the result is stored in the version's `Encryption`. The content is encrypted as described
in `sse_c.py`. As in AWS, the ETag stays the MD5 of the plaintext.

A bucket's default encryption is the entry `DOCUMENT` of `Bucket.documents`:

    {"algorithm": "AES256", "bucketKey": bool}

`bucketKey` is S3's BucketKeyEnabled. It concerns only SSE-KMS and is merely returned to clients.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final

from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import Encryption
from garage_lite.core.store.objects.sse_c import (
    KEY_BYTES,
    SALT_BYTES,
    ContentKey,
    CustomerKey,
    ObjectKey,
    check_key,
    new_encryption,
)
from garage_lite.core.store.objects.writer import Storage

ALGORITHM: Final = "AES256"
"""The name of SSE-S3 in the S3 protocol."""
DOCUMENT: Final = "encryption"
NEW_BUCKETS_SETTING: Final = "encrypt-new-buckets"
"""The shared setting that gives every new bucket default encryption. It is True or not set."""


def default_document(*, bucket_key: bool = False) -> dict[str, Any]:
    """Return the document that turns a bucket's default encryption on."""
    return {"algorithm": ALGORITHM, "bucketKey": bucket_key}


def encrypts_by_default(bucket: Bucket) -> bool:
    return bucket.documents.get(DOCUMENT) is not None


def new_bucket_documents(setting: Callable[[str], Any]) -> dict[str, Any]:
    """Return the documents that a new bucket starts with."""
    return {DOCUMENT: default_document()} if setting(NEW_BUCKETS_SETTING) else {}


def is_encrypted_write(bucket: Bucket, customer_key: CustomerKey | None, sse_s3: bool) -> bool:
    """Return whether a new version is encrypted, at the client's request or by default."""
    return sse_s3 or customer_key is not None or encrypts_by_default(bucket)


async def begin_encryption(
    storage: Storage, customer_key: CustomerKey | None
) -> tuple[Encryption, ContentKey]:
    """Return the parameters and the key of a new encrypted version or upload.

    It uses SSE-C if a customer key is given, and otherwise SSE-S3. Raises the errors of
    `Keyring.wrap`.
    """
    if customer_key is not None:
        return new_encryption(customer_key, storage.entropy), customer_key
    key = ObjectKey(storage.entropy.token(KEY_BYTES))
    wrapped = await storage.keyring.wrap(key.key)
    return Encryption(storage.entropy.token(SALT_BYTES), wrapped, ""), key


async def content_key(
    storage: Storage, encryption: Encryption | None, customer_key: CustomerKey | None
) -> ContentKey | None:
    """Return the key of a version or upload, or None if it is not encrypted.

    Raises the errors of `check_key` and `Keyring.unwrap`.
    """
    check_key(encryption, customer_key)
    if encryption is None or encryption.wrapped_key is None:
        return customer_key
    return ObjectKey(await storage.keyring.unwrap(encryption.wrapped_key))
