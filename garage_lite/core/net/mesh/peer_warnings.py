"""Rate-limited log lines about problems between nodes, and alarms for administrators.

Peers and unauthenticated clients can trigger these lines as often as they like. Repeats are
therefore suppressed for a while, so that they cannot fill the log.
"""

from __future__ import annotations

import logging
from collections.abc import Hashable
from typing import Final, NamedTuple

from garage_lite.core.ids import NodeId
from garage_lite.core.net.mesh.admission import Removed
from garage_lite.core.net.rpc.transport import Link, OtherVersion, Unreachable
from garage_lite.core.ports import Clock
from garage_lite.core.text.message import coded
from garage_lite.core.wire.frames import WireDamaged
from garage_lite.core.wire.handshake import HandshakeFailed
from garage_lite.core.wire.hello import PREVIOUS_VERSION, Facts
from garage_lite.core.wire.mux import PeerFailed

log = logging.getLogger(__name__)

EVERY_MS: Final = 3_600_000
KEYS_MAX: Final = 256
_HOSTNAME_CHARS_MAX: Final = 253


class RepeatFilter:
    """A bounded record of recently logged keys. The oldest key is evicted first."""

    def __init__(self, every_ms: int = EVERY_MS) -> None:
        self._every_ms = every_ms
        self._logged_ms: dict[Hashable, int] = {}

    def is_new(self, key: Hashable, now_ms: int) -> bool:
        """Return whether `key` should be logged now, because it was not logged in the last
        `every_ms`."""
        logged_ms = self._logged_ms.get(key)
        if logged_ms is not None and now_ms - logged_ms < self._every_ms:
            return False
        self._logged_ms.pop(key, None)
        self._logged_ms[key] = now_ms
        if len(self._logged_ms) > KEYS_MAX:
            del self._logged_ms[next(iter(self._logged_ms))]
        return True


SAME_IDENTITY: Final = "SameIdentity"
REFUSED_MS: Final = 60_000
"""Minimum interval between log lines about refused connections from one host."""
DUPLICATE_ID_SECONDS: Final = 600
"""A process with a duplicate node id keeps trying to connect. After this long without an attempt,
it is considered gone."""
TOO_OLD: Final = "TooOld"
TOO_OLD_SECONDS: Final = 300
"""Nodes dial each other at least once a minute. One that is too old, and has not been refused for
this long, has been turned off."""


class OldPeer(NamedTuple):
    """A node that was refused for its version."""

    hostname: str
    """It is empty if the node has not told it."""
    refused_ms: int
    """The monotonic time of the last refusal."""


class _PeerTooOld(PeerFailed):
    """This node's own refusal of a peer, unlike a newer peer's refusal of this node."""


def _reason_for_refusal(link: Link) -> str | None:
    """Return why this node has refused an incoming link, or None if it merely closed or timed out,
    as a port check does, or a peer that has given up waiting."""
    error = link.error
    if isinstance(error, HandshakeFailed):
        if link.peer_has_network_key:
            return "it expects another node at this address"
        return "it does not have this cluster's rpc_secret, or is not a Garage Lite node"
    if isinstance(error, OtherVersion | WireDamaged):
        return f"node {link.peer.hex()[:16]}: {error}" if link.peer else str(error)
    return None


