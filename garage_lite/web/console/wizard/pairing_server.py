"""The new machine's side of pairing: a cluster node's console adds this machine using its setup
code.

    GET  /api/pairing/newcomer   {"id", "hostname", "version"}
    POST /api/pairing/begin      {"id", "message"} -> {"message"}
    POST /api/pairing/confirm    {"confirmation"} -> {"confirmation"}
    POST /api/pairing/enter      {"sealed"} -> {"sealed"}

Byte strings are hex-encoded; core/wire/pairing/protocol.py defines their meaning. The endpoints
accept only clients on the local network, and only until the machine is claimed.
"""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite import __version__
from garage_lite.core.errors import GarageLiteError, Unavailable
from garage_lite.core.text.message import coded, pack_templates
from garage_lite.core.wire.pairing.protocol import seal
from garage_lite.core.wire.pairing.spake2 import Spake2Exchange, Spake2Role, WrongCode
from garage_lite.core.workers.runtime.variables import OFFLINE_READING
from garage_lite.privileged.protocol import Refused
from garage_lite.web.admin.handlers.health_probes import display_name
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.handlers.credentials import require_home
from garage_lite.web.console.state.context import AccessLevel, RequestContext, Route, as_json
from garage_lite.web.console.state.machine import SetupPlan
from garage_lite.web.console.state.wizard_state import WizardEvent
from garage_lite.web.console.wizard import disks, storage


async def identify(ctx: RequestContext) -> web.StreamResponse:
    await _require_pairable(ctx)
    console = ctx.console
    hostname = "" if console.machine is None else console.machine.hostname
    identity = {"id": console.pairing.id.hex(), "hostname": hostname, "version": __version__}
    return as_json(identity)


async def begin(ctx: RequestContext) -> web.StreamResponse:
    """Start the key exchange. It counts as a failed attempt until `confirm` proves that the code
    was correct."""
    code = await _require_pairable(ctx)
    console, address = ctx.console, ctx.request.remote
    if console.rate_limiter.wait_seconds(address, console.now_s):
        raise AdminError("TooManyRequests", "Too many wrong codes: wait a few minutes.")
    fields = await ctx.json()
    theirs, message = _bytes(fields, "id"), _bytes(fields, "message")
    console.pairing.check_rate_limit(ctx.console.clock.monotonic_ms())
    console.rate_limiter.failed(address, console.now_s)
    names, random = (theirs, console.pairing.id), console.entropy.token
    exchange = await console.slow_hash().run(
        lambda: Spake2Exchange(Spake2Role.B, code, names, random)
    )
    return as_json(
        {
            "message": console.pairing.begin(
                exchange, message, ctx.console.clock.monotonic_ms()
            ).hex()
        }
    )


async def confirm(ctx: RequestContext) -> web.StreamResponse:
    await _require_pairable(ctx)
    given = _bytes(await ctx.json(), "confirmation")
    confirmation = ctx.console.pairing.confirm(given, ctx.console.clock.monotonic_ms())
    ctx.console.rate_limiter.succeeded(ctx.request.remote)
    return as_json({"confirmation": confirmation.hex()})


async def enter(ctx: RequestContext) -> web.StreamResponse:
    """Join the cluster and return the encrypted result: {"error": None, "name": the node's name},
    or {"error": the reason for the failure}."""
    await _require_pairable(ctx)
    console = ctx.console
    sealed = _bytes(await ctx.json(), "sealed")
    wanted, key = console.pairing.open_request(sealed, ctx.console.clock.monotonic_ms())
    match wanted:
        case {"join": str() as join, "zone": str() as zone}:
            pass
        case _:
            raise WrongCode
    result: dict[str, str | None]
    try:
        await _join(ctx, join, zone)
        admin = ctx.node.admin
        if wanted.get("offlineReading") is True:
            await admin.workers.variables.set(OFFLINE_READING, "1")
        result = {"error": None, "name": display_name(admin, admin.facts.node)}
    except GarageLiteError as failure:
        result = {"error": failure.message}
    reply = seal(key, b"B", pack_templates(result), console.entropy.token)
    return as_json({"sealed": reply.hex()})


async def _join(ctx: RequestContext, join: str, zone: str) -> None:
    """Set up this machine as a node of the cluster.

    The console can still be claimed later with the setup code. Raises GarageLiteError.
    """
    progress, machine = ctx.progress, ctx.machine
    path, capacity = await _prepare_default_place(ctx)
    # The owner chose this machine from a list of the names that are announced on the network.
    announced = ctx.console.mdns.host if ctx.console.mdns is not None else None
    name = announced.removesuffix(".local") if announced else machine.hostname
    await machine.set_up(SetupPlan(path, capacity, zone or name, (name,), join))
    await progress.advance(WizardEvent.JOINED)
    if ctx.console.mdns is not None:
        ctx.console.mdns.refresh_soon()


async def _prepare_default_place(ctx: RequestContext) -> tuple[str, int]:
    """Return the folder and the capacity that the wizard proposes. Raises Unavailable."""
    found = await disks.list_disks(ctx)
    path = choice = storage.default_place(await ctx.machine.locations(), found)
    if any(disks.CHOICE + disk.id == choice and disk.state == "empty" for disk in found or ()):
        try:
            path = await disks.prepare_disk(ctx, choice, {})
        except Refused as refused:
            raise Unavailable(refused.message) from refused
    if not storage.is_folder(path) or (place := await ctx.machine.probe(path)).problem:
        text = (
            "It has no empty, working disk. Open its own console, choose a disk there, and join"
            " with an invitation."
        )
        raise Unavailable(coded("pairing.no_disk", text))
    return path, storage.capacity_of(place, storage.default_share(choice))


async def _require_pairable(ctx: RequestContext) -> str:
    """Check that this client may pair with the machine, and return the setup code. Raises
    AdminError."""
    await require_home(ctx)
    code = ctx.console.account.setup_code()
    if code is None or not ctx.console.is_new:
        raise AdminError("AccessDenied", "This node has already been set up.")
    return code


def _bytes(fields: dict[str, Any], name: str) -> bytes:
    try:
        return bytes.fromhex(fields[name])
    except (KeyError, TypeError, ValueError) as error:
        raise bad_request(f"`{name}` must be hexadecimal digits") from error


ROUTES: Final = (
    Route("GET", "/api/pairing/newcomer", identify, AccessLevel.PUBLIC),
    Route("POST", "/api/pairing/begin", begin, AccessLevel.PUBLIC),
    Route("POST", "/api/pairing/confirm", confirm, AccessLevel.PUBLIC),
    Route("POST", "/api/pairing/enter", enter, AccessLevel.PUBLIC),
)
