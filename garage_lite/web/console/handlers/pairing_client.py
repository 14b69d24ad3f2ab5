"""The cluster's side of pairing: adds a new machine to the cluster by calling that machine's
console.
"""

from __future__ import annotations

import asyncio
import json
from typing import Any, Final, NamedTuple

import aiohttp

from garage_lite.core.errors import Unavailable
from garage_lite.core.ports import Entropy
from garage_lite.core.text.message import coded, restored, said, shortened
from garage_lite.core.wire.address import url_of
from garage_lite.core.wire.pairing.protocol import seal, unseal
from garage_lite.core.wire.pairing.spake2 import Spake2Exchange, Spake2Role, WrongCode
from garage_lite.outgoing.client import SHORT_SECONDS, direct_route, new_session
from garage_lite.outgoing.failures import FAILURES, classify
from garage_lite.web.admin.handlers.peers import cluster_name
from garage_lite.web.admin.protocol.errors import require_mesh
from garage_lite.web.console.auth.setup_code import normalize_code
from garage_lite.web.console.state.context import AttachedNode
lazy from garage_lite.core.wire.pairing.invitation import encode

ENTER_SECONDS: Final = 150.0
"""Timeout of the last step, in which the machine writes its configuration, starts its node and
waits for the cluster's layout."""
INVITATION_SECONDS: Final = 600
RESPONSE_BYTES_MAX: Final = 64 * 1024


class PairingTarget(NamedTuple):
    """The address of a new machine's console."""

    host: str
    """An IP address on the local network."""
    port: int

    @property
    def url(self) -> str:
        """The console's origin as a browser writes it, which omits the default port."""
        return url_of(self.host, self.port)


async def pair_with(
    node: AttachedNode,
    entropy: Entropy,
    target: PairingTarget,
    code: str,
    wishes: dict[str, object],
) -> str:
    """Pair with a new machine, and return its name once it is a node of this cluster.

    `wishes` has its "zone" and "offlineReading".
    Raises WrongCode, or Unavailable with the machine's reason.
    """
    mesh = require_mesh(node.admin)
    # Send the same headers as one of the machine's own pages would.
    headers = {"Origin": target.url, "X-Garage-Lite": "1"}
    session = new_session(ENTER_SECONDS, route=direct_route, headers=headers, base_url=target.url)
    async with session:
        identity = await _send_step(session, "newcomer", None)
        me, theirs = bytes(node.admin.facts.node), _bytes(identity, "id")
        exchange = await node.admin.access.tokens.hasher.run(
            lambda: Spake2Exchange(Spake2Role.A, normalize_code(code), (me, theirs), entropy.token)
        )
        reply = await _send_step(
            session, "begin", {"id": me.hex(), "message": exchange.message.hex()}
        )
        agreed = exchange.finish(_bytes(reply, "message"))
        reply = await _send_step(session, "confirm", {"confirmation": agreed.confirmation.hex()})
        agreed.check(_bytes(reply, "confirmation"))
        made = await mesh.invite(INVITATION_SECONDS)
        invitation = made.with_names(cluster_name(node.admin), node.admin.facts.hostname)
        sealed = seal(agreed.key, b"A", {"join": encode(invitation), **wishes}, entropy.token)
        reply = await _send_step(session, "enter", {"sealed": sealed.hex()}, ENTER_SECONDS)
        match unseal(agreed.key, b"B", _bytes(reply, "sealed")):
            case {"error": None, "name": str() as name}:
                return name[:253]
            case {"error": str() as error, **more}:
                why = shortened(restored(error, more.get("errorCode")), 500)
                raise Unavailable(coded("pairing.failed", t"The box can't join: {why:message}"))
        raise WrongCode


async def _send_step(
    session: aiohttp.ClientSession, step: str, body: Any, seconds: float = SHORT_SECONDS
) -> dict[str, Any]:
    """Send one step of the protocol and return the response. Raises WrongCode or Unavailable."""
    method = "GET" if body is None else "POST"
    path = f"/api/pairing/{step}"
    try:
        async with (
            asyncio.timeout(seconds),
            session.request(method, path, json=body, allow_redirects=False) as response,
        ):
            raw = bytearray()
            while len(raw) <= RESPONSE_BYTES_MAX and (chunk := await response.content.readany()):
                raw += chunk
            status = response.status
            found = _parse_response(raw)
    except FAILURES as error:
        raise Unavailable(
            said(t"The box does not answer: {classify(error).reason:message}.")
        ) from error
    if status == 200:
        return found
    if step == "confirm" and status == 400:
        raise WrongCode("That is not the code of this box.")
    raise Unavailable(
        shortened(str(found.get("message", said(t"The box answers with status {status}."))), 500)
    )


def _parse_response(raw: bytearray) -> dict[str, Any]:
    """Parse a response as a JSON object. Raises Unavailable."""
    try:
        found = json.loads(raw)
    except ValueError, RecursionError:
        found = None
    if not isinstance(found, dict):
        raise Unavailable("The device at that address is not a Garage Lite box.")
    return found


def _bytes(found: dict[str, Any], name: str) -> bytes:
    """Decode a hex field of a response. Raises WrongCode."""
    try:
        return bytes.fromhex(found[name])
    except (KeyError, TypeError, ValueError) as error:
        raise WrongCode from error
