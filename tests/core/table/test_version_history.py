"""Tests that decisions based on a few rows of a key match the definition over all of its versions.

The model keeps every version that it has seen and calls `live_versions`. The replica's rows are
pruned, and are read a few at a time. Both must agree for every order of arrival.
"""

from __future__ import annotations

from collections.abc import Sequence
from unittest.mock import patch

import pytest
from hypothesis import given
from hypothesis import strategies as st

from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.counters import Counters
from garage_lite.core.model.objects import ObjectVersion, Supersedes, VersionKind, live_versions
from garage_lite.core.model.rowkeys import (
    Table,
    VersionTimestamp,
    counter_row,
    deep_version_row,
    inline_row,
    object_prefix,
    object_row,
    object_row_of,
    timestamp_of,
)
from garage_lite.core.table import version_history
from garage_lite.core.table.cas import rewritten_timestamp
from garage_lite.core.table.file_index import COMPLETE, IndexChanges
from garage_lite.core.table.schema import Change, Removal, Update
from garage_lite.core.table.version_history import (
    has_dependencies,
    live_version_by_id,
    newest_live_version,
    rows_that_decide,
    version_row_keys,
)
from tests.core.table.views import DictView

BUCKET = BucketId(bytes(range(32)))
PREFIX = object_prefix(BUCKET, b"key")


def version(number: int, **fields: object) -> ObjectVersion:
    stamp = VersionTimestamp(number, 0, VersionId(number.to_bytes(16, "big")))
    plain = ObjectVersion(stamp, VersionKind.INLINE, number, number, null=False)
    return plain._replace(**fields)  # type: ignore[arg-type]


def row(of: ObjectVersion) -> bytes:
    return object_row(PREFIX, of.timestamp)


def put(new: ObjectVersion) -> list[Change]:
    changes: list[Change] = [Update(row(new), new.encode())]
    if new.kind is VersionKind.INLINE:
        changes.append(Update(inline_row(BUCKET, new.id), b"x" * new.size))
    return changes


@st.composite
def writes(draw: st.DrawFn, number: int) -> list[ObjectVersion]:
    """Draw the rows of one write, as commit.py, delete.py and rename_plan.py make them.

    Pruning relies on these properties of the writers, and is wrong for other histories:

    - A version supersedes others exactly if it is a null version. Both follow from the bucket's
      versioning, and neither changes afterwards.
    - A version replaces only its own first attempt, which a change of the versioning has stopped.
      Only null versions are stopped, and only once, so replacements form no chains.
    - Versioning is never switched off again, so no replacement has `Supersedes.ALL`.

    A writer replaces an attempt only if no replica has stored it (`was_stored`). Version
    0.1.0 (data format 1) did not check that, so the attempt may arrive too. It is left out if its
    replacement supersedes nothing, because only other replicas can restore what the attempt has
    removed.
    """
    kind = draw(st.sampled_from([*[VersionKind.INLINE] * 2, VersionKind.DELETE_MARKER]))
    supersedes = draw(st.sampled_from([*[Supersedes.NONE] * 2, *Supersedes]))
    size = number if kind is VersionKind.INLINE else 0
    first = version(number, kind=kind, size=size, null=bool(supersedes), supersedes=supersedes)
    if not first.null or draw(st.booleans()):
        return [first]
    supersedes = draw(st.sampled_from([Supersedes.NONE, Supersedes.NULL]))
    second = first._replace(
        timestamp=rewritten_timestamp(first.timestamp),
        null=bool(supersedes),
        supersedes=supersedes,
        replaces=first.timestamp,
    )
    return [first, second] if second.null and draw(st.booleans()) else [second]


