"""Decides whether a node's state may replace the backup in a folder.

It may not while the node has a loss that its owner has not accepted. A folder with a newer state
than the node's shows such a loss, because the node was restored from something older. A generation
records what this needs in `settings["history"]`, which older releases ignore:

    sequence   the number of the newest metadata record
    restored   the node's last restore, as [time of the restored backup, random id], or null
    losses     the unaccepted losses, as [kind, time, details], which a restore records again
"""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import DamagedRow
from garage_lite.core.health.backups import STATE_NAME, BackupRecord
from garage_lite.core.health.losses import ACCEPTED_STATE, Loss, LossKind
from garage_lite.services.backup.format import Generation

HISTORY: Final = "history"
RESTORED_STATE: Final = "restored backup"
ADVICE: Final = (
    "See `garage-lite loss list`. Restore what you need first, or keep this folder and choose"
    " another. After `garage-lite loss accept --yes`, the next complete run replaces the backup"
)
UNREADABLE_ADVICE: Final = (
    "Backups stay incomplete while an unreadable object or version is listed, also after a loss is"
    " accepted. Upload these objects again or delete them; with versioning, delete the unreadable"
    " versions"
)


class Saved(NamedTuple):
    """What is compared of a folder's newest generation."""

    made_ms: int
    run: int
    sequence: int
    restored: list[Any] | None

    @classmethod
    def of(cls, generation: Generation) -> Saved:
        summary, history = generation.summary, generation.settings.get(HISTORY, {})
        return cls(
            summary.made_ms, summary.run, history.get("sequence", 0), history.get("restored")
        )


@dataclass(frozen=True, slots=True)
class NodeHistory:
    """What a running or stopped node knows about its past."""

    state: Callable[[str], bytes | None]
    sequence: Callable[[], int]
    losses: Callable[[], Sequence[Loss]]
    record: Callable[[Loss], Awaitable[None]]

    def _get(self, name: str) -> bytes | None:
        try:
            return self.state(name) or None
        except DamagedRow:  # the damage itself makes the backup incomplete
            return None

    def _json(self, name: str) -> Any:
        return json.loads(self._get(name) or b"null")

    def is_behind(self, folder: str, saved: Saved) -> bool:
        """Return whether the folder has changes that this node has lost without acceptance."""
        if saved.made_ms <= (self._json(ACCEPTED_STATE) or 0):
            return False
        schedule = BackupRecord.decode(self._get(STATE_NAME)).schedule
        restored = self._json(RESTORED_STATE)
        return (
            saved.sequence > self.sequence()
            or (schedule is not None and schedule.folder == folder and saved.run > schedule.run)
            or (restored not in (None, saved.restored) and saved.made_ms > restored[0])
        )

    def describe(self, sequence: int) -> tuple[dict[str, Any], list[str]]:
        """Return the history of a new generation, and the problems that make it incomplete."""
        losses = [loss for loss in self.losses() if loss.kind is not LossKind.REPAIRED]
        history = {
            "sequence": sequence,
            "restored": self._json(RESTORED_STATE),
            "losses": [[loss.kind.value, loss.at_ms, list(loss.details)] for loss in losses],
        }
        causes = "; ".join(": ".join([_words(loss), *loss.details[:1]]) for loss in losses)
        problem = f"The node has a loss that is not accepted yet ({causes}). {ADVICE}"
        return history, [problem] if losses else []


def _words(loss: Loss) -> str:
    return loss.kind.value.replace("_", " ").replace("wal", "WAL")


def restored_state(generation: Generation, token: bytes) -> bytes:
    return json.dumps([generation.summary.made_ms, token.hex()]).encode()


def saved_losses(generation: Generation) -> list[Loss]:
    """Return the losses that a node restored from this generation has. It finds missing blocks
    by itself, and the folder may have had them."""
    kinds = {kind.value: kind for kind in LossKind}
    return [
        Loss(kinds.get(kind, LossKind.UNREADABLE_RECORD), at_ms, tuple(details), is_final=True)
        for kind, at_ms, details in generation.settings.get(HISTORY, {}).get("losses", ())
        if kind != LossKind.MISSING_BLOCKS.value
    ]