class PeerWarnings:
    """The node's warnings about its peers, and its active alarms."""

    def __init__(self, clock: Clock) -> None:
        self._alarms: dict[str, tuple[str, int | None]] = {}
        """Text and expiry time (monotonic ms) of each alarm, by topic."""
        self._clock = clock
        self._refused_by: dict[NodeId, int] = {}
        """Peers that know another process under this node's id, with the expiry time of each
        entry."""
        self.banned_by: set[NodeId] = set()
        """The peers that have refused this node because of `node remove`, until one connects."""
        self._too_old: dict[NodeId, OldPeer] = {}
        self._repeats = RepeatFilter()
        self._refusals = RepeatFilter(REFUSED_MS)
        self.refused_links = 0
        """Number of refused connections since startup."""

    @property
    def alarms(self) -> dict[str, str]:
        """The active alarms about this node itself, by topic."""
        now_ms = self._clock.monotonic_ms()
        return {
            about: text
            for about, (text, until_ms) in self._alarms.items()
            if until_ms is None or until_ms > now_ms
        }

    def raise_alarm(self, about: str, text: str, seconds: int | None = None) -> None:
        """Show an alarm to administrators until it is cleared or `seconds` have passed."""
        until_ms = None if seconds is None else self._clock.monotonic_ms() + 1000 * seconds
        self._alarms[about] = text, until_ms

    def clear_alarm(self, about: str) -> None:
        self._alarms.pop(about, None)

    def log_once(self, line: str, about: Hashable = None) -> None:
        """Log a line, unless it or another line with the same `about` was logged within the last
        hour."""
        if self._repeats.is_new(line if about is None else about, self._clock.monotonic_ms()):
            log.error("%s", line)

    def refused(self, link: Link) -> None:
        """Count a connection that failed the handshake, and log it if this node refused it."""
        self.refused_links += 1
        why = _reason_for_refusal(link)
        if why and self._refusals.is_new(link.remote_host, self._clock.monotonic_ms()):
            log.warning("Refused a connection from %s: %s", link.remote_host, why)

    def dial_failed(self, node: NodeId, error: Exception) -> None:
        """Report a failed dial. Transient failures are logged only at debug level."""
        code = error.code if isinstance(error, PeerFailed) else None
        if code == Removed.code:
            self.banned_by.add(node)
        if code == SAME_IDENTITY:
            self.raise_alarm("identity", str(error), DUPLICATE_ID_SECONDS)
            self._refused_by[node] = self._clock.monotonic_ms() + 1000 * DUPLICATE_ID_SECONDS
        if isinstance(error, _PeerTooOld):
            return  # It has been logged.
        if code == TOO_OLD:
            self.raise_alarm("version", str(error), TOO_OLD_SECONDS)
        line = f"Can't connect to node {node.hex()[:16]}: {error}"
        if code is not None or (isinstance(error, Unreachable) and error.is_persistent):
            self.log_once(line, code if code == SAME_IDENTITY else None)
        else:
            log.debug("%s", line)

    def refuse_as_too_old(self, node: NodeId, facts: Facts) -> PeerFailed:
        """Record and log that a node runs a version before the previous one. Return the error."""
        hostname = ""
        match facts.get("status"):
            case {"hostname": str() as reported}:
                hostname = reported[:_HOSTNAME_CHARS_MAX]
        self._too_old = self.too_old()
        if node in self._too_old or len(self._too_old) < KEYS_MAX:
            self._too_old[node] = OldPeer(hostname, self._clock.monotonic_ms())
        text = coded(
            "mesh.too_old",
            t"Node {node.hex()[:16]} runs a version before {PREVIOUS_VERSION}, and can't connect"
            t" to newer nodes. Update it to {PREVIOUS_VERSION} or later. It keeps its data.",
            names="node version version",
        )
        self.log_once(text)
        return _PeerTooOld(TOO_OLD, text, 409)

    def too_old(self) -> dict[NodeId, OldPeer]:
        """Return the running nodes that this one refuses for their version."""
        since_ms = self._clock.monotonic_ms() - 1000 * TOO_OLD_SECONDS
        return {node: peer for node, peer in self._too_old.items() if peer.refused_ms > since_ms}

    def forget_too_old(self, node: NodeId) -> None:
        self._too_old.pop(node, None)

    def accepted(self, node: NodeId) -> None:
        """Record that a peer accepts this process as the owner of its node id."""
        self._refused_by.pop(node, None)

    def has_duplicate_id(self) -> bool:
        """Return whether a peer rejects this process because another one runs with the same node
        id.

        In that case the data on this process's disk belongs to no replica and must not be served.
        """
        if not self._refused_by:  # nearly always true, and checked on every request
            return False
        now_ms = self._clock.monotonic_ms()
        return any(until_ms > now_ms for until_ms in self._refused_by.values())

    def report_duplicate_id(self, node: NodeId, where: str) -> PeerFailed:
        """Log that two processes use one node id, and return the error to send to both."""
        text = (
            f"Two nodes have the same identity {node.hex()[:16]}, {where}. Was a metadata "
            "directory copied? Only one of them may run; the other needs its own node_key."
        )
        self.log_once(text)
        return PeerFailed(SAME_IDENTITY, text, 409)

    def on_duplicate_id_alarm(self, text: str) -> None:
        """Handle a peer's report that this node's id is used twice."""
        self.raise_alarm("identity", text, DUPLICATE_ID_SECONDS)
        self.log_once(text)
