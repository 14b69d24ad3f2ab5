"""Compare-and-set on object versions and global bucket names, as functions for CASPaxos.

This module is pure; core/paxos.py plans the messages.

Object versions. Conditional writes coexist with plain writes. A plain write reads the newest clock
value from a quorum and gets a higher one (`plain_timestamp`). A conditional write is decided on the
newest version that a quorum knows. Its timestamp is the successor of the newest known one, not a
clock reading, so no write that it did not see can be ordered between the two.

Rejections. A plain write that is still in flight, or has failed, may be on a minority of the
replicas. A later read could miss it, and so contradict a rejection that was based on it. If part of
the quorum lacks such a write, an empty proposal therefore carries it there before the rejection is
returned (`rests_on_minority`). Any other rejection takes one round trip.

Updates of a version (Object Lock). The row may lie far below the current version, where a promise
does not report it and an accept does not carry it. A later proposal could then replace the update
on the acceptors that have not learned it, and a third quorum would miss it. The name of an update
therefore contains its row's name and always leaves a note. Acceptors report the rows that their
notes name, and the next accept carries them.

Global names. The register of a name is its alias row. Every change goes through Paxos and gets a
higher timestamp than the value it was decided on, and the merge keeps the newest value. Of all
proposals, only the chosen one can therefore be the newest. A replica returns the target bucket's
row with the alias, because both are needed to determine whether the name is taken.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from garage_lite.core.errors import CallerError, OperationAborted
from garage_lite.core.ids import VersionId
from garage_lite.core.model.buckets import Alias
from garage_lite.core.model.objects import ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import (
    TIMESTAMP_BYTES,
    Table,
    VersionTimestamp,
    ballot_row,
    bucket_of,
    catalog_row,
    encoded_timestamp_of,
    object_row,
    table_of,
    timestamp_of,
    undecided_row,
)
from garage_lite.core.paxos import (
    Acceptor,
    Ballot,
    ChangeFunction,
    Condition,
    PaxosResult,
    Proposal,
    QuorumState,
    RegisterRules,
    Rows,
)
from garage_lite.core.table.preconditions import bucket_exists
from garage_lite.core.table.read_merge import inline_rows
from garage_lite.core.table.schema import Update, View
from garage_lite.core.table.specs import merge_rows

SUCCESSOR_MAX: Final = 0xFFFF
_SUCCESSOR_STEP: Final = 2
"""The distance to a conditional write. The value in between is for `rewritten_timestamp`."""
_PLAIN_SUCCESSORS: Final = 0x7FFF

CasFunction = Callable[[Sequence[ObjectVersion], ObjectVersion], None]
"""The condition of a compare-and-set. It receives the live versions (newest first) and the proposed
version, and raises a CallerError to reject the write."""
VersionUpdate = Callable[[Sequence[ObjectVersion], ObjectVersion], ObjectVersion | None]
"""Receives the live versions and one of them, and returns that version changed, or None to leave
it. The result must win the merge with the stored row. Raises a CallerError to reject the change."""


def name_of(row_key: bytes) -> bytes:
    """Return the suffix that identifies an object row among the rows of its key."""
    return encoded_timestamp_of(row_key)


def successor_of(versions: Iterable[VersionTimestamp], id_: VersionId) -> VersionTimestamp:
    """Return the timestamp that immediately follows the newest of `versions`."""
    newest = max(versions, default=None)
    if newest is None:
        return VersionTimestamp(0, 1, id_)
    if newest.successor + _SUCCESSOR_STEP > SUCCESSOR_MAX:
        return VersionTimestamp(newest.clock + 1, 0, id_)
    return VersionTimestamp(newest.clock, newest.successor + _SUCCESSOR_STEP, id_)


def plain_timestamp(at_least: int, rank: int, nodes: int, id_: VersionId) -> VersionTimestamp:
    """Return the timestamp for a plain write in a cluster, with a clock value from `at_least` on.

    Two plain writes must not have the same clock value and successor, or one would sort between the
    other and a conditional write based on it. Writers whose clocks are behind would often collide,
    because each adds 1 to the same newest value. The node with index `rank` among `nodes` therefore
    uses only the clock values that are congruent to its rank. Nodes that know different layouts may
    still share a value, so the successor starts at a random number, taken from the id.
    """
    successor = 1 + int.from_bytes(id_[:2], "big") % _PLAIN_SUCCESSORS
    return VersionTimestamp(at_least + (rank - at_least) % nodes, successor, id_)


def rewritten_timestamp(sent: VersionTimestamp) -> VersionTimestamp:
    """Return the timestamp for a corrected copy of a plain write that replicas may have stored.

    The copy needs a row of its own. It sorts directly after `sent`, before every write that was
    ordered after `sent`, so the write cannot take effect a second time.
    """
    return sent._replace(successor=sent.successor + 1)


def versions_in(rows: Mapping[bytes, bytes]) -> list[ObjectVersion]:
    """Return the versions among the rows of one key, newest first."""
    keys = sorted(key for key in rows if table_of(key) == Table.OBJECT)
    return [ObjectVersion.decode(timestamp_of(key), rows[key]) for key in keys]


def conditional_write(
    prefix: bytes,
    version: ObjectVersion,
    check: CasFunction,
    companion_rows: Callable[[ObjectVersion], Rows] = lambda placed: (),
    conditions: Sequence[Condition] | None = None,
) -> ChangeFunction[ObjectVersion | CallerError]:
    """Return the Paxos change function that writes `version` unless `check` rejects it.

    Only the id of the version's timestamp is used. `prefix` is the key's object prefix, and
    `companion_rows(placed)` returns rows to write with the version.

    `conditions` are extra preconditions of the proposal. Pass them when other writers may propose a
    different version with the same id: the first one chosen wins, and later writers get
    OperationAborted.

    A proposer that finishes this proposal has its preconditions checked again, so nothing is chosen
    in a bucket that a deletion has meanwhile found empty.
    """
    exists = bucket_exists(bucket_of(prefix))
    preconditions = ((int(exists.kind), exists.key, exists.value), *(conditions or ()))

    def change(known: QuorumState, ballot: Ballot) -> PaxosResult[ObjectVersion | CallerError]:
        versions = versions_in(known.rows)
        stamp = _chosen_timestamp(known, versions, version.id)
        if stamp is not None and conditions is not None:
            return PaxosResult(OperationAborted())
        if stamp is not None:
            return PaxosResult(version._replace(timestamp=stamp, order_final=True), chosen=True)
        alive = live_versions(versions)
        stamp = successor_of((each.timestamp for each in versions), version.id)
        placed = version._replace(timestamp=stamp, order_final=True, ballot=ballot)
        try:
            check(alive, placed)
        except CallerError as refusal:
            return PaxosResult(refusal)
        row = object_row(prefix, stamp)
        rows = ((row, placed.encode()), *companion_rows(placed))
        return PaxosResult(placed, Proposal(name_of(row), rows, conditions=preconditions))

    return change


def remove_version(
    prefix: bytes,
    name: bytes,
    choose: Callable[[Sequence[ObjectVersion]], ObjectVersion | None],
) -> ChangeFunction[CallerError | None]:
    """Return the change function that removes one version.

    `choose(live_versions)` returns the version to remove, returns None to remove nothing, or raises
    to reject the request. `name` identifies the removal and must not be the name of a row.
    """

    def change(known: QuorumState, ballot: Ballot) -> PaxosResult[CallerError | None]:
        if name in known.notes:
            return PaxosResult(None, chosen=True)
        alive = live_versions(versions_in(known.rows))
        try:
            version = choose(alive)
        except CallerError as refusal:
            return PaxosResult(refusal)
        if version is None:
            return PaxosResult(None)
        row = object_row(prefix, version.timestamp)
        gone = version.as_removed().encode()
        return PaxosResult(None, Proposal(name, ((row, gone),)))

    return change


def update_name(row: bytes, token: bytes) -> bytes:
    """Return the proposal name for an update of `row`. `token` is random, of a timestamp's size."""
    return token + name_of(row)


