"""Tests causality tokens against Garage's format, and items against a full causal history model."""

from __future__ import annotations

from base64 import urlsafe_b64encode
from contextlib import suppress
from dataclasses import dataclass, field

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.errors import InvalidToken, StorageFailed
from garage_lite.core.model.k2v import (
    DOTS_MAX,
    Counts,
    Item,
    counts_of,
    decode_token,
    encode_token,
    is_newer,
    max_counts,
    merge_contexts,
)
from tests.core.model.rows import k2v_items as items

contexts = st.dictionaries(st.integers(0, 2**64 - 1), st.integers(0, 2**63 - 1), max_size=4)


# --- tokens


def test_a_token_has_garages_bytes() -> None:
    token = encode_token({2: 5, 1: 7})
    numbers = [1 ^ 7 ^ 2 ^ 5, 1, 7, 2, 5]
    data = b"".join(number.to_bytes(8, "big") for number in numbers)
    assert token == urlsafe_b64encode(data).decode().rstrip("=")


@given(contexts)
def test_tokens_come_back(context: dict[int, int]) -> None:
    assert decode_token(encode_token(context)) == context


GARBAGE = [
    "",
    "A",
    "AAAA",
    "opaquetoken123",
    "é" * 12,
    "AAAAAAAAAAA=",
    "AAAAAAAAAA AAAAAAAAAAA",
    encode_token({1: 2})[:-4],
    encode_token({1: 2}) + "AAAA",
    "A" + encode_token({1 << 63: 2})[1:],
    encode_token({1: 2}) + "\n",
    encode_token({1: 2**63}),
    encode_token(dict.fromkeys(range(DOTS_MAX + 1), 1)),
]


@pytest.mark.parametrize("token", GARBAGE)
def test_garbage_is_no_token(token: str) -> None:
    with pytest.raises(InvalidToken):
        decode_token(token)


@given(
    st.text(max_size=60) | st.binary(max_size=60).map(lambda raw: urlsafe_b64encode(raw).decode())
)
def test_no_text_breaks_the_decoder(text: str) -> None:
    with suppress(InvalidToken):
        assert encode_token(decode_token(text)) == text


# --- merge laws


@given(items, items, items)
def test_merge_is_a_join(a: Item, b: Item, c: Item) -> None:
    assert a.merge(a).encode() == a.encode()
    assert a.merge(b).encode() == b.merge(a).encode()
    assert a.merge(b).merge(c).encode() == a.merge(b.merge(c)).encode()
    assert a.merge(b).merge(a).encode() == a.merge(b).encode()


@given(items, items)
def test_the_token_of_a_merge_covers_both_writes(a: Item, b: Item) -> None:
    context = a.merge(b).context
    assert not a.newer_than(context) and not b.newer_than(context)
    assert context == merge_contexts(a.context, b.context)
    assert a.newer_than(b.context) == is_newer(a.context, b.context)


@given(items)
def test_rows_come_back(item: Item) -> None:
    assert Item.decode(item.encode()) == item


@pytest.mark.parametrize(
    "row", [b"", b"\x92\x01\x01", b"\x92\x01\x91\x93\x01\x05\x91\x92\x05\xa1x", b"\x91\x02"]
)
def test_bytes_that_are_no_item_are_refused(row: bytes) -> None:
    with pytest.raises(StorageFailed):
        Item.decode(row)


# --- semantics


def test_the_example_of_the_paper() -> None:
    """The example is from Garage's K2V specification."""
    item = (
        Item().with_write(1, 1, b"v1", {}).with_write(1, 2, b"v2", {}).with_write(2, 3, b"v3", {})
    )
    assert item.context == {1: 2, 2: 3} and item.values() == [b"v1", b"v2", b"v3"]
    simple = item.with_write(2, 4, b"v4", item.context)
    assert simple.values() == [b"v4"]
    between = item.with_write(1, 5, b"v5", {1: 1})
    assert between.values() == [b"v2", b"v5", b"v3"]
    assert between.with_write(2, 4, b"v4", item.context).values() == [b"v5", b"v4"]


def test_a_value_written_twice_is_shown_once() -> None:
    item = (
        Item()
        .with_write(1, 1, b"same", {})
        .with_write(2, 1, b"same", {})
        .with_write(2, 2, None, {})
    )
    assert item.values() == [b"same", None]
    assert counts_of(item) == Counts(entries=1, conflicts=1, values=1, total_bytes=4)
    assert not item.deleted


def test_a_deletion_keeps_what_it_has_seen() -> None:
    item = Item().with_write(1, 1, b"value", {})
    deleted = item.with_write(2, 9, None, item.context)
    assert deleted.deleted and deleted.values() == [None]
    assert counts_of(deleted) == Counts()
    assert deleted.merge(item) == deleted, "an old copy does not bring it back"


def test_counts_of_replicas_are_taken_one_by_one() -> None:
    assert max_counts([Counts(1, 0, 5, 2), Counts(2, 0, 3, 9)]) == Counts(2, 0, 5, 9)


@dataclass
class Replica:
    """A replica that timestamps writes, with model state. `history` holds all dots it has seen."""

    id: int
    item: Item = field(default_factory=Item)
    alive: dict[tuple[int, int], bytes] = field(default_factory=dict)
    history: set[tuple[int, int]] = field(default_factory=set)
    time: int = 0

    def write(self, value: bytes, context: dict[int, int], seen: set[tuple[int, int]]) -> None:
        self.time += 1
        self.item = self.item.with_write(self.id, self.time, value, context)
        self.history |= seen | {(self.id, self.time)}
        self.alive = {dot: old for dot, old in self.alive.items() if dot not in seen}
        self.alive[self.id, self.time] = value

    def meet(self, other: Replica) -> None:
        self.item = self.item.merge(other.item)
        kept = {
            dot: value
            for mine, theirs in ((self, other), (other, self))
            for dot, value in mine.alive.items()
            if dot in theirs.alive or dot not in theirs.history
        }
        self.alive = kept
        self.history |= other.history


steps = st.lists(
    st.tuples(
        st.sampled_from(["write", "blind", "read", "meet"]), st.integers(0, 2), st.integers(0, 2)
    ),
    max_size=30,
)


@given(steps)
def test_exactly_what_nobody_has_overwritten_is_there(steps: list[tuple[str, int, int]]) -> None:
    """Replicas gossip, and clients write with possibly stale contexts read from any replica."""
    replicas = [Replica(number + 1) for number in range(3)]
    reads: dict[int, tuple[dict[int, int], set[tuple[int, int]]]] = {}
    for count, (verb, one, two) in enumerate(steps):
        replica = replicas[one]
        value = b"%d" % count
        if verb == "write":
            replica.write(value, *reads.get(two, ({}, set())))
        elif verb == "blind":
            replica.write(value, {}, set())
        elif verb == "read":
            reads[two] = replica.item.context, set(replica.history)
        else:
            replica.meet(replicas[two])
        for each in replicas:
            assert sorted(each.item.values(), key=repr) == sorted(each.alive.values(), key=repr)
