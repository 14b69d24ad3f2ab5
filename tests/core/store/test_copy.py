"""Tests that copies share blocks if the data is unchanged, and otherwise read and rewrite it."""

from __future__ import annotations

import hashlib
from dataclasses import replace

import pytest

from garage_lite.core.errors import (
    BlockMissing,
    InvalidRange,
    NoSuchKey,
    NoSuchUpload,
    NotAllowedHere,
    PreconditionFailed,
    QuotaExceeded,
    Unavailable,
)
from garage_lite.core.ids import VersionId
from garage_lite.core.model.block_lists import LIST_PARTS, PAGE_BLOCKS
from garage_lite.core.model.objects import Checksum, ObjectVersion, VersionKind
from garage_lite.core.model.rowkeys import Table
from garage_lite.core.store.copy import CopyPartRequest, CopyRequest, CopySource
from garage_lite.core.store.multipart.complete import CompletedPart
from garage_lite.core.store.objects.checksums import digests_of
from garage_lite.core.store.objects.requests import ReadCondition, WriteCondition
from garage_lite.core.store.objects.sse_c import CustomerKey
from tests.core.store.multipart.uploads import WHOLE, complete, create, put_all, store_part
from tests.core.store.objects.customer_keys import KEY, OTHER
from tests.core.store.world import BLOCK, World, pattern
from tests.support.objects import Bytes


async def copy(
    w: World,
    source: bytes,
    target: bytes,
    *,
    source_key: CustomerKey | None = None,
    condition: ReadCondition | None = None,
    **more: object,
) -> ObjectVersion:
    wanted = CopySource(
        w.bucket.id, source, condition=condition, customer_key=source_key, authorize=None
    )
    version, _ = await w.copies.copy_object(
        CopyRequest(wanted, w.bucket, target, **more)  # type: ignore[arg-type]
    )
    return version


async def copy_part(
    w: World, upload_id: VersionId, number: int, source: bytes, *span: int
) -> CompletedPart:
    first, last = span or (None, None)
    wanted = CopySource(w.bucket.id, source, authorize=None)
    request = CopyPartRequest(wanted, w.bucket, b"key", upload_id, number, first, last)
    part = await w.copies.copy_part(request, await w.copies.source_of_part(request))
    return CompletedPart(number, part.etag_text)


@pytest.mark.parametrize("size", [0, 70, BLOCK, 5 * BLOCK + 3])
async def test_a_copy_has_all_of_its_source(w: World, size: int) -> None:
    content = pattern(size)
    headers = (("content-type", "text/x"), ("x-amz-meta-a", "é"))
    source = await w.put(b"a", Bytes(content, digests=["CRC32C"]), headers=headers)
    files = len(w.stored())
    version = await copy(w, b"a", b"b")
    assert (version.etag, version.size, version.meta) == (source.etag, size, source.meta)
    assert await w.get(b"b") == content
    assert len(w.stored()) == files, "no block is written twice"


async def test_a_copy_outlives_its_source_and_the_source_its_copy(w: World) -> None:
    content = pattern(5 * BLOCK)
    await w.put(b"a", content)
    await copy(w, b"a", b"b")
    await w.objects.delete(w.bucket, b"a")
    assert (await w.left()).live_refs == 5
    assert await w.get(b"b") == content
    await copy(w, b"b", b"c")
    await w.objects.delete(w.bucket, b"c")
    assert (await w.left()).live_refs == 5
    assert await w.get(b"b") == content
    await w.objects.delete(w.bucket, b"b")
    await w.nothing_left()


async def test_a_long_copy_has_full_pages(w: World) -> None:
    content = pattern((PAGE_BLOCKS + 3) * BLOCK)
    await w.put(b"a", content)
    assert await w.count(Table.PAGE) == PAGE_BLOCKS + 3
    await copy(w, b"a", b"b")
    assert await w.count(Table.PAGE) == PAGE_BLOCKS + 3 + 2
    assert (
        await w.get(b"b", 127 * BLOCK - 5, 129 * BLOCK + 5)
        == (content[127 * BLOCK - 5 : 129 * BLOCK + 5])
    )


async def test_replaced_headers(w: World) -> None:
    await w.put(b"a", pattern(3 * BLOCK), headers=(("x-amz-meta-a", "b"),))
    version = await copy(w, b"a", b"b", headers=(("x-amz-meta-c", "d"),))
    assert version.meta.headers == (("x-amz-meta-c", "d"),)
    emptied = await copy(w, b"a", b"b", headers=())
    assert emptied.meta.headers == ()


