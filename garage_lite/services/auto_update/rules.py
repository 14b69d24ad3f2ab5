"""Decides which release a node may install, and when. No I/O.

Nodes take turns without a clock or a leader. A node first reports that it is updating, and then
asks all others. It goes on only if each of them answers that it is not. Of two nodes that decide at
once, at least one therefore sees the other, and tries again after a random pause. A node that
restarts reports that it is updating while it shuts down, then gives no answer, and afterwards
reports it again until its trial has ended.
"""

from __future__ import annotations

from collections.abc import Sequence
from enum import StrEnum
from typing import Final, NamedTuple

from garage_lite.core.errors import UpdateRefused
from garage_lite.updates.manifest import (
    Artifact,
    InstalledVersion,
    read_header,
    select_artifact,
    version_key,
)
lazy from garage_lite.updates.feed import Listed
lazy from garage_lite.updates.peers import PeerVersion
lazy from garage_lite.web.admin.api.updates import UpdateStatus

NIGHT_HOURS: Final = range(2, 5)
PEER_UPTIME_SECONDS_MIN: Final = 300
"""A version that crashes soon after its trial must not spread to the next node."""


class Wait(StrEnum):
    """Why a release is not being installed now."""

    NIGHT = "night"
    CLOCK = "clock"
    BACKUP = "backup"
    UNHEALTHY = "unhealthy"
    OTHER_UPDATE = "other_update"
    FAILED_ELSEWHERE = "failed_elsewhere"
    OLD_PEER = "old_peer"
    """A peer is not known to be new enough for the release (updates/peers.py)."""
    STARTED = "started"
    """This and the next two only put off the restart for a system update."""
    JOB = "job"
    INSTALLING = "installing"


class Release(NamedTuple):
    """A signed release that is newer than the installed version."""

    version: str
    date: str
    since: str
    header: bytes
    product: Artifact | None
    """None if this node can't install the release. `refusal` then says why."""
    refusal: str | None = None


def newer_release(
    listed: Listed, installed: InstalledVersion, built_in: Sequence[str]
) -> Release | None:
    manifest = listed.manifest
    if version_key(manifest.version) <= version_key(installed.version):
        return None
    release = Release(manifest.version, manifest.date, manifest.since, listed.header, None)
    try:
        product = select_artifact(read_header(listed.header, *built_in), installed)
    except UpdateRefused as refused:
        return release._replace(refusal=refused.message)
    return release._replace(product=product)


def choose_release(
    offers: Sequence[Release], peers: Sequence[PeerVersion], requested: str
) -> Release | None:
    """Return the one to install next. `offers` has the newest last.

    That is the `requested` version, or else the newest for which no peer is known to be too old. If
    there is none, it is the oldest, which asks the least of the peers. The oldest node of a cluster
    can always take its next step, so the nodes never wait for each other in a circle.
    """
    for release in offers:
        if release.version == requested:
            return release
    for release in reversed(offers[1:]):
        if not any(peer.is_older_than(release.since) for peer in peers):
            return release
    return offers[0] if offers else None


def is_night(now_ms: int, utc_offset_ms: int) -> bool:
    return (now_ms + utc_offset_ms) // 3_600_000 % 24 in NIGHT_HOURS


def wait_for_peers(
    statuses: Sequence[UpdateStatus], errors: Sequence[str], version: str | None
) -> Wait | None:
    """Judge the other nodes' responses to GetUpdateStatus. `version` must not have failed there."""
    if errors:
        return Wait.UNHEALTHY
    if any(each["updating"] for each in statuses):
        return Wait.OTHER_UPDATE
    if any(each["failed"] and each["failed"]["version"] == version for each in statuses):
        return Wait.FAILED_ELSEWHERE
    if any(each["uptimeSecs"] < PEER_UPTIME_SECONDS_MIN for each in statuses):
        return Wait.OTHER_UPDATE
    return Wait.BACKUP if any(each["backupRunning"] for each in statuses) else None
