"""Runs one operation on several nodes concurrently and collects their responses.

The result is Garage's MultiResponse, `{"success": {id: response}, "error": {id: message}}`. A node
that is down, slow or rejects the call is listed with the reason and does not affect the other
responses. Nodes call each other with the same JSON operations as the command line.
core/net/mesh/authorization.py decides which callers are allowed: a peer after the hello exchange,
or any other client that holds the RPC secret.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.session import JSON_API
from garage_lite.core.wire.mux import PeerFailed, missing_operation
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError, Malformed, as_admin_error, bad_request

MESSAGE_CHARS_MAX: Final = 1000
"""Maximum length of another node's error message."""


def matching_nodes(context: AdminContext, text: str) -> list[NodeId]:
    """Return the nodes selected by "self", "*" or an id prefix. Raises AdminError."""
    if text == "self":
        return [context.facts.node]
    known = context.known
    if text == "*":
        return known
    found = [target for target in known if text and target.hex().startswith(text)]
    if not found:
        raise bad_request(f"No nodes matching {text[:100]}")
    if len(found) > 1:
        raise bad_request(f"Multiple nodes matching {text[:100]}")
    return found


async def on_nodes(
    context: AdminContext,
    name: str,
    targets: Sequence[NodeId],
    here: Callable[[], Awaitable[Any]],
    body: Any,
    seconds: float,
) -> dict[str, Any]:
    """Run the operation `name` on each of `targets`.

    This node runs `here`; other nodes are called with a timeout of `seconds`. A Malformed raised by
    `here` propagates, because every node would reject the request. Exceptions that indicate a bug
    propagate too.
    """

    async def one(target: NodeId) -> tuple[bool, Any]:
        try:
            if target == context.facts.node:
                return True, await here()
            return await _call_remote(context, target, name, body, seconds)
        except Malformed:
            raise
        except (GarageLiteError, AdminError) as failure:
            return False, as_admin_error(failure).line

    responses = await asyncio.gather(*(one(target) for target in targets))
    results = [
        (target.hex(), *response) for target, response in zip(targets, responses, strict=True)
    ]
    return {
        "success": {node: value for node, good, value in results if good},
        "error": {node: value for node, good, value in results if not good},
    }


async def _call_remote(
    context: AdminContext, target: NodeId, name: str, body: Any, seconds: float
) -> tuple[bool, Any]:
    """Call another node and return (success, result or error message). Raises NodeError."""
    if target not in context.up:
        return False, "The node is not connected."
    parameters = {"node": "self", "body": body}
    try:
        reply = await context.cluster.call(target, JSON_API, [name, parameters], timeout=seconds)
    except PeerFailed as failure:
        if failure.code != "NoSuchEndpoint":
            raise
        # The node runs an older release, which callers must be able to tell from a failure.
        return False, AdminError(failure.code, missing_operation(name)).line
    match reply.payload:
        case {"success": {**success}} if target.hex() in success:
            return True, success[target.hex()]
        case {"error": {**error}} if target.hex() in error:
            return False, str(error[target.hex()])[:MESSAGE_CHARS_MAX]
    return False, "The node's answer can't be read."