@pytest.mark.parametrize("size", [70, 3 * BLOCK])
async def test_a_copy_to_itself(w: World, size: int) -> None:
    """The copy must never drop the block references that it is about to share."""
    content = pattern(size)
    await w.put(b"a", content)
    await copy(w, b"a", b"a")
    version = await copy(w, b"a", b"a", headers=(("x-amz-meta-a", "b"),))
    assert version.meta.headers
    assert (await w.left()).live_refs == size // BLOCK
    assert await w.get(b"a") == content


async def test_a_multipart_source_becomes_one_run(w: World) -> None:
    upload_id = await create(w)
    await complete(w, upload_id, await put_all(w, upload_id))
    source = await w.objects.head(w.bucket.id, b"key")
    version = await copy(w, b"key", b"b")
    assert version.kind is VersionKind.BLOCKS and version.etag_text == source.etag_text
    await w.objects.delete(w.bucket, b"key")
    await w.cascade()
    assert await w.get(b"b") == WHOLE
    assert await w.get(b"b", 2050, 6900) == WHOLE[2050:6900]


async def test_another_checksum_is_computed(w: World) -> None:
    content = pattern(3 * BLOCK)
    await w.put(b"a", Bytes(content, digests=["CRC32"]))
    version = await copy(w, b"a", b"b", checksum_algorithm="SHA256")
    assert version.meta.checksum == Checksum("SHA256", hashlib.sha256(content).digest())
    same = await copy(w, b"b", b"c")
    assert same.meta.checksum == version.meta.checksum


async def test_conditions_on_the_source(w: World) -> None:
    source = await w.put(b"a", b"x")
    with pytest.raises(PreconditionFailed):
        await copy(w, b"a", b"b", condition=ReadCondition(if_none_match=source.etag_text))
    with pytest.raises(PreconditionFailed):
        await copy(w, b"a", b"b", condition=ReadCondition(if_match="x"))
    await copy(w, b"a", b"b", condition=ReadCondition(if_match=source.etag_text))
    with pytest.raises(NoSuchKey):
        await copy(w, b"absent", b"b")


