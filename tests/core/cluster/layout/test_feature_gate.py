"""The feature gate of a node, whose peers are meshes in the same process."""

from __future__ import annotations

import logging
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest

from garage_lite.core.cluster.layout import feature_gate
from garage_lite.core.cluster.layout.feature_gate import STATE_NAME, TAG, FeatureGate
from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.codec import encode
from garage_lite.core.errors import NotAllowedHere, StorageFailed
from garage_lite.core.layout.roles import NodeRole, Parameters
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.peers import NoPeers
from garage_lite.core.quorum import Consistency
from garage_lite.core.wire.features import FEATURE_LEVEL, Feature
from garage_lite.core.wire.hello import Hello
from garage_lite.node import _may_have_blind_writers
from tests.core.net.mesh.mesh_world import MeshNode, nodes
from tests.core.tables_on_disk import TablesOnDisk
from tests.support.waiting import until_async

FEATURE = Feature.FEATURE_LEVELS
STORAGE = NodeRole("zone", 10**9)
GATEWAY = NodeRole("zone", None)


class ReleasedHello(Hello):
    """A hello with exactly the fields that 0.1.0 (data format 1) sends."""

    def to_wire(self) -> dict[str, Any]:
        fields = super().to_wire()
        return {name: fields[name] for name in ("boot", "serial", "addresses", "port", "facts")}


def send_released_hello(mesh: Mesh) -> None:
    current = mesh._local.hello

    def released(*arguments: Any) -> Hello:
        hello = current(*arguments)
        return ReleasedHello(hello.boot, hello.serial, hello.addresses, hello.port, hello.facts)

    mesh._local.hello = released


class World:
    """Node `a` with a layout and a gate, and its peers `b` and `c`."""

    def __init__(self, disk: TablesOnDisk, a: MeshNode, b: MeshNode, c: MeshNode) -> None:
        self.a, self.b, self.c = a, b, c
        self._disk = disk
        self._create_gate(a.running)
        a.before_start = self._create_gate

    def _create_gate(self, mesh: Mesh) -> None:
        replica, clock = self._disk.replica, self._disk.clock
        self.layout = ClusterLayout(
            replica, clock, self.a.id, Parameters(1), Consistency.CONSISTENT, elect=None
        )
        self.gate = FeatureGate(self.layout, mesh, self.a.kept, lambda _: False)

    async def apply(self, roles: dict[MeshNode, NodeRole | None]) -> None:
        await self.layout.stage({node.id: role for node, role in roles.items()})
        await self.layout.apply(self.layout.history.current.number + 1)

    async def connect(self, peer: MeshNode) -> None:
        await self.a.running.connect_to(peer.peer)

    async def restart_peer(self, peer: MeshNode, *, released: bool) -> None:
        await peer.stop()
        peer.before_start = send_released_hello if released else lambda mesh: None
        await peer.start()

    def has_blind_writers(self) -> bool:
        return _may_have_blind_writers(self.gate, self.a.running)

    async def restart(self) -> None:
        await self.a.stop()
        await self.gate.close()
        await self.a.start()


@pytest.fixture
async def w(tmp_path: Path) -> AsyncIterator[World]:
    disk = await TablesOnDisk.open(tmp_path)
    async with nodes(3) as (a, b, c):
        world = World(disk, a, b, c)
        yield world
    await world.gate.close()
    await disk.close()


def short(node: MeshNode) -> str:
    return node.id.hex()[:16]


async def test_a_single_node_needs_no_peers(w: World) -> None:
    gate = FeatureGate(w.layout, NoPeers(), w.a.kept, lambda _: False)
    assert gate.level == FEATURE_LEVEL
    await w.apply({w.a: STORAGE})
    assert all(gate.supports(feature) for feature in Feature)
    gate.require(FEATURE)


