"""What a job on a folder was asked to do and how far it has come."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Any, Final, NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model.confirmation import Confirmation
from garage_lite.core.records import stored
from garage_lite.core.store.files.bin import BinSelection
from garage_lite.core.store.files.following_rules import Fate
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
    to_bin: bool = False
    """Whether the person has agreed only to a deletion into the bin."""

    @property
    def has_targets(self) -> bool:
        return self.kind in (Kind.MOVE, Kind.COPY)

    @property
    def has_folders(self) -> bool:
        return any(item.is_folder for item in self.chosen.items)

    @property
    def is_rename(self) -> bool:
        """Whether this is a move within one bucket, which takes the files' versions along."""
        return self.kind is Kind.MOVE and self.source == self.target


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

    def plus(self, other: Cost) -> Cost:
        return Cost(
            size=self.size + other.size,
            objects=self.objects + other.objects,
            without_history=self.without_history + other.without_history,
        )


@stored("problems")
@dataclass(slots=True)
class Tally:
    """What the check has found, or what the job has done."""

    files: int = 0
    size: int = 0
    keys: int = 0
    """All keys: those of files, of folders, and of the deleted files that a rename takes along."""
    failed: int = 0
    reasons: dict[str, int] = field(default_factory=dict)
    problems: list[Problem] = field(default_factory=list)

    def add(self, key: bytes, size: int | None) -> None:
        """Count a key. `size` is None if its file is deleted."""
        self.keys += 1
        if size is None:
            return
        self.size += size
        if not key.endswith(b"/"):
            self.files += 1

    def add_problem(self, problem: Problem, *, is_chosen: bool = False) -> None:
        """Count a problem, and list it if its file `is_chosen` by name or serves as an example."""
        self.failed += 1
        count = self.reasons.get(problem.reason, 0) + 1
        self.reasons[problem.reason] = count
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
    """How often the job has started again at its first key."""
    total: Tally = field(default_factory=Tally)
    cost: Cost = Cost()
    done: Tally = field(default_factory=Tally)
    """It may lack the files of the last seconds before an interruption."""
    fates: dict[str, str] = field(default_factory=dict)
    """What a move does with each grant and link (`Plan.pack`). Its check fills this in."""
    access: list[list[str]] = field(default_factory=list)
    """Some grants and links that did not follow, each stored as its outcome and the fields of its
    `Party`. Only the console's `_access_json` decodes this."""
    left_behind: list[Any] | None = None
    """The stored fields of `LeftBehind`, if versions have stayed under the old names. Only the
    console's `_left_json` decodes this."""
    stop: Stop | None = None
    message: str = ""
    unmerged: list[str] = field(default_factory=list)
    """See `Plan.unmerged`."""
    left: list[int] = field(default_factory=list)
    """The selection's items that still had files when a move stopped."""
    seen: dict[str, int] = field(default_factory=dict)
    """The grants and links that are meant for the moved files (`belongs_to_move`)."""
    key_account: str = ""
    """The account of the key that asked, if a key did. It comes from the catalog."""

    @property
    def owner(self) -> str:
        """The id of the job's account. It is empty for the node's administrator, who also owns the
        jobs of keys that have no account."""
        principal = self.request.principal
        return self.key_account if principal.kind is PrincipalKind.KEY else principal.id

    @property
    def is_active(self) -> bool:
        return self.state is JobState.RUNNING

    @property
    def is_complete(self) -> bool:
        """Whether a job that handles no further file has handled all of them."""
        return self.stop is None and not self.done.failed

    @property
    def may_have_changed_files(self) -> bool:
        """Whether any key may have been handled. A restart can lose the count of the last ones."""
        return self.done.keys > 0 or self.was_interrupted

    @property
    def report(self) -> Tally:
        """The tally whose problems are reported."""
        return self.total if self.stop is Stop.OBSTACLES else self.done
