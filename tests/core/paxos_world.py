"""A model of one object key on a few replicas, which runs the rules of core/paxos.py and
core/table/cas.py over a small deterministic network.

A run has skewed and coarse clocks, lost, duplicated and reordered messages, crashing writers,
anti-entropy and pruning. Alternatively, one replica is frozen and nothing else is lost. One seed
determines the whole run.
"""

from __future__ import annotations

import heapq
import random
from collections.abc import Callable, Generator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.core import paxos
from garage_lite.core.errors import CallerError, PreconditionFailed, Unavailable
from garage_lite.core.hlc import HybridClock
from garage_lite.core.ids import BucketId, VersionId
from garage_lite.core.model.objects import (
    ObjectVersion,
    Supersedes,
    VersionKind,
    live_versions,
    prunable_versions,
)
from garage_lite.core.model.rowkeys import VersionTimestamp, object_prefix, object_row, timestamp_of
from garage_lite.core.paxos import (
    Accept,
    Accepted,
    Acceptor,
    Ballot,
    Learn,
    Nack,
    Pause,
    Prepare,
    Promise,
    Promises,
)
from garage_lite.core.table import cas
from garage_lite.core.table.specs import merge_rows
from tests.core.paxos_checker import Operation, linearizable

NODES: Final = 3
QUORUM: Final = 2
TRIES_MAX: Final = 40
REST: Final = 200_000
PREFIX: Final = object_prefix(BucketId(b"b" * 32), b"key")

MIXES: Final = (
    ("put", "put", "delete", "absent", "absent", "match", "match", "read"),
    ("put", "put", "match", "match"),
    ("put", "absent", "absent", "absent"),
    ("put", "put", "delete", "absent"),
)

Row = tuple[bytes, bytes]


def version_row(version: ObjectVersion) -> Row:
    return object_row(PREFIX, version.timestamp), version.encode()


class ModelReplica:
    """One replica: its rows, from which superseded versions are pruned, and its acceptor."""

    def __init__(self) -> None:
        self.rows: dict[bytes, bytes] = {}
        self.acceptor = Acceptor()

    def merge(self, rows: Sequence[Row]) -> None:
        for key, value in rows:
            self.rows[key] = merge_rows(key, self.rows.get(key), value)
            version = ObjectVersion.decode(timestamp_of(key), value)
            if version.ballot is not None:
                self.acceptor = self.acceptor.observe_chosen(
                    cas.name_of(key), Ballot(*version.ballot)
                )
        for version in prunable_versions(cas.versions_in(self.rows)):
            del self.rows[object_row(PREFIX, version.timestamp)]

    def promise(self) -> Promise:
        own = self.acceptor
        return Promise(
            dict(self.rows), own.accepted, own.proposal, dict(own.notes), own.dropped_clock
        )

    def newest_clock(self) -> int:
        known = [*self.rows, *(key for key, _ in self.acceptor.proposal.rows)]
        return max((timestamp_of(key).clock for key in known), default=0)

    def learn(self, chosen: paxos.Chosen) -> None:
        self.merge(chosen.rows)
        self.acceptor = self.acceptor.learn(chosen.ballot, chosen.names)

    def prepare(self, request: Prepare) -> Promise | Ballot:
        if request.learnt is not None:
            self.learn(request.learnt)
        state = self.acceptor.prepare(request.ballot)
        if state is None:
            return self.acceptor.promised
        self.acceptor = state
        return self.promise()

    def accept(self, request: Accept) -> bool | Ballot:
        if self.acceptor.accept(request.ballot, request.proposal, request.notes) is None:
            return self.acceptor.promised
        self.merge(request.carry)
        state = self.acceptor.accept(request.ballot, request.proposal, request.notes)
        self.acceptor = state or self.acceptor
        return True


@dataclass
class Rules:
    """Flags with which a mutant changes the model itself. Other mutants patch the product."""

    quorum: int = QUORUM
    shows_accepted: bool = False
    skips_voiding: bool = False


@dataclass(order=True)
class _Event:
    at: int
    number: int
    run: Callable[[], None] = field(compare=False)


