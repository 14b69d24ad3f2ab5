"""Endpoints for joining a cluster and discovering new machines.

    POST /api/pairing/read    {"joinString"} -> its decoded content; does not use the network
    POST /api/pairing/look    {"joinString"} -> what the inviting node reports; does not use up
                              the invitation
    POST /api/pairing/adopt   {"host", "port", "code", "zone"}: add a new machine on this network
    GET  /api/nearby          the nodes discovered on the local network

The Admin API's operations on events, alerts, recovery kits and reachability also have paths here,
for clients that prefer a path to an operation name.
"""

from __future__ import annotations

import json
from typing import Any, Final

from aiohttp import web

from garage_lite import __version__
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.net.rpc.identity import key_from_seed
from garage_lite.core.wire.pairing.wordlist import fingerprint
from garage_lite.web.admin.operations import call
from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.admin.protocol.fields import format_date
from garage_lite.web.console.handlers.pairing_client import PairingTarget, pair_with
from garage_lite.web.console.state.context import Handler, RequestContext, Route, as_json
from garage_lite.web.console.state.network import read_network
lazy from garage_lite.core.net.mesh.join_client import JoinFailed, preview_cluster
lazy from garage_lite.core.wire.pairing.invitation import Invitation, decode

SKEW_SECONDS_MAX: Final = 900
"""S3 rejects requests whose clock skew is larger than this."""


async def read(ctx: RequestContext) -> web.StreamResponse:
    return as_json(invitation_json(await _invitation(ctx), ctx.console.clock.now_us()))


async def preview_join(ctx: RequestContext) -> web.StreamResponse:
    """Preview the cluster of an invitation.

    An error response has a `fault` code next to its message, which the pages use to select a
    translated text.
    """
    console, invitation = ctx.console, await _invitation(ctx)
    throwaway_key = key_from_seed(console.entropy.token(32))
    try:
        preview = await preview_cluster(invitation, throwaway_key, console.clock, console.entropy)
    except JoinFailed as error:
        details = {"code": "JoinFailed", "fault": error.fault.value, "message": error.message}
        return as_json(details, 409)
    skew = round(preview.skew_us / 1_000_000)
    return as_json(
        {
            **invitation_json(invitation, console.clock.now_us()),
            "address": str(preview.address),
            "nodes": preview.nodes,
            "zones": list(preview.zones),
            "version": preview.version,
            "sameVersion": preview.version == __version__,
            "skewSeconds": skew,
            "clockIsWrong": abs(skew) > SKEW_SECONDS_MAX,
        }
    )


def invitation_json(invitation: Invitation, now_us: int) -> dict[str, Any]:
    """Return the parts of an invitation that a user should see before joining. The secret is
    omitted."""
    return {
        "cluster": invitation.cluster,
        "inviter": {
            "id": invitation.inviter.hex(),
            "name": invitation.inviter_name,
            "words": fingerprint(invitation.inviter),
        },
        "addresses": [str(address) for address in invitation.addresses],
        "expiration": format_date(1000 * invitation.expires_s),
        "hasExpired": invitation.expires_s * 1_000_000 <= now_us,
    }


async def _invitation(ctx: RequestContext) -> Invitation:
    text = (await ctx.json()).get("joinString")
    if not isinstance(text, str):
        raise bad_request("`joinString` is missing")
    return decode(text)


async def nearby(ctx: RequestContext) -> web.StreamResponse:
    mdns = ctx.console.mdns
    found = [] if mdns is None else mdns.neighbours()
    return as_json(
        [
            {
                "instance": each.instance,
                "name": each.name,
                "hosts": list(each.hosts),
                "port": each.port,
                "isNew": each.facts.get("st") == "new",
                "version": each.facts.get("v", ""),
                "id": each.facts.get("id", ""),
            }
            for each in found
        ]
    )


async def pair(ctx: RequestContext) -> web.StreamResponse:
    match await ctx.json():
        case {"host": str() as host, "port": int() as port, "code": str() as code, **more}:
            zone = more.get("zone", "")
        case _:
            raise bad_request("`host`, `port` and `code` are required")
    if not isinstance(zone, str) or len(zone) > 100 or not 0 < port < 65_536:
        raise bad_request("`zone` or `port` is not valid")
    wishes = {"zone": " ".join(zone.split()), "offlineReading": more.get("offlineReading") is True}
    if not (await read_network(ctx.console.files)).includes(host):
        raise InvalidArgument("A new box can only be added from its own network.")
    target = PairingTarget(host, port)
    hostname = await pair_with(ctx.node, ctx.console.entropy, target, code, wishes)
    return as_json({"hostname": hostname})


def _operation(name: str) -> Handler:
    async def do(ctx: RequestContext) -> web.StreamResponse:
        body = await ctx.body() if ctx.request.method == "POST" else b""
        try:
            parameters = json.loads(body or b"null")
        except (ValueError, RecursionError) as error:
            raise bad_request("the body is not valid JSON") from error
        return as_json(await call(ctx.node.admin, name, parameters))

    return do


_OPERATIONS: Final = (
    ("GET", "/api/events", "ListClusterEvents"),
    ("GET", "/api/alerts", "ListClusterTroubles"),
    ("GET", "/api/alerts/settings", "GetAlertSettings"),
    ("POST", "/api/alerts/settings", "UpdateAlertSettings"),
    ("POST", "/api/alerts/test", "SendTestAlert"),
    ("GET", "/api/recovery-kit", "ListRecoveryKits"),
    ("POST", "/api/recovery-kit", "CreateRecoveryKit"),
    ("POST", "/api/reachability", "CheckReachability"),
    ("POST", "/api/reachability/router", "SetRouterPort"),
)

ROUTES: Final = (
    Route("POST", "/api/pairing/read", read),
    Route("POST", "/api/pairing/look", preview_join),
    Route("POST", "/api/pairing/adopt", pair),
    Route("GET", "/api/nearby", nearby),
    *(Route(method, path, _operation(name), operation=name) for method, path, name in _OPERATIONS),
)
