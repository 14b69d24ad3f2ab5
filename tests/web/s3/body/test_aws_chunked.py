"""Tests the aws-chunked decoder on AWS's published example and on truncated and tampered bodies."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import IncompleteBody, InvariantBroken
from garage_lite.web.s3.body.aws_chunked import (
    CHUNK_BYTES_MIN,
    FREE_CHUNKS,
    ChunkedDecoder,
    ChunkedVariant,
)
from garage_lite.web.s3.body.chunk_signatures import DEFERRED_BYTES_MIN, SeedSignature
from garage_lite.web.s3.protocol.errors import S3Error
from garage_lite.web.s3.protocol.signature import SigningKey
from tests.web.s3.body.chunked import KEY, MOMENT, SCOPE, encode

Refusals = (S3Error, IncompleteBody)


def seed(signature: str) -> SeedSignature:
    return SeedSignature(SigningKey(KEY), MOMENT, SCOPE, signature)


def decode(decoder: ChunkedDecoder, body: bytes, cut: int = 1 << 20) -> bytes:
    content = b"".join(decoder.feed(body[at : at + cut]) for at in range(0, len(body), cut))
    decoder.finish()
    if decoder.signatures:
        for at in range(0, len(content), cut):
            decoder.signatures.update(content[at : at + cut])
        decoder.signatures.finish()
    return content


def decoder_for(form: ChunkedVariant, length: int) -> ChunkedDecoder:
    return ChunkedDecoder(
        form, length, None if form is ChunkedVariant.UNSIGNED_TRAILER else seed("0" * 64)
    )


PUBLISHED = (
    b"10000;chunk-signature=ad80c730a21e5b8d04586a2213dd63b9a0e99e0e2307b0ade35a65485a288648\r\n"
    + b"a" * 65_536
    + b"\r\n400;chunk-signature="
    b"0055627c9e194cb4542bae2aa5492e3c1575bbb81b612b7d234b86a503ef5497\r\n"
    + b"a"
    * 1024
    + b"\r\n0;chunk-signature="
    b"b6c6ea8a5354eaf15b3cb7646744f4275b71ea724fed81ceb9323e279d449df9\r\n\r\n"
)
PUBLISHED_SEED = "4f232c4386841ef735655705268965c44a0e4690baa4adea153f7db9fa80a0a9"


@pytest.mark.parametrize("cut", [1 << 20, 4096, 7, 1])
def test_the_published_example(cut: int) -> None:
    decoder = ChunkedDecoder(ChunkedVariant.SIGNED, 66_560, seed(PUBLISHED_SEED))
    assert decode(decoder, PUBLISHED, cut) == b"a" * 66_560


@pytest.mark.parametrize("position", [10, 30, 100, 65_700, 65_800, len(PUBLISHED) - 10])
def test_a_changed_byte_of_the_published_example_is_refused(position: int) -> None:
    changed = bytearray(PUBLISHED)
    changed[position] ^= 1
    with pytest.raises(Refusals):
        decode(ChunkedDecoder(ChunkedVariant.SIGNED, 66_560, seed(PUBLISHED_SEED)), bytes(changed))


@given(
    chunks=st.lists(st.binary(min_size=1, max_size=40), max_size=6),
    form=st.sampled_from(ChunkedVariant),
    cut=st.integers(min_value=1, max_value=60),
)
def test_what_was_encoded_comes_out(chunks: list[bytes], form: ChunkedVariant, cut: int) -> None:
    trailers = {} if form is ChunkedVariant.SIGNED else {"x-amz-checksum-crc32c": "sOO8/Q=="}
    body = encode(chunks, form, trailers)
    decoder = decoder_for(form, len(b"".join(chunks)))
    assert decode(decoder, body, cut) == b"".join(chunks)
    assert decoder.trailers == trailers


@given(
    chunks=st.lists(st.binary(min_size=1, max_size=40), min_size=1, max_size=4),
    form=st.sampled_from([ChunkedVariant.SIGNED, ChunkedVariant.SIGNED_TRAILER]),
    data=st.data(),
)
def test_no_byte_of_a_signed_body_can_be_changed(
    chunks: list[bytes], form: ChunkedVariant, data: st.DataObject
) -> None:
    trailers = {} if form is ChunkedVariant.SIGNED else {"x-amz-checksum-crc32c": "sOO8/Q=="}
    body = bytearray(encode(chunks, form, trailers))
    position = data.draw(st.integers(min_value=0, max_value=len(body) - 1))
    before = body[position]
    body[position] = data.draw(st.integers(min_value=0, max_value=255).filter(before.__ne__))
    decoder = decoder_for(form, len(b"".join(chunks)))
    try:
        content = decode(decoder, bytes(body))
    except Refusals:
        return
    # The change was only in notation, e.g. an upper-case trailer name or a leading zero.
    assert content == b"".join(chunks)
    assert decoder.trailers == trailers


@pytest.mark.tier("medium")
@given(
    chunks=st.lists(st.binary(min_size=1, max_size=40), min_size=1, max_size=4),
    form=st.sampled_from(ChunkedVariant),
    data=st.data(),
)
def test_a_body_cut_anywhere_is_incomplete(
    chunks: list[bytes], form: ChunkedVariant, data: st.DataObject
) -> None:
    body = encode(chunks, form, {})
    last_chunk_end = body.index(b"\r\n", body.rindex(b"\r\n0") + 2) + 2
    cut = data.draw(st.integers(min_value=0, max_value=last_chunk_end - 1))
    with pytest.raises(IncompleteBody):
        decode(decoder_for(form, len(b"".join(chunks))), body[:cut])


@pytest.mark.parametrize("form", ChunkedVariant)
@pytest.mark.parametrize("length", [5, None])
def test_the_last_line_end_and_the_decoded_length_are_optional(form, length):
    body = encode([b"hello"], form, {})
    for variant in (body, body[:-2], body + b"\r\n"):
        decoder = decoder_for(form, length)
        assert decoder.feed(variant) == b"hello"
        decoder.finish()


@pytest.mark.parametrize("form", ChunkedVariant)
@pytest.mark.parametrize("length", [0, 4, 6, 1 << 40])
def test_a_decoded_length_that_lies_is_refused(form: ChunkedVariant, length: int) -> None:
    with pytest.raises(IncompleteBody):
        decode(decoder_for(form, length), encode([b"hello"], form, {}))


def test_a_chunk_beyond_the_length_is_refused_at_its_header() -> None:
    decoder = decoder_for(ChunkedVariant.UNSIGNED_TRAILER, 10)
    with pytest.raises(IncompleteBody, match="more than the 10 bytes"):
        decoder.feed(b"fffffffffff\r\n")


@pytest.mark.parametrize(
    "body",
    [
        b"5\r\nhello\r\n0\r\n\r\nmore",
        b"5\r\nhelloX\r\n0\r\n\r\n",
        b"5;ext=1\r\nhello\r\n0\r\n\r\n",
        b"-5\r\nhello\r\n0\r\n\r\n",
        b"0x5\r\nhello\r\n0\r\n\r\n",
        b"5;chunk-signature=" + b"0" * 64 + b"\r\nhello\r\n0\r\n\r\n",
        b"5" * 600,
        b"x" * 600 + b"\r\n",
        b"0\r\nno colon\r\n\r\n",
        b"0\r\na:1\r\na:2\r\n\r\n",
        b"0\r\n" + b"".join(b"a%d:1\r\n" % n for n in range(9)) + b"\r\n",
    ],
)
def test_malformed_bodies_are_refused(body: bytes) -> None:
    with pytest.raises(Refusals):
        decode(decoder_for(ChunkedVariant.UNSIGNED_TRAILER, 5), body)


def test_signed_forms_need_every_signature() -> None:
    for body in (
        b"5\r\nhello\r\n0\r\n\r\n",
        encode([b"hello"], ChunkedVariant.UNSIGNED_TRAILER, {}),
    ):
        with pytest.raises(Refusals):
            decode(decoder_for(ChunkedVariant.SIGNED, 5), body)
    unsigned_trailer = (
        encode([b"hello"], ChunkedVariant.SIGNED, {})[:-2]
        + b"x-amz-checksum-crc32:AAAAAA==\r\n\r\n"
    )
    for form in (ChunkedVariant.SIGNED, ChunkedVariant.SIGNED_TRAILER):
        with pytest.raises(S3Error):
            decode(decoder_for(form, 5), unsigned_trailer)


def test_nothing_may_follow_the_trailers_signature() -> None:
    body = encode([b"hello"], ChunkedVariant.SIGNED_TRAILER, {"x-amz-checksum-crc32": "NhCmhg=="})
    with pytest.raises(S3Error, match="out of order"):
        decode(
            decoder_for(ChunkedVariant.SIGNED_TRAILER, 5),
            body[:-2] + b"x-amz-checksum-sha1:x\r\n\r\n",
        )


def test_a_trailer_may_end_as_awss_document_shows() -> None:
    body = b"5\r\nhello\r\n0\r\nx-amz-checksum-crc32:NhCmhg==\n\r\n\r\n"
    decoder = decoder_for(ChunkedVariant.UNSIGNED_TRAILER, 5)
    assert decode(decoder, body) == b"hello"
    assert decoder.trailers == {"x-amz-checksum-crc32": "NhCmhg=="}


def test_endless_tiny_chunks_are_refused() -> None:
    decoder = decoder_for(ChunkedVariant.UNSIGNED_TRAILER, 1 << 30)
    with pytest.raises(S3Error) as refused:
        for _ in range(FREE_CHUNKS + 10):
            decoder.feed(b"1\r\nx\r\n")
    assert refused.value.code == "InvalidChunkSizeError"
    decoder = decoder_for(ChunkedVariant.UNSIGNED_TRAILER, 1 << 30)
    for _ in range(FREE_CHUNKS + 10):
        decoder.feed(b"%x\r\n" % CHUNK_BYTES_MIN + b"x" * CHUNK_BYTES_MIN + b"\r\n")


def test_a_decoder_is_made_whole() -> None:
    with pytest.raises(ValueError, match="seed"):
        ChunkedDecoder(ChunkedVariant.SIGNED, 1, None)
    with pytest.raises(ValueError, match="seed"):
        ChunkedDecoder(ChunkedVariant.UNSIGNED_TRAILER, 1, seed("0"))


@given(
    sizes=st.lists(
        st.sampled_from([1, DEFERRED_BYTES_MIN - 1, DEFERRED_BYTES_MIN, 20_000]),
        min_size=1,
        max_size=5,
    ),
    cut=st.integers(min_value=500, max_value=50_000),
    data=st.data(),
)
def test_every_chunk_is_verified_when_large_and_small_ones_alternate(
    sizes: list[int], cut: int, data: st.DataObject
) -> None:
    chunks = [bytes([128 + number]) * size for number, size in enumerate(sizes)]
    body = bytearray(encode(chunks, ChunkedVariant.SIGNED, {}))
    content = decode(decoder_for(ChunkedVariant.SIGNED, sum(sizes)), bytes(body), cut)
    assert content == b"".join(chunks)
    chunk = data.draw(st.sampled_from(chunks))
    body[body.index(chunk) + data.draw(st.sampled_from([0, len(chunk) - 1]))] = 0
    with pytest.raises(S3Error, match="chunk signature"):
        decode(decoder_for(ChunkedVariant.SIGNED, sum(sizes)), bytes(body), cut)


def test_large_chunks_cannot_be_reordered() -> None:
    body = encode([bytes([n]) * 0x4000 for n in range(3)], ChunkedVariant.SIGNED, {})
    step = body.index(b"4000;", 1)
    swapped = body[step : 2 * step] + body[:step] + body[2 * step :]
    with pytest.raises(S3Error, match="chunk signature"):
        decode(decoder_for(ChunkedVariant.SIGNED, 3 * 0x4000), swapped)


def test_content_that_was_not_hashed_is_not_accepted() -> None:
    decoder = decoder_for(ChunkedVariant.SIGNED, 20_000)
    content = decoder.feed(encode([bytes(20_000)], ChunkedVariant.SIGNED, {}))
    assert decoder.signatures is not None
    decoder.signatures.update(content[:-1])
    with pytest.raises(InvariantBroken):
        decoder.signatures.finish()
