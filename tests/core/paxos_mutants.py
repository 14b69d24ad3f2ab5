"""Mutants of the Paxos model. Each omits one rule, and the model's checker must catch it.

A mutant replaces one small function of the product while the model runs. If the rule is the
caller's responsibility, the mutant sets a flag of the model instead.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterator, Mapping
from dataclasses import replace
from typing import Any, Final
from unittest.mock import patch

from garage_lite.core import paxos
from garage_lite.core.model.rowkeys import VersionTimestamp
from garage_lite.core.paxos import (
    NOTHING,
    Acceptor,
    Ballot,
    Proposal,
    Slot,
)
from garage_lite.core.table import cas
from tests.core.paxos_world import Rules, World

Patch = tuple[Any, str, Any]


def _by_the_clock(versions: Any, id_: Any) -> VersionTimestamp:
    return VersionTimestamp(max((each.clock for each in versions), default=1000) + 150, 0, id_)


def _accept_anything(self: Acceptor, number: Ballot, proposal: Proposal, notes: Any) -> Acceptor:
    return replace(self, promised=number, accepted=number, proposal=proposal)._with_notes(notes)


def _forget_the_ballot(self: Acceptor, number: Ballot, names: Any = ()) -> Acceptor:
    noted = self._with_notes(dict.fromkeys(names, number.clock))
    if number < self.accepted:
        return noted
    return replace(noted, accepted=paxos.NEVER, proposal=NOTHING)


def _lowest_slot(slots: Any, rows: Any, merge: Any) -> tuple[Proposal | None, Slot | None]:
    found = [slot for slot in slots if slot.proposal != NOTHING]
    lowest = min(found, key=lambda slot: slot.ballot, default=None)
    if lowest is None or paxos.is_applied(lowest.proposal, rows, merge):
        return None, None
    return lowest.proposal, None


def _nothing_undecided(slots: Any, rows: Any, merge: Any) -> tuple[Proposal | None, Slot | None]:
    return None, None


MUTANTS: Final[Mapping[str, Patch | Rules]] = {
    "a conditional write is stamped by the clock": (cas, "successor_of", _by_the_clock),
    "a refusal carries no rows": (
        cas,
        "VERSION_RULES",
        cas.VERSION_RULES._replace(must_carry=lambda known: False),
    ),
    "nothing is noted": (Acceptor, "_with_notes", lambda self, notes: self),
    "an accept carries no rows": (
        cas,
        "VERSION_RULES",
        cas.VERSION_RULES._replace(carried=lambda known: ()),
    ),
    "an accepted row shows at once": Rules(shows_accepted=True),
    "a reader passes over what is undecided": (cas, "must_settle", lambda *_: False),
    "a proposer passes over what is undecided": (paxos, "classify_slots", _nothing_undecided),
    "a proposer finishes the lowest ballot": (paxos, "classify_slots", _lowest_slot),
    "an acceptor keeps no promise": (Acceptor, "accept", _accept_anything),
    "an acceptor forgets the ballot of what was chosen": (Acceptor, "learn", _forget_the_ballot),
    "a minority decides": Rules(quorum=1),
    "a refused proposal stays": Rules(skips_voiding=True),
}


@contextlib.contextmanager
def mutated(name: str) -> Iterator[Rules]:
    """Disable one rule in the product, and yield the `Rules` to run the model with."""
    mutant = MUTANTS[name]
    if isinstance(mutant, Rules):
        yield mutant
        return
    owner, attribute, instead = mutant
    with patch.object(owner, attribute, instead):
        yield Rules()


def first_caught(name: str, seeds: range) -> int | None:
    """Return the first seed whose run detects the mutant, or None."""
    with mutated(name) as rules:
        for seed in seeds:
            try:
                if World(seed, rules=rules).run().fault():
                    return seed
            except AssertionError, ValueError, OverflowError:
                return seed
    return None
