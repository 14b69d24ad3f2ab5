"""The steps of a multipart upload over HTTP."""

from __future__ import annotations

from tests.web.world import S3World


async def begin(w: S3World, **headers: str) -> str:
    spelled = {name.replace("_", "-"): value for name, value in headers.items()}
    return await w.begin_upload("/bucket/k", headers=spelled)


async def put_part(w: S3World, upload: str, number: int, content: bytes) -> str:
    query = f"partNumber={number}&uploadId={upload}"
    answer = await w.call("PUT", "/bucket/k", query, body=content)
    assert answer.status == 200
    return answer.headers["etag"]


def complete_xml(*parts: tuple[int, str]) -> bytes:
    rows = "".join(
        f"<Part><PartNumber>{number}</PartNumber><ETag>{etag}</ETag></Part>"
        for number, etag in parts
    )
    return f"<CompleteMultipartUpload>{rows}</CompleteMultipartUpload>".encode()
