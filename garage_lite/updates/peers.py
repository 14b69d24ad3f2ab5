"""Decides whether a release would cut this node off from a peer. No I/O.

A release refuses the connections of nodes that are older than its `since`. A node that installed it
too early would pass its trial and serve nothing. Its peers would no longer be healthy, so they
would never catch up by themselves.

An automatic update therefore needs to know that every peer is new enough. An update by hand is
refused only for a peer that is connected and known to be too old. It is the remedy for a cluster
that is already split, and the owner can always allow it by shutting that peer down.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, NamedTuple

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.text.message import coded
from garage_lite.updates.manifest import version_key

_VERSION_CHARS_MAX: Final = 64
_NAME_CHARS_MAX: Final = 64


class PeerVersion(NamedTuple):
    """Another node that has a role in the layout or is connected. A friend's box is neither."""

    name: str
    version: str | None
    """What it last reported, or None if that is unknown."""
    is_connected: bool
    has_role: bool

    def is_older_than(self, since: str) -> bool:
        """Return whether it is known to be older."""
        return self.version is not None and version_key(self.version) < version_key(since)


def peer_name(node: str, name: str | None) -> str:
    """Add the short form of the hex id `node`, because boxes may share a host name."""
    return f"{name[:_NAME_CHARS_MAX]} ({node[:16]})" if name else node[:16]


def readable_version(reported: object) -> str | None:
    """Return what a peer has reported, or None if that is not a version."""
    if not isinstance(reported, str) or len(reported) > _VERSION_CHARS_MAX:
        return None
    try:
        version_key(reported)
    except UpdateRefused:
        return None
    return reported


def peer_problem(peers: Sequence[PeerVersion], version: str, since: str) -> str | None:
    """Return which peer an automatic update must wait for, and what the owner can do."""
    if old := next((peer for peer in peers if peer.is_older_than(since)), None):
        if not old.has_role:
            return _update_or_shut_down(old, version, since)
        return coded(
            "update.old_peer",
            t"Version {version} needs {since} or newer on every node, but {old.name} last reported"
            t" {str(old.version)}. Update that node, or remove it from the cluster.",
            names="version since name found",
        )
    if unknown := next((peer for peer in peers if peer.version is None), None):
        return coded(
            "update.unknown_peer",
            t"Version {version} needs {since} or newer on every node, but the version of"
            t" {unknown.name} is unknown. Make sure that it is on and up to date, or remove it"
            t" from the cluster.",
            names="version since name",
        )
    return None


def require_no_old_peer(peers: Sequence[PeerVersion], version: str, since: str) -> None:
    """Raise UpdateRefused if an update by hand would end the connection to a peer."""
    for peer in peers:
        if peer.is_connected and peer.is_older_than(since):
            raise UpdateRefused(_update_or_shut_down(peer, version, since))


def _update_or_shut_down(peer: PeerVersion, version: str, since: str) -> str:
    return coded(
        "update.old_connected_peer",
        t"Version {version} needs {since} or newer on every connected node, but {peer.name} runs"
        t" {str(peer.version)}. Update that node first, or shut it down.",
        names="version since name found",
    )
