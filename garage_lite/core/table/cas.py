"""Compare-and-set on object versions and global bucket names, as functions for CASPaxos.

This module is pure; core/paxos.py plans the messages.

Object versions. Conditional writes coexist with blind writes. A blind write takes its timestamp
from the clock and reads nothing. Its order is final once a quorum has received it on time, that is,
before any write with a higher timestamp. A conditional write is decided on the newest version that
a quorum knows:

- Its timestamp is the successor of the newest known one, not a clock reading. Every write that it
  did not see is therefore ordered after it.
- If the newest version is a blind write whose order is not final, the chosen proposal finalizes it
  and leaves a note for its writer. A rejected conditional write proposes an empty value for this
  purpose.
- A blind write that was late on some replica is finished by a Paxos round. It stands if it is
  already final or is the newest version. Otherwise a successor of the newest version replaces it
  and refers to it.

`order_final` is set only when the order can no longer change: by the writer after a quorum received
the write on time, or by a chosen proposal.

Global names. The register of a name is its alias row. Every change goes through Paxos and gets a
higher timestamp than the value it was decided on, and the merge keeps the newest value. Of all
proposals, only the chosen one can therefore be the newest. A replica returns the target bucket's
row with the alias, because both are needed to determine whether the name is taken.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from garage_lite.core.errors import CallerError, OperationAborted, Unavailable
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.buckets import Alias
from garage_lite.core.model.objects import ObjectVersion, survivors
from garage_lite.core.model.rowkeys import (
    STAMP_BYTES,
    Stamp,
    Table,
    ballot_row,
    everywhere_row,
    object_row,
    stamp_of,
    undecided_row,
)
from garage_lite.core.paxos import (
    Acceptor,
    Ballot,
    Condition,
    Judge,
    Known,
    Proposal,
    Rows,
    Rules,
    Verdict,
)
from garage_lite.core.table.preconditions import bucket_exists
from garage_lite.core.table.read_merge import inline_rows
from garage_lite.core.table.schema import Update, View, merge_rows

SUCCESSOR_MAX: Final = 0xFFFF
FORGOT_LEAD_US: Final = 3_600_000_000
"""Maximum clock skew between two writers (the same as hlc.MAX_LEAD_US)."""

Check = Callable[[Sequence[ObjectVersion], ObjectVersion], None]
"""The condition of a compare-and-set. It receives the live versions (newest first) and the proposed
version, and raises a CallerError to reject the write."""


def name_of(row_key: bytes) -> bytes:
    """Return the suffix that identifies an object row among the rows of its key."""
    return row_key[-STAMP_BYTES:]


def is_late(stamp: Stamp, others: Iterable[Stamp]) -> bool:
    """Return whether a blind write arrived after a write with an equal or higher clock value.

    Equal values count because a successor has the clock value of the version it was decided on.
    """
    return any(other.clock >= stamp.clock for other in others)


def successor_of(versions: Iterable[Stamp], id_: VersionId) -> Stamp:
    """Return the timestamp that immediately follows the newest of `versions`."""
    newest = max(versions, default=None)
    if newest is None:
        return Stamp(0, 1, id_)
    if newest.successor == SUCCESSOR_MAX:
        return Stamp(newest.clock + 1, 0, id_)
    return Stamp(newest.clock, newest.successor + 1, id_)


def versions_in(rows: Mapping[bytes, bytes]) -> list[ObjectVersion]:
    """Return the versions among the rows of one key, newest first."""
    keys = sorted(key for key in rows if key[0] == Table.OBJECT)
    return [ObjectVersion.decode(stamp_of(key), rows[key]) for key in keys]


def conditional(
    prefix: bytes,
    version: ObjectVersion,
    check: Check,
    riders: Callable[[ObjectVersion], Rows] = lambda placed: (),
    conditions: Sequence[Condition] | None = None,
) -> Judge[ObjectVersion | CallerError]:
    """Return the Paxos change function that writes `version` unless `check` rejects it.

    Only the id of the version's timestamp is used. `prefix` is the key's object prefix, and
    `companion_rows(placed)` returns rows to write with the version.

    `conditions` are extra preconditions of the proposal. Pass them when other writers may propose a
    different version with the same id: the first one chosen wins, and later writers get
    OperationAborted.

    A proposer that finishes this proposal has its preconditions checked again, so nothing is chosen
    in a bucket that a deletion has meanwhile found empty.
    """
    exists = bucket_exists(BucketId(prefix[2:34]))
    holding = ((int(exists.rule), exists.key, exists.value), *(conditions or ()))

    def judge(known: Known, ballot: Ballot) -> Verdict[ObjectVersion | CallerError]:
        versions = versions_in(known.rows)
        stamp = _stamp_known(known, versions, version.id)
        if stamp is not None and conditions is not None:
            return Verdict(OperationAborted())
        if stamp is not None:
            return Verdict(version._replace(stamp=stamp, settled=True), chosen=True)
        alive = survivors(versions)
        stamp = successor_of((each.stamp for each in versions), version.id)
        placed = version._replace(stamp=stamp, settled=True, ballot=ballot)
        settles, confirms = _settled(prefix, known, alive[:1])
        try:
            check(alive, placed)
        except CallerError as refusal:
            return Verdict(refusal, Proposal(b"", (), settles), confirms)
        row = object_row(prefix, stamp)
        rows = ((row, placed.encode()), *riders(placed))
        proposal = Proposal(name_of(row), rows, settles, holding)
        return Verdict(placed, proposal, confirms)

    return judge


def finishing_blind(
    prefix: bytes, late: ObjectVersion, new_id: VersionId, riders: Rows = ()
) -> Judge[ObjectVersion]:
    """Return the change function that resolves a late blind write by keeping or replacing it.

    `late` must already say what it supersedes once it is final. `companion_rows` are written with
    the replacement. `new_id` may be the late version's own id if they include its data.
    """

    def judge(known: Known, ballot: Ballot) -> Verdict[ObjectVersion]:
        versions = versions_in(known.rows)
        stamp = _stamp_known(known, versions, new_id, late.stamp)
        if stamp is not None:
            stands = late._replace(stamp=stamp, settled=True, replaces=late.stamp)
            return Verdict(stands, chosen=True)
        row = object_row(prefix, late.stamp)
        stands = late._replace(settled=True)
        mine = [each for each in versions if each.stamp == late.stamp]
        if name_of(row) in known.notes or any(each.settled for each in mine):
            return Verdict(stands)
        if known.forgot and known.forgot > late.stamp.clock - FORGOT_LEAD_US:
            raise Unavailable("It is unknown whether this took effect. Look, then retry.")
        if mine and survivors(versions)[:1] == mine:
            return Verdict(stands, Proposal(b"", (), (name_of(row),)), ((row, stands.encode()),))
        stamp = successor_of([late.stamp, *(each.stamp for each in versions)], new_id)
        placed = late._replace(stamp=stamp, settled=True, replaces=late.stamp, ballot=ballot)
        row = object_row(prefix, stamp)
        return Verdict(placed, Proposal(name_of(row), ((row, placed.encode()), *riders)))

    return judge


def removing(
    prefix: bytes,
    name: bytes,
    choose: Callable[[Sequence[ObjectVersion]], ObjectVersion | None],
) -> Judge[CallerError | None]:
    """Return the change function that removes one version.

    `choose(live_versions)` returns the version to remove, returns None to remove nothing, or raises
    to reject the request. `name` identifies the removal and must not be the name of a row.
    """

    def judge(known: Known, ballot: Ballot) -> Verdict[CallerError | None]:
        if name in known.notes:
            return Verdict(None, chosen=True)
        alive = survivors(versions_in(known.rows))
        settles, confirms = _settled(prefix, known, alive[:1])
        try:
            version = choose(alive)
        except CallerError as refusal:
            return Verdict(refusal, Proposal(b"", (), settles), confirms)
        if version is None:
            return Verdict(None, Proposal(b"", (), settles), confirms)
        row = object_row(prefix, version.stamp)
        gone = version.gone().encode()
        return Verdict(None, Proposal(name, ((row, gone),), settles), confirms)

    return judge


def undecided_rows(register: bytes, proposal: Proposal) -> list[bytes]:
    """Return the key of the UNDECIDED row that marks the accepted proposal, unless it is empty."""
    if proposal.rows:
        key, value = proposal.rows[0]
        if key[0] == Table.OBJECT and ObjectVersion.decode(stamp_of(key), value).removed:
            # Readers already know the removed row. Sort the marker above all versions so that they
            # notice it.
            return [undecided_row(register + bytes(STAMP_BYTES))]
        return [undecided_row(key)]
    # The proposal only finalizes other writes. Sort its marker below all versions.
    return [undecided_row(register + b"\xff" * STAMP_BYTES)] if proposal.settles else []


def met_by_ballot(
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
    after = before.met(name_of(key), Ballot(*version.ballot))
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


def _stamp_known(
    known: Known, versions: Sequence[ObjectVersion], id_: VersionId, but: Stamp | None = None
) -> Stamp | None:
    """Return the timestamp, other than `but`, under which a version with this id was chosen."""
    stamps = [each.stamp for each in versions] + [stamp_of(name) for name in known.notes]
    return next((stamp for stamp in stamps if stamp.id == id_ and stamp != but), None)


def _settled(
    prefix: bytes, known: Known, newest: Sequence[ObjectVersion]
) -> tuple[tuple[bytes, ...], Rows]:
    """Return the names and updated rows that a decision on the newest version finalizes."""
    for version in newest:
        row = object_row(prefix, version.stamp)
        if not version.settled and name_of(row) not in known.notes:
            return (name_of(row),), ((row, version._replace(settled=True).encode()),)
    return (), ()


def current_row(register: bytes, answers: Sequence[Mapping[bytes, bytes]], rules: Rules) -> bytes:
    """Return the key of the current version's row after merging the rows of several replicas.

    If no version is live, return a key that sorts after all versions.
    """
    rows: dict[bytes, bytes] = {}
    for answer in answers:
        for key, value in answer.items():
            rows[key] = rules.merge(key, rows.get(key), value)
    alive = survivors(versions_in(rows))
    return object_row(register, alive[0].stamp) if alive else register + b"\xff" * STAMP_BYTES


def carried(known: Known) -> Rows:
    """Return the rows that an accept must carry: the current version and any newer rows.

    Older rows do not affect the decision.
    """
    newest = survivors(versions_in(known.rows))[:1]
    rows = {}
    for key in known.uneven:
        if key[0] == Table.OBJECT and not (newest and stamp_of(key) < newest[0].stamp):
            rows[key] = known.rows[key]
    for inline in list(inline_rows(rows)):
        if inline in known.rows:
            rows[inline] = known.rows[inline]
    return tuple(sorted(rows.items()))


VERSIONS: Final = Rules(merge_rows, carried)
"""Rules for registers that hold the versions of one object key."""


NAMES: Final = Rules(
    merge_rows, lambda known: tuple((key, known.rows[key]) for key in sorted(known.uneven))
)
"""Rules for registers that are alias rows."""


def rows_of_name(register: bytes, view: View) -> dict[bytes, bytes]:
    """Return a replica's rows for a name: the alias row and the row of its target bucket."""
    rows: dict[bytes, bytes] = {}
    value = view.get(register)
    if value is not None:
        rows[register] = value
        target = Alias.decode(value).target.value
        row = None if target is None else everywhere_row(Table.BUCKET, target)
        bucket = None if row is None else view.get(row)
        if row is not None and bucket is not None:
            rows[row] = bucket
    return rows


class Named(NamedTuple):
    """The rows that a change to a name writes."""

    alias: Update | None
    """The new alias row, or None to leave the name unchanged."""
    others: Sequence[Update]
    """Other rows to write with it."""


Change = Callable[[Mapping[bytes, bytes]], Named]
"""A function from a quorum's rows for the name (see `rows_of_name`) to the rows to write. It raises
a CallerError to reject the change."""


def naming(name: bytes, change: Change) -> Judge[Named | CallerError]:
    """Return the Paxos change function that applies `change` under the proposal name `name`.

    Its result is the rows that were written.
    """
    made: list[Named] = []

    def judge(known: Known, ballot: Ballot) -> Verdict[Named | CallerError]:
        if name in known.notes:
            return Verdict(made[-1], chosen=True)
        try:
            wanted = change(known.rows)
        except CallerError as refusal:
            return Verdict(refusal)
        if wanted.alias is None:
            return Verdict(wanted)
        made.append(wanted)
        rows = tuple((row.key, row.value) for row in (wanted.alias, *wanted.others))
        return Verdict(wanted, Proposal(name, rows))

    return judge