@st.composite
def arrivals(draw: st.DrawFn) -> list[ObjectVersion]:
    """Draw the versions of one key in the order in which a replica receives them.

    Some versions arrive twice, and one of the copies may lack the removal.
    """
    made = [
        v._replace(removed=draw(st.integers(0, 3)) == 0)
        for number in range(1, draw(st.integers(2, 12)))
        for v in draw(writes(number))
    ]
    early = [
        v._replace(removed=draw(st.booleans()) and v.removed) for v in made if draw(st.booleans())
    ]
    if draw(st.booleans()):
        return [*draw(st.permutations(early)), *draw(st.permutations(made))]
    return draw(st.permutations([*early, *made]))


def visible(current: ObjectVersion | None) -> VersionTimestamp | None:
    """Clients cannot tell a key with a tombstone from a key without versions."""
    return None if current is None or current.is_tombstone else current.timestamp


def counted(alive: Sequence[ObjectVersion]) -> Counters:
    return Counters(
        objects=int(bool(alive) and alive[0].has_data), total_bytes=sum(v.size for v in alive)
    )


def check(view: DictView, ever: dict[VersionTimestamp, ObjectVersion]) -> None:
    """Check that the replica's state matches the definition applied to all versions ever seen."""
    everything = [ever[stamp] for stamp in sorted(ever, reverse=True)]
    alive = live_versions(everything)
    assert Counters.decode(view.rows.get(counter_row(BUCKET), Counters().encode())) == counted(
        alive
    )
    assert set(view.of(Table.INLINE)) == {
        inline_row(BUCKET, v.id) for v in alive if v.kind is VersionKind.INLINE
    }
    current = newest_live_version(rows_that_decide(view, PREFIX))
    assert visible(current) == visible(alive[0] if alive else None)
    for one in everything:
        text = one.timestamp.text
        found = live_version_by_id(
            rows_that_decide(view, PREFIX, version_row_keys(PREFIX, text)), text
        )
        assert (found is not None) == (one in alive and not one.null and not one.is_tombstone)
    nulls = [v.timestamp for v in alive if v.null and not v.is_tombstone]
    null = live_version_by_id(rows_that_decide(view, PREFIX, ()), "null")
    assert (null and null.timestamp) == (nulls[0] if nulls else None)
    stored = [ObjectVersion.decode(timestamp_of(k), v) for k, v in view.of(Table.OBJECT).items()]
    buried = {object_row_of(key) for key in view.of(Table.DEEP_VERSION)}
    assert {row(v) for v in stored[version_history.TOP :] if has_dependencies(v)} <= buried


@pytest.mark.tier("medium")
@given(arrivals(), st.integers(1, 5), st.integers(1, 3), st.data())
def test_every_order_ends_as_the_plain_definition_says(
    met: list[ObjectVersion], top: int, at_once: int, data: st.DataObject
) -> None:
    view = DictView()
    ever: dict[VersionTimestamp, ObjectVersion] = {}
    with patch.object(version_history, "TOP", top):
        for at in range(0, len(met), at_once):
            batch = met[at : at + at_once]
            view.apply([change for new in batch for change in put(new)])
            for new in batch:
                ever[new.timestamp] = new.merge(ever.get(new.timestamp, new))
            check(view, ever)
        removed = [key for key, value in view.of(Table.OBJECT).items() if gone(key, value)]
        forgotten = data.draw(st.permutations(removed))
        for at in range(0, len(forgotten), at_once):
            keys = forgotten[at : at + at_once]
            if data.draw(st.booleans(), label="marked as aborted first"):
                view.apply([as_aborted(key, view.rows[key]) for key in keys if key in view.rows])
                check(view, ever)
            view.apply([Removal(key) for key in keys])
            check(view, ever)


@pytest.mark.tier("medium")
@given(arrivals(), st.integers(1, 5), st.integers(1, 3), st.booleans())
def test_the_file_index_is_always_as_a_build_would_make_it(met, top, at_once, has_blocks) -> None:
    """In a cluster, versions with blocks hide older ones until they are confirmed."""
    if has_blocks:
        met = [v._replace(kind=VersionKind.BLOCKS) if v.has_data else v for v in met]
        met += [v._replace(quorum_confirmed=True) for v in met]
    view = DictView()
    view.keep_index(BUCKET)

    def apply(changes: list[Change]) -> None:
        view.apply(changes, alone=not has_blocks)
        state, *derived = view.of(Table.FILE_INDEX).items()
        assert state[1].endswith(COMPLETE) and dict(derived) == view.index_built_anew(BUCKET)

    with patch.object(version_history, "TOP", top):
        for at in range(0, len(met), at_once):
            apply([change for new in met[at : at + at_once] for change in put(new)])
        for key, value in view.of(Table.OBJECT).items():
            apply([Removal(key)] if gone(key, value) else [])


