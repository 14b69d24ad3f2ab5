"""The Paxos acceptor: handles prepare, accept and learn for the registers on this replica.

A register is identified by an object prefix or by the key of an alias row. The acceptor's state is
durable before it responds, in the same record as the rows that came with the request. All input
from peers is validated before use. This module must not know why a value is proposed.

    ballot   = [clock, node]
    proposal = [name, [[row key, value], ...], [name, ...]], then [condition, ...] if there are any
    chosen   = [ballot, [[row key, value], ...], [name, ...]]

    ballot/prepare: [layout version, register, ballot, chosen | nil, down to, preconditions,
                     is settling]
        -> [row key, value, ...], covered to | nil, ballot, proposal, [[name, clock], ...],
           highest clock among the dropped notes
    ballot/accept:  [layout version, register, ballot, proposal, [[row key, value], ...],
                     [[name, clock], ...], preconditions, breaks a tie (optional)] -> []
    ballot/learn:   [layout version, register, chosen] -> nil
    ballot/forget:  [layout version, register, ballot | nil] -> ballot | nil
        with nil:      return the promised ballot, or nil while a proposal is undecided
        with a ballot: drop all state of the register up to that ballot
    ballot/left:    [layout version, partition] -> [register, ...]     some of the undecided ones

The response to a rejected prepare or accept is the promised ballot: [clock, node].
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from itertools import chain
from typing import Any, Final, NamedTuple

from garage_lite.core.cluster.table.messages import read_preconditions
from garage_lite.core.cluster.table.service import ReadOp, RowService
from garage_lite.core.disk.growth import adds_content
from garage_lite.core.disk.replica import Replica
from garage_lite.core.errors import CallerError, Fenced, GivenUp, InvalidArgument
from garage_lite.core.hlc import too_far_ahead
from garage_lite.core.ids import PARTITIONS
from garage_lite.core.model.block_lists import PendingState
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.rowkeys import (
    KEY_END,
    Table,
    after_prefix,
    ballot_row,
    catalog_row,
    is_in_table,
    partition_of_row,
    partition_prefix,
    table_of,
    timestamp_of,
)
from garage_lite.core.model.uploads import UploadState
from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.core.net.rpc.session import RpcRequest
from garage_lite.core.paxos import (
    Accept,
    Acceptor,
    Ballot,
    Chosen,
    Promise,
    Proposal,
    Rows,
    pack_proposal,
    unpack_proposal,
)
from garage_lite.core.ports import Clock
from garage_lite.core.table.cas import rows_of_name, undecided_rows, updated_rows
from garage_lite.core.table.fences import fence_against, fence_error, fence_row
from garage_lite.core.table.preconditions import (
    Precondition,
    PreconditionKind,
    check_all,
    lists_removed_part,
)
from garage_lite.core.table.read_merge import inline_rows
from garage_lite.core.table.schema import Change, Removal, Update, is_local

PREPARE: Final = "ballot/prepare"
ACCEPT: Final = "ballot/accept"
LEARN: Final = "ballot/learn"
FORGET: Final = "ballot/forget"
LEFT: Final = "ballot/left"
_FENCED: Final = (PendingState.FENCED, UploadState.FENCED)
BATCH_REGISTERS: Final = 512
"""Number of registers examined in one batch."""


class Promised(NamedTuple):
    promise: Promise
    covered_to: bytes | None
    """The promise has all of the register's rows up to this key. None means all rows."""


