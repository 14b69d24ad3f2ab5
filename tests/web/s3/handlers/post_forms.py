"""Sends a browser's upload form."""

from __future__ import annotations

from typing import Any

from garage_lite.core.model.access_keys import AccessKey
from tests.web.forms import post, signed_fields
from tests.web.world import Answer, S3World

ALLOWED = [{"bucket": "bucket"}, ["starts-with", "$key", "user/"]]
KEY = {"key": "user/a"}


async def send(
    w: S3World,
    fields: dict[str, str] | None = None,
    conditions: list[Any] | None = None,
    content: bytes | None = b"content",
    key: AccessKey | None = None,
    **more: Any,
) -> Answer:
    """Post a form whose policy allows `user/*` and has the additional `conditions`."""
    fields = KEY | (fields or {})
    signed = signed_fields(key or w.key, [*ALLOWED, *(conditions or [])])
    return await post(w, fields | signed, content, **more)
