"""Sample SSE-C keys, and requests that use them."""

from __future__ import annotations

import base64
from collections.abc import Mapping
from hashlib import md5

from tests.web.s3.handlers.multipart import complete_xml
from tests.web.world import Answer, S3World

NAME = "server-side-encryption-customer-"


def key(letter: bytes, start: str = "x-amz-") -> dict[str, str]:
    secret = letter * 32
    return {
        f"{start}{NAME}algorithm": "AES256",
        f"{start}{NAME}key": base64.b64encode(secret).decode(),
        f"{start}{NAME}key-md5": base64.b64encode(md5(secret).digest()).decode(),
    }


def source_key(letter: bytes) -> dict[str, str]:
    return key(letter, "x-amz-copy-source-")


KEY, OTHER = key(b"k"), key(b"o")


async def begin(w: S3World, headers: Mapping[str, str]) -> str:
    return await w.begin_upload("/bucket/k", headers=headers)


async def put_part_with_key(
    w: S3World, upload: str, number: int, content: bytes | None, headers: Mapping[str, str]
) -> Answer:
    query = f"partNumber={number}&uploadId={upload}"
    return await w.call("PUT", "/bucket/k", query, body=content, headers=headers)


async def complete(w: S3World, upload: str, etags: list[str]) -> Answer:
    body = complete_xml(*enumerate(etags, 1))
    return await w.call("POST", "/bucket/k", f"uploadId={upload}", body=body)


async def get_with_key(w: S3World, name: str, headers: Mapping[str, str], part: str = "") -> Answer:
    return await w.call("GET", f"/bucket/{name}", part, headers=headers)
