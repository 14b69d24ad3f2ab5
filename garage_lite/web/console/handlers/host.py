"""Controls the host's clock, Wi-Fi and power, for owners who have no shell on it.

    GET  /api/box          {"now", "synchronised", "wifi", "managed"}
    POST /api/box/clock    {"now"}                                set the clock to the browser's
    POST /api/box/wifi     {"network", "passphrase", "country"}   join a network
    POST /api/box/power    {"verb"}                               "restart_box" or "switch_off"

Times are seconds since the Unix epoch. `synchronised` is whether the clock is synchronized with a
time source, or null if that is unknown. `managed` is whether the privileged service is available;
without it, only GET works.
"""

from __future__ import annotations

from typing import Any, Final

from aiohttp import web

from garage_lite.privileged.protocol import Refused
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.state.context import Route, Visit, as_json
from garage_lite.web.i18n import texts

ENDS: Final = ("restart_box", "switch_off")


async def show(visit: Visit) -> web.StreamResponse:
    console = visit.console
    managed = console.caretaker is not None and console.files.exists(console.caretaker.path)
    clock = await _told(visit, "ask_clock") if managed else {}
    wifi = await _told(visit, "ask_wifi") if managed else {}
    return as_json(
        {
            "now": console.clock.now_us() / 1e6,
            "synchronised": clock.get("synchronised"),
            "wifi": bool(wifi.get("interface")),
            "managed": managed,
        }
    )


async def _told(visit: Visit, verb: str) -> dict[str, Any]:
    """Query the privileged service; return an empty dict if that fails."""
    try:
        return dict(await _ask(visit, verb))
    except AdminError:
        return {}


async def set_clock(visit: Visit) -> web.StreamResponse:
    now = (await visit.json()).get("now")
    if not isinstance(now, int | float):
        raise bad_request("now must be seconds since 1970")
    await _ask(visit, "set_clock", seconds=int(now))
    return as_json({})


async def join_wifi(visit: Visit) -> web.StreamResponse:
    fields = await visit.json()
    asked = {name: fields.get(name, "") for name in ("network", "passphrase", "country")}
    await _ask(visit, "join_wifi", **asked)
    return as_json({})


async def end(visit: Visit) -> web.StreamResponse:
    verb = (await visit.json()).get("verb")
    if verb not in ENDS:
        raise bad_request(f"verb must be {' or '.join(ENDS)}")
    await _ask(visit, verb)
    return as_json({})


async def _ask(visit: Visit, verb: str, **arguments: object) -> Any:
    """Send a command to the privileged service. Raises AdminError with a message in the user's
    language."""
    caretaker = visit.console.caretaker
    try:
        if caretaker is None:
            raise Refused("absent")
        return await caretaker.ask(verb, **arguments)
    except Refused as refused:
        key = f"box.refused_{refused.code}"
        text = visit.t(key) if key in texts(visit.language) else refused.message
        raise AdminError("InvalidRequest", text) from refused


ROUTES: Final = (
    Route("GET", "/api/box", show),
    Route("POST", "/api/box/clock", set_clock),
    Route("POST", "/api/box/wifi", join_wifi),
    Route("POST", "/api/box/power", end),
)
