"""What a job on a folder was asked to do and how far it has come."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.records import stored
from garage_lite.core.store.files.bin import BinSelection
from garage_lite.core.store.files.following import Fate
from garage_lite.core.store.files.principal import Kind as PrincipalKind
from garage_lite.core.store.files.principal import Principal
from garage_lite.core.store.files.selection import Selection
from garage_lite.core.workers.runtime.job import JobState

EXAMPLES_MAX: Final = 10
"""Maximum files of folders that a report names for each reason. All are counted."""


class Kind(StrEnum):
    MOVE = "move"
    COPY = "copy"
    DELETE = "delete"
    RESTORE = "restore"


class Phase(StrEnum):
    CHECKING = "checking"
    """Counts the files and looks for obstacles. Nothing has changed."""
    WORKING = "working"
    SETTLING = "settling"
    """No further file is handled. Grants and links get their final names."""


class Stop(StrEnum):
    """Why a job ends early."""

    CANCELED = "canceled"
    OBSTACLES = "obstacles"
    """The check found files that can't be moved."""
    UNDECIDED = "undecided"
    """A grant or link can't simply follow, and the user has not said what becomes of it."""
    OVERRULED = "overruled"
    """A job of another node has taken its place."""
    DENIED = "denied"
    ACCOUNT = "account"
    BUCKET = "bucket"
    QUOTA = "quota"
    ERROR = "error"


@stored("replace skip access deleted", as_array=False)
class Request(NamedTuple):
    kind: Kind
    principal: Principal
    source: BucketId
    target: BucketId
    chosen: Selection
    replace: bool = False
    """Whether a move or copy overwrites existing files."""
    skip: bool = False
    """Whether a move starts although some files can't be moved."""
    access: Fate | None = None
    """The user's choice for the grants and links that don't simply follow."""
    deleted: BinSelection | None = None
    """The files that a restore brings back. The items of `chosen` are then its prefixes."""
    is_repeat: bool = False
    """Whether a file counts as copied if its new name has the same content."""

    @property
    def has_targets(self) -> bool:
        return self.kind in (Kind.MOVE, Kind.COPY)


@stored("item after")
class Position(NamedTuple):
    """The selection's items before `item` are done, and its keys up to `after`."""

    item: int = 0
    after: bytes = b""


class Problem(NamedTuple):
    key: str
    reason: str
    """Completes the text key `browser.problem_`."""
    message: str = ""


class Cost(NamedTuple):
    """What the checked files add to the destination, and how many leave their versions behind."""

    size: int = 0
    objects: int = 0
    without_history: int = 0


@stored("problems")
@dataclass(slots=True)
class Tally:
    """What the check has found, or what the job has done."""

    files: int = 0
    size: int = 0
    keys: int = 0
    """Beside the files, those of empty folders and of deleted files that move along."""
    failed: int = 0
    reasons: dict[str, int] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)

    def add(self, key: bytes, size: int | None) -> None:
        """Count a key. `size` is None if its file is deleted."""
        self.keys += 1
        self.files += size is not None and not key.endswith(b"/")
        self.size += size or 0

    def add_problem(self, problem: Problem, *, is_chosen: bool = False) -> None:
        """A file that `is_chosen` by name is always listed."""
        self.failed += 1
        count = self.reasons[problem.reason] = self.reasons.get(problem.reason, 0) + 1
        if is_chosen or (count <= EXAMPLES_MAX and problem not in self.problems):
            self.problems.append(problem)


@stored("state position total done", transient="key_account")
@dataclass(slots=True)
class Record(Confirmation):
    id: str
    request: Request
    owner_name: str = ""
    audited: dict[str, Any] = field(default_factory=dict)
    """The names in the job's entry of the audit log."""
    state: JobState = JobState.RUNNING
    phase: Phase = Phase.CHECKING
    position: Position = Position()
    passes: int = 0
    total: Tally = field(default_factory=Tally)
    cost: Cost = Cost()
    done: Tally = field(default_factory=Tally)
    """It may lack the files of the last seconds before an interruption."""
    fates: dict[str, str] = field(default_factory=dict)
    """See `Plan.pack`."""
    access: list[list[str]] = field(default_factory=list)
    """The fate and the `Party` of some grants and links that did not follow."""
    left_behind: list[Any] | None = None
    """The fields of `LeftBehind`, if versions have stayed under the old names."""
    stop: Stop | None = None
    message: str = ""
    unmerged: list[str] = field(default_factory=list)
    """See `Plan.unmerged`."""
    left: list[int] = field(default_factory=list)
    """The selection's items that still had files when a move stopped."""
    key_account: str = ""
    """The account of the key that asked, if a key did. It comes from the catalog."""

    @property
    def owner(self) -> str:
        """An account's id. The node's administrator has "", and owns the keys without one."""
        principal = self.request.principal
        return self.key_account if principal.kind is PrincipalKind.KEY else principal.id

    @property
    def is_active(self) -> bool:
        return self.state is JobState.RUNNING

    @property
    def report(self) -> Tally:
        """The tally whose problems are reported."""
        return self.total if self.stop is Stop.OBSTACLES else self.done
