"""The declaration of a kind of health condition, and a condition of that kind. No I/O.

A kind is declared once, at the top level of a module that every node imports: by a service beside
its admin operations, and for the node and the cluster in conditions.py. Its texts are
`alert.NAME.text`, `.safe` and `.ended` in web/locales/. See docs/recipes.md.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from dataclasses import KW_ONLY, dataclass, field
from typing import Any, Final

from garage_lite.core.health.disks import UNAVAILABLE, DiskRole
from garage_lite.core.health.losses import LossKind
from garage_lite.core.health.remedies import RemedyAction, Situation
from garage_lite.core.text.message import shortened

Detail = dict[str, Any]
"""The values for a condition's texts, as JSON. Another node or release may have written them."""
Details = Iterator[Detail]
Finder = Callable[[Any, bool], Details]

REFUSES_WRITES: Final = "refusesWrites"
"""The detail that says whether a disk or a wrong clock makes the node refuse writes now."""
TURNED_OFF: Final = "turnedOff"
"""The detail of a condition that has ended because the job at its `path` was removed."""
OUTAGE_SECONDS: Final = 3600
"""How long a job may wait for another machine before that raises a condition."""
_SUBJECTS: Final = ("certificate", "at", "destination", "subject")
"""The details that tell a node's conditions of one kind apart. A new kind uses `subject`."""
DECLARED: Final[dict[str, ConditionKind]] = {}
FINDERS: Final[dict[ConditionKind, Finder]] = {}


@dataclass(frozen=True, slots=True, repr=False)
class ConditionKind:
    """Creating one declares it. Most kinds need only the first three fields."""

    name: str
    """It is stored and sent, and never changes."""
    remedy: str | Callable[[HealthCondition, Situation], Iterable[RemedyAction]] | None = None
    """The name of a manual action, or a function that yields the actions, the best one first."""
    page: str | None = None
    """The console's page for that manual action."""
    _: KW_ONLY
    topic: Callable[[Detail], str | None] | None = None
    """Returns the name of other texts, for the details that have their own."""
    is_news: Callable[[Detail, Detail], bool] | None = None
    """Returns whether the current detail needs another alert after the one that was reported."""
    at_end: Callable[[Any, Detail], Detail] | None = None
    """Returns what to add to the detail when the condition ends. It is given the NodeContext."""
    covers: Callable[[Detail, HealthCondition], bool] | None = None
    """Returns whether its alert has the news of another condition, which then causes none."""
    is_momentary: bool = False
    """It is a single event without a duration. It is repeated at most daily, if `count` grows."""
    once_for: str | None = None
    """For a momentary kind, the detail of which each value is reported once in the cluster."""
    is_outage: bool = False
    """It is about a node that is down, so the reporter records it."""
    is_shared: bool = False
    """All nodes find it alike, so the reporter records it. A person ends it, without an alert."""
    is_private: bool = False
    """It names a person, a bucket or a weakness, so the public status page leaves it out."""
    is_about_disk: bool = False
    """It is about the state of the disk at `path`."""
    fails_writes: bool = False
    """Writes to the node can fail, unless the detail `refusesWrites` denies that."""
    lacks_space: bool = False
    fails_metadata: bool = False
    loses_copies: bool = False
    """The node is not a complete replica."""
    fails_reads: bool = False
    is_declared: bool = True

    def __post_init__(self) -> None:
        if self.is_declared:
            assert self.name not in DECLARED, f"{self.name} is declared twice"
            DECLARED[self.name] = self

    def __repr__(self) -> str:
        return f"ConditionKind({self.name!r})"


def kind_named(name: str) -> ConditionKind:
    """Return the kind with a stored or received name. One that this process has not declared, such
    as a newer release's, has no remedy and the default of every other field."""
    return DECLARED.get(name) or ConditionKind(name, is_declared=False)


def finds(kind: ConditionKind) -> Callable[[Finder], Finder]:
    """Decorate the function that yields the detail of each such condition that this node has now.

    It is given the NodeContext, and whether a condition of the kind without a subject is already
    reported. It runs at every health check, and must read only memory.
    """
    return lambda find: FINDERS.setdefault(kind, find)


def long_outage(outage: tuple[float, str] | None, is_reported: bool) -> Details:
    """Find the condition of a job that has waited these seconds for another machine, for this
    reason. A restart resets the seconds, but does not end the condition."""
    if outage is not None and (outage[0] >= OUTAGE_SECONDS or is_reported):
        yield {"reason": shortened(outage[1], 300)}


@dataclass(frozen=True, slots=True)
class HealthCondition:
    kind: ConditionKind
    node: str
    """Hex id of the affected node."""
    detail: Detail = field(default_factory=dict)

    @property
    def key(self) -> str:
        """Identifies the condition. Each disk and each subject has its own."""
        names = ("path",) if self.kind.is_about_disk else _SUBJECTS
        own = "".join(f":{self.detail[by]}" for by in names if by in self.detail)
        return f"{self.kind.name}:{'' if self.kind.is_shared else self.node}{own}"

    @property
    def topic(self) -> str:
        """The name of the texts that describe the condition."""
        return (self.kind.topic and self.kind.topic(self.detail)) or self.kind.name

    def actions(self, situation: Situation) -> list[RemedyAction]:
        """Return what the owner can do, the recommended action first."""
        remedy = self.kind.remedy
        if callable(remedy):
            return list(remedy(self, situation))
        return [] if remedy is None else [RemedyAction(remedy, page=self.kind.page)]

    @property
    def fails_writes(self) -> bool:
        """Whether writes to the node can fail."""
        # A logged condition does not say so. A node keeps the last 1 % of a disk free.
        is_full = self.kind.lacks_space and self.detail.get("percent", 0) <= 1
        return bool(self.detail.get(REFUSES_WRITES, is_full or self.kind.fails_writes))

    @property
    def is_full(self) -> bool:
        """Whether the node refuses writes for lack of space."""
        return self.kind.lacks_space and self.fails_writes

    @property
    def is_metadata_fault(self) -> bool:
        """Whether the metadata, or the disk that holds it, is out of order."""
        is_disk_fault = self.kind.is_about_disk and self.kind.fails_writes
        return self.kind.fails_metadata or (
            is_disk_fault and self.detail.get("role") == DiskRole.METADATA.value
        )

    @property
    def loses_copies(self) -> bool:
        """Whether the node can't supply all its data. A disk whose writes fail is still read."""
        unreadable = (None, *(state.value for state in UNAVAILABLE))
        return self.kind.loses_copies and self.detail.get("state") in unreadable

    @property
    def fails_reads(self) -> bool:
        """Whether data is lost that no other node supplies, so that reads of it fail."""
        return self.kind.fails_reads or bool(self.detail.get("objectCount"))

    @property
    def is_fault(self) -> bool:
        """Whether the node can't be called healthy."""
        return self.kind.fails_writes or self.fails_writes or self.may_lack_data

    @property
    def may_lack_data(self) -> bool:
        """Whether the node can't be relied on to have what it has acknowledged."""
        is_loss = self.detail.get("loss") not in (None, LossKind.REPAIRED.value)
        return is_loss or self.kind.loses_copies or self.kind.fails_metadata