def is_update(name: bytes) -> bool:
    return len(name) == 2 * TIMESTAMP_BYTES


def updated_rows(prefix: bytes, names: Iterable[bytes]) -> list[bytes]:
    """Return the keys of the rows that the updates among these proposal names changed."""
    return sorted({prefix + name_of(name) for name in names if is_update(name)})


def updated_version(
    versions: list[ObjectVersion], row: bytes, update: VersionUpdate
) -> ObjectVersion | None:
    """Return the result of `update` for the version in `row`, or None if that is not live."""
    alive, stamp = live_versions(versions), timestamp_of(row)
    return next((update(alive, one) for one in alive if one.timestamp == stamp), None)


def update_version(
    row: bytes, name: bytes, update: VersionUpdate
) -> ChangeFunction[ObjectVersion | CallerError | None]:
    """Return the change function that applies `update` to the version in `row`.

    `name` comes from `update_name`, and the promises must include the row.
    """
    proposed: list[ObjectVersion] = []

    def change(known: QuorumState, _: Ballot) -> PaxosResult[ObjectVersion | CallerError | None]:
        if name in known.notes:
            return PaxosResult(proposed[-1], chosen=True)
        try:
            version = updated_version(versions_in(known.rows), row, update)
        except CallerError as refusal:
            return PaxosResult(refusal)
        if version is None:
            return PaxosResult(None)
        proposed[:] = [version]
        rows = {row: version.encode()}
        if not version.removed:  # A replica that missed the version needs its data too.
            rows |= {key: known.rows[key] for key in inline_rows(rows) if key in known.rows}
        return PaxosResult(version, Proposal(name, tuple(rows.items()), (name,)))

    return change


