"""The joining side of a join by invitation.

The client reaches the inviting node at one of the addresses in the invitation, proves that it
holds the string's secret, and receives the configuration that a cluster member needs. The module
persists nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final, NamedTuple

from garage_lite.core.errors import Unavailable
from garage_lite.core.layout.roles import NAME_CHARS_MAX, STORAGE_NODES_MAX
from garage_lite.core.net.mesh.admission import InvitationExpired, InvitationUsed, Removed
from garage_lite.core.net.mesh.authorization import JOIN, PREVIEW
from garage_lite.core.net.rpc.dialer import resolve_address
from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.net.rpc.session import RpcClient
from garage_lite.core.net.rpc.transport import HandshakeRefused, OtherVersion, Unreachable
from garage_lite.core.ports import Clock, Entropy
from garage_lite.core.tasks import cancel_and_wait
from garage_lite.core.text.message import coded, joined, said
from garage_lite.core.wire.address import Address, Peer, TcpAddress, parse_peer
from garage_lite.core.wire.discovery.reachability import ReachableAddresses
from garage_lite.core.wire.hello import WIRE_VERSION
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.wire.pairing.invitation import Invitation, network_key

CALL_SECONDS: Final = 20.0
PEERS_MAX: Final = 16
"""Maximum number of peers taken from the join response. Gossip supplies the rest."""
_NAME_CHARS_MAX: Final = 253


class JoinFault(Enum):
    """The reason why a join failed."""

    EXPIRED = "expired"
    USED = "used"
    REMOVED = "removed"
    OTHER_NODE = "other_node"
    """The node at that address does not have the key in the invitation. Either another machine has
    the address now, or the connection is being intercepted."""
    VERSION = "version"
    UNREACHABLE = "unreachable"
    REFUSED = "refused"


class JoinFailed(Unavailable):
    """This node can't join the cluster."""

    def __init__(self, fault: JoinFault, message: str) -> None:
        super().__init__(message)
        self.fault = fault


class ClusterPreview(NamedTuple):
    """Information that the inviting node provides before a join."""

    address: TcpAddress
    """Address at which the inviting node responded."""
    hostname: str
    version: str
    nodes: int
    """Number of nodes that it is connected to, including itself."""
    skew_us: int
    """How far its clock is ahead of the local clock."""
    zones: tuple[str, ...] = ()
    """The zone names of its layout."""


@dataclass(frozen=True, slots=True)
class JoinGrant:
    """The configuration that a node needs in order to be a cluster member."""

    rpc_secret: str = field(repr=False)
    rpc_admission: str
    peers: list[str]


_FAULTS: Final = {
    InvitationExpired.code: JoinFault.EXPIRED,
    InvitationUsed.code: JoinFault.USED,
    Removed.code: JoinFault.REMOVED,
    "NoSuchEndpoint": JoinFault.VERSION,
}
"""Faults by the error code in the inviting node's response."""
_REASONS: Final = (
    (OtherVersion, JoinFault.VERSION, "The inviting node runs an incompatible version"),
    (
        HandshakeRefused,
        JoinFault.OTHER_NODE,
        "The node at that address is not the inviting node, or does not know this invitation",
    ),
)


