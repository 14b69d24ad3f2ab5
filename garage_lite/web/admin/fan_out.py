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
from typing import Final

from garage_lite.context.node import NodeContext
from garage_lite.core.errors import GarageLiteError
from garage_lite.core.ids import NodeId
from garage_lite.core.net.rpc.session import JSON_API
from garage_lite.core.text.message import said, shortened, with_templates
from garage_lite.web.admin.api import Signature
from garage_lite.web.admin.protocol.errors import AdminError, Malformed, as_admin_error, bad_request
lazy from garage_lite.web.admin.api.common import MultiResponse

MESSAGE_CHARS_MAX: Final = 1000
"""Maximum length of another node's error message."""


class _Failure:
    """Why a node gave no response."""

    def __init__(self, message: str) -> None:
        self.message = message


def matching_nodes(context: NodeContext, text: str) -> list[NodeId]:
    """Return the nodes selected by "self", "*" or an id prefix. Raises AdminError."""
    if text == "self":
        return [context.facts.node]
    known = context.known
    if text == "*":
        return known
    found = [target for target in known if text and target.hex().startswith(text)]
    if not found:
        raise bad_request(said(t"No nodes matching {text[:100]}"))
    if len(found) > 1:
        raise bad_request(f"Multiple nodes matching {text[:100]}")
    return found


async def on_nodes[Request, Response](
    context: NodeContext,
    operation: Signature[Request, Response],
    targets: Sequence[NodeId],
    here: Callable[[], Awaitable[Response]],
    body: object,
    seconds: float,
) -> MultiResponse[Response]:
    """Run the operation on each of `targets`.

    This node runs `here`; other nodes are called with a timeout of `seconds`. A Malformed raised by
    `here` propagates, because every node would reject the request. Exceptions that indicate a bug
    propagate too.
    """

    async def one(target: NodeId) -> Response | _Failure:
        try:
            if target == context.facts.node:
                return await here()
            return await _call_remote(context, target, operation, body, seconds)
        except Malformed:
            raise
        except (GarageLiteError, AdminError) as failure:
            return _Failure(as_admin_error(failure).line)

    results = await asyncio.gather(*(one(target) for target in targets))
    responses: MultiResponse[Response] = {"success": {}, "error": {}}
    for target, result in zip(targets, results, strict=True):
        if isinstance(result, _Failure):
            responses["error"][target.hex()] = result.message
        else:
            responses["success"][target.hex()] = result
    return responses


async def _call_remote[Request, Response](
    context: NodeContext,
    target: NodeId,
    operation: Signature[Request, Response],
    body: object,
    seconds: float,
) -> Response | _Failure:
    """Call another node and return its response, or why there is none. Raises NodeError."""
    if target not in context.up:
        return _Failure("The node is not connected.")
    payload = [operation.name, {"node": "self", "body": body}, {"codes": True}]
    reply = await context.cluster.call(target, JSON_API, payload, timeout=seconds)
    match reply.payload:
        case {"result": plain, "codes": codes}:
            result = with_templates(plain, codes)
        case _:
            result = None
    match result:
        case {"success": {**success}} if target.hex() in success:
            response: Response = result["success"][target.hex()]
            return response
        case {"error": {**error}} if target.hex() in error:
            return _Failure(shortened(str(error[target.hex()]), MESSAGE_CHARS_MAX))
    return _Failure("The node's answer can't be read.")
