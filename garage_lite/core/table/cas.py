"""How versions of an object are decided by ballot, beside those written without one.

A write without a ballot (blind) stamps with its clock and reads nothing; it stands once a quorum
had it *on time*. A conditional write is decided on the newest version that a quorum knows:

- its stamp is the successor of the newest known, not the clock: what it did not see is after it;
- where that version is a blind write not yet settled, its choice (when it is refused: an empty
  choice) settles that one, and says so to its writer by a note;
- a blind write that was late somewhere is finished by a ballot: is it settled, or the newest, it
  stands; else a new version, successor of the newest, replaces it and names it.

`settled` is set only when that is so for good: by the writer after a quorum on time, or with a
choice that says so. Pure: core/ballot.py plans the messages.

How global names are decided by ballot: the register of a name is its alias row. Pure.

Every change of a name goes by a ballot, each is stamped above the one it was decided on, and the
row keeps the newest: so of what was ever proposed the chosen one alone can be newest. Along with
the alias a replica tells of the bucket that it leads to, without which nobody can say whether the
name is taken.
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
"""How far the clocks of two writers may be apart (as hlc.MAX_LEAD_US)."""

Check = Callable[[Sequence[ObjectVersion], ObjectVersion], None]
"""(survivors, newest first, the version as it would be) -> raises a CallerError to refuse it."""


def name_of(row_key: bytes) -> bytes:
    """The name of an object row among those of its key."""
    return row_key[-STAMP_BYTES:]


def is_late(stamp: Stamp, others: Iterable[Stamp]) -> bool:
    """Whether a blind write comes after something that was stamped no lower. Successors have the
    clock of what they were decided on, so equal clocks count."""
    return any(other.clock >= stamp.clock for other in others)


def successor_of(versions: Iterable[Stamp], id_: VersionId) -> Stamp:
    """The stamp that comes right after the newest of `versions`."""
    newest = max(versions, default=None)
    if newest is None:
        return Stamp(0, 1, id_)
    if newest.successor == SUCCESSOR_MAX:
        return Stamp(newest.clock + 1, 0, id_)
    return Stamp(newest.clock, newest.successor + 1, id_)


def versions_in(rows: Mapping[bytes, bytes]) -> list[ObjectVersion]:
    """The versions among the rows of one key, newest first."""
    keys = sorted(key for key in rows if key[0] == Table.OBJECT)
    return [ObjectVersion.decode(stamp_of(key), rows[key]) for key in keys]


def conditional(
    prefix: bytes,
    version: ObjectVersion,
    check: Check,
    riders: Callable[[ObjectVersion], Rows] = lambda placed: (),
    conditions: Sequence[Condition] | None = None,
) -> Judge[ObjectVersion | CallerError]:
    """A write of `version` (its stamp's id counts) that `check` may refuse.

    `prefix` is the key's object prefix; `riders(placed)` are rows to write with it. `conditions`
    are more of the proposal's, given where others may write another version under this id: the
    first that is chosen is the only one, and who comes after it is answered OperationAborted.

    Whoever finishes what is proposed here asks for the conditions again: so nothing is chosen in a
    bucket that was found empty meanwhile.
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
    """The end of a blind write that was late: that version stands, or one that replaces it.

    `late` has the floor that it may set once it stands. `new_id` may be its own where what belongs
    to it is in `riders`, the rows of the replacement.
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
    """The removal of one version. `choose(survivors)` says of which (None: of none) or refuses.

    `name`, of no row, names the removal.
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
    """The UNDECIDED row that an acceptor of the proposal has, if it proposes anything."""
    if proposal.rows:
        key, value = proposal.rows[0]
        if key[0] == Table.OBJECT and ObjectVersion.decode(stamp_of(key), value).removed:
            # Its row is known already: as of a version above all others, so that readers look.
            return [undecided_row(register + bytes(STAMP_BYTES))]
        return [undecided_row(key)]
    # One that only settles something: as of a version below all others.
    return [undecided_row(register + b"\xff" * STAMP_BYTES)] if proposal.settles else []


def met_by_ballot(
    get: Callable[[bytes], bytes | None], prefix: bytes, key: bytes, version: ObjectVersion
) -> dict[bytes, bytes | None]:
    """How a replica's memory of ballots changes (None: drop the row) when a version comes to it
    otherwise: what it accepted of that, or before, is decided. Raises StorageFailed."""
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
    """Whether a reader may not answer yet: one of the undecided rows (their keys) may be above the
    current version's row (see `current_row`)."""
    return any(key < current for key in undecided)


def _stamp_known(
    known: Known, versions: Sequence[ObjectVersion], id_: VersionId, but: Stamp | None = None
) -> Stamp | None:
    """The stamp under which a version of this id was chosen, if it was; not the stamp `but`."""
    stamps = [each.stamp for each in versions] + [stamp_of(name) for name in known.notes]
    return next((stamp for stamp in stamps if stamp.id == id_ and stamp != but), None)


def _settled(
    prefix: bytes, known: Known, newest: Sequence[ObjectVersion]
) -> tuple[tuple[bytes, ...], Rows]:
    """What a decision on the newest version settles: names, and the rows as they are then."""
    for version in newest:
        row = object_row(prefix, version.stamp)
        if not version.settled and name_of(row) not in known.notes:
            return (name_of(row),), ((row, version._replace(settled=True).encode()),)
    return (), ()


def current_row(register: bytes, answers: Sequence[Mapping[bytes, bytes]], rules: Rules) -> bytes:
    """The key of the current version's row by what several replicas hold; where there is none,
    one after all versions."""
    rows: dict[bytes, bytes] = {}
    for answer in answers:
        for key, value in answer.items():
            rows[key] = rules.merge(key, rows.get(key), value)
    alive = survivors(versions_in(rows))
    return object_row(register, alive[0].stamp) if alive else register + b"\xff" * STAMP_BYTES


def carried(known: Known) -> Rows:
    """The newest version and what is above it: what is below has no say."""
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
"""Of the registers that are the versions of one object key."""


NAMES: Final = Rules(
    merge_rows, lambda known: tuple((key, known.rows[key]) for key in sorted(known.uneven))
)
"""Of the registers that are alias rows."""


def rows_of_name(register: bytes, view: View) -> dict[bytes, bytes]:
    """What a replica knows of a name: its alias row and the row of the bucket it leads to."""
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
    """What a change makes of a name."""

    alias: Update | None
    """None: nothing, it stays as it is."""
    others: Sequence[Update]
    """Rows that become so with it."""


Change = Callable[[Mapping[bytes, bytes]], Named]
"""What a quorum knows of the name (`rows_of_name`) -> what to write. Raises a CallerError."""


def naming(name: bytes, change: Change) -> Judge[Named | CallerError]:
    """`change`, whose proposals are called `name`; the result is what was written."""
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