class World:
    def __init__(self, seed: int, *, frozen: bool = False, rules: Rules | None = None) -> None:
        self.random = random.Random(seed)
        self.rules = rules or Rules()
        self.now = 0
        self.history: list[Operation] = []
        self.reads: list[Operation] = []
        self.replicas = [ModelReplica() for _ in range(NODES)]
        self.ballots = 0
        pick = self.random.choice
        self.floor = pick([Supersedes.ALL, Supersedes.ALL, Supersedes.NONE, Supersedes.NULL])
        self.null = self.floor is not Supersedes.NONE
        self.loss = 0.0 if frozen else pick([0, 0.05, 0.2, 0.4])
        self.crash = 0.0 if frozen else pick([0, 0, 0.1, 0.3])
        self.hush = 0.0 if frozen else pick([0, 0, 0.9])
        """Additional loss probability for messages whose response is not awaited."""
        self.slow = pick([5, 30, 200])
        self.mix = pick(MIXES)
        self.tick = pick([1, 1, 50, 1000])
        self.frozen = self.random.randrange(NODES) if frozen else None
        self._skew = [pick([0, 0, -60, 60, 300, -300]) for _ in range(NODES)]
        self._clocks = [HybridClock() for _ in range(NODES)]
        self._writers: dict[bytes, int] = {}
        self._events: list[_Event] = []
        self._number = 0

    # --- time and messages

    def at(self, delay: int, run: Callable[[], None]) -> None:
        self._number += 1
        heapq.heappush(self._events, _Event(self.now + delay, self._number, run))

    def clock(self, node: int, above: int = 0) -> int:
        now = (1000 + self.now + self._skew[node]) // self.tick
        return self._clocks[node].next(now, above)

    def _lost(self, node: int) -> bool:
        return node == self.frozen or self.random.random() < self.loss

    def _delay(self) -> int:
        return self.random.randint(1, self.slow)

    def ask(
        self,
        question: Callable[[ModelReplica], Any],
        enough: Callable[[list[Any]], bool],
        too_late: Callable[[list[Any]], None] | None = None,
    ) -> None:
        """Send a request to all replicas, and collect responses until `enough(responses)` is true.

        If the deadline passes first, call `too_late(responses)`.
        """
        answers: dict[int, Any] = {}
        done = False

        def arrive(node: int, answer: Any) -> None:
            nonlocal done
            if done or node in answers:
                return
            if self.random.random() < self.crash:
                done = True
                return
            answers[node] = answer
            done = enough(list(answers.values()))

        def deliver(node: int) -> None:
            answer = question(self.replicas[node])
            if not self._lost(node):
                self.at(self._delay(), lambda: arrive(node, answer))

        def deadline() -> None:
            nonlocal done
            if not done and too_late is not None:
                done = True
                too_late(list(answers.values()))

        for node in range(NODES):
            for _ in range(2 if self.random.random() < 0.05 else 1):
                if not self._lost(node):
                    self.at(self._delay(), lambda node=node: deliver(node))  # type: ignore[misc]
        self.at(2 * self.slow + 50, deadline)

    def tell(self, news: Callable[[ModelReplica], Any]) -> None:
        for replica in self.replicas:
            lost = self._lost(self.replicas.index(replica)) or self.random.random() < self.hush
            if not lost:
                self.at(self._delay(), lambda replica=replica: news(replica))  # type: ignore[misc]

    # --- Paxos

    def decide(
        self,
        node: int,
        steps: Generator[paxos.PaxosRequest, paxos.PaxosResponse, Any],
        then: Callable[[Any], None],
    ) -> None:
        def step(answer: paxos.PaxosResponse) -> None:
            try:
                request = steps.send(answer)
            except StopIteration as end:
                then(end.value)
            except Unavailable:
                pass
            else:
                carry_out(request)

        def carry_out(request: paxos.PaxosRequest) -> None:
            if isinstance(request, Learn):
                self.tell(lambda replica: replica.learn(request.chosen))
                step(None)
            elif isinstance(request, Pause):
                if request.attempt < TRIES_MAX:
                    longest = 4 * self.slow * (1 + request.attempt // 4)
                    self.at(self.random.randint(1, longest), lambda: step(None))
            elif isinstance(request, Prepare):
                self._vote(lambda replica: replica.prepare(request), Promises, step)
            elif self.rules.skips_voiding and request.proposal == paxos.NOTHING:
                step(Accepted())
            else:
                self._vote(lambda r: self._accept(r, request), lambda _: Accepted(), step)

        self.ballots += 1
        step(None)

    def _accept(self, replica: ModelReplica, request: Accept) -> bool | Ballot:
        accepted = replica.accept(request)
        if accepted is True and self.rules.shows_accepted:
            replica.merge(request.proposal.rows)
        return accepted

    def _vote(
        self,
        question: Callable[[ModelReplica], Any],
        won: Callable[[list[Any]], paxos.PaxosResponse],
        step: Callable[[paxos.PaxosResponse], None],
    ) -> None:
        def refused(answers: list[Any]) -> None:
            above = [answer for answer in answers if isinstance(answer, Ballot)]
            step(Nack(max(above, default=paxos.NEVER)))

        def enough(answers: list[Any]) -> bool:
            ayes = [answer for answer in answers if not isinstance(answer, Ballot)]
            if len(ayes) >= self.rules.quorum:
                step(won(ayes))
            elif len(answers) - len(ayes) > NODES - self.rules.quorum:
                refused(answers)
            else:
                return False
            return True

        self.ask(question, enough, refused)

    def _ballots_of(self, node: int) -> Callable[[Ballot], Ballot]:
        return lambda above: Ballot(self.clock(node, above.clock), bytes([node]))

    def judged(
        self, node: int, judge: paxos.ChangeFunction[Any], then: Callable[[Any], None]
    ) -> None:
        self.decide(
            node, paxos.decide_steps(judge, self._ballots_of(node), cas.VERSION_RULES), then
        )

    # --- clients

    def _new_id(self, operation: Operation) -> VersionId:
        new = VersionId(self.random.randbytes(16))
        self._writers[new] = operation.id
        return new

    def _version(self, operation: Operation) -> ObjectVersion:
        kind = VersionKind.DELETE_MARKER if operation.kind == "delete" else VersionKind.INLINE
        stamp = VersionTimestamp(0, 0, self._new_id(operation))
        return ObjectVersion(stamp, kind, 0, null=self.null, supersedes=self.floor)

    def begin(self, kind: str, expects: int | None = None) -> Operation:
        operation = Operation(len(self.history) + len(self.reads), kind, self.now, expects)
        (self.reads if kind == "read" else self.history).append(operation)
        return operation

    def _end(self, operation: Operation, ok: bool) -> None:
        operation.end, operation.ok = self.now, ok

    def plain(self, node: int, kind: str) -> None:
        """Start a write that reads the newest timestamp, and succeeds once a quorum has it."""
        operation = self.begin(kind)

        def put(clock: int) -> None:
            version = self._version(operation)
            stamp = cas.plain_timestamp(self.clock(node, clock), node, NODES, version.id)
            self._clocks[node].observe(stamp.clock)
            version = version._replace(timestamp=stamp)
            row = version_row(version)

            def stands(answers: list[None]) -> bool:
                if len(answers) < QUORUM:
                    return False
                self._end(operation, True)
                return True

            self.ask(lambda replica: replica.merge([row]), stands)

        def asked(clocks: list[int]) -> bool:
            if len(clocks) == QUORUM:
                put(max(clocks))
            return len(clocks) == QUORUM

        self.ask(lambda replica: replica.newest_clock(), asked)

    def conditional(self, node: int, expects: int | None) -> None:
        operation = self.begin("absent" if expects is None else "match", expects)

        def check(alive: Sequence[ObjectVersion], placed: ObjectVersion) -> None:
            there = alive[0] if alive and alive[0].has_data else None
            if (self._writers[there.id] if there else None) != expects:
                raise PreconditionFailed

        def done(result: ObjectVersion | CallerError) -> None:
            self._end(operation, isinstance(result, ObjectVersion))

        version = self._version(operation)
        self.judged(node, cas.conditional_write(PREFIX, version, check), done)

    def read(self, node: int, then: Callable[[int | None], None] | None = None) -> None:
        operation = self.begin("read")

        def look(tries: int) -> None:
            def seen(answers: list[Promise]) -> bool:
                if len(answers) == QUORUM:
                    judge(paxos.combine_promises(answers, merge_rows), tries)
                return len(answers) == QUORUM

            self.ask(lambda replica: replica.promise(), seen)

        def judge(known: paxos.QuorumState, tries: int) -> None:
            undecided = dict((known.undecided or paxos.NOTHING).rows[:1])
            current = cas.current_row(PREFIX, [known.rows], cas.VERSION_RULES)
            if cas.must_settle(undecided, current):
                if tries:
                    steps = paxos.settle_steps(self._ballots_of(node), cas.VERSION_RULES)
                    self.decide(node, steps, lambda _: look(tries - 1))
                return
            alive = live_versions(cas.versions_in(known.rows))
            there = alive[0] if alive and alive[0].has_data else None
            operation.got = self._writers[there.id] if there else None
            self._end(operation, True)
            if then is not None:
                then(operation.got)

        look(6)

    # --- running

    def exchange(self, one: int, other: int) -> None:
        if self.frozen not in (one, other):
            self.replicas[other].merge(sorted(self.replicas[one].rows.items()))

    def _start_something(self) -> None:
        node = self.random.randrange(NODES)
        what = self.random.choice(self.mix)
        if what in ("put", "delete"):
            self.plain(node, what)
        elif what == "absent":
            self.conditional(node, None)
        elif what == "match":
            self.read(node, lambda got: None if got is None else self.conditional(node, got))
        else:
            self.read(node)

    def run(self) -> World:
        window = self.random.choice([self.slow, 3 * self.slow, 400])
        for _ in range(self.random.randint(3, 7)):
            self.at(self.random.randint(0, window), self._start_something)
        for _ in range(self.random.choice([0, 6])):
            one, other = self.random.randrange(NODES), self.random.randrange(NODES)
            self.at(self.random.randint(0, 900), lambda a=one, b=other: self.exchange(a, b))  # type: ignore[misc]
        for at in (REST - 20_000, REST - 19_000):
            for one in range(NODES):
                for other in range(NODES):
                    self.at(at, lambda a=one, b=other: self.exchange(a, b))  # type: ignore[misc]
        self.at(REST, self._rest)
        self.at(REST + 40_000, lambda: self.read(1))
        while self._events:
            event = heapq.heappop(self._events)
            self.now = event.at
            event.run()
        return self

    def _rest(self) -> None:
        self.loss = self.crash = self.hush = 0.0
        self.read(0)

    # --- invariants

    def fault(self) -> str | None:
        """Return a description of the violated invariant, or None."""
        last = [read for read in self.reads if read.start >= REST and read.ok]
        if len(last) < 2:
            return "it never came to rest"
        if self.frozen is not None and any(each.ok is None for each in self.history):
            return "an operation never ended"
        if not linearizable([*self.history, *last]):
            return "not linearizable"
        return self._bad_read() or self._bad_versions()

    def _bad_read(self) -> str | None:
        writes = {write.id: write for write in self.history}
        for read in self.reads:
            write = writes.get(read.got) if read.got is not None else None
            if write is None or read.end is None:
                continue
            if write.ok is False:
                return "a read showed what was refused"
            if write.end is not None and any(
                other.ok
                and other.end is not None
                and other.end < read.start
                and other.start > write.end
                for other in self.history
            ):
                return "a stale read"
        return None

    def _bad_versions(self) -> str | None:
        rows: dict[bytes, bytes] = {}
        for node, replica in enumerate(self.replicas):
            if node != self.frozen:
                for key, value in replica.rows.items():
                    rows[key] = merge_rows(key, rows.get(key), value)
        alive = live_versions(cas.versions_in(rows))
        writers = [self._writers[version.id] for version in alive]
        if any(write.ok is False and write.id in writers for write in self.history):
            return "a refused write became a version"
        return "one write became two versions" if len(set(writers)) < len(writers) else None