def undecided_rows(register: bytes, proposal: Proposal) -> list[bytes]:
    """Return the key of the UNDECIDED row that marks the accepted proposal, unless it is empty."""
    if proposal.rows:
        key, value = proposal.rows[0]
        if table_of(key) == Table.OBJECT and (
            is_update(proposal.name) or ObjectVersion.decode(timestamp_of(key), value).removed
        ):
            # Readers already know the row. Sort the marker above all versions so that they notice
            # it.
            return [undecided_row(register + bytes(TIMESTAMP_BYTES))]
        return [undecided_row(key)]
    # 0.6.0 makes proposals that only leave a note, and acceptors may still have one stored. It
    # changes no row, so its marker sorts below all versions.
    return [undecided_row(register + b"\xff" * TIMESTAMP_BYTES)] if proposal.settles else []


def learn_from_version(
    get: Callable[[bytes], bytes | None], prefix: bytes, key: bytes, version: ObjectVersion
) -> dict[bytes, bytes | None]:
    """Return the changes to the acceptor's rows when a chosen version arrives outside Paxos.

    The version's proposal, and any accepted earlier, is then decided. A value of None deletes the
    row. Raises StorageFailed.
    """
    stored = None if version.ballot is None else get(ballot_row(prefix))
    if stored is None or version.ballot is None:
        return {}
    before = Acceptor.decode(stored)
    after = before.observe_chosen(name_of(key), Ballot(*version.ballot))
    if after == before:
        return {}
    rows: dict[bytes, bytes | None] = {ballot_row(prefix): after.encode()}
    if not after.undecided:
        rows.update(dict.fromkeys(undecided_rows(prefix, before.proposal)))
    return rows


def must_settle(undecided: Iterable[bytes], current: bytes) -> bool:
    """Return whether a reader must resolve undecided proposals before it responds.

    It must if any key in `undecided` may be newer than the current version's row (see
    `current_row`).
    """
    return any(key < current for key in undecided)


def _chosen_timestamp(
    known: QuorumState, versions: Sequence[ObjectVersion], id_: VersionId
) -> VersionTimestamp | None:
    """Return the timestamp under which a version with this id was chosen."""
    stamps = [each.timestamp for each in versions] + [timestamp_of(name) for name in known.notes]
    return next((stamp for stamp in stamps if stamp.id == id_), None)


