"""The setting in which a node shares what it has counted, and what was decided through it. Pure.

    mass-changes:NODE
        bursts      [the fields of a Burst]
        answered    [id of a burst]               its alert has ended
        back        [id of a burst]               its files are back, but its alert is still open
        returned    {id of a burst: files}        how many have come back through this node
        undone      [[bucket, by, since, until]]  Undos, and alerts whose files came back
        accepted    [[bucket, by, since, until]]  alerts that were answered as intended
        earlier     [[bucket, by, since, until]]  when the forgotten bursts took place

Only that node writes its setting, so no change is lost. It may name the bursts of any node, for as
long as some setting has them. A setting of version 0.5.0 has only `bursts` and `answered`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Mapping, Set
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple

from garage_lite.core.limits import KIB
from garage_lite.core.model.authors import Period
from garage_lite.core.model.changes.bursts import PAUSE_MS, Burst
from garage_lite.core.model.lifecycle import DAY_MS

PREFIX: Final = "mass-changes:"

# Together, these limits keep a setting below SHARED_SETTING_BYTES_MAX.
_BURSTS_BYTES_MAX: Final = 24 * KIB
_CONTENTS_MAX: Final = 2000
_RETURNED_MAX: Final = 200
DECISIONS_MAX: Final = 32
EARLIER_MS: Final = 31 * DAY_MS
"""Changes within this time before an alert may be its beginning."""


class Decision(NamedTuple):
    """The changes of one author that the owner has undone or accepted, or has yet to."""

    bucket: str
    period: Period


@dataclass(frozen=True, slots=True)
class Record:
    """The setting of one node, an addition to it, or the sum of all nodes' settings."""

    bursts: Mapping[str, Burst] = field(default_factory=dict)
    answered: Set[str] = frozenset()
    back: Set[str] = frozenset()
    returned: Counter[str] = field(default_factory=Counter)
    undone: tuple[Decision, ...] = ()
    accepted: tuple[Decision, ...] = ()
    earlier: tuple[Decision, ...] = ()

    @classmethod
    def decode(cls, document: Mapping[str, Any]) -> Record:
        bursts = map(_decode_burst, document.get("bursts", ()))
        return cls(
            bursts={each.id: each for each in bursts},
            answered=frozenset(document.get("answered", ())),
            back=frozenset(document.get("back", ())),
            returned=Counter(document.get("returned", {})),
            undone=tuple(map(_decode_decision, document.get("undone", ()))),
            accepted=tuple(map(_decode_decision, document.get("accepted", ()))),
            earlier=tuple(map(_decode_decision, document.get("earlier", ()))),
        )

    @classmethod
    def of_all(cls, settings: Mapping[str, Any]) -> Record:
        total = cls()
        for document in settings.values():
            total = total.plus(cls.decode(document))
        return total

    def encode(self) -> dict[str, Any]:
        return {
            "bursts": [_encode_burst(each) for each in self.bursts.values()],
            "answered": sorted(self.answered),
            "back": sorted(self.back),
            "returned": dict(self.returned),
            "undone": [[each.bucket, *each.period] for each in self.undone],
            "accepted": [[each.bucket, *each.period] for each in self.accepted],
            "earlier": [[each.bucket, *each.period] for each in self.earlier],
        }

    def plus(self, later: Record) -> Record:
        return Record(
            bursts={**self.bursts, **later.bursts},
            answered=self.answered | later.answered,
            back=self.back | later.back,
            returned=self.returned + later.returned,
            undone=tuple(dict.fromkeys(self.undone + later.undone)),
            accepted=tuple(dict.fromkeys(self.accepted + later.accepted)),
            earlier=self.earlier + later.earlier,
        )

    def unanswered(self) -> list[Burst]:
        return [each for each in self.bursts.values() if each.id not in self.answered]

    def undecided_since(self, change: Burst, until_ms: int, finished: Period | None) -> int | None:
        """Return the start of the author's changes before an alert and before `until_ms`, if there
        are any that the owner has neither undone nor accepted.

        An Undo is recorded when it starts, so one since the alert counts only as `finished`.
        """

        def own(decisions: Iterable[Decision]) -> list[Period]:
            return sorted(e.period for e in decisions if (e.bucket, e.period.by) == change.subject)

        first_ms = max([change.first_ms - EARLIER_MS, *(e.until_ms for e in own(self.accepted))])
        undos = [each for each in own(self.undone) if each.until_ms < change.first_ms]
        undos += [finished] if finished else []
        counted = (Decision(each.bucket, each.period) for each in self.unanswered())
        for period in own([*self.earlier, *counted]):
            since_ms = max(period.since_ms, first_ms)
            for undone in sorted(undos):
                if undone.since_ms <= since_ms + PAUSE_MS:  # A burst begins with its request.
                    since_ms = max(since_ms, undone.until_ms)
            if since_ms < min(period.until_ms, change.period.since_ms, until_ms):
                return since_ms
        return None

    def trimmed(self, shared: Record, outdated: Set[str]) -> Record:
        """Return a node's record without what is no longer needed, and within its limits.

        `shared` is the sum of all settings, and `outdated` are the ids of bursts to forget.
        """
        known = shared.bursts.keys() | self.bursts.keys()
        # Every node repeats the answers, so that they outlast the node that took them.
        answered = self.answered | shared.answered
        needed = known - answered - outdated
        kept = fitted([each for each in self.bursts.values() if each.id in needed])
        forgotten = [self.bursts[id_] for id_ in self.bursts.keys() & (outdated - answered)]
        returned = sorted(needed & self.returned.keys())[-_RETURNED_MAX:]
        return Record(
            bursts={each.id: each for each in _with_few_contents(kept)},
            answered=answered & known,
            back=self.back & needed,
            returned=Counter({id_: self.returned[id_] for id_ in returned}),
            undone=self.undone[-DECISIONS_MAX:],
            accepted=self.accepted[-DECISIONS_MAX:],
            earlier=_with_periods(self.earlier, forgotten)[-DECISIONS_MAX:],
        )