class PaxosAcceptorService:
    """Serves this node's acceptors to the local proposer by direct calls, and to peers by RPC."""

    def __init__(
        self, replica: Replica, rows: RowService, clock: Clock, observe: Callable[[int], None]
    ) -> None:
        """`observe` is called with each ballot's clock, so that this node's next timestamp is
        greater."""
        self._replica = replica
        self._rows = rows
        self._clock = clock
        self._observe = observe

    def serve(self, endpoints: Endpoints) -> None:
        endpoints.serve(PREPARE, self._on_prepare)
        endpoints.serve(ACCEPT, self._on_accept)
        endpoints.serve(LEARN, self._on_learn)
        endpoints.serve(FORGET, self._on_forget)
        endpoints.serve(LEFT, self._on_left)

    def state(self, register: bytes) -> Acceptor:
        """Return the acceptor's state, including changes not yet durable. Raises StorageFailed."""
        row = self._replica.latest.get(ballot_row(register))
        if row is not None:
            return Acceptor.decode(row)
        return Acceptor(self._floor(partition_of_row(register)).promised)

    def _floor(self, partition: int) -> Acceptor:
        """Return the promise floor, an acceptor for the partition's forgotten registers."""
        row = self._replica.latest.get(partition_prefix(Table.BALLOT, partition))
        return Acceptor() if row is None else Acceptor.decode(row)

    def _raised_floor(self, partition: int, ballot: Ballot) -> Update:
        floor = self._floor(partition)
        higher = floor.prepare(ballot) or floor
        return Update(partition_prefix(Table.BALLOT, partition), higher.encode())

    async def prepare(
        self,
        register: bytes,
        ballot: Ballot,
        learnt: Chosen | None,
        down_to: bytes = b"",
        checks: Sequence[Precondition] = (),
        is_settling: bool = False,
    ) -> Promised | Ballot:
        """Return a durable promise with the register's rows, or the higher ballot already promised.

        Raises the error of a failed precondition, Recovering (the acceptor may have lost state),
        DiskFull or StorageFailed.
        """
        if not too_far_ahead(ballot.clock, self._clock.now_us()):
            self._observe(ballot.clock)
        await self._rows.prepare_for(checks)
        changes: list[Change] = []
        states: list[Acceptor] = []

        def guard() -> None:
            self._rows.readable(register)
            check_all(checks, self._replica.latest, single_node=False)
            before = state = self.state(register)
            if learnt is not None:
                changes.extend(self._learnable_rows(learnt.rows))
                state = state.learn(learnt.ballot, learnt.names)
            promised = state.prepare(ballot)
            states.extend([promised] if promised is not None else [])
            changes.extend(_acceptor_changes(register, before, promised or state))

        included = [one.key for one in checks if one.kind is PreconditionKind.VERSION_INCLUDED]
        # A client can name any number of new registers, but these have a version or a proposal.
        is_known = bool(included or is_settling or self.state(register).undecided)
        await self._apply(register, changes, guard, reserve=is_known)
        if not states:
            return self.state(register).promised
        return await self._promised(register, states[0], down_to, included)

    async def accept(
        self,
        register: bytes,
        request: Accept,
        checks: Sequence[Precondition] = (),
        *,
        breaks_tie: bool = False,
    ) -> Ballot | None:
        """Accept a proposal durably and return None, or return the ballot already promised.

        Raises the same errors as `prepare`. Raises Fenced if the proposed data is being aborted
        here, whichever node proposed it. A replica that has accepted the proposal rejects the
        fence, so at most one of the two reaches a quorum.

        The request is also rejected if a row that it was decided on is being aborted, until that
        outcome is known.

        With `breaks_tie`, the proposal is stored unless its data is marked as removed. A fence
        stays, and still rejects other requests.
        """
        await self._rows.prepare_for(checks)
        changes: list[Change] = []
        refused: list[Ballot] = []

        def guard() -> None:
            self._rows.readable(register)
            before = self.state(register)
            after = before.accept(request.ballot, request.proposal, request.notes)
            if after is None:
                refused.append(before.promised)
                return
            check_all(checks, self._replica.latest, single_node=False)
            get = self._replica.latest.get
            objection = self._objection(before, request.proposal)
            if objection is not None and (isinstance(objection, GivenUp) or not breaks_tie):
                raise objection
            if _is_new_version(request):  # Reads must be able to complete an older proposal.
                self._replica.check_limit(request.proposal.rows)
            changes.extend(_updates(request.carry))
            if any(fence_against(Update(*row), get) for row in request.carry):
                # A carried row whose data was removed is aborted here now, and the next proposer
                # will see that.
                refused.append(before.promised)
                return
            changes.extend(_acceptor_changes(register, before, after))

        deletes = not adds_content(request.proposal.rows)
        is_needed = not _is_new_version(request)
        await self._apply(
            register, changes, guard, decided=False, reserve=deletes, over_limit=is_needed
        )
        return refused[0] if refused else None

    def _objection(self, before: Acceptor, proposal: Proposal) -> Fenced | None:
        """Return why this replica votes against a proposal, or None. GivenUp takes precedence.

        The preconditions of a proposal that was already accepted or learned here are not checked
        again, because it may be chosen.
        """
        latest = self._replica.latest
        fences = (fence_against(Update(*row), latest.get) for row in proposal.rows)
        objection = next((fence_error(fence) for fence in fences if fence), None)
        if isinstance(objection, GivenUp) or not proposal.conditions:
            return objection
        if before.proposal.name == proposal.name or latest.get(proposal.rows[0][0]) is not None:
            return objection
        conditions = read_preconditions([list(one) for one in proposal.conditions])
        try:
            check_all(conditions, latest, single_node=False)
        except CallerError:
            return GivenUp() if lists_removed_part(conditions, latest) else Fenced()
        return objection

    async def learn(self, register: bytes, chosen: Chosen) -> None:
        """Apply a chosen value. Raises StorageFailed or DiskFull."""
        changes: list[Change] = []

        def guard() -> None:
            before = self.state(register)
            if before.accepted < chosen.ballot:  # The quorum that accepted it will store it.
                self._replica.check_limit(chosen.rows)
            changes.extend(self._learnable_rows(chosen.rows))
            changes.extend(
                _acceptor_changes(register, before, before.learn(chosen.ballot, chosen.names))
            )

        is_accepted = self.state(register).accepted >= chosen.ballot
        await self._apply(register, changes, guard, reserve=is_accepted)

    async def forget(self, register: bytes, up_to: Ballot) -> None:
        """Drop a register's state if nothing is undecided and no ballot above `up_to` was promised.

        The partition's promise floor is raised to `up_to`, so older ballots stay rejected. Raises
        StorageFailed.
        """
        changes: list[Change] = []

        def guard() -> None:
            state = self.state(register)
            if state.undecided or state.promised > up_to:
                return
            changes.append(Removal(ballot_row(register)))
            changes.append(self._raised_floor(partition_of_row(register), up_to))

        await self._apply(register, changes, guard, reserve=True)

    def _learnable_rows(self, rows: Rows) -> list[Change]:
        """Return the learned rows, except accompanying versions that may still be aborted."""
        get = self._replica.latest.get
        return [
            change
            for change in _updates(rows)
            if _is_settled(change) or fence_against(change, get) not in _FENCED
        ]

    def undecided_registers(self, start: bytes, end: bytes) -> set[bytes]:
        """Return about `BATCH_REGISTERS` registers that have a durable undecided proposal here.

        `start` and `end` are a key range of the UNDECIDED table.
        """
        found: set[bytes] = set()
        for _, registers in self._replica.durable.scan(start, end):
            found.update(registers)
            if len(found) >= BATCH_REGISTERS:
                break
        return found

    async def take_over(self, register: bytes, ballot: Ballot, known: Promise) -> None:
        """Merge into this acceptor the state that another replica had when it promised `ballot`.

        Raises StorageFailed or DiskFull.
        """
        changes: list[Change] = []
        notes = tuple(sorted(known.notes.items(), key=lambda note: (-note[1], note[0])))
        theirs = Acceptor(ballot, known.accepted, known.proposal, notes, known.dropped_clock)

        def guard() -> None:
            before = self.state(register)
            changes.extend(_acceptor_changes(register, before, before.join(theirs)))

        await self._apply(register, changes, guard)

    async def accept_while_recovering(self, register: bytes, request: Accept) -> None:
        """Accept a proposal to break a tie, and drop this replica's fence against it.

        The fence would make this replica reject the proposal later. REMOVED is kept, and still
        voids it. Raises StorageFailed or DiskFull.
        """
        changes: list[Change] = []
        own_row = Update(*request.proposal.rows[0])

        def guard() -> None:
            before = self.state(register)
            after = before.accept(request.ballot, request.proposal, request.notes)
            if after is None:
                return  # A later ballot has been learned here.
            changes.extend(_acceptor_changes(register, before, after))
            if fence_against(own_row, self._replica.latest.get) in _FENCED:
                changes.append(Removal(fence_row(own_row)))

        await self._apply(register, changes, guard)

    async def raise_promise_floor(self, partition: int, ballot: Ballot) -> None:
        """Reject ballots below `ballot` for all registers of the partition that have no state here.

        Raises StorageFailed or DiskFull.
        """
        row = self._raised_floor(partition, ballot)
        await self._apply(row.key, [row], lambda: None, reserve=True)

    def promised(self, register: bytes) -> Ballot | None:
        """Return the promised ballot, or None while a proposal is undecided."""
        state = self.state(register)
        return None if state.undecided else state.promised

    async def _apply(
        self,
        register: bytes,
        changes: Sequence[Change],
        guard: Callable[[], None],
        *,
        decided: bool = True,
        reserve: bool = False,
        over_limit: bool = False,
    ) -> None:
        """Apply `changes`, which `guard` fills in atomically with the write.

        `decided` means that the object rows among them were chosen. `reserve` lets them use the
        space that a full disk reserves for deletions.
        """
        now_ms = self._clock.now_ms()
        await self._replica.apply(
            changes,
            now_ms,
            guard,
            reserve,
            decided=decided,
            over_limit=over_limit,
            control=table_of(register) == Table.ALIAS,
        )

    async def _promised(
        self, register: bytes, state: Acceptor, down_to: bytes, included: list[bytes]
    ) -> Promised:
        """Build the response. The durable rows are at least as new as when the promise was made."""
        covered_to = None
        if table_of(register) == Table.OBJECT:
            named = [key for key in included if key.startswith(register)]
            named += updated_rows(register, [state.proposal.name, *dict(state.notes)])
            response = await self._rows.read(ReadOp.VERSIONS, register, named, down_to, False)
            rows, covered_to = dict(response.rows), response.covered_to
            for key in list(inline_rows(rows)):
                content = self._replica.durable.get(key)
                if content is not None:
                    rows[key] = content
        else:
            rows = rows_of_name(register, self._replica.durable)
        promise = Promise(
            rows, state.accepted, state.proposal, dict(state.notes), state.dropped_clock
        )
        return Promised(promise, covered_to)

    # --- RPC handlers

    async def _on_prepare(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [
                int() as version,
                bytes() as register,
                list() as ballot,
                list() | None as learnt,
                bytes() as down_to,
                list() as checks,
                bool() as is_settling,
                *_,
            ]:
                self._rows.layout.refuse_stale(request.peer, version)
                response = await self.prepare(
                    _register(register),
                    read_ballot(ballot),
                    None if learnt is None else _chosen(learnt),
                    down_to,
                    read_preconditions(checks),
                    is_settling,
                )
                return list(response) if isinstance(response, Ballot) else pack_promised(response)
        raise InvalidArgument("a peer sent a malformed prepare message")

    async def _on_accept(self, request: RpcRequest) -> list[Any]:
        match request.payload:
            case [
                int() as version,
                bytes() as register,
                list() as ballot,
                list() as proposal,
                list() as carry,
                list() as notes,
                list() as checks,
                *more,
            ]:
                self._rows.layout.refuse_stale(request.peer, version)
                accept = Accept(
                    read_ballot(ballot),
                    _proposal(_register(register), proposal),
                    _rows(carry),
                    _notes(notes),
                )
                refused = await self.accept(
                    register, accept, read_preconditions(checks), breaks_tie=more[:1] == [True]
                )
                return [] if refused is None else list(refused)
        raise InvalidArgument("a peer sent a malformed accept message")

    async def _on_forget(self, request: RpcRequest) -> list[Any] | None:
        match request.payload:
            case [int() as version, bytes() as register, list() | None as up_to, *_]:
                self._rows.layout.refuse_stale(request.peer, version)
                if up_to is not None:
                    await self.forget(_register(register), read_ballot(up_to))
                    return None
                promised = self.promised(_register(register))
                return None if promised is None else list(promised)
        raise InvalidArgument("a peer sent a malformed forget message")

    async def _on_left(self, request: RpcRequest) -> list[bytes]:
        match request.payload:
            case [int() as version, int() as partition, *_] if 0 <= partition < PARTITIONS:
                self._rows.layout.refuse_stale(request.peer, version)
                start = bytes((Table.UNDECIDED, partition))
                return sorted(self.undecided_registers(start, after_prefix(start)))
        raise InvalidArgument("a peer sent a malformed partition request")

    async def _on_learn(self, request: RpcRequest) -> None:
        match request.payload:
            case [int() as version, bytes() as register, list() as chosen, *_]:
                self._rows.layout.refuse_stale(request.peer, version)
                await self.learn(_register(register), _chosen(chosen))
                return
        raise InvalidArgument("a peer sent a malformed learn message")


def _acceptor_changes(register: bytes, before: Acceptor, after: Acceptor) -> list[Change]:
    """Return the row changes that persist an acceptor's transition from `before` to `after`."""
    if before == after:
        return []
    gone = undecided_rows(register, before.proposal)
    here = undecided_rows(register, after.proposal)
    changes: list[Change] = [Update(ballot_row(register), after.encode())]
    changes += [Removal(key) for key in gone if key not in here]
    changes += [Update(key, register) for key in here]
    return changes


def _updates(rows: Rows) -> list[Update]:
    return [Update(key, value) for key, value in rows]


def _is_new_version(request: Accept) -> bool:
    """Return whether the request proposes an object version for the first time."""
    for key, value in request.proposal.rows[:1]:
        if table_of(key) == Table.OBJECT:
            return ObjectVersion.decode(timestamp_of(key), value).ballot == request.ballot
    return False


def _is_settled(row: Update) -> bool:
    """Return False for a version whose order is not final.

    Such a version was not chosen, even if it arrived together with a chosen one.
    """
    if table_of(row.key) != Table.OBJECT:
        return True
    return ObjectVersion.decode(timestamp_of(row.key), row.value).order_final


# --- wire format


def pack_promised(promised: Promised) -> list[Any]:
    promise = promised.promise
    return [
        list(chain.from_iterable(promise.rows.items())),
        promised.covered_to,
        promise.accepted,
        pack_proposal(promise.proposal),
        list(promise.notes.items()),
        promise.dropped_clock,
    ]


def read_promised(register: bytes, packed: Any) -> Promised | Ballot:
    """Parse the response to a prepare. Raises InvalidArgument."""
    match packed:
        case [int() as clock, bytes() as node, *_]:
            return Ballot(clock, node)
        case [
            list() as flat,
            bytes() | None as covered_to,
            list() as accepted,
            list() as proposal,
            list() as notes,
            int() as forgot,
            *_,
        ]:
            rows = _rows(list(zip(flat[::2], flat[1::2], strict=True)))
            promise = Promise(
                dict(rows),
                read_ballot(accepted),
                _proposal(register, proposal),
                _notes(notes),
                forgot,
            )
            return Promised(promise, covered_to)
    raise InvalidArgument("a peer sent a malformed promise response")


def pack_chosen(chosen: Chosen) -> list[Any]:
    return [chosen.ballot, chosen.rows, chosen.names]


def read_ballot(packed: Any) -> Ballot:
    match packed:
        case [int() as clock, bytes() as node, *_]:
            return Ballot(clock, node)
    raise InvalidArgument("a peer sent a malformed ballot message")


def read_registers(packed: Any) -> list[bytes]:
    """Parse a list of registers. Raises InvalidArgument."""
    if isinstance(packed, list) and all(isinstance(one, bytes) for one in packed):
        return [_register(one) for one in packed]
    raise InvalidArgument("a peer sent a malformed registers response")


def _register(key: bytes) -> bytes:
    is_object = is_in_table(Table.OBJECT, key) and key.endswith(KEY_END) and len(key) > 36
    if is_object or (key.startswith(catalog_row(Table.ALIAS, b"")) and len(key) > 2):
        return key
    raise InvalidArgument("a peer named an invalid register")


def _rows(sent: Sequence[Any]) -> Rows:
    rows = []
    for row in sent:
        match row:
            case [bytes() as key, bytes() as value] | (bytes() as key, bytes() as value) if len(
                key
            ) > 2 and not is_local(key):
                rows.append((key, value))
            case _:
                raise InvalidArgument("a peer sent a malformed row message")
    return tuple(rows)


def _proposal(register: bytes, packed: Any) -> Proposal:
    try:
        proposal = unpack_proposal(packed)
    except (ValueError, TypeError) as error:
        raise InvalidArgument("a peer sent a malformed proposal message") from error
    rows = _rows(proposal.rows)
    read_preconditions([list(condition) for condition in proposal.conditions])
    if proposal.conditions and not rows:
        raise InvalidArgument("a peer sent conditions without a proposal")
    if rows and not rows[0][0].startswith(register):
        raise InvalidArgument("a peer proposed a row of another register")
    return proposal


def _chosen(packed: list[Any]) -> Chosen:
    match packed:
        case [list() as ballot, list() as rows, list() as names] if all(
            isinstance(name, bytes) for name in names
        ):
            return Chosen(read_ballot(ballot), _rows(rows), tuple(names))
    raise InvalidArgument("a peer sent a malformed chosen value")


def _notes(packed: list[Any]) -> Mapping[bytes, int]:
    notes = {}
    for note in packed:
        match note:
            case [bytes() as name, int() as clock]:
                notes[name] = clock
            case _:
                raise InvalidArgument("a peer sent a malformed note message")
    return notes