async def test_a_feature_is_refused_until_every_node_has_reported_its_level(w: World) -> None:
    await w.apply({w.a: STORAGE, w.b: STORAGE, w.c: GATEWAY})
    with pytest.raises(NotAllowedHere) as refusal:
        w.gate.require(FEATURE)
    assert refusal.value.message == (
        "Reporting of feature levels needs feature level 1 on every node of the layout. Upgrade"
        f" and connect these nodes first: {', '.join(sorted([short(w.b), short(w.c)]))}."
    )
    await w.connect(w.b)
    with pytest.raises(NotAllowedHere, match=f"first: {short(w.c)}[.]"):
        w.gate.require(FEATURE)
    await w.c.running.connect_to(w.a.peer)
    assert w.gate.level == FEATURE_LEVEL


async def test_nothing_new_is_stored_while_a_node_can_roll_back(w: World) -> None:
    await w.apply({w.a: STORAGE, w.b: STORAGE})
    await w.connect(w.b)
    for on_trial in (w.a, w.b, w.c):
        w.gate.is_on_trial = on_trial.id.__eq__
        assert w.gate.supports(FEATURE)
        assert w.gate.may_store(FEATURE) is (on_trial is w.c), "only the layout's nodes count"


@pytest.mark.parametrize("ends", [False, True])
async def test_a_level_is_saved_only_after_the_trial(w: World, ends: bool) -> None:
    await w.apply({w.a: STORAGE, w.b: STORAGE})
    on_trial = {w.b.id}
    w.gate.is_on_trial = on_trial.__contains__
    await w.connect(w.b)
    await until_async(lambda: w.a.kept.get(STATE_NAME))
    if ends:
        on_trial.clear()
    await w.b.stop()
    await w.restart()
    assert w.gate.may_store(FEATURE) is ends


@pytest.mark.parametrize("peer_dials", [False, True])
async def test_an_upgrade_raises_the_level_and_a_rollback_lowers_it(
    w: World, peer_dials: bool
) -> None:
    await w.apply({w.a: STORAGE, w.b: STORAGE})
    for released in (True, False, True):
        await w.restart_peer(w.b, released=released)
        await (w.b.running.connect_to(w.a.peer) if peer_dials else w.connect(w.b))
        await until_async(lambda: w.a.running.connected() and w.b.running.connected())
        assert await w.a.can_call(w.b)
        assert w.gate.supports(FEATURE) is not released


@pytest.mark.parametrize("rolled_back", [False, True])
async def test_a_node_that_is_down_counts_with_its_last_level_across_a_restart(
    w: World, rolled_back: bool
) -> None:
    await w.apply({w.a: STORAGE, w.b: STORAGE})
    await w.connect(w.b)
    await until_async(lambda: w.a.kept.get(STATE_NAME))
    await w.restart_peer(w.b, released=rolled_back)
    await w.connect(w.b)
    await w.b.stop()
    await until_async(lambda: not w.a.running.connected())
    assert w.gate.supports(FEATURE) is not rolled_back
    await w.restart()
    assert w.gate.supports(FEATURE) is not rolled_back


async def test_blind_writes_are_expected_from_a_member_until_it_reports_a_level(w: World) -> None:
    await w.apply({w.a: STORAGE})
    assert not w.has_blind_writers()
    await w.apply({w.b: GATEWAY})
    assert w.has_blind_writers(), "it was never seen"
    for released in (False, True, False):
        await w.restart_peer(w.b, released=released)
        await w.connect(w.b)
        await until_async(lambda: not w.a.running.is_connecting())
        assert w.has_blind_writers() is released
        await w.b.stop()
        await w.restart()
        assert w.has_blind_writers() is released, "it counts while it is down"


async def test_blind_writes_are_expected_from_a_connected_node_without_a_role(w: World) -> None:
    await w.apply({w.a: STORAGE})
    await w.restart_peer(w.b, released=True)
    await w.connect(w.b)
    await w.connect(w.c)
    assert w.gate.level == FEATURE_LEVEL and w.gate.may_have_level_0()
    await w.restart_peer(w.b, released=False)
    await w.connect(w.b)
    assert not w.gate.may_have_level_0()


