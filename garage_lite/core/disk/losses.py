"""The file `metadata_dir/losses`, which holds the losses that the owner has not accepted yet.

It is outside the metadata store, so that it outlasts damage to the store and a return to a
snapshot. It has two copies of fixed size (`core/health/losses.py`), which are overwritten in place,
one after the other. A change therefore needs no free space, and a power cut or a bad sector leaves
one copy.

The functions block, and are for a stopped node. A running node uses `LossRecord`.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Sequence
from contextlib import closing, suppress
from typing import Final, NamedTuple

from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.errors import StorageFailed
from garage_lite.core.health.losses import (
    COPY_BYTES,
    METADATA_KINDS,
    Loss,
    LossKind,
    decode_copy,
    encode_copy,
    unaccepted,
    with_loss,
    without,
)
from garage_lite.core.ports import Files, OpenMode
from garage_lite.core.text.message import said

log = logging.getLogger(__name__)

LOSSES_NAME: Final = "losses"
_OFFSETS: Final = (0, COPY_BYTES)


class _Stored(NamedTuple):
    generation: int
    losses: tuple[Loss, ...]
    stale: tuple[int, ...]
    """The offsets of the copies that are missing, damaged or out of date."""


def read_losses(files: Files, metadata_dir: str, now_ms: int = 0) -> tuple[Loss, ...]:
    """Return the open losses. A file that can't be read is itself a loss, dated `now_ms`."""
    return _read(files, metadata_dir, now_ms).losses


def record_loss(
    files: Files, metadata_dir: str, loss: Loss, replaces: Collection[LossKind] = ()
) -> None:
    """Durably add a loss, in place of those of the kinds `replaces`. Raises OSError."""
    losses = without(read_losses(files, metadata_dir, loss.at_ms), replaces)
    _write(files, metadata_dir, with_loss(losses, loss))


def _read(files: Files, metadata_dir: str, now_ms: int) -> _Stored:
    path = f"{metadata_dir}/{LOSSES_NAME}"
    copies: dict[int, tuple[int, tuple[Loss, ...]]] = {}
    problem = ""
    for offset in _OFFSETS:
        try:
            with closing(files.open(path, OpenMode.READ)) as file:
                copies[offset] = decode_copy(file.read_at(offset, COPY_BYTES))
        except FileNotFoundError, NotADirectoryError:
            return _Stored(0, (), _OFFSETS)
        except (OSError, StorageFailed) as error:
            problem = said(t"{path} can't be read: {error:message}")
    if not copies:
        unknown = Loss(LossKind.UNREADABLE_RECORD, now_ms, (problem,), is_final=True)
        return _Stored(0, (unknown,), _OFFSETS)
    newest = max(copies.values(), key=lambda copy: copy[0])
    return _Stored(*newest, tuple(at for at in _OFFSETS if copies.get(at) != newest))


def _write(files: Files, metadata_dir: str, losses: Sequence[Loss]) -> None:
    before = _read(files, metadata_dir, 0)
    copy = encode_copy(before.generation + 1, losses)
    if before.stale != _OFFSETS:
        # After a failure, such as a bad sector or another owner, a new file may still work.
        path = f"{metadata_dir}/{LOSSES_NAME}"
        with suppress(OSError), closing(files.open(path, OpenMode.UPDATE)) as file:
            for offset in sorted(_OFFSETS, key=lambda at: at not in before.stale):
                file.write_at(offset, [copy])
                file.sync()
            return
    replace_whole(files, metadata_dir, LOSSES_NAME, copy * len(_OFFSETS))


class LossRecord:
    """The open losses of a running node.

    A change takes effect at once. If the disk refuses it, `save` writes it later.
    """

    def __init__(self, files: Files, metadata_dir: str, stored: _Stored) -> None:
        self.open = stored.losses
        self.is_saved = not stored.stale
        self.is_new = not (stored.generation or stored.losses)
        """Whether there was no file at startup."""
        self._files = files
        self._directory = metadata_dir
        self._saving = asyncio.Lock()
        self._has_warned = False

    @classmethod
    async def load(cls, files: Files, metadata_dir: str, now_ms: int) -> LossRecord:
        """Read the file, and create it or restore its second copy if necessary."""
        stored = await asyncio.to_thread(_read, files, metadata_dir, now_ms)
        record = cls(files, metadata_dir, stored)
        await record.save()
        return record

    @property
    def unaccepted(self) -> Loss | None:
        """A loss for which the last complete backup must be kept, or None."""
        return unaccepted(self.open)

    @property
    def has_metadata_loss(self) -> bool:
        """Whether rows may be missing, so that the absence of a row proves nothing."""
        return any(loss.kind in METADATA_KINDS for loss in self.open)

    def get(self, kind: LossKind) -> Loss | None:
        return next((loss for loss in self.open if loss.kind is kind), None)

    async def record(self, loss: Loss) -> None:
        """Add a loss, or merge it into the one of its kind."""
        await self.change(lambda losses: with_loss(losses, loss))

    async def change(self, edit: Callable[[tuple[Loss, ...]], tuple[Loss, ...]]) -> None:
        edited = edit(self.open)
        if edited != self.open:
            self.open, self.is_saved = edited, False
        await self.save()

    async def save(self) -> None:
        """Write the losses unless they are durable. `is_saved` says whether that worked."""
        async with self._saving:
            if self.is_saved:
                return
            losses = self.open
            try:
                await asyncio.to_thread(_write, self._files, self._directory, losses)
            except OSError as error:
                if not self._has_warned:
                    log.warning("%s/%s is written later: %s", self._directory, LOSSES_NAME, error)
                self._has_warned = True
            else:
                self.is_saved, self._has_warned = losses is self.open, False