async def preview_cluster(
    invitation: Invitation, key: NodeKey, clock: Clock, entropy: Entropy
) -> ClusterPreview:
    """Fetch a preview of the cluster without consuming the invitation. Raises JoinFailed."""

    async def send(client: RpcClient, address: TcpAddress) -> ClusterPreview:
        begun_us = clock.now_us()
        response = await client.call(PREVIEW, WIRE_VERSION, timeout=CALL_SECONDS)
        return _read_preview(response, address, (begun_us + clock.now_us()) // 2)

    return await _at_any_address(invitation, key, entropy, send)


async def redeem_invitation(invitation: Invitation, key: NodeKey, entropy: Entropy) -> JoinGrant:
    """Redeem the invitation, so that the cluster admits this node.

    The request is idempotent, so it is sent to all addresses at once. Raises JoinFailed.
    """

    async def send(client: RpcClient, address: TcpAddress) -> JoinGrant:
        response = await client.call(JOIN, None, timeout=CALL_SECONDS)
        return _read_grant(response, Peer(invitation.inviter, address))

    return await _at_any_address(invitation, key, entropy, send)


async def _at_any_address[T](
    invitation: Invitation,
    key: NodeKey,
    entropy: Entropy,
    send: Callable[[RpcClient, TcpAddress], Awaitable[T]],
) -> T:
    """Try all addresses concurrently and return the first response.

    Unreachable addresses are an error only if all of them are unreachable.
    """

    failures: list[Unreachable] = []

    async def at(address: TcpAddress, resolved: Address) -> T:
        inviter = Peer(invitation.inviter, resolved)
        try:
            async with RpcClient(inviter, network_key(invitation.secret), entropy, key) as client:
                return await send(client, address)
        except PeerFailed as error:
            fault = _FAULTS.get(error.code, JoinFault.REFUSED)
            raise JoinFailed(fault, said(t"The node refused: {error.message:message}.")) from error

    async def at_name(address: TcpAddress) -> T:
        return await _first(
            [at(address, each) for each in await resolve_address(address)], failures
        )

    try:
        return await _first([at_name(address) for address in invitation.addresses], failures)
    except _AllUnreachable:
        raise _unreachable_error(invitation, failures) from None


class _AllUnreachable(Exception):
    """No attempt of `_first` has succeeded."""


async def _first[T](attempts: list[Coroutine[Any, Any, T]], failures: list[Unreachable]) -> T:
    """Return the first result, and add the errors before it to `failures`."""
    tasks = [asyncio.create_task(attempt) for attempt in attempts]
    try:
        for done in asyncio.as_completed(tasks):
            try:
                return await done
            except Unreachable as error:
                failures.append(error)
            except _AllUnreachable:
                continue
    finally:
        await cancel_and_wait(*tasks)
    raise _AllUnreachable


def _unreachable_error(invitation: Invitation, failures: list[Unreachable]) -> JoinFailed:
    """Return the error for a join that reached no address, based on the attempt that got
    furthest."""
    reasons = joined((error.message for error in failures), "; ")
    for kind, fault, text in _REASONS:
        if any(isinstance(error, kind) for error in failures):
            return JoinFailed(fault, said(t"{text:message}: {reasons:message}"))
    match ReachableAddresses.of(invitation.addresses).scope:
        case "local":
            message: str = coded(
                "join.local_only",
                t"The inviting node can't be reached, and the invitation has only local addresses."
                t" If that node is in another home, ask its owner to open its port and send a new"
                t" invitation. Otherwise, check that it is on. Details: {reasons:message}",
                names="reason",
            )
        case "ipv6":
            message = coded(
                "join.ipv6_only",
                t"The inviting node can't be reached, and its only public address is IPv6. This"
                t" network needs IPv6 too, and the other router must let the port through. Ask the"
                t" owner to open the port and send a new invitation. Details: {reasons:message}",
                names="reason",
            )
        case _:
            message = said(t"The inviting node can't be reached: {reasons:message}")
    return JoinFailed(JoinFault.UNREACHABLE, message)


def _unreadable() -> JoinFailed:
    return JoinFailed(JoinFault.VERSION, "The node's answer can't be read.")


def _read_preview(response: Any, address: TcpAddress, now_us: int) -> ClusterPreview:
    match response:
        case {"now_us": int() as theirs_us, "nodes": int() as nodes, "facts": dict() as facts}:
            hostname = version = ""
            match facts.get("status"):
                case {"hostname": str() as hostname, "garageVersion": str() as version}:
                    pass
            name = hostname[:_NAME_CHARS_MAX]
            sent = response.get("zones")
            listed = sent[:STORAGE_NODES_MAX] if isinstance(sent, list) else []
            zones = tuple(zone[:NAME_CHARS_MAX] for zone in listed if isinstance(zone, str))
            return ClusterPreview(address, name, version[:64], nodes, theirs_us - now_us, zones)
    raise _unreadable()


def _read_grant(response: Any, inviter: Peer) -> JoinGrant:
    match response:
        case {
            "rpc_secret": str() as secret,
            "rpc_admission": "secret" | "explicit" as admission,
            "peers": list() as peers,
        } if _is_secret(secret):
            try:
                named = [str(parse_peer(str(peer))) for peer in peers[:PEERS_MAX]]
            except ValueError as error:
                raise _unreadable() from error
            return JoinGrant(secret, admission, list(dict.fromkeys([str(inviter), *named])))
    raise _unreadable()


def _is_secret(text: str) -> bool:
    return len(text) == 64 and all(letter in "0123456789abcdef" for letter in text)
