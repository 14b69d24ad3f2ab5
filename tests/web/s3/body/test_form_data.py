"""Tests decoding valid and malformed multipart forms, whole and in pieces."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.limits import FORM_FIELDS_MAX
from garage_lite.web.s3.body.form_data import (
    FormDecoder,
    FormEvent,
    FormReader,
    PartEnd,
    PartStart,
    boundary_of,
)
from garage_lite.web.s3.protocol.errors import S3Error

BOUNDARY = b"----b0undary"
Piece = tuple[str, bytes]


def part(disposition: str, content: bytes) -> bytes:
    head = f"--{BOUNDARY.decode()}\r\nContent-Disposition: form-data; {disposition}\r\n\r\n"
    return head.encode() + content + b"\r\n"


def form(*pieces: Piece) -> bytes:
    parts = (part(f'name="{name}"', content) for name, content in pieces)
    return b"".join(parts) + b"--" + BOUNDARY + b"--\r\n"


def decode(chunks: list[bytes]) -> list[FormEvent]:
    decoder = FormDecoder(BOUNDARY)
    events = [event for chunk in chunks for event in decoder.feed(chunk)]
    decoder.finish()
    return events


def contents(events: list[FormEvent]) -> list[tuple[PartStart, bytes]]:
    found: list[tuple[PartStart, bytes]] = []
    content = b""
    for event in events:
        if isinstance(event, bytes):
            assert event
            content += event
        elif isinstance(event, PartStart):
            found.append((event, b""))
            content = b""
        else:
            found[-1] = (found[-1][0], content)
    return found


def reader_of(body: bytes, size: int = 7) -> FormReader:
    pieces = iter([body[at : at + size] for at in range(0, len(body), size)])

    async def read() -> bytes:
        return next(pieces, b"")

    return FormReader(read, BOUNDARY)


@given(
    st.lists(st.binary(max_size=40) | st.sampled_from([b"\r\n--", b"\r\n", b"\r\n------b0undar"])),
    st.binary(max_size=3),
    st.integers(1, 50),
)
def test_what_went_in_comes_out_however_it_is_cut(
    values: list[bytes], epilogue: bytes, size: int
) -> None:
    values = [value for value in values if b"--" + BOUNDARY not in value]
    body = form(*((f"n{index}", value) for index, value in enumerate(values))) + epilogue
    expected = [(PartStart(f"n{index}", None), value) for index, value in enumerate(values)]
    chunks = [body[at : at + size] for at in range(0, len(body), size)]
    assert contents(decode(chunks)) == contents(decode([body])) == expected


def test_every_cut_short_form_is_told_apart() -> None:
    body = form(("a", b"1"), ("file", b"2\r\n"))
    for length in range(len(body) - 4):
        with pytest.raises(S3Error) as refused:
            decode([body[:length]])
        assert refused.value.code == "MalformedPOSTRequest"


@pytest.mark.parametrize(
    ("disposition", "expected"),
    [
        ('name="file"; filename="a b.txt"', PartStart("file", "a b.txt")),
        ("name=file; filename=x", PartStart("file", "x")),
        ('filename="x"; name="file"', PartStart("file", "x")),
        ('name="file"; filename="%22q%22.txt"', PartStart("file", '"q".txt')),
        (r'name="file"; filename="\"q\".txt"', PartStart("file", '"q".txt')),
        (r'name="file"; filename="C:\dir\f"', PartStart("file", r"C:\dir\f")),
        ('name="file"; filename="été; a=b"', PartStart("file", "été; a=b")),
        ("name=\"file\"; filename*=utf-8''%C3%A9", PartStart("file", "é")),
    ],
)
def test_names_of_files(disposition: str, expected: PartStart) -> None:
    events = decode([part(disposition, b"") + b"--" + BOUNDARY + b"--"])
    assert events == [expected, PartEnd()]


@pytest.mark.parametrize(
    "body",
    [
        b"",
        b"x" * 5000,
        b"--other\r\n",
        b"--" + BOUNDARY + b"garbage\r\n",
        b"--" + BOUNDARY + b" " * 100,
        b"--" + BOUNDARY + b"\r\n\r\n\r\nno header\r\n--" + BOUNDARY + b"--",
        b"--" + BOUNDARY + b"\r\nContent-Type: text/plain\r\n\r\nx\r\n--" + BOUNDARY + b"--",
        part("filename=x", b"") + b"--" + BOUNDARY + b"--",
        b"--" + BOUNDARY + b"\r\nX: " + b"x" * 9000,
    ],
)
def test_what_is_no_form_is_refused(body: bytes) -> None:
    with pytest.raises(S3Error) as refused:
        decode([body])
    assert refused.value.code == "MalformedPOSTRequest"


def test_the_decoder_holds_no_more_than_a_delimiter() -> None:
    decoder = FormDecoder(BOUNDARY)
    decoder.feed(part('name="file"', b"")[:-2])
    for _ in range(100):
        decoder.feed(b"\r\n--" * 1000)
        assert len(decoder._buffer) < len(BOUNDARY) + 4


async def test_the_reader_gives_fields_then_the_file() -> None:
    rest = part('name="after"', b"ignored") + b"--" + BOUNDARY + b"--"
    body = part('name="KEY"', "clé".encode()) + part('name="x"', b"")
    reader = reader_of(body + part('name="FILE"; filename="f"', b"con\r\ntent") + rest)
    assert await reader.fields() == ({"key": "clé", "x": ""}, "f")
    content = b""
    while piece := await reader.chunk():
        content += piece
    assert content == b"con\r\ntent"
    assert await reader.chunk() == b""


@pytest.mark.parametrize(
    ("pieces", "code"),
    [
        ([("a", b"1")], "IncorrectNumberOfFilesInPostRequest"),
        ([], "IncorrectNumberOfFilesInPostRequest"),
        ([("a", b"1"), ("A", b"2")], "InvalidArgument"),
        ([("a", b"\xff")], "MalformedPOSTRequest"),
        ([("a", b"x" * 16_385)], "MaxPostPreDataLengthExceeded"),
        ([("policy", b"x" * 20_481)], "MaxPostPreDataLengthExceeded"),
        ([(f"a{n}", b"x" * 16_000) for n in range(5)], "MaxPostPreDataLengthExceeded"),
        ([(f"a{n}", b"") for n in range(FORM_FIELDS_MAX + 1)], "MaxPostPreDataLengthExceeded"),
    ],
)
async def test_fields_are_bounded(pieces: list[Piece], code: str) -> None:
    with pytest.raises(S3Error) as refused:
        await reader_of(
            form(*pieces, *([("file", b"")] if pieces and code[:3] != "Inc" else []))
        ).fields()
    assert refused.value.code == code


@pytest.mark.parametrize(
    ("pieces", "code"),
    [
        ([("file", b"2")], "IncorrectNumberOfFilesInPostRequest"),
        ([("a", b"x" * 70_000)], "MalformedPOSTRequest"),
    ],
)
async def test_what_comes_behind_the_file(pieces: list[Piece], code: str) -> None:
    reader = reader_of(form(("file", b"1"), *pieces), 1000)
    await reader.fields()
    with pytest.raises(S3Error) as refused:
        while await reader.chunk():
            pass
    assert refused.value.code == code


def test_boundaries() -> None:
    assert boundary_of('Multipart/Form-Data; charset=x; boundary="a b"') == b"a b"
    assert boundary_of("multipart/form-data; boundary=----x") == b"----x"
    assert boundary_of("multipart/form-data; boundary=" + "*@" * 40) == b"*@" * 40
    for wrong in (
        "multipart/form-data",
        'multipart/form-data; boundary=""',
        "multipart/form-data; boundary=" + "b" * 201,
    ):
        with pytest.raises(S3Error) as refused:
            boundary_of(wrong)
        assert refused.value.code == "MalformedPOSTRequest"
    for other in (None, "", "application/xml"):
        with pytest.raises(S3Error) as refused:
            boundary_of(other)
        assert refused.value.code == "PreconditionFailed"


@pytest.mark.parametrize("size", [1, 7, 1000])
def test_a_part_that_has_only_headers_is_empty(size: int) -> None:
    body = part('name="empty"', b"")[:-2] + form(("key", b"--"), ("file", b"content"))
    events = decode([body[at : at + size] for at in range(0, len(body), size)])
    found = [(start.name, content) for start, content in contents(events)]
    assert found == [("empty", b""), ("key", b"--"), ("file", b"content")]
