"""The codec of stored records. tests/release/test_stored_records.py applies it to each record."""

import json
from dataclasses import dataclass, field, replace
from typing import NamedTuple

import pytest

from garage_lite.core.records import dumps, loads, pack, stored, unpack
from garage_lite.core.text.message import code_of, coded


class Span(NamedTuple):
    first: int = 0
    end: int = 0


@stored("count", transient="cache", is_checked=True)
@dataclass(frozen=True, slots=True)
class Example:
    name: str
    count: int = 0
    key: bytes | None = None
    span: Span = Span()
    notes: list[str] = field(default_factory=list, hash=False)
    cache: str = ""


def test_only_required_and_changed_fields_are_stored():
    assert pack(Example("a", cache="x")) == {"name": "a", "count": 0}
    record = Example("a", key=b"\xff", span=Span(3))
    content = dumps(pack(record))
    assert json.loads(content) == {"name": "a", "count": 0, "key": "ff", "span": [3]}
    assert unpack(Example, loads(content)) == record


def test_a_field_that_is_always_written_may_be_missing():
    assert unpack(Example, {"name": "a"}) == Example("a")


@pytest.mark.parametrize("member", ["messageCodes", "name"])
def test_the_codes_of_messages_are_read_from_their_member_or_from_a_duplicate_one(member):
    codes = '{"Full.": {"messageCode": "full", "values": {}}}'
    record = unpack(Example, loads(f'{{"{member}": {codes}, "name": "a", "notes": ["Full."]}}'))
    assert code_of(record.notes[0]) == "full"
    assert dumps(pack(record)).decode() == (
        f'{{"name": {codes}, "name": "a", "count": 0, "notes": ["Full."]}}'
    )


def test_unknown_fields_are_kept_even_in_a_record_that_has_its_default():
    data = {"name": "a", "count": 0, "span": [0, 0, "later"], "other": {"x": 1}}
    record = unpack(Example, data)
    assert record == Example("a") == record != Example("b") and hash(record) == hash(Example("a"))
    assert pack(replace(record, count=2)) == data | {"count": 2}


@pytest.mark.parametrize(
    "data",
    [
        None,
        ["a", 0],
        {"count": 0},
        {"name": "a", "count": "0"},
        {"name": "a", "count": 0, "key": "z"},
        {"name": "a", "count": 0, "span": {}},
        {"name": "a", "count": 0, "notes": "text"},
    ],
)
def test_damage_is_a_value_error(data):
    with pytest.raises(ValueError, match="unexpected fields|hexadecimal"):
        unpack(Example, data)


def test_codes_are_stored_where_a_plain_reader_does_not_see_them():
    text = coded("outer", t"It failed: {coded('inner', t'{3} left', names='n')}", names="why")
    document = pack(Example("a", notes=["plain", text]))
    content = dumps(document)
    assert json.loads(content) == document
    plain, found = unpack(Example, loads(content)).notes
    assert (code_of(plain), found.code, found.values["why"].values) == (None, "outer", {"n": 3})


def test_damaged_codes_leave_the_texts_plain():
    for codes in ("1", '{"a": 1}', '{"a": {"messageCode": 1}}'):
        found = loads(f'{{"name": {codes}, "name": "a"}}')
        assert found == {"name": "a"} and code_of(found["name"]) is None