async def test_blind_writes_are_expected_from_a_node_whose_hello_is_on_its_way(w: World) -> None:
    """The node that was dialled may send requests as soon as it has the caller's hello."""
    await w.apply({w.a: STORAGE})
    await w.restart_peer(w.b, released=True)
    seen = []
    w.b.running.on_connected(
        lambda *_: seen.append((w.gate.may_have_level_0(), w.has_blind_writers()))
    )
    await w.connect(w.b)
    assert seen == [(False, True)]


async def test_a_node_that_has_not_connected_yet_causes_no_warning(w, caplog):
    caplog.set_level(logging.INFO)
    await w.apply({w.a: STORAGE, w.b: STORAGE})
    assert [r.levelname for r in caplog.records if "fell from" in r.message] == ["INFO"]


async def test_an_older_node_counts_while_it_is_in_an_active_layout_version(
    w: World, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    await w.apply({w.a: STORAGE})
    await w.restart_peer(w.b, released=True)
    await w.connect(w.b)
    await w.layout.stage({w.b.id: STORAGE})
    assert w.gate.supports(FEATURE), "a staged role does not count"
    await w.apply({})
    assert not w.gate.supports(FEATURE)
    assert f"fell from {FEATURE_LEVEL} to 0" in caplog.text
    assert [r.levelname for r in caplog.records if "fell from" in r.message] == ["WARNING"]
    assert f"have not connected yet: {short(w.b)}." in caplog.text
    await w.apply({w.b: None})
    assert not w.gate.supports(FEATURE), "the node is still draining"
    await w.layout.synced(3)
    await w.layout.skip_dead(3, [w.a.id], allow_missing_data=True)
    assert w.layout.history.nodes() == (w.a.id,)
    assert w.gate.supports(FEATURE)
    assert f"rose to {FEATURE_LEVEL}" in caplog.text


@pytest.mark.parametrize(
    "row", [b"\xc1", encode(TAG + 1, []), encode(TAG, [1]), encode(TAG, [[bytes(32), "1"]])]
)
async def test_damaged_levels_count_as_zero(
    w: World, row: bytes, caplog: pytest.LogCaptureFixture
) -> None:
    await w.apply({w.a: STORAGE, w.b: STORAGE})
    w.a.kept.rows[STATE_NAME] = row
    await w.restart()
    assert w.gate.level == 0
    assert "Each peer counts as feature level 0 until it connects" in caplog.text
    await w.connect(w.b)
    assert w.gate.level == FEATURE_LEVEL


async def test_a_failed_save_is_logged_and_retried(
    w: World, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(feature_gate, "RETRY_SECONDS", 0.01)
    store = w.a.kept.set

    async def failing(name: str, value: bytes | None) -> None:
        if name == STATE_NAME:
            raise StorageFailed
        await store(name, value)

    with monkeypatch.context() as patched:
        patched.setattr(w.a.kept, "set", failing)
        await w.connect(w.b)
        await until_async(lambda: "could not be saved" in caplog.text)
    await until_async(lambda: w.a.kept.get(STATE_NAME))
    assert (
        FeatureGate(w.layout, NoPeers(), w.a.kept, lambda _: False).level_of(w.b.id)
        == FEATURE_LEVEL
    )


async def test_only_the_levels_of_former_peers_without_a_role_are_forgotten(
    w: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(feature_gate, "PEERS_MAX", 3)
    await w.apply({w.a: STORAGE, w.b: STORAGE})
    for peer in (w.b, w.c):
        await w.connect(peer)
        await peer.stop()
        await until_async(lambda: not w.a.running.connected())
    d = MeshNode(4, w.a.settings)
    await d.start()
    await w.connect(d)
    await d.stop()
    levels = [w.gate.level_of(node.id) for node in (w.a, w.b, w.c, d)]
    assert levels == [FEATURE_LEVEL, FEATURE_LEVEL, 0, FEATURE_LEVEL]
