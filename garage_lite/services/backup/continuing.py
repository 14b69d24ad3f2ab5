"""Gives a restored node what it needs to continue the backups that it comes from."""

from __future__ import annotations

import json
from collections.abc import Sequence

from garage_lite.core.cluster.table.node_state import NodeState
from garage_lite.core.health.backups import (
    FORMER_MEMBERS_STATE,
    SECRETS_NAME,
    TRIAL_MARKER,
    BackupRecord,
    BackupSchedule,
    GoodBackup,
)
from garage_lite.core.net.mesh.gossip import PEERS_STATE
from garage_lite.services.backup.destination import Plan
from garage_lite.services.backup.history import ancestry_of
from garage_lite.services.backup.left_out import left_out_of
from garage_lite.services.backup.opening import Repository
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.secret_file import with_passphrase


async def prepare_to_continue(
    repository: Repository, generation: Generation, plan: Plan, state: NodeState
) -> None:
    """Record a cluster's members and the last good backup. Plan the passphrase that was typed in
    place of the generation's, which may have been changed since. Raises GarageLiteError."""
    root, location = repository.root, repository.location
    if generation.members:
        former = {*ancestry_of(state.get).nodes, *generation.members, root.owner.node}
        await state.set(FORMER_MEMBERS_STATE, json.dumps(sorted(former)).encode())
    if plan.files.get(f"{plan.metadata_dir}/{TRIAL_MARKER}") is not None:
        await state.set(PEERS_STATE, None)  # A trial must not dial the original's gateways.
    path = f"{plan.metadata_dir}/{SECRETS_NAME}"
    record, summary = BackupRecord.load(state.get), generation.summary
    is_encrypted = repository.keys.is_encrypting
    address = scheduled_address(record.destinations, summary.run, location.address, is_encrypted)
    if address is None:
        return
    if (passphrase := repository.keys.opened_with) and (content := plan.files.get(path)):
        plan.files[path] = with_passphrase(content, address, passphrase)
    if generation.is_complete:  # Its copy of the record is from before its own run ended.
        left_out = tuple(left_out_of(generation))
        good = GoodBackup(summary.made_ms, address, summary.objects, generation.size, left_out)
        # A run that was due then stays due, so that the node soon tries the destination.
        old = record.find(address)
        is_due = old is not None and (old.is_unfinished or old.is_due(summary.made_ms))
        record = record.succeeded(good).changed(address, is_unfinished=is_due)
        await state.set_together(record.rows())


def scheduled_address(
    schedules: Sequence[BackupSchedule], run: int, read_at: str, is_encrypted: bool = True
) -> str | None:
    """Return the address under which the node knew a backup, unless that is in doubt.

    A disk may be mounted elsewhere now, and a recovery code has no friend's name. A generation has
    the run number of its schedule, though. Runs that began at the same moment share it.
    """
    found = [
        e.address for e in schedules if e.is_encrypted == is_encrypted and run and e.run == run
    ]
    if len(found) > 1:
        same_kind = [each for each in found if each[0] == read_at[0]]
        found = [read_at] if read_at in found else same_kind
    return found[0] if len(found) == 1 else None
