"""Bans between simulated nodes, which have no Mesh.

Each machine keeps its own list of members, as a real node does on its disk. Connected nodes merge
their lists, and two nodes have no link while one bans the other. A node learns that it is banned
when it tries to connect, and forgets that when it restarts.
"""

from __future__ import annotations

import asyncio
from itertools import permutations

from garage_lite.core.wire.members import Members, MemberStatus

GOSSIP_SECONDS = 2.0


class MemberList:
    """The members of one machine, and the part of `Mesh` that a node's membership uses."""

    def __init__(self, bans, box):
        self.members = Members()
        self.admission = self
        self.ignored = set()
        self._bans = bans
        self._box = box

    def bans(self, node):
        return self.members.status(node) is MemberStatus.REMOVED

    def set_status(self, nodes, status):
        for node in nodes:
            self.members = self.members.with_status(node, status)
        self._bans.drop_refused_links()

    async def ban_all_peers(self):
        others = [box.id for box in self._bans.cluster.nodes if box is not self._box]
        self.set_status(others, MemberStatus.REMOVED)

    async def forget_bans(self, nodes):
        self.members = self.members.without(self.members.banned().intersection(nodes))

    async def ignore_bans(self, nodes):
        self.ignored = set(nodes)
        await self.forget_bans(nodes)

    def banned_callers(self):
        banned = [box for box in self._bans.reachable_from(self._box) if self.bans(box.id)]
        return {box.id for box in banned if self._bans.keeps_dialling(box, self._box)}


class Bans:
    def __init__(self, cluster):
        self.cluster = cluster
        self._lists = {}
        cluster.network.refuses = self.separate

    def of(self, node):
        if node not in self._lists:
            box = next(box for box in self.cluster.nodes if box.id == node)
            self._lists[node] = MemberList(self, box)
        return self._lists[node]

    def separate(self, one, other):
        return self.of(one).bans(other) or self.of(other).bans(one)

    def keeps_dialling(self, box, peer):
        """A node forgets a peer that has banned it and is not in the layout in which it is."""
        nodes = box.running.layout.lookup.nodes
        has_left_for_good = box.id in nodes and peer.id not in nodes
        return not (has_left_for_good or self.of(box.id).bans(peer.id))

    def reachable_from(self, box):
        """Return the other running machines that no partition separates from this one."""
        is_cut = self.cluster.network.is_cut
        return [one for one in self.cluster.up() if one is not box and not is_cut(box.id, one.id)]

    def attach(self, box):
        """Connect a node that has just started to its machine's list."""
        box.running.layout.banned_by = set()
        self.of(box.id).ignored = set()
        box.running.membership._mesh = self.of(box.id)

    def drop_refused_links(self):
        for one, other in permutations(self.cluster.up(), 2):
            if self.of(one.id).bans(other.id):
                self.cluster.network.drop(one.id, other.id)
                one.running.layout.banned_by.discard(other.id)

    async def run(self):
        """Spread the lists and the refusals until cancelled."""
        while True:
            for box in self.cluster.up():
                for peer in self.reachable_from(box):
                    self._contact(box, peer)
            self.drop_refused_links()
            await asyncio.sleep(GOSSIP_SECONDS)

    def _contact(self, box, peer):
        layout, mine, theirs = box.running.layout, self.of(box.id), self.of(peer.id)
        if mine.bans(peer.id):
            return
        if theirs.bans(box.id):
            layout.banned_by.add(peer.id)
        elif peer.id in box.peers.links:
            if peer.id in layout.banned_by:
                layout.banned_by.clear()
            news = theirs.members.without(theirs.members.banned() & mine.ignored)
            if peer.id not in layout.compared_peers:  # Another group can't ban a node with a role.
                news = news.without(news.banned().intersection(layout.lookup.nodes))
            mine.members = mine.members.merge(news)