def gone(key: bytes, value: bytes) -> bool:
    return ObjectVersion.decode(timestamp_of(key), value).removed


def as_aborted(key: bytes, value: bytes) -> Update:
    return Update(
        key, ObjectVersion.decode(timestamp_of(key), value)._replace(aborted=True).encode()
    )


MANY = 100_000


@pytest.fixture(scope="module")
def many() -> DictView:
    """A key with a null version from before versioning was enabled, and 100,000 more versions."""
    view = DictView()
    for new in [version(1, null=True, supersedes=Supersedes.ALL), *map(version, range(2, 8))]:
        view.apply(put(new))
    view.rows |= {row(v): v.encode() for v in map(version, range(8, MANY))}
    view.settle()
    return view


@pytest.mark.parametrize(
    "changes",
    [
        put(version(MANY)),
        put(version(MANY, kind=VersionKind.DELETE_MARKER, size=0)),
        put(version(MANY, null=True, supersedes=Supersedes.NULL)),
        put(version(MANY - 1, removed=True)),
        put(version(500, removed=True)),
        put(version(1, null=True, supersedes=Supersedes.ALL, removed=True)),
        put(version(MANY)._replace(timestamp=VersionTimestamp(600, 1, VersionId(bytes(16))))),
        put(version(1, null=True)._replace(timestamp=VersionTimestamp(0, 1, VersionId(bytes(16))))),
    ],
    ids=["put", "marker", "suspended", "newest", "deep", "null", "late", "under the floor"],
)
def test_100_000_versions_below_cost_no_reads(many: DictView, changes: list[Change]) -> None:
    many.rows_read = 0
    rows = many.plan(changes)
    assert many.rows_read <= 2 * version_history.TOP
    many.rows_read = 0
    own = {key: value for key, value in rows if key.startswith(PREFIX)}
    IndexChanges(many, BUCKET).follow(PREFIX, own)
    assert many.rows_read <= 3 * version_history.TOP


def test_100_000_versions_below_are_not_read_to_find_one(many: DictView) -> None:
    many.rows_read = 0
    assert newest_live_version(rows_that_decide(many, PREFIX)) == version(MANY - 1)
    text = version(777).version_id
    assert live_version_by_id(
        rows_that_decide(many, PREFIX, version_row_keys(PREFIX, text)), text
    ) == version(777)
    null = live_version_by_id(rows_that_decide(many, PREFIX, ()), "null")
    assert null is not None and null.timestamp.clock == 1
    assert many.rows_read <= 4 * version_history.TOP


def test_a_suspended_bucket_replaces_the_null_version_under_100_000(many: DictView) -> None:
    planned = dict(many.plan(put(version(MANY, null=True, supersedes=Supersedes.NULL))))
    null = ObjectVersion.decode(version(1).timestamp, planned[row(version(1))] or b"")
    assert null.removed and null.supersedes is Supersedes.ALL
    assert planned[inline_row(BUCKET, version(1).id)] is None


def test_a_row_that_rises_to_the_top_needs_no_buried_row() -> None:
    view = DictView()
    view.apply(put(version(1, null=True, supersedes=Supersedes.ALL)))
    for number in range(2, 8):
        view.apply(put(version(number)))
    assert list(view.of(Table.DEEP_VERSION)) == [deep_version_row(row(version(1)))]
    view.apply([Removal(row(version(number))) for number in range(3, 8)])
    assert not view.of(Table.DEEP_VERSION)
