"""Tests that a website sends a precompressed variant only if it belongs to the current page."""

from __future__ import annotations

import asyncio
import gzip
import random
import tracemalloc
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio
import zstandard

from garage_lite.core.errors import BlockMissing
from garage_lite.core.limits import MIB
from garage_lite.web.site import decoding, variants
from garage_lite.web.site.decoding import BrotliDecoder, GzipDecoder, ZstdDecoder
from garage_lite.web.site.source import PageSource
from tests.web.site.world import SiteWorld
from tests.web.world import Answer

OLD, NEW = b"<p>old page</p>" * 20, b"<p>new page</p>" * 20
BROTLI = {
    OLD: bytes.fromhex("1b2b01f89d07768c7a58e965d64bb8339e7a794b9f30b604212b8b054380aef1e803"),
    NEW: bytes.fromhex("1b2b01f81da7cb78abe753c3f19cddcd9730b7f401298b054380aef14f3b00"),
}
"""The output of the reference encoder."""
GZIP = {page: gzip.compress(page, mtime=0) for page in (OLD, NEW)}
ZSTD = {page: zstandard.compress(page) for page in (OLD, NEW)}
BROWSER = "gzip, deflate, br, zstd"


class Site(SiteWorld):
    async def upload(self, suffix: str, content: bytes) -> None:
        """Store the index document or a variant, with a later date than the last one."""
        self.clock.offset_s += 1
        await self.page("blog", "index.html" + suffix, content)

    async def browse(self, target: str = "/", **headers: Any) -> Answer:
        return await self.visit(target, Accept_Encoding=BROWSER, **headers)

    async def sent(self) -> tuple[str | None, bytes]:
        answer = await self.browse()
        return answer.headers.get("content-encoding"), answer.body


@pytest_asyncio.fixture
async def w(tmp_path: Path) -> AsyncIterator[Site]:
    async with Site(tmp_path) as world:
        await world.site("blog", {})
        yield world


@pytest.mark.parametrize(
    ("suffix", "name", "of"), [(".br", "br", BROTLI), (".gz", "gzip", GZIP), (".zst", "zstd", ZSTD)]
)
async def test_content_decides_in_any_order(
    w: Site, suffix: str, name: str, of: dict[bytes, bytes]
) -> None:
    await w.upload(suffix, of[OLD])
    assert (await w.browse()).status == 404
    await w.upload("", OLD)
    assert await w.sent() == (name, of[OLD])
    await w.upload("", NEW)
    assert await w.sent() == (None, NEW)
    w.clock.offset_s -= 60
    await w.upload(suffix, of[NEW])
    assert await w.sent() == (name, of[NEW])
    for wrong in (of[OLD], of[NEW][:-1], of[NEW] + b"x", of[NEW] * 2, NEW, b""):
        await w.upload(suffix, wrong)
        assert await w.sent() == (None, NEW)


