"""Tests that nodes report and remember which of them have no direct link."""

from __future__ import annotations

import pytest

from garage_lite.core.net.mesh.mesh import RELAYED_FACT
from garage_lite.core.wire.hello import FACTS_BYTES_MAX, read_facts
from garage_lite.core.wire.peer_book import DIAL_FIRST_MS, AddressSource, PeerBook
from tests.core.layout.build import node
from tests.core.net.mesh.mesh_world import ANYWHERE, MESH_SECONDS_MAX, full_mesh, nodes
from tests.support.waiting import until_async


@pytest.mark.tier("slow")
async def test_a_relayed_pair_is_remembered_until_it_has_a_direct_link():
    async with nodes(3) as (hub, b, c):
        for each in (b, c):
            await each.stop()
            await each.start(bound=None, bootstrap=(hub.peer,))
        await full_mesh([hub, b, c])
        pair = frozenset((b.id, c.id))
        for each in (hub, b, c):
            assert each.running.relayed_pairs()[each.id].keys() == {pair}
        await until_async(lambda: hub.running.relayed_pairs()[b.id].get(pair), MESH_SECONDS_MAX)

        await hub.stop()
        await b.stop()
        await b.start(bound=ANYWHERE)
        assert b.running.relayed_pairs() == {b.id: {pair: 0}}
        await until_async(lambda: not c.running.connected(), MESH_SECONDS_MAX)
        await c.running.connect_to(b.peer)
        await b.stop()
        await b.start()
        assert not b.running.book.relayed and not c.running.book.relayed


async def test_the_report_fits_into_a_ping_and_a_peers_may_be_anything():
    async with nodes(2) as (a, b):
        for number in range(100):
            a.running.book.linked(node(number), (), 0, relayed=True)
        read_facts(a.running._local.current_facts() | {"others": bytes(FACTS_BYTES_MAX // 3)})
        a.running.publish_fact(RELAYED_FACT, lambda: [7, [a.id, a.id, 1], [a.id, b.id, "x"]])
        await b.running.connect_to(a.peer)
        assert b.running.relayed_pairs()[a.id] == {}


def test_a_node_that_is_called_through_a_relay_tries_a_direct_link_at_once():
    book = PeerBook(node(1))
    book.learn(node(2), ANYWHERE, AddressSource.GOSSIPED, 0)
    book.linked(node(2), (), 0, relayed=True)
    assert book.due(DIAL_FIRST_MS) == [node(2)]
    for _ in range(10):
        book.failed(node(2), [ANYWHERE], 0, 1.0)
    assert book.next_due_ms() == 120_000
