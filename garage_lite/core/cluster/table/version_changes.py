"""The functions that `Tables.compare_and_set` applies to the versions of an object key.

The caller states its rule once, as a check on the key's live versions. A single node evaluates the
function while it orders the write. In a cluster the function becomes a Paxos proposal (see
core/table/cas.py), and may run several times.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import ClassVar, Protocol

from garage_lite.core.errors import CallerError
from garage_lite.core.model.objects import ObjectVersion, live_versions
from garage_lite.core.model.rowkeys import VersionTimestamp, object_row
from garage_lite.core.paxos import Ballot, ChangeFunction, PaxosResult, QuorumState, Rows
from garage_lite.core.table.cas import (
    CasFunction,
    VersionUpdate,
    conditional_write,
    remove_version,
    successor_of,
    update_version,
    updated_version,
)
from garage_lite.core.table.preconditions import Precondition
from garage_lite.core.table.schema import Update

Versions = Sequence[ObjectVersion]
"""Versions of one key, newest first."""
CompanionRows = Callable[[VersionTimestamp], Sequence[Update]]
"""Function from a version's timestamp to the rows that are written with the version."""


def no_companions(stamp: VersionTimestamp) -> Sequence[Update]:
    return ()


def companion_rows(companions: CompanionRows, placed: ObjectVersion) -> Rows:
    """Return the companions of a version in the form that a Paxos proposal carries."""
    return tuple((row.key, row.value) for row in companions(placed.timestamp))


class VersionChange[T](Protocol):
    """A change to the versions of one key. Its check raises a CallerError to reject it."""

    @property
    def named(self) -> Sequence[bytes]:
        """Row keys of versions that the change needs, however far below the current one."""

    @property
    def conditions(self) -> Sequence[Precondition] | None:
        """Preconditions that belong to the change itself, whoever finishes it."""

    @property
    def deletes_only(self) -> bool:
        """Whether the change is a deletion, which the storage limit does not prevent."""

    def apply(self, prefix: bytes, versions: list[ObjectVersion]) -> tuple[T, Sequence[Update]]:
        """Decide on a single node's versions. Return the result and the rows to write."""

    def propose(self, prefix: bytes, named: Versions) -> ChangeFunction[T | CallerError]:
        """Return the Paxos change function. `named` are live versions from a read of `named`."""


@dataclass(frozen=True, slots=True)
class AddVersion:
    """Makes a new version current if `check(live versions, new version)` does not raise.

    Only the id of the version's timestamp is used. The result is the version as it was stored.
    """

    version: ObjectVersion
    check: CasFunction
    companions: CompanionRows = no_companions
    conditions: Sequence[Precondition] | None = None
    """Set if other writers may add a different version under the same id. The first one wins, and
    the others get OperationAborted or the error of a condition, which the winner must falsify."""
    named: ClassVar[Sequence[bytes]] = ()

    @property
    def deletes_only(self) -> bool:
        return not self.version.has_data

    def apply(
        self, prefix: bytes, versions: list[ObjectVersion]
    ) -> tuple[ObjectVersion, Sequence[Update]]:
        # Not a clock reading: a plain write may have its timestamp and still wait for the WAL.
        stamp = successor_of((each.timestamp for each in versions[:1]), self.version.id)
        placed = self.version._replace(timestamp=stamp)
        self.check(live_versions(versions), placed)
        return placed, [Update(object_row(prefix, stamp), placed.encode()), *self.companions(stamp)]

    def propose(
        self, prefix: bytes, named: Versions
    ) -> ChangeFunction[ObjectVersion | CallerError]:
        return conditional_write(
            prefix,
            self.version,
            self.check,
            lambda placed: companion_rows(self.companions, placed),
            self.conditions,
        )


@dataclass(frozen=True, slots=True)
class RemoveVersion:
    """Removes the version that `choose(live versions, named versions)` returns, if any.

    The named versions are live too, but may be missing from the first list. The result is the
    version that was removed.
    """

    name: bytes
    """Random bytes of a timestamp's length, which identify the removal."""
    named: Sequence[bytes]
    choose: Callable[[Versions, Versions], ObjectVersion | None]
    conditions: ClassVar[None] = None
    deletes_only: ClassVar[bool] = True

    def apply(
        self, prefix: bytes, versions: list[ObjectVersion]
    ) -> tuple[ObjectVersion | None, Sequence[Update]]:
        chosen = self.choose(live_versions(versions), ())
        return chosen, [] if chosen is None else [removal_of(prefix, chosen)]

    def propose(
        self, prefix: bytes, named: Versions
    ) -> ChangeFunction[ObjectVersion | None | CallerError]:
        chosen: ObjectVersion | None = None

        def choose(alive: Versions) -> ObjectVersion | None:
            nonlocal chosen
            chosen = self.choose(alive, named)
            return chosen

        remove = remove_version(prefix, self.name, choose)

        def change(
            known: QuorumState, ballot: Ballot
        ) -> PaxosResult[ObjectVersion | None | CallerError]:
            decided = remove(known, ballot)
            return PaxosResult(decided.result or chosen, decided.proposal, decided.chosen)

        return change


@dataclass(frozen=True, slots=True)
class UpdateVersion:
    """Changes or removes one version, however old, based on its present state.

    The result is the changed version, or None if it is not live or `update` left it. The checks of
    the compare-and-set must contain `version_included`.
    """

    name: bytes
    """The result of `update_name`."""
    named: tuple[bytes, ...]
    """The version's row, followed by any others that `update` needs."""
    update: VersionUpdate
    deletes_only: bool
    conditions: ClassVar[None] = None

    def apply(
        self, prefix: bytes, versions: list[ObjectVersion]
    ) -> tuple[ObjectVersion | None, Sequence[Update]]:
        version = updated_version(versions, self.named[0], self.update)
        return version, [] if version is None else [Update(self.named[0], version.encode())]

    def propose(
        self, prefix: bytes, named: Versions
    ) -> ChangeFunction[ObjectVersion | None | CallerError]:
        return update_version(self.named[0], self.name, self.update)


def removal_of(prefix: bytes, version: ObjectVersion) -> Update:
    """Return the row that permanently deletes a version."""
    return Update(object_row(prefix, version.timestamp), version.as_removed().encode())