def current_row(
    register: bytes, responses: Sequence[Mapping[bytes, bytes]], rules: RegisterRules
) -> bytes:
    """Return the key of the current version's row after merging the rows of several replicas.

    If no version is live, return a key that sorts after all versions.
    """
    rows: dict[bytes, bytes] = {}
    for response in responses:
        for key, value in response.items():
            rows[key] = rules.merge(key, rows.get(key), value)
    alive = live_versions(versions_in(rows))
    return (
        object_row(register, alive[0].timestamp) if alive else register + b"\xff" * TIMESTAMP_BYTES
    )


def rows_to_carry(known: QuorumState) -> Rows:
    """Return the rows that an accept must carry: the current version and any newer rows.

    Older rows do not affect the decision, but those that were updated are carried too.
    """
    newest = live_versions(versions_in(known.rows))[:1]
    updated = set(updated_rows(b"", known.notes))
    rows = {}
    for key in known.divergent:
        if table_of(key) == Table.OBJECT and (
            not newest or timestamp_of(key) >= newest[0].timestamp or name_of(key) in updated
        ):
            rows[key] = known.rows[key]
    for inline in list(inline_rows(rows)):
        if inline in known.rows:
            rows[inline] = known.rows[inline]
    return tuple(sorted(rows.items()))


def rests_on_minority(known: QuorumState) -> bool:
    """Return whether a decision was based on a plain write that part of the quorum lacks.

    A version with a ballot was chosen, so every quorum knows of it. Its removal may be a plain
    write.
    """
    carried = versions_in(dict(rows_to_carry(known)))
    return any(version.ballot is None or version.removed for version in carried)


VERSION_RULES: Final = RegisterRules(merge_rows, rows_to_carry, is_update, rests_on_minority)
"""Rules for registers that hold the versions of one object key."""


ALIAS_RULES: Final = RegisterRules(
    merge_rows, lambda known: tuple((key, known.rows[key]) for key in sorted(known.divergent))
)
"""Rules for registers that are alias rows."""


def rows_of_name(register: bytes, view: View) -> dict[bytes, bytes]:
    """Return a replica's rows for a name: the alias row and the row of its target bucket."""
    rows: dict[bytes, bytes] = {}
    value = view.get(register)
    if value is not None:
        rows[register] = value
        target = Alias.decode(value).target.value
        row = None if target is None else catalog_row(Table.BUCKET, target)
        bucket = None if row is None else view.get(row)
        if row is not None and bucket is not None:
            rows[row] = bucket
    return rows


Edit = Callable[[View, int], Sequence[Update]]
"""A change to the catalog: a function from the current rows and a new timestamp to the updates. It
raises a CallerError to reject the change."""


class AliasWrite(NamedTuple):
    """The rows that a change to a name writes."""

    alias: Update | None
    """The new alias row, or None to leave the name unchanged."""
    others: Sequence[Update]
    """Other rows to write with it."""


AliasChange = Callable[[Mapping[bytes, bytes]], AliasWrite]
"""A function from a quorum's rows for the name (see `rows_of_name`) to the rows to write. It raises
a CallerError to reject the change."""


def change_alias(name: bytes, change: AliasChange) -> ChangeFunction[AliasWrite | CallerError]:
    """Return the Paxos change function that applies `change` under the proposal name `name`.

    Its result is the rows that were written.
    """
    made: list[AliasWrite] = []

    def judge(known: QuorumState, ballot: Ballot) -> PaxosResult[AliasWrite | CallerError]:
        if name in known.notes:
            return PaxosResult(made[-1], chosen=True)
        try:
            wanted = change(known.rows)
        except CallerError as refusal:
            return PaxosResult(refusal)
        if wanted.alias is None:
            return PaxosResult(wanted)
        made.append(wanted)
        rows = tuple((row.key, row.value) for row in (wanted.alias, *wanted.others))
        return PaxosResult(wanted, Proposal(name, rows))

    return judge
