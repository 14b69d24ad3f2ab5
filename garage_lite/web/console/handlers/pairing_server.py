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
from garage_lite.core.wire.pairing.protocol import seal
from garage_lite.core.wire.pairing.spake2 import Exchange, Role, WrongCode
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.auth.local_network import is_near
from garage_lite.web.console.state.context import Route, Visit, Who, as_json
from garage_lite.web.console.state.machine import Plan
from garage_lite.web.console.state.wizard_state import Event

CAPACITY_PERCENT: Final = 80
"""The node's capacity as a percentage of the free space. It can be changed later in the layout."""


async def newcomer(visit: Visit) -> web.StreamResponse:
    _check_open(visit)
    console = visit.console
    hostname = "" if console.machine is None else console.machine.hostname
    told = {"id": console.adoption.id.hex(), "hostname": hostname, "version": __version__}
    return as_json(told)


async def begin(visit: Visit) -> web.StreamResponse:
    """Start the key exchange. It counts as a failed attempt until `confirm` proves that the code
    was correct."""
    code = _check_open(visit)
    console, address = visit.console, visit.request.remote
    if console.attempts.wait_seconds(address, console.now_s):
        raise AdminError("TooManyRequests", "Too many wrong codes: wait a few minutes.")
    fields = await visit.json()
    theirs, message = _bytes(fields, "id"), _bytes(fields, "message")
    console.adoption.may_begin(_now_ms(visit))
    console.attempts.failed(address, console.now_s)
    names, random = (theirs, console.adoption.id), console.entropy.token
    exchange = await console.slow_hash().run(lambda: Exchange(Role.B, code, names, random))
    return as_json({"message": console.adoption.begin(exchange, message, _now_ms(visit)).hex()})


async def confirm(visit: Visit) -> web.StreamResponse:
    _check_open(visit)
    given = _bytes(await visit.json(), "confirmation")
    confirmation = visit.console.adoption.confirm(given, _now_ms(visit))
    visit.console.attempts.succeeded(visit.request.remote)
    return as_json({"confirmation": confirmation.hex()})


async def enter(visit: Visit) -> web.StreamResponse:
    """Join the cluster and return the encrypted result: {"error": None}, or the reason for the
    failure."""
    _check_open(visit)
    console = visit.console
    sealed = _bytes(await visit.json(), "sealed")
    wanted, key = console.adoption.opened(sealed, _now_ms(visit))
    match wanted:
        case {"join": str() as join, "zone": str() as zone}:
            pass
        case _:
            raise WrongCode
    error = None
    try:
        await _join(visit, join, zone)
    except GarageLiteError as failure:
        error = failure.message
    answer = seal(key, b"B", {"error": error}, console.entropy.token)
    return as_json({"sealed": answer.hex()})


async def _join(visit: Visit, join: str, zone: str) -> None:
    """Set up this machine on its best disk as a node of the cluster.

    The console can still be claimed later with the setup code. Raises GarageLiteError.
    """
    progress, machine = visit.console.progress, visit.console.machine
    assert progress is not None and machine is not None
    place = next((each for each in await machine.places() if not each.trouble), None)
    if place is None:
        raise Unavailable("This box has no disk that could be used: set it up in its own console.")
    capacity = place.free_bytes * CAPACITY_PERCENT // 100
    name = machine.hostname
    await machine.begin(Plan(place.path, capacity, zone or name, (name,), join))
    await progress.take(Event.CLAIMED)
    await progress.take(Event.LAID_OUT)


def _check_open(visit: Visit) -> str:
    """Check that this client may pair with the machine, and return the setup code. Raises
    AdminError."""
    if not is_near(visit.request.remote, visit.request.headers):
        raise AdminError("AccessDenied", visit.t("claim.far"))
    code = visit.console.account.setup_code()
    if code is None or not visit.console.is_new:
        raise AdminError("AccessDenied", "This node belongs to somebody already.")
    return code


def _bytes(fields: dict[str, Any], name: str) -> bytes:
    try:
        return bytes.fromhex(fields[name])
    except (KeyError, TypeError, ValueError) as error:
        raise bad_request(f"`{name}` must be hexadecimal digits") from error


def _now_ms(visit: Visit) -> int:
    return visit.console.clock.monotonic_us() // 1000


ROUTES: Final = (
    Route("GET", "/api/pairing/newcomer", newcomer, Who.ANYBODY),
    Route("POST", "/api/pairing/begin", begin, Who.ANYBODY),
    Route("POST", "/api/pairing/confirm", confirm, Who.ANYBODY),
    Route("POST", "/api/pairing/enter", enter, Who.ANYBODY),
)