async def test_without_brotlis_library_another_variant_is_used(
    w: Site, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(decoding, "BROTLI_LIBRARY", "libnot-installed.so.1")
    for suffix, content in (("", OLD), (".br", BROTLI[OLD]), (".gz", GZIP[OLD])):
        await w.upload(suffix, content)
    assert [await w.sent(), await w.sent()] == [("gzip", GZIP[OLD])] * 2
    assert caplog.text.count("libbrotlidec.so.1 is missing") == 1


def test_brotli_is_decoded_in_parts_of_any_size() -> None:
    decoder = BrotliDecoder()
    pieces = [piece for byte in BROTLI[NEW] for piece in decoder.decode(bytes([byte]))]
    assert b"".join(pieces) == NEW and decoder.is_complete


async def test_headers_conditions_and_ranges(w: Site) -> None:
    await w.upload(".gz", GZIP[OLD])
    w.clock.offset_s += 5
    await w.upload("", OLD)
    plain, packed = (await w.visit("/")).headers, (await w.browse()).headers
    assert packed["etag"] != plain["etag"] and packed["vary"] == "Accept-Encoding"
    for name in ("content-type", "last-modified", "vary"):
        assert packed[name] == plain[name]
    head = (await w.browse(method="HEAD")).headers
    assert head == {**packed, "date": head["date"]}
    assert (await w.browse(If_None_Match=packed["etag"])).status == 304
    assert (await w.visit("/", If_None_Match=packed["etag"])).status == 200
    for validator, expected in (
        ({}, (206, OLD[1:3])),
        ({"If_Range": plain["etag"]}, (206, OLD[1:3])),
        ({"If_Range": packed["etag"]}, (206, GZIP[OLD][1:3])),
        ({"If_Range": packed["last-modified"]}, (200, GZIP[OLD])),
    ):
        part = await w.browse(Range="bytes=1-2", **validator)
        assert (part.status, part.body) == expected
    assert "content-encoding" not in (await w.browse("/index.html.gz")).headers
    await w.upload("", NEW)
    assert (await w.browse(If_None_Match=packed["etag"])).body == NEW


async def test_an_error_document_and_a_restored_version(w: Site) -> None:
    await w.site("other", {}, error_document="e.html")
    body = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    assert (await w.call("PUT", "/other", "versioning=", body=body)).status == 200
    await w.page("other", "e.html", OLD)
    newer = (await w.page("other", "e.html", NEW)).headers["x-amz-version-id"]
    await w.page("other", "e.html.gz", GZIP[NEW])
    assert (await w.browse(host="other")).body == GZIP[NEW]
    assert (await w.call("DELETE", "/other/e.html", f"versionId={newer}")).status == 204
    answer = await w.browse(host="other")
    assert (answer.status, answer.body) == (404, OLD)


@pytest.mark.parametrize("fault", ["damaged", "hung"])
async def test_a_variant_is_read_once_and_again_only_after_a_failure(
    w: Site, monkeypatch: pytest.MonkeyPatch, fault: str
) -> None:
    chunks, reads = PageSource.chunks, []

    async def failing_once(source: PageSource, key: bytes, *rest: Any) -> AsyncIterator[bytes]:
        reads.append(key)
        if len(reads) == 1:
            if fault == "hung":
                await asyncio.Event().wait()
            raise BlockMissing("lost")
        async for chunk in chunks(source, key, *rest):
            yield chunk

    monkeypatch.setattr(PageSource, "chunks", failing_once)
    await w.upload("", OLD)
    await w.upload(".gz", GZIP[OLD])
    with monkeypatch.context() as patch:
        patch.setattr(variants, "CHECK_SECONDS_MAX", 0.01)
        assert await asyncio.gather(w.sent(), w.sent()) == [(None, OLD)] * 2
    monkeypatch.setattr(variants, "RETRY_US", 0)
    assert await asyncio.gather(w.sent(), w.sent()) == [("gzip", GZIP[OLD])] * 2
    assert reads == [b"index.html.gz"] * 2


@pytest.mark.tier("medium")
async def test_a_page_of_several_blocks_whose_etag_is_not_its_md5(w: Site) -> None:
    page = random.Random(1).randbytes(20_000).hex().encode()
    begun = await w.call("POST", "/blog/index.html", "uploads=")
    upload = "uploadId=" + begun.body.decode().split("UploadId>")[1][:-2]
    part = await w.call("PUT", "/blog/index.html", f"partNumber=1&{upload}", body=page)
    listed = f"<Part><PartNumber>1</PartNumber><ETag>{part.headers['etag']}</ETag></Part>"
    body = f"<CompleteMultipartUpload>{listed}</CompleteMultipartUpload>".encode()
    assert (await w.call("POST", "/blog/index.html", upload, body=body)).status == 200
    await w.upload(".zst", zstandard.compress(page[:-1] + b"!"))
    await w.upload(".gz", packed := gzip.compress(page, 1))
    assert await w.sent() == ("gzip", packed)


@pytest.mark.tier("medium")
def test_decoding_uses_bounded_memory_at_any_ratio() -> None:
    zeros = bytes(16 * MIB)
    cases = {GzipDecoder(): gzip.compress(zeros, 1), ZstdDecoder(): zstandard.compress(zeros)}
    cases[BrotliDecoder()] = bytes.fromhex("cfffff7f002400e2b14072efff07")
    for decoder, packed in cases.items():
        tracemalloc.start()
        size = sum(map(len, decoder.decode(packed)))
        peak = tracemalloc.get_traced_memory()[1]
        tracemalloc.stop()
        assert size == len(zeros) and decoder.is_complete and peak < 5 * MIB
