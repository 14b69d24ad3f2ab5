"""Request bodies and headers for the tests of permissions."""

from __future__ import annotations

CONTENT = b"content"
ETAG = '"9a0364b9e99bb480dd25e1f0284c8555"'
TAGGED = {"x-amz-tagging": "use=open"}


def copy_of(source):
    return {"x-amz-copy-source": source}


PARTS = (
    f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{ETAG}</ETag></Part>"
    "</CompleteMultipartUpload>"
).encode()
