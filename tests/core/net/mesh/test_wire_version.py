"""A node connects to the previous release and to newer ones, and refuses older ones."""

from dataclasses import replace

import pytest

from garage_lite.core.net.mesh import peer_warnings
from garage_lite.core.wire.mux import PeerFailed
from tests.core.net.mesh.mesh_world import full_mesh, nodes
from tests.support.waiting import until_async

OF_0_5_0, OF_0_6_0 = 5, 6


def say_version(node, version):
    """Make a running node announce this wire version."""
    local = node.running._local
    local.hello = lambda *arguments: replace(
        type(local).hello(local, *arguments), wire_version=version
    )


@pytest.mark.parametrize("version", [OF_0_6_0, 99])
async def test_other_versions_connect(version):
    async with nodes(2) as (own, other):
        say_version(other, version)
        await other.running.connect_to(own.peer)
        await full_mesh([own, other])


@pytest.mark.parametrize("old_dials", [False, True])
@pytest.mark.parametrize("version", [0, OF_0_5_0])
async def test_an_old_node_is_refused_until_it_is_updated(version, old_dials):
    async with nodes(2) as (own, old):
        say_version(old, version)
        caller, called = (old, own) if old_dials else (own, old)
        with pytest.raises(PeerFailed, match=f"Node {old.id.hex()[:16]} runs a version before"):
            await caller.running.connect_to(called.peer)
        assert not own.running.connected()
        assert list(own.running.warnings.too_old()) == [old.id]
        say_version(old, OF_0_6_0)
        await old.running.connector.connect(own.peer)
        assert own.running.warnings.too_old() == {}


async def test_only_the_old_node_has_an_alarm_about_itself():
    async with nodes(2) as (own, old):
        say_version(old, OF_0_5_0)
        own.running.discovered(old.peer)
        await until_async(own.running.warnings.too_old)
        await old.stop()
        await old.start()
        say_version(old, OF_0_5_0)
        old.running.discovered(own.peer)
        await until_async(lambda: old.running.warnings.alarms)
        assert "Update it" in old.running.warnings.alarms["version"]
        assert own.running.warnings.alarms == {}


@pytest.mark.parametrize("end", ["turned off", "removed"])
async def test_an_old_node_that_is_gone_is_no_longer_reported(end, monkeypatch):
    async with nodes(2) as (own, old):
        say_version(old, OF_0_5_0)
        with pytest.raises(PeerFailed):
            await old.running.connect_to(own.peer)
        await old.stop()
        if end == "removed":
            await own.running.admission.remove(old.id)
        else:
            monkeypatch.setattr(peer_warnings, "TOO_OLD_SECONDS", 0)
        assert own.running.warnings.too_old() == {}
