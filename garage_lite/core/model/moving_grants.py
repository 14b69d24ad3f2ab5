"""Reads and changes an account's list of the grants that a node is moving. It does no I/O.

    "moving:NODE"   [["BUCKET/old folder", "BUCKET/new folder"], ...]

While a move is listed, the grant of the old folder holds in the new one too (`Account.grants`).
It is still one grant, so a revocation ends it under both names.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import NamedTuple

from garage_lite.core.ids import BucketId
from garage_lite.core.model.accounts import MOVING, Account


class GrantMove(NamedTuple):
    bucket: BucketId
    old: str
    new: str


def moves_of(account: Account, node: str) -> list[GrantMove]:
    """Return the account's grants that this node is moving."""
    moves = []
    for old_place, new_place in account.settings.get(MOVING + node) or ():
        bucket, _, old = old_place.partition("/")
        _, _, new = new_place.partition("/")
        moves.append(GrantMove(BucketId(bytes.fromhex(bucket)), old, new))
    return moves


def with_moves(account: Account, node: str, moves: Iterable[GrantMove], stamp: int) -> Account:
    """Return the account with exactly these moves for this node."""
    places = [[f"{bucket.hex()}/{old}", f"{bucket.hex()}/{new}"] for bucket, old, new in moves]
    return account.with_settings(stamp, **{MOVING + node: places or None})


def without_orphaned_moves(account: Account, stamp: int) -> Account:
    """Return the account without any node's moves of grants that no longer exist.

    A revocation leaves them behind. They must not apply to a later grant with the old name.
    """
    settings = [name for name in account.settings.entries if name.startswith(MOVING)]
    for setting in settings:
        node = setting.removeprefix(MOVING)
        kept = [move for move in moves_of(account, node) if account.level(move.bucket, move.old)]
        account = with_moves(account, node, kept, stamp)
    return account
