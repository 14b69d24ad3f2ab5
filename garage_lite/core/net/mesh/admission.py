"""Persistent cluster membership, and the invitations that admit new nodes.

The membership rules are in `core/wire/members.py`. This module persists the member entries and the
open invitations, and decides what each key may do.

An invitation's secret is not stored. Only the network key derived from it is stored, with which the
listener completes the handshake of any holder of the secret (`core/wire/pairing/invitation.py`).
The first node that joins with an invitation consumes it. That node may retry until the invitation
expires, because its connection can break at any point.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace
from typing import Any, Final, Protocol

import msgpack

from garage_lite.core.errors import Forbidden, InvalidArgument, StorageFailed
from garage_lite.core.ids import NodeId
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.text.message import coded, said
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.members import AdmissionMode, Members, MemberStatus, read_members
lazy from garage_lite.core.wire.pairing.invitation import (
    SECRET_BYTES,
    Invitation,
    invitation_id,
    network_key,
)

INVITATIONS_MAX: Final = 16
"""Maximum number of open invitations. Each adds one HMAC to every incoming handshake."""
CLOSED_SECONDS: Final = 7 * 24 * 3600
"""How long an expired or revoked invitation is remembered, so that a late joiner gets a specific
error."""
EXPIRY_SECONDS_MAX: Final = 30 * 24 * 3600
CALLER_MS: Final = 180_000
"""A running node dials at least once a minute, so one that is silent this long has stopped."""
_MEMBERS: Final = "members"
_INVITATIONS: Final = "invitations"


class StateStore(Protocol):
    """A store for small persistent values, such as NodeState."""

    def get(self, name: str) -> bytes | None: ...

    async def set(self, name: str, value: bytes | None) -> None:
        """Store a value and return once it is durable."""
        ...


class NotAdmitted(Forbidden):
    """This node is not admitted to the cluster."""


class InvitationExpired(NotAdmitted):
    """The invitation has expired or was revoked."""

    code = "InvitationExpired"


class InvitationUsed(NotAdmitted):
    """The invitation was used by another node."""

    code = "InvitationUsed"


class Removed(Forbidden):
    """This node was removed from the cluster."""

    code = "Removed"


@dataclass(frozen=True, slots=True)
class OpenInvitation:
    """An invitation that can still be used."""

    network_key: bytes = field(repr=False)
    expires_us: int
    joined: NodeId | None = None
    """The node that has used the invitation and may use it again."""

    @property
    def id(self) -> str:
        """An identifier for display, which grants no access."""
        return invitation_id(self.network_key)


class Admission:
    """The node's admission control. Before `load`, it knows only the configured nodes."""

    def __init__(
        self,
        me: NodeId,
        mode: AdmissionMode,
        configured: Collection[NodeId],
        clock: Clock,
        entropy: Entropy,
    ) -> None:
        self.mode = AdmissionMode.EXPLICIT if mode is AdmissionMode.RESTORED else mode
        self._is_restored = mode is AdmissionMode.RESTORED
        self.refused = 0
        """Number of nodes and clients rejected since startup."""
        self.members = Members()
        self._me = me
        self._configured = frozenset(configured)
        self._clock = clock
        self._entropy = entropy
        self._state_store: StateStore | None = None
        self._open: list[OpenInvitation] = []
        self._banned_at_ms: dict[NodeId, int] = {}
        """When each banned node last tried to connect. It is bounded like the members."""
        self._ignored_bans: frozenset[NodeId] = frozenset()
        """The nodes whose bans are not taken from peers. See `ignore_bans`."""
        self._editing = asyncio.Lock()
        self._listeners: list[Callable[[], None]] = []

    async def load(self, state_store: StateStore) -> None:
        """Load the persisted members and invitations.

        Raises StorageFailed if they cannot be read, because forgetting a removal would readmit the
        removed node.
        """
        self._state_store = state_store
        try:
            self.members = read_members(_unpacked(state_store.get(_MEMBERS)))
            self._open = [
                OpenInvitation(*each) for each in _unpacked(state_store.get(_INVITATIONS))
            ]
        except (WireDamaged, TypeError, ValueError) as error:
            raise StorageFailed("the list of the cluster's members is damaged") from error
        if self.mode is AdmissionMode.EXPLICIT and self.members.status(self._me) is None:
            await self._change(self.members.with_status(self._me, MemberStatus.ADMITTED))

    def on_change(self, listener: Callable[[], None]) -> None:
        """Register `listener()` to run after each membership change."""
        self._listeners.append(listener)

    # --- access checks

    def admits(self, node: NodeId) -> bool:
        knows_nobody = self._is_restored and self.members.entries.keys() <= {self._me}
        mode = AdmissionMode.SECRET if knows_nobody else self.mode
        return self.members.admits(node, mode, self._configured)

    def check(self, node: NodeId) -> None:
        """Raise Removed or NotAdmitted, with a message for that node, unless it is admitted."""
        if self.admits(node):
            return
        self.refused += 1
        name = node.hex()[:16]
        if self.members.status(node) is MemberStatus.REMOVED:
            self._banned_at_ms[node] = self._clock.monotonic_ms()
            raise Removed(
                said(t"node {name} was removed from the cluster and is not allowed to reconnect")
            )
        raise NotAdmitted(
            f'node {name} is not admitted: this cluster has rpc_admission = "explicit". Invite it '
            "(`garage-lite node invite`), or admit it with `garage-lite node connect`"
        )

    def banned_callers(self) -> set[NodeId]:
        """Return the banned nodes that are running, since they keep trying to connect."""
        since_ms = self._clock.monotonic_ms() - CALLER_MS
        recent = {node for node, at_ms in self._banned_at_ms.items() if at_ms > since_ms}
        return {node for node in recent if not self.admits(node)}

    def check_not_removed(self, node: NodeId) -> None:
        """Raise Removed, with a message for the administrator, if the node was removed."""
        if self.members.status(node) is MemberStatus.REMOVED:
            raise Removed(
                said(
                    t"node {node.hex()[:16]} was removed from the cluster: admit it again with"
                    t" `garage-lite node admit`"
                )
            )

    def check_client(self, node: NodeId) -> None:
        """Check that a key that is not a peer, such as the CLI's, may call this node's operations.

        The cluster secret is normally sufficient. With explicit admission, the key must be this
        node's own or an admitted one.
        """
        if node == self._me:
            return
        try:
            self.check(node)
        except NotAdmitted as error:
            raise NotAdmitted(
                'this cluster has rpc_admission = "explicit": a command must authenticate with '
                "the node's own key. Run it on the node's machine, as a user who may read its "
                "node_key"
            ) from error

    # --- membership changes

    async def admit(self, node: NodeId) -> None:
        """Admit a key explicitly and without expiry, even if it was removed."""
        async with self._editing:
            await self._change(self.members.with_status(node, MemberStatus.ADMITTED))

    async def remove(self, *nodes: NodeId) -> None:
        """Ban keys on every node, all at once. Raises InvalidArgument for this node's own key."""
        if self._me in nodes:
            raise InvalidArgument("a node can't remove itself: run this on another node")
        async with self._editing:
            members = self.members
            for node in nodes:
                members = members.with_status(node, MemberStatus.REMOVED)
            await self._change(members)

    async def forget_bans(self, nodes: Collection[NodeId]) -> None:
        """Forget this node's bans of these nodes, before it joins their group.

        Unlike admitting them, this changes nothing in that group. Its own bans arrive by gossip.
        """
        async with self._editing:
            await self._change(self.members.without(self.members.banned().intersection(nodes)))

    async def ignore_bans(self, nodes: Collection[NodeId]) -> None:
        """Forget the bans of these nodes, and take none from a peer until the next call or restart.

        A node that restarts to join their group is still connected to its former group, whose
        gossip would bring the bans back.
        """
        self._ignored_bans = frozenset(nodes)
        await self.forget_bans(nodes)

    async def merge(self, other: Members) -> bool:
        """Merge the member list of an admitted peer, and return whether anything changed."""
        async with self._editing:
            merged = self.members.merge(other.without(other.banned() & self._ignored_bans))
            news = merged is not self.members
            await self._change(merged)
            return news

    async def _change(self, members: Members) -> None:
        if members is self.members:
            return
        await self._save(_MEMBERS, members.to_wire())
        self.members = members
        for listener in self._listeners:
            listener()

    async def _save(self, name: str, value: list[Any]) -> None:
        if self._state_store is not None:
            packed: bytes = msgpack.packb(value, use_bin_type=True)
            await self._state_store.set(name, packed)

    # --- invitations

    async def invite(self, addresses: Collection[TcpAddress], seconds: int) -> Invitation:
        """Create an invitation that is valid for `seconds` and for one node. Raises
        InvalidArgument."""
        if not 0 < seconds <= EXPIRY_SECONDS_MAX:
            raise InvalidArgument("an invitation must be valid for between 1 second and 30 days")
        if not addresses:
            raise InvalidArgument("this node does not know its public address: set rpc_public_addr")
        secret = self._entropy.token(SECRET_BYTES)
        expires_us = self._clock.now_us() + seconds * 1_000_000
        async with self._editing:
            if len(self.invitations()) >= INVITATIONS_MAX:
                raise InvalidArgument(said(t"there are already {INVITATIONS_MAX} open invitations"))
            await self._save_invitations(
                [*self._known(), OpenInvitation(network_key(secret), expires_us)]
            )
        return Invitation(self._me, secret, tuple(addresses), expires_us // 1_000_000)

    def invitations(self) -> list[OpenInvitation]:
        """Return the invitations that are currently valid."""
        now_us = self._clock.now_us()
        return [each for each in self._open if each.expires_us > now_us]

    def _known(self) -> list[OpenInvitation]:
        """Return the valid invitations and those that recently expired or were revoked."""
        now_us = self._clock.now_us()
        closed = [
            each
            for each in self._open
            if now_us - CLOSED_SECONDS * 1_000_000 < each.expires_us <= now_us
        ]
        closed.sort(key=lambda each: each.expires_us)
        return [*closed[-INVITATIONS_MAX:], *self.invitations()]

    async def revoke(self, id_prefix: str) -> OpenInvitation:
        """Revoke the invitation whose id starts with `id_prefix`, and return once that is durable.

        No node can join with it afterwards, but a node that has already joined stays admitted.
        Raises InvalidArgument.
        """
        async with self._editing:
            still_open = self.invitations()
            found = [each for each in still_open if id_prefix and each.id.startswith(id_prefix)]
            if len(found) != 1:
                how_many = "no open invitation has" if not found else "several invitations have"
                raise InvalidArgument(f"{how_many} an id that begins with {id_prefix[:32]!r}")
            revoked = replace(found[0], expires_us=self._clock.now_us())
            others = [each for each in self._known() if each is not found[0]]
            await self._save_invitations([revoked, *others])
            return found[0]

    def network_keys(self) -> list[bytes]:
        """Return the network keys of the valid and the recently closed invitations.

        The key of a closed invitation only lets its holder connect and receive the error that says
        so.
        """
        return [each.network_key for each in self._known()]

    def check_invited(self, key: bytes, joiner: NodeId) -> OpenInvitation:
        """Return the invitation with which `joiner` may join now. Raises NotAdmitted, Removed."""
        found = next((each for each in self.invitations() if each.network_key == key), None)
        if found is None:
            raise InvitationExpired("the invitation has expired or was revoked")
        if found.joined not in (None, joiner):
            raise InvitationUsed("the invitation was used by another node: ask for a new one")
        # An invitation lifts a ban, unless the node had used it before it was banned.
        if found.joined == joiner and self.members.status(joiner) is MemberStatus.REMOVED:
            text = "this node was removed after it had used the invitation: ask for another"
            raise Removed(coded("join.used_before_ban", text))
        return found

    async def redeem(self, key: bytes, joiner: NodeId) -> None:
        """Admit the node that joins with an invitation. Raises NotAdmitted or Removed."""
        async with self._editing:
            found = self.check_invited(key, joiner)
            others = [each for each in self._known() if each is not found]
            await self._save_invitations([*others, replace(found, joined=joiner)])
            await self._change(self.members.with_status(joiner, MemberStatus.ADMITTED))

    async def _save_invitations(self, invitations: list[OpenInvitation]) -> None:
        stored = [[each.network_key, each.expires_us, each.joined] for each in invitations]
        await self._save(_INVITATIONS, stored)
        self._open = invitations


def _unpacked(row: bytes | None) -> list[Any]:
    found: list[Any] = msgpack.unpackb(row, raw=False) if row else []
    return found
