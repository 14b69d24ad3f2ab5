"""Says which requests count in which group of nodes, once a cluster may have split.

Layout versions form a tree, and each group follows one branch. A `Branch` is the path from the
first version to a later one. A request counts in every group whose branch goes through the version
under which it ran, unless the group had already retired that version. It reads only the numbers
and the roles of the versions, and uses none of the product's rules for groups.
"""

from __future__ import annotations

from itertools import count
from typing import NamedTuple

from garage_lite.core.ids import NodeId


class Version(NamedTuple):
    serial: int
    """It tells a version from an equal one that a group had applied and then abandoned."""
    nodes: frozenset[NodeId]


Branch = tuple[Version, ...]


class Request(NamedTuple):
    began: float
    oldest: Branch
    """The oldest active version of its coordinator when it began."""
    newest: Branch
    """The newest one when it ended."""
    is_acked: bool


def leads_to(branch: Branch, later: Branch) -> bool:
    return later[: len(branch)] == branch


def _shared_start(branch: Branch, versions) -> Branch:
    """Return as much of a branch as agrees with a history, which keeps only its last versions."""
    shared = ()
    for version in versions:
        own = branch[version.number - 1 : version.number]
        if not own or own[0].nodes != frozenset(version.roles):
            break
        shared = branch[: version.number]
    return shared


class Lineage:
    """Each `layout` is the `ClusterLayout` of one run of a node."""

    def __init__(self, loop):
        self._loop = loop
        self._serials = count()
        self._branches = {}
        """The newest branch of every layout so far."""
        self._layouts = {}
        """The last layout of each node."""
        self._oldest_since: dict[Branch, float] = {}
        """When a node first had a version as its oldest active one."""
        self._risks: list[tuple[Branch, float]] = []

    def follow(self, layout):
        """Watch the layout of a node that has just started. One that has joined again may have it
        from a node that has moved on since."""
        self._update(layout, reversed(self._branches.values()))
        self._layouts[layout.node] = layout
        layout.on_change(lambda: self._update(layout))

    def _update(self, layout, earlier=()):
        history = layout.history
        versions = [one for one in (*history.retired, *history.active) if one.ready]
        own = self._branches.get(self._layouts.get(layout.node), ())
        candidates = [own, *map(self.newest, self._layouts.values()), *earlier]
        branch = max((_shared_start(one, versions) for one in candidates), key=len)
        for version in versions:
            if version.number > len(branch):
                branch = (*branch, Version(next(self._serials), frozenset(version.roles)))
        self._branches[layout] = branch
        self._oldest_since.setdefault(self.oldest(layout), self._loop.time())

    def newest(self, layout) -> Branch:
        return self._branches[layout]

    def oldest(self, layout) -> Branch:
        return self._branches[layout][: layout.history.floor]

    def accept_risk(self, layout):
        """Record that an owner has let this group go on without writes that it may lack."""
        self._risks.append((self.newest(layout), self._loop.time()))

    def is_foreign(self, request: Request, group: Branch) -> bool:
        """Return whether a request was made in another group, and must have no effect in this."""
        if not leads_to(request.oldest, group):
            return True
        # A node that has missed a layout change may still deliver a write that had failed.
        return request.is_acked and any(
            since < request.began and leads_to(branch, group)
            for branch, since in self._oldest_since.items()
            if not leads_to(branch, request.newest)
        )

    def is_binding(self, request: Request, group: Branch) -> bool:
        """Return whether a request must have had its effect in this group."""
        is_at_risk = any(
            request.began < accepted or len(request.oldest) < len(branch)
            for branch, accepted in self._risks
            if leads_to(branch, group)
        )
        return request.is_acked and not is_at_risk and not self.is_foreign(request, group)
