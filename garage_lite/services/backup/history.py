"""Decides whether a node's state may displace the generations of a backup.

It may not while the node has a loss that its owner has not accepted. A backup with a newer state
than the node's shows such a loss, because the node was restored from something older. A generation
records what this needs in its `history`:

    sequence   the number of the newest metadata record, or 0 for a cluster
    restored   the node's last restore, as [time of the restored backup, random id], or null.
               The ids of the buckets that the restored backup had left out may follow, in hex.
    accepted   the time up to which lost rows had been accepted, or null
    losses     the unaccepted losses, as [kind, time, details], which a restore records again
"""

from __future__ import annotations

import json
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import DamagedRow, StorageFailed
from garage_lite.core.health.backups import FORMER_MEMBERS_STATE, BackupRecord
from garage_lite.core.health.losses import ACCEPTED_STATE, Loss, LossKind
from garage_lite.core.ids import BucketId
from garage_lite.core.model.buckets import Alias, Bucket
from garage_lite.core.model.guests import is_guest_bucket
from garage_lite.core.model.rowkeys import Table, catalog_row
from garage_lite.core.text.message import said, with_code
from garage_lite.services.backup.location import Ancestry
from garage_lite.services.backup.repository.root import Generation

RESTORED_STATE: Final = "restored backup"
ADVICE: Final = (
    "See `garage-lite loss list`. Restore what you need first. Runs into every destination stay"
    " incomplete until `garage-lite loss accept --yes`, and then replace older generations as the"
    " retention policy says. To keep a backup as it is, choose another destination"
)
UNREADABLE_ADVICE: Final = (
    "Backups stay incomplete while an unreadable object or version is listed, also after a loss is"
    " accepted. Upload these objects again or delete them; with versioning, delete the unreadable"
    " versions"
)


class Saved(NamedTuple):
    """What is compared of a backup's newest generation."""

    made_ms: int
    run: int
    sequence: int
    restored: list[Any] | None
    left_out: Sequence[str] = ()
    """The hex ids of the buckets that it lacks."""
    accepted: int | None = None

    @classmethod
    def of(cls, generation: Generation) -> Saved:
        summary, history = generation.summary, generation.history
        run = 0 if generation.members else summary.run  # It may be another member's number.
        sequence, restored = history.get("sequence", 0), history.get("restored")
        left_out, accepted = history.get("left_out", ()), history.get("accepted")
        return cls(summary.made_ms, run, sequence, restored, left_out, accepted)


@dataclass(frozen=True, slots=True)
class NodeHistory:
    """What a running or stopped node knows about its past."""

    state: Callable[[str], bytes | None]
    sequence: Callable[[], int]
    losses: Callable[[], Sequence[Loss]]

    def _get(self, name: str) -> bytes | None:
        try:
            return self.state(name) or None
        except DamagedRow:  # the damage itself makes the backup incomplete
            return None

    def _json(self, name: str) -> Any:
        return json.loads(self._get(name) or b"null")

    def run_of(self, address: str) -> int:
        return BackupRecord.load(self._get).run_of(address)

    def is_behind(self, address: str, saved: Saved) -> bool:
        """Return whether the backup has changes that this node has lost without acceptance."""
        # A backup that has this acceptance is later than it, whatever a clock said then.
        if saved.made_ms <= (self._json(ACCEPTED_STATE) or 0) != saved.accepted:
            return False
        schedule = BackupRecord.load(self._get).find(address)
        restored = self._json(RESTORED_STATE)
        return (
            saved.sequence > self.sequence()
            or (schedule is not None and saved.run > schedule.run)
            or (restored not in (None, saved.restored) and saved.made_ms > restored[0])
        )

    def left_out(self, address: str) -> Sequence[bytes] | None:
        """Return the buckets that a destination's schedule leaves out, or None without one."""
        schedule = BackupRecord.load(self._get).find(address)
        return None if schedule is None else schedule.left_out

    def unrestored(self, saved: Saved) -> set[bytes]:
        """Return the buckets that the node's restore has left empty, but that a backup from before
        it may hold. It is empty once the owner has accepted a loss since."""
        restored = self._json(RESTORED_STATE)
        if restored in (None, saved.restored) or (self._json(ACCEPTED_STATE) or 0) > restored[0]:
            return set()
        return {bytes.fromhex(each) for each in restored[2:] if each not in saved.left_out}

    def describe(self, sequence: int, found: Sequence[Loss]) -> tuple[dict[str, Any], list[str]]:
        """Return the history of a new generation, and the problems that make it incomplete."""
        losses = [loss for loss in found if loss.kind is not LossKind.REPAIRED]
        history = {
            "sequence": sequence,
            "restored": self._json(RESTORED_STATE),
            "accepted": self._json(ACCEPTED_STATE),
            "losses": [[loss.kind.value, loss.at_ms, list(loss.details)] for loss in losses],
        }
        causes = "; ".join(": ".join([_words(loss), *loss.details[:1]]) for loss in losses)
        problem = said(t"The node has a loss that is not accepted yet ({causes}). {ADVICE:message}")
        return history, [with_code(problem, "backup.own_loss")] if losses else []


def own_losses(found: Sequence[Loss], get_row: Callable[[bytes], bytes | None]) -> list[Loss]:
    """Leave out missing blocks that only the files of friends need, which no backup has."""

    def is_guest(name: str) -> bool:
        try:
            alias = get_row(catalog_row(Table.ALIAS, name.encode()))
            bucket = alias and Alias.decode(alias).target.value
            row = bucket and get_row(catalog_row(Table.BUCKET, bucket))
            return bool(bucket and row and is_guest_bucket(Bucket.decode(BucketId(bucket), row)))
        except StorageFailed:
            return False

    return [
        loss
        for loss in found
        if loss.kind is not LossKind.MISSING_BLOCKS
        or not 0 < loss.object_count == len(loss.objects)
        or not all(map(is_guest, {each.partition("/")[0] for each in loss.objects}))
    ]


def _words(loss: Loss) -> str:
    return loss.kind.value.replace("_", " ").replace("wal", "WAL")


def ancestry_of(state: Callable[[str], bytes | None]) -> Ancestry:
    """It is in the metadata, so a node that has lost that inherits no backup."""
    history = NodeHistory(state, int, tuple)
    nodes, restored = history._json(FORMER_MEMBERS_STATE) or (), history._json(RESTORED_STATE)
    if restored is None:
        return Ancestry(nodes)
    schedules = BackupRecord.load(history._get).destinations
    return Ancestry(nodes, [restored[0], *(each.good_ms for each in schedules if each.good_ms)])


def restored_state(generation: Generation, token: bytes) -> bytes:
    left_out = generation.history.get("left_out", ())
    return json.dumps([generation.summary.made_ms, token.hex(), *left_out]).encode()


def saved_losses(generation: Generation) -> list[Loss]:
    """Return the losses that a node restored from this generation has. It finds missing blocks
    by itself, and the backup may have had them."""
    kinds = {kind.value: kind for kind in LossKind}
    return [
        Loss(kinds.get(kind, LossKind.UNREADABLE_RECORD), at_ms, tuple(details), is_final=True)
        for kind, at_ms, details in generation.history.get("losses", ())
        if kind != LossKind.MISSING_BLOCKS.value
    ]
