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
)
from garage_lite.core.net.mesh.gossip import PEERS_STATE
from garage_lite.services.backup.destination import Plan
from garage_lite.services.backup.history import ancestry_of
from garage_lite.services.backup.opening import Repository
from garage_lite.services.backup.repository.root import Generation
from garage_lite.services.backup.secret_file import with_passphrase


async def prepare_to_continue(
    repository: Repository, generation: Generation, plan: Plan, state: NodeState
) -> None:
    """Record a cluster's members, and plan the passphrase that was typed in place of the one that
    the generation holds, which may have been changed since. Raises GarageLiteError."""
    root, location = repository.root, repository.location
    if generation.members:
        former = {*ancestry_of(state.get).nodes, *generation.members, root.owner.node}
        await state.set(FORMER_MEMBERS_STATE, json.dumps(sorted(former)).encode())
    if plan.files.get(f"{plan.metadata_dir}/{TRIAL_MARKER}") is not None:
        await state.set(PEERS_STATE, None)  # A trial must not dial the original's gateways.
    path = f"{plan.metadata_dir}/{SECRETS_NAME}"
    if repository.keys.is_encrypting and location.passphrase and (content := plan.files.get(path)):
        schedules = BackupRecord.load(state.get).destinations
        if address := scheduled_address(schedules, generation.summary.run, location.address):
            plan.files[path] = with_passphrase(content, address, location.passphrase)


def scheduled_address(schedules: Sequence[BackupSchedule], run: int, read_at: str) -> str | None:
    """Return the address under which the node knew a backup, unless that is in doubt.

    A disk may be mounted elsewhere now, and a recovery code has no friend's name. A generation has
    the run number of its schedule, though. Runs that began at the same moment share it.
    """
    found = [each.address for each in schedules if each.is_encrypted and run and each.run == run]
    if len(found) > 1:
        same_kind = [each for each in found if each[0] == read_at[0]]
        found = [read_at] if read_at in found else same_kind
    return found[0] if len(found) == 1 else None
