"""The losses of a node that its owner has not accepted yet, and their stored form. No I/O.

A node has at most one loss of each kind. A further loss of the same kind is merged into it.

    copy = checksum (16) | length (4) | [1, generation, [loss, ...]] | zeros up to COPY_BYTES
    loss = [kind, time in ms, details, object names, object count, is final, block count,
            store id, sequence, is unchanged]

The checksum is the BLAKE3 hash of the payload. `core/disk/losses.py` stores two copies.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, replace
from enum import Enum
from typing import Final

from blake3 import blake3

from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.errors import StorageFailed
from garage_lite.core.limits import KIB
from garage_lite.core.text.message import shortened, templates_in, with_templates

TAG: Final = 1
COPY_BYTES: Final = 64 * KIB
OBJECTS_MAX: Final = 1000
"""Maximum number of names in a loss. Fewer are stored if they do not fit into a copy."""
ACCEPTED_STATE: Final = "loss accepted"
"""The node's state with the time, in decimal milliseconds, up to which lost rows are accepted."""
ACCEPTED_BLOCKS_STATE: Final = "accepted missing blocks"
"""The node's state with the `AcceptedBlocks`."""
DETAILS_MAX: Final = 5
_PREFIX_BYTES: Final = 6
_DETAIL_CHARACTERS_MAX: Final = 300
_CHECKSUM_BYTES: Final = 16
_HEADER_BYTES: Final = _CHECKSUM_BYTES + 4


class LossKind(Enum):
    DAMAGED_WAL = "damaged_wal"
    """Acknowledged records of the WAL could not be read."""
    DAMAGED_METADATA = "damaged_metadata"
    """Rows of an SSTable can be neither read nor repaired."""
    ROWS_LOST = "rows_lost"
    """`doctor --repair` had to leave rows out."""
    OLDER_METADATA = "older_metadata"
    """The node has run with newer metadata than it has now, or with other metadata."""
    WRITES_DISCARDED = "writes_discarded"
    """The newer metadata is back, without what was written to the older metadata meanwhile."""
    MISSING_BLOCKS = "missing_blocks"
    """Objects need blocks that are missing or corrupt, and that no peer supplies."""
    UNREADABLE_RECORD = "unreadable_record"
    """The record of losses can't be read, so that there may have been a loss of any kind."""
    REPAIRED = "repaired"
    """The disk returned bad data, which was repaired. Nothing is lost and nothing is held back."""


METADATA_KINDS: Final = frozenset(LossKind) - {LossKind.MISSING_BLOCKS, LossKind.REPAIRED}
"""Kinds after which the absence of a row proves nothing."""


@dataclass(frozen=True, slots=True)
class Loss:
    kind: LossKind
    at_ms: int
    """The time at which it was first noticed."""
    details: tuple[str, ...] = ()
    """What was found, in English, such as a file's name and what is wrong with it."""
    objects: tuple[str, ...] = ()
    """Affected objects as "bucket/key", as far as they are known."""
    object_count: int = 0
    """The number of objects that are known to be affected, including those that are not listed."""
    is_final: bool = False
    """Whether the running node has found that no peer restores what was lost."""
    block_count: int = 0
    """The number of missing blocks, for MISSING_BLOCKS."""
    newer_store: bytes = b""
    newer_sequence: int = 0
    """The position that the newer metadata had reached, for OLDER_METADATA, if it is known."""
    is_unchanged: bool = False
    """Whether the node has stopped and no client has changed the older metadata."""


@dataclass(slots=True)
class RepairStatus:
    """The state of the repair from backups. It is true while there is something to show."""

    is_pending: bool = False
    """Whether blocks may be missing that not every backup has been asked for. Meanwhile, no block
    is called lost, and backups keep their generations."""
    done: int = 0
    total: int = 0
    obstacle: str | None = None
    restored: int = 0
    """The blocks that have come back since the node started."""

    def __bool__(self) -> bool:
        return self.is_pending and self.total > 0


