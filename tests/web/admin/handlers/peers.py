"""Attaches the node that the admin tests use to a real mesh."""

from __future__ import annotations

from dataclasses import replace

from garage_lite.core.net.rpc.peers import Endpoints
from garage_lite.web.admin.protocol.context import AdminContext
from tests.core.net.mesh.mesh_world import MeshNode
from tests.core.net.unchecked_cluster import unchecked_cluster
from tests.web.admin.conftest import Lone


def beside(lone: Lone, node: MeshNode) -> AdminContext:
    """Return the single node's context, with the identity and mesh of `node`."""
    facts = replace(lone.context.facts, node=node.id)
    cluster = unchecked_cluster(node.id, Endpoints(), node.running)
    return replace(lone.context, mesh=node.running, facts=facts, cluster=cluster)
