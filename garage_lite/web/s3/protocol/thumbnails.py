"""The response with a thumbnail, for the console and for links."""

from __future__ import annotations

from typing import Final

from garage_lite.core.ids import VersionId
from garage_lite.core.model.objects import ObjectVersion, VersionKind
from garage_lite.core.model.thumbnail_images import image_type
from garage_lite.core.store.objects.commit import placeholder_timestamp
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.delivery import delivery_of
from garage_lite.web.s3.protocol.headers import Header

_HEADERS: Final = (
    ("Cache-Control", "private, max-age=31536000, immutable"),  # An id is never used again.
    ("Content-Security-Policy", "default-src 'none'; sandbox"),
    ("X-Content-Type-Options", "nosniff"),
)


def thumbnail_response(header: Header, id_: str, image: bytes) -> HttpResponse:
    """Return the whole response for a thumbnail. `id_` names it in hex. Raises S3Error (412)."""
    name = VersionId(bytes.fromhex(id_))
    version = ObjectVersion(placeholder_timestamp(name), VersionKind.INLINE, 0, len(image), name)
    delivery = delivery_of(header, version, with_range=False)
    reply = delivery.response(
        [("Content-Type", image_type(image)), ("ETag", f'"{id_}"'), *_HEADERS]
    )
    reply.body = image[delivery.start : delivery.end]
    return reply
