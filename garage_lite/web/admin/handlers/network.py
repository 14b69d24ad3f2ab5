"""Operations that test whether other nodes can connect to this one, and that open or close its port
on the router.
"""

from __future__ import annotations

from typing import Any, Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import QuorumNotReached, Unavailable
from garage_lite.core.health.kinds import ConditionKind, Details, finds, long_outage
from garage_lite.core.net.lan.port_mapping import RouterPort
from garage_lite.core.net.mesh.dial_back import request_dial_backs
from garage_lite.core.wire.address import TcpAddress
from garage_lite.web.admin.api import ops
from garage_lite.web.admin.protocol.errors import AdminError, as_admin_error, require_mesh
from garage_lite.web.admin.protocol.operation import Body, changes, reads
lazy from garage_lite.core.wire.discovery.reachability import assess_reachability, is_public
lazy from garage_lite.web.admin.api.cluster import (
    CheckReachabilityResponse,
    SetRouterPortRequest,
    SetRouterPortResponse,
)

PORTS: Final = "router-ports"
"""The name of the cluster setting that lists the ids of the nodes with port mapping enabled."""


@changes(ops.SetRouterPort, password=False, refresh=False)
async def set_router_port(
    context: NodeContext, request: SetRouterPortRequest
) -> SetRouterPortResponse:
    """Enable or disable port mapping, which is off by default.

    When enabled, the mapping is requested now and then renewed, also after a restart. This needs no
    quorum, because opening the port may be the only way to regain one.
    """
    is_open = bool(request.get("open"))
    keeper, me = context.router_port, context.facts.node.hex()
    if keeper is None:
        raise AdminError("NotImplemented", "This node does not listen on an RPC port.")
    if is_open:
        await keeper.open()

    def changed(before: Any) -> list[str]:
        others = [node for node in before or [] if node != me]
        return [*others, me] if is_open else others

    try:
        await context.settings.change(PORTS, changed)
    except QuorumNotReached:
        await require_mesh(context).save_port_choice(is_open)
    else:
        await require_mesh(context).save_port_choice(None)
    finally:
        if not is_open:  # after the change, so that no renewal opens it again
            await keeper.close()
    return router_json(keeper)


def is_port_mapping_enabled(context: NodeContext) -> bool:
    if context.mesh is not None and context.mesh.port_choice is not None:
        return context.mesh.port_choice
    return context.facts.node.hex() in (context.catalog.setting(PORTS) or [])


def router_json(port: RouterPort | None) -> SetRouterPortResponse:
    """Return the router's port mapping, or else its IPv6 pinhole, or None if it has neither."""
    if port is None or (mapping := port.ipv4.mapping or port.ipv6.mapping) is None:
        return None
    pinhole, error = port.ipv6.mapping, port.ipv4.error
    return {
        "host": mapping.host,
        "port": mapping.port,
        "seconds": mapping.seconds,
        "protocol": mapping.protocol,
        "isPublic": is_public(mapping.host or ""),
        "pinhole": str(pinhole.address) if pinhole and pinhole.address else None,
        "ipv4Error": None if error is None else as_admin_error(Unavailable(error)).as_json(),
    }


@reads(ops.CheckReachability, post=Body.NONE, refresh=False)
async def check_reachability(context: NodeContext, request: None) -> CheckReachabilityResponse:
    """Request that peers dial this node back. This takes several seconds."""
    mesh = require_mesh(context)
    port = mesh.bound.port if isinstance(mesh.bound, TcpAddress) else None
    addresses = list(mesh.published_addresses())
    responses = await request_dial_backs(context.cluster, addresses, context.cluster.round_trip)
    mapping = None if context.router_port is None else context.router_port.ipv4.mapping
    outside = None if mapping is None else mapping.host
    found = assess_reachability([address.host for address in addresses], responses, outside)
    return {
        "verdict": found.verdict.value,
        "advice": [advice.value for advice in found.advice],
        "publicHost": found.public_host,
        "port": port,
        "addresses": [str(address) for address in addresses],
        "routerPort": router_json(context.router_port),
        "tried": [
            {
                "by": response.peer,
                "address": tried.address,
                "reached": tried.reached,
                "error": tried.why_not or None,
            }
            for response in responses
            for tried in response.tried
        ],
    }


@finds(ConditionKind("router_port_closed", "check_router_port"))
def _closed_port(context: NodeContext, is_reported: bool) -> Details:
    return long_outage(context.router_port.outage() if context.router_port else None, is_reported)