def _with_periods(earlier: Iterable[Decision], bursts: Iterable[Burst]) -> tuple[Decision, ...]:
    """Add the periods of bursts. Those of one author are joined unless they are far apart."""
    found = list(earlier)
    for burst in sorted(bursts):
        period = burst.period
        own = [each for each in found if (each.bucket, each.period.by) == burst.subject]
        if own and 0 <= burst.last_ms - own[-1].period.until_ms < EARLIER_MS:
            found.remove(own[-1])
            period = period._replace(since_ms=own[-1].period.since_ms)
        found.append(Decision(burst.bucket, period))
    return tuple(found)


def _encode_burst(burst: Burst) -> list[Any]:
    return [list(value) if isinstance(value, tuple) else value for value in burst]


def _decode_burst(row: list[Any]) -> Burst:
    burst = Burst(*row[: len(Burst._fields)])
    return burst._replace(contents=tuple(burst.contents))


def _decode_decision(row: list[Any]) -> Decision:
    bucket, by, since_ms, until_ms, *_ = row
    return Decision(bucket, Period(by, since_ms, until_ms))


def fitted(bursts: Iterable[Burst], size_max: int = _BURSTS_BYTES_MAX) -> list[Burst]:
    """Join the closest bursts, or else drop the smallest, until the rest have about that size
    without their contents. The last one of a subject may still grow, and is not joined."""
    kept = sorted(bursts)
    while sum(map(_size_without_contents, kept)) > size_max:
        places = [at for at in range(len(kept) - 2) if kept[at].subject == kept[at + 2].subject]
        if places:
            at = min(places, key=lambda at: kept[at + 1].last_ms - kept[at].first_ms)
            kept[at : at + 2] = [kept[at].joined(kept[at + 1])]
        else:
            kept.remove(min(kept, key=lambda each: each.distinct))
    return kept


def _size_without_contents(burst: Burst) -> int:
    return len(str(list(burst.sampled(0))).encode())


def _with_few_contents(bursts: list[Burst]) -> list[Burst]:
    """Reduce the longest lists of contents to samples."""
    limit = _CONTENTS_MAX
    while sum(min(len(each.contents), limit) for each in bursts) > _CONTENTS_MAX:
        limit //= 2
    return [each.sampled(limit) for each in bursts]
