"""Controls the host's clock, Wi-Fi, name and power, for owners who have no shell on it.

    GET  /api/box          {"now", "synchronised", "wifi", "managed", "hostname"}
    POST /api/box/clock    {"now"}                                set the clock to the browser's
    POST /api/box/wifi     {"network", "passphrase", "country"}   join a network
    POST /api/box/power    {"verb"}                               "restart_box" or "switch_off"
    POST /api/box/name     {"name"}                               rename the host and restart it
    GET  /api/box/report   a text file with the version, disks, system updates, starts and logs

Times are seconds since the Unix epoch. `synchronised` is whether the clock is synchronized with a
time source, or null if that is unknown. `managed` is whether the privileged service is available;
without it, only GET works.
"""

from __future__ import annotations

import asyncio
import json
import re
from typing import Any, Final

from aiohttp import web

from garage_lite import __version__
from garage_lite.console_files import SETUP_CODE_LABEL
from garage_lite.core.limits import MIB
from garage_lite.privileged.protocol import HOSTNAME, Refused
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.i18n import texts

POWER_COMMANDS: Final = ("restart_box", "switch_off")


async def show(ctx: RequestContext) -> web.StreamResponse:
    console = ctx.console
    managed = console.privileged is not None and console.files.exists(console.privileged.path)
    clock = await _query(ctx, "ask_clock") if managed else {}
    wifi = await _query(ctx, "ask_wifi") if managed else {}
    return as_json(
        {
            "now": console.clock.now_us() / 1e6,
            "synchronised": clock.get("synchronised"),
            "wifi": bool(wifi.get("interface")),
            "managed": managed,
            "hostname": "" if console.machine is None else console.machine.hostname,
        }
    )


async def _query(ctx: RequestContext, command: str) -> dict[str, Any]:
    """Query the privileged service; return an empty dict if that fails."""
    try:
        return dict(await _run_command(ctx, command))
    except AdminError:
        return {}


async def set_clock(ctx: RequestContext) -> web.StreamResponse:
    now = (await ctx.json()).get("now")
    if not isinstance(now, int | float):
        raise bad_request("now must be a Unix time in seconds")
    await _run_command(ctx, "set_clock", seconds=int(now))
    return as_json({})


async def join_wifi(ctx: RequestContext) -> web.StreamResponse:
    fields = await ctx.json()
    wifi_settings = {name: fields.get(name, "") for name in ("network", "passphrase", "country")}
    await _run_command(ctx, "join_wifi", **wifi_settings)
    return as_json({})


async def power(ctx: RequestContext) -> web.StreamResponse:
    command = (await ctx.json()).get("verb")
    if command not in POWER_COMMANDS:
        raise bad_request(f"verb must be {' or '.join(POWER_COMMANDS)}")
    await _run_command(ctx, command)
    return as_json({})


async def rename(ctx: RequestContext) -> web.StreamResponse:
    typed = (await ctx.json()).get("name")
    name = typed.strip().lower().removesuffix(".local") if isinstance(typed, str) else ""
    if not re.fullmatch(HOSTNAME, name) or name.isdecimal() or name == "localhost":
        raise AdminError("InvalidRequest", ctx.t("machine.bad_name"))
    await _run_command(ctx, "set_hostname", name=name)
    await _run_command(ctx, "restart_box")
    return as_json({"name": name})


async def report(ctx: RequestContext) -> web.StreamResponse:
    """Return a support report. It also works while the node is not running."""
    machine = ctx.console.machine
    sections = {
        "Version": f"Garage Lite {__version__}\n",
        "Startup error": f"{machine.failure}\n" if machine is not None and machine.failure else "",
    }
    try:
        disks = await _run_command(ctx, "list_disks")
        sections["Disks"] = "".join(f"{json.dumps(disk)}\n" for disk in disks)
    except AdminError as error:  # A faulty disk is when the log is needed most.
        sections["Disks"] = f"{error.message}\n"
    if system := ctx.console.system_updates:
        free_mib = await asyncio.to_thread(ctx.console.files.free_bytes, "/") // MIB
        sections["System disk"] = f"{free_mib} MiB free\n"
        sections["System updates"] = f"{json.dumps(await system.status(), indent=1)}\n"
    sections |= (await _run_command(ctx, "read_log"))["log"]
    whole = "\n".join(f"== {title} ==\n{text}" for title, text in sections.items() if text)
    return web.Response(
        # The owner may have chosen the code, and use it again for another card.
        text=re.sub(rf"{SETUP_CODE_LABEL}\S+", f"{SETUP_CODE_LABEL}(left out)", whole),
        headers={
            "Content-Disposition": 'attachment; filename="garage-lite-report.txt"',
            "Cache-Control": "no-store",
        },
    )


async def _run_command(ctx: RequestContext, command: str, **arguments: object) -> Any:
    """Send a command to the privileged service. Raises AdminError with a message in the user's
    language."""
    try:
        return await ctx.console.require_privileged().call(command, **arguments)
    except Refused as refused:
        key = f"box.refused_{refused.code}"
        text = ctx.t(key) if key in texts(ctx.language) else refused.message
        raise AdminError("InvalidRequest", text) from refused


ROUTES: Final = (
    Route("GET", "/api/box", show),
    Route("POST", "/api/box/clock", set_clock),
    Route("POST", "/api/box/wifi", join_wifi),
    Route("POST", "/api/box/power", power),
    Route("POST", "/api/box/name", rename),
    Route("GET", "/api/box/report", report),
)
