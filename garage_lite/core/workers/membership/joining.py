"""Makes a node join a group that its rows can't be merged into.

This drops every replicated row of the node, and all work that was queued for those rows. It does so
because the node's owner chose "Join again", or because the node served nothing and was given a
role. Nothing is lost, since a snapshot of the rows is durable first and keeps their blocks.

The running node only stores the request, and then restarts. The reset runs before any other
component, so none has anything of the old rows in memory. A crash repeats the step that it cut.

    "join request" = [1, step, name of the set-aside rows, layout history, role | nil, recovers]
"""

from __future__ import annotations

import asyncio
from enum import IntEnum
from typing import Final, NamedTuple

from garage_lite.core.cluster.layout.election import VOTE_ROW
from garage_lite.core.cluster.layout.state import LEFT_ROW, ROW, layout_rows
from garage_lite.core.cluster.sync.recovery import JOINED_AGAIN, recovery_state
from garage_lite.core.cluster.table.node_state import NodeState, state_row
from garage_lite.core.codec import decode, encode, row_decoder
from garage_lite.core.disk.lsm.reserve import Reserve
from garage_lite.core.disk.lsm.store import MetadataStore
from garage_lite.core.disk.set_aside import SetAsideRows
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.layout.handover import HandoverRecord
from garage_lite.core.layout.history import LayoutHistory
from garage_lite.core.layout.roles import NodeRole
from garage_lite.core.model.rowkeys import Table, after_prefix
from garage_lite.core.table.specs import SPECS
from garage_lite.core.workers.copy_check import STATE_NAME as COMPLETE_COPY
from garage_lite.core.workers.lifecycle import state_without_old_rules
from garage_lite.core.workers.table.dead_nodes import STATE_NAME as NODES_TO_GIVE_UP

STATE_NAME: Final = "join request"
TAG: Final = 1
QUEUED_WORK: Final = (Table.CASCADE, Table.TOMBSTONE, Table.REF_CHECK)
"""The local tables whose rows would delete rows of the group that the node joins."""
JOB_FOLDERS: Final = ("bucket-jobs", "folder-jobs")
"""The jobs that delete or move files. Their owners confirmed them for the old rows."""


class JoinStep(IntEnum):
    SET_ROWS_ASIDE = 1
    DROP_ROWS = 2
    TAKE_ROLE = 3


class JoinRequest(NamedTuple):
    step: JoinStep
    name: str
    history: LayoutHistory
    """That of the group to join. The node starts with it, so that it joins no other."""
    role: NodeRole | None
    """The role that the node gives itself, or None if the group has given it one."""
    recovers: bool = False
    """Whether the group counts on rows that the node drops. Otherwise it is like a new node."""

    def encode(self) -> bytes:
        role = None if self.role is None else self.role.pack()
        return encode(TAG, [int(self.step), self.name, self.history.encode(), role, self.recovers])

    @classmethod
    @row_decoder
    def decode(cls, data: bytes) -> JoinRequest:
        step, name, history, role, recovers = decode(data, TAG)[:5]
        wanted = None if role is None else NodeRole.unpack(role)
        return cls(JoinStep(step), name, LayoutHistory.decode(history), wanted, recovers)


def stored_request(state: NodeState) -> JoinRequest | None:
    row = state.get(STATE_NAME)
    return None if row is None else JoinRequest.decode(row)


async def reset_if_requested(
    store: MetadataStore, state: NodeState, set_aside: SetAsideRows
) -> str | None:
    """Carry out the stored request, as far as a node does that before it starts.

    If the rows can't be set aside, the request is withdrawn and the reason is returned. The node
    then starts as it was. A later failure is raised, and the next start continues.
    """
    request = stored_request(state)
    if request is None or request.step is JoinStep.TAKE_ROLE or store.is_read_only:
        return None
    if request.step is JoinStep.SET_ROWS_ASIDE:
        try:
            await set_aside.add(request.name, store)
        except GarageLiteError as error:
            await state.set(STATE_NAME, None, control=True)
            return error.message
        await state.set(
            STATE_NAME, request._replace(step=JoinStep.DROP_ROWS).encode(), control=True
        )
    await set_aside.move_into(request.name, JOB_FOLDERS)
    await _drop_rows(store)
    left = (LEFT_ROW, store.get(ROW))
    await store.commit([left, *_new_state(request, state)], reserve=Reserve.CONTROL)
    return None


async def _drop_rows(store: MetadataStore) -> None:
    replicated = [table for table, spec in SPECS.items() if spec.group is not None]
    prefixes = [bytes((table,)) for table in (*replicated, *QUEUED_WORK)]
    await asyncio.gather(*(store.drop_range(one, after_prefix(one)) for one in prefixes))


def _new_state(request: JoinRequest, state: NodeState) -> list[tuple[bytes, bytes | None]]:
    """Return the rows with which the node follows the group's layout."""
    named = {
        **recovery_state(JOINED_AGAIN if request.recovers else None),
        **state_without_old_rules(state),
        COMPLETE_COPY: None,
        NODES_TO_GIVE_UP: None,
        STATE_NAME: request._replace(step=JoinStep.TAKE_ROLE).encode(),
    }
    return [
        *layout_rows(request.history, HandoverRecord()),
        (VOTE_ROW, None),
        *((state_row(name), value) for name, value in named.items()),
    ]