class AcceptedBlocks:
    """The blocks whose loss the owner has accepted, known by the start of their hashes."""

    def __init__(self, row: bytes) -> None:
        self._prefixes = {row[at : at + _PREFIX_BYTES] for at in range(0, len(row), _PREFIX_BYTES)}

    def __contains__(self, block: bytes) -> bool:
        return block[:_PREFIX_BYTES] in self._prefixes

    @staticmethod
    def encode(blocks: Iterable[bytes]) -> bytes:
        return b"".join(sorted(block[:_PREFIX_BYTES] for block in blocks))


def unaccepted(losses: Iterable[Loss]) -> Loss | None:
    """Return the first loss for which the last complete backup must be kept, or None."""
    return next((loss for loss in losses if loss.kind is not LossKind.REPAIRED), None)


def with_loss(losses: Sequence[Loss], new: Loss) -> tuple[Loss, ...]:
    """Add a loss, or merge it into the one of its kind. Adding it again changes nothing."""
    old = next((loss for loss in losses if loss.kind is new.kind), replace(new, details=()))
    details = [shortened(text, _DETAIL_CHARACTERS_MAX) for text in (*old.details, *new.details)]
    names = tuple(dict.fromkeys((*old.objects, *new.objects)))
    merged = replace(
        old,
        details=tuple(dict.fromkeys(details))[:DETAILS_MAX],
        objects=names[:OBJECTS_MAX],
        object_count=max(old.object_count, new.object_count, len(names)),
        is_final=old.is_final or new.is_final,
        block_count=max(old.block_count, new.block_count),
    )
    if any(loss.kind is new.kind for loss in losses):
        return tuple(merged if loss.kind is new.kind else loss for loss in losses)
    return (*losses, merged)


def without(losses: Iterable[Loss], kinds: Collection[LossKind]) -> tuple[Loss, ...]:
    return tuple(loss for loss in losses if loss.kind not in kinds)


def encode_copy(generation: int, losses: Sequence[Loss]) -> bytes:
    """Return a copy of exactly COPY_BYTES. What does not fit is left out: first the templates by
    which the details are translated, and then names."""
    most = OBJECTS_MAX
    details = [each for loss in losses for each in loss.details if _storable(each) == each]
    templates = templates_in(details)
    while True:
        rows = [
            [
                loss.kind.value,
                loss.at_ms,
                [*map(_storable, loss.details)],
                [*map(_storable, loss.objects[:most])],
                loss.object_count,
                loss.is_final,
                loss.block_count,
                loss.newer_store,
                loss.newer_sequence,
                loss.is_unchanged,
            ]
            for loss in losses
        ]
        payload = encode(TAG, [generation, rows, templates] if templates else [generation, rows])
        if _HEADER_BYTES + len(payload) <= COPY_BYTES:
            header = blake3(payload).digest(_CHECKSUM_BYTES) + len(payload).to_bytes(4, "big")
            return (header + payload).ljust(COPY_BYTES, b"\0")
        if templates:
            templates = {}
        else:
            most = most * 3 // 4


def _storable(text: str) -> str:
    """Replace the surrogates that a path may contain."""
    return text.encode("utf-8", "replace").decode()


@row_decoder
def decode_copy(copy: bytes) -> tuple[int, tuple[Loss, ...]]:
    """Return the generation and the losses of a copy. Raises StorageFailed if it is damaged."""
    length = int.from_bytes(copy[_CHECKSUM_BYTES:_HEADER_BYTES], "big")
    payload = copy[_HEADER_BYTES : _HEADER_BYTES + length]
    if blake3(payload).digest(_CHECKSUM_BYTES) != copy[:_CHECKSUM_BYTES]:
        raise StorageFailed("its checksum is wrong")
    generation, rows, *templates = decode(payload, TAG)
    rows = with_templates(rows, templates[0] if templates else None)
    known = {kind.value: kind for kind in LossKind}  # a newer release may have more
    return generation, tuple(
        Loss(known.get(kind, LossKind.UNREADABLE_RECORD), at, (*details,), (*names,), *more[:6])
        for kind, at, details, names, *more in rows
    )
