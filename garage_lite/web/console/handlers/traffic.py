"""The data for the traffic charts on the overview page."""

from __future__ import annotations

from typing import Final

from aiohttp import web

from garage_lite.web.admin.protocol.errors import bad_request
from garage_lite.web.console.state.context import RequestContext, Route, as_json
from garage_lite.web.console.state.traffic_history import STEPS


async def show(ctx: RequestContext) -> web.StreamResponse:
    """Return the samples of the ring named by `span` as columns, together with their `times`."""
    ring = ctx.node.history.rings.get(ctx.request.query.get("span", "hour"))
    if ring is None:
        raise bad_request(f"`span` must be one of {', '.join(STEPS)}")
    columns = ring.columns()
    now_ms, count = ctx.node.admin.clock.now_ms(), len(columns["sent"])
    times = [now_ms - ring.seconds * 1000 * ago for ago in range(count - 1, -1, -1)]
    return as_json({"times": times, **columns})


ROUTES: Final = (Route("GET", "/api/history", show),)