@pytest.mark.parametrize("size", [70, 3 * BLOCK])
async def test_conditions_and_quotas_on_the_target(w: World, size: int) -> None:
    await w.put(b"a", pattern(size))
    await w.put(b"b", b"old")
    with pytest.raises(PreconditionFailed):
        await copy(w, b"a", b"b", guard=WriteCondition(if_none_match="*"))
    w.quotas(size + 10, None)
    with pytest.raises(QuotaExceeded):
        await copy(w, b"a", b"b")
    assert await w.get(b"b") == b"old"
    left = await w.left()
    assert (left.pending, left.live_refs) == (0, size // BLOCK)


@pytest.mark.parametrize("size", [70, 3 * BLOCK])
async def test_encryption_on_either_side(w: World, size: int) -> None:
    content = pattern(size)
    await w.put(b"plain", content)
    await copy(w, b"plain", b"one", customer_key=KEY)
    assert await w.get(b"one", customer_key=KEY) == content
    await copy(w, b"one", b"two", source_key=KEY, customer_key=OTHER)
    assert await w.get(b"two", customer_key=OTHER) == content
    await copy(w, b"two", b"three", source_key=OTHER)
    assert await w.get(b"three") == content
    with pytest.raises(NotAllowedHere):
        await copy(w, b"one", b"x", source_key=OTHER)
    with pytest.raises(NotAllowedHere):
        await copy(w, b"one", b"x")
    await copy(w, b"one", b"one", source_key=KEY, customer_key=OTHER)
    assert await w.get(b"one", customer_key=OTHER) == content


async def test_a_block_that_is_not_there_is_not_acknowledged(w: World) -> None:
    await w.put(b"a", pattern(3 * BLOCK))
    w.stored()[-1].lose()
    with pytest.raises(BlockMissing):
        await copy(w, b"a", b"b")
    left = await w.left()
    assert (left.pending, left.live_refs) == (0, 3)


async def test_parts_from_copies(w: World) -> None:
    content = pattern(9 * BLOCK + 7)
    await w.put(b"a", content)
    await w.put(b"small", b"tiny")
    upload_id = await create(w)
    claims = [
        await copy_part(w, upload_id, 1, b"a", 0, 4 * BLOCK - 1),
        await copy_part(w, upload_id, 2, b"a", 4 * BLOCK + 1, 9 * BLOCK + 6),
        await copy_part(w, upload_id, 3, b"small"),
    ]
    assert claims[0].etag == hashlib.md5(content[: 4 * BLOCK]).hexdigest()
    await complete(w, upload_id, claims)
    assert await w.get(b"key") == content[: 4 * BLOCK] + content[4 * BLOCK + 1 :] + b"tiny"


@pytest.mark.parametrize(
    ("start", "end", "cut"),
    [
        (0, 3 * BLOCK, 0),
        (1, 3 * BLOCK, 1),
        (BLOCK, 3 * BLOCK + 1, 1),
        (5, 6, 1),
        (BLOCK - 1, BLOCK + 1, 1),
        (1, 2 * BLOCK - 1, 2),
        (1, (PAGE_BLOCKS + 1) * BLOCK + 1, 2),
        (0, (PAGE_BLOCKS + 2) * BLOCK + 7, 0),
    ],
)
@pytest.mark.tier("medium")
async def test_a_part_shares_all_blocks_that_its_range_does_not_cut(
    w: World, start: int, end: int, cut: int
) -> None:
    content = pattern((PAGE_BLOCKS + 2) * BLOCK + 7)
    await w.put(b"a", content)
    files, wanted = len(w.stored()), content[start:end]
    upload_id = await create(w, checksum_algorithm="CRC64NVME")
    await copy_part(w, upload_id, 1, b"a")  # replaced by the next part
    claim = await copy_part(w, upload_id, 1, b"a", start, end - 1)
    assert claim.etag == hashlib.md5(wanted).hexdigest()
    assert len(w.stored()) == files + cut
    await complete(w, upload_id, [claim])
    checksum = (await w.objects.head(w.bucket.id, b"key")).meta.checksum
    assert checksum == Checksum("CRC64NVME", digests_of(wanted, ["CRC64NVME"])["CRC64NVME"])
    await w.objects.delete(w.bucket, b"a")
    assert (await w.left()).live_refs >= len(wanted) / BLOCK
    assert await w.get(b"key") == wanted
    assert await w.get(b"key", len(wanted) // 2) == wanted[len(wanted) // 2 :]
    await w.objects.delete(w.bucket, b"key")
    await w.nothing_left()


async def test_a_part_from_across_the_parts_of_its_source(w: World) -> None:
    first, second = await create(w), await create(w)
    await complete(w, first, await put_all(w, first))
    await complete(w, second, [await copy_part(w, second, 1, b"key", 7, len(WHOLE) - 8)])
    await w.cascade()
    assert await w.get(b"key") == WHOLE[7:-7]


async def test_an_encrypted_part_shares_nothing(w: World) -> None:
    source = await w.put(b"a", WHOLE)
    files = len(w.stored())
    upload_id = await create(w, customer_key=KEY)
    request = CopyPartRequest(
        CopySource(w.bucket.id, b"a", authorize=None), w.bucket, b"key", upload_id, 1
    )
    with pytest.raises(NotAllowedHere):
        await w.copies.copy_part(request, source)
    await w.copies.copy_part(replace(request, customer_key=KEY), source)
    assert len(w.stored()) == 2 * files


async def test_a_part_whose_source_has_gone_leaves_nothing(w: World) -> None:
    source = await w.put(b"a", WHOLE)
    request = CopyPartRequest(
        CopySource(w.bucket.id, b"a", authorize=None), w.bucket, b"key", await create(w), 1
    )
    await w.objects.delete(w.bucket, b"a")
    await w.cascade()
    with pytest.raises(Unavailable):
        await w.copies.copy_part(request, source)
    await w.nothing_left()


async def test_ranges_that_are_none(w: World) -> None:
    await w.put(b"a", b"0123456789")
    upload_id = await create(w)
    for span in ((0, 10), (5, 4), (10, 10)):
        with pytest.raises(InvalidRange):
            await copy_part(w, upload_id, 1, b"a", *span)
    with pytest.raises(NoSuchUpload):
        await copy_part(w, VersionId(bytes(16)), 1, b"a")
    with pytest.raises(NoSuchKey):
        await copy_part(w, upload_id, 1, b"absent")
    left = await w.left()
    assert (left.pending, left.parts) == (0, 0)


async def test_a_copy_of_an_upload_of_one_empty_part(w: World) -> None:
    upload_id = await create(w)
    await w.put(b"empty", b"")
    await complete(w, upload_id, [await copy_part(w, upload_id, 1, b"empty")])
    await copy(w, b"key", b"b")
    assert await w.get(b"b") == b""
    assert (await w.left()).pending == 0


@pytest.mark.tier("medium")
async def test_a_gap_in_the_list_of_parts_is_neither_read_nor_copied_over(w: World) -> None:
    upload_id = await create(w)
    claims = [
        CompletedPart(number, (await store_part(w, upload_id, number, b"x")).etag_text)
        for number in range(1, LIST_PARTS + 3)
    ]
    await complete(w, upload_id, claims)
    first, _ = [key async for key, _ in w.rows(Table.PART_LIST)]
    await w.metadata.commit([(first, None)])
    with pytest.raises(Unavailable):
        await w.get(b"key")
    with pytest.raises(BlockMissing, match="was lost"):
        await copy_part(w, await create(w), 1, b"key")
