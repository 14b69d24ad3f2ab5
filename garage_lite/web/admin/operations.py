"""Runs an Admin API operation as its declaration says, for the HTTP server, the RPC port and the
console. This module must not know how a request arrived.
"""

from __future__ import annotations

import contextlib
import logging
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError, QuorumNotReached, Unavailable
from garage_lite.web.admin.api import Call
from garage_lite.web.admin.fan_out import matching_nodes, on_nodes
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError, as_admin_error
from garage_lite.web.admin.protocol.operation import AdminOperation, Authorize, Body
lazy from garage_lite.web.admin.api import common
lazy from garage_lite.web.admin.api.common import NodeSelection
lazy from garage_lite.web.admin.protocol.validation import from_query, validated

log = logging.getLogger(__name__)

_SUBJECTS: Final = ("id", "bucketId", "accessKeyId", "globalAlias", "name")
"""The fields that say what a change concerned. None of them is a secret."""


def operation(context: AdminContext, name: str) -> AdminOperation:
    """Look up an operation by name. Raises AdminError if there is none."""
    if name not in context.operations:
        raise AdminError("NoSuchEndpoint", f"There is no operation {name[:100]!r}.")
    return context.operations[name]


def bound_operations(context: AdminContext) -> dict[str, Callable[[Any], Awaitable[Any]]]:
    """Return each operation by name as a function of its parameters, for the RPC port to serve."""
    return {name: partial(_call_and_log, context, name) for name in context.operations}


async def _call_and_log(context: AdminContext, name: str, parameters: Any) -> Any:
    """Log each change, because a call over RPC has no line in the request log."""
    response = await call(context, name, parameters)
    if context.operations[name].audit_text is not None:
        known = {
            k: v
            for each in (response, parameters)
            if isinstance(each, dict)
            for k, v in each.items()
        }
        subject = "".join(f" {each} {known[each]!r:.80}" for each in _SUBJECTS if known.get(each))
        log.info("A command or another node has called %s%s", name, subject)
    return response


async def call(context: AdminContext, name: str, parameters: Any) -> Any:
    """Like `call_authorized`, for a caller that may do anything: the console, the command line or
    another node."""

    async def allow(other: str) -> None: ...

    return await call_authorized(context, name, parameters, allow)


async def perform[Response](context: AdminContext, prepared: Call[Response]) -> Response:
    """Like `call`, with types, as in `perform(context, ops.CreateKey({"name": name}))`."""
    response: Response = await call(context, prepared.name, prepared.request)
    return response


async def call_authorized(
    context: AdminContext, name: str, parameters: Any, authorize: Authorize
) -> Any:
    """Run one operation. `parameters` and the result are JSON values; null means no parameters.

    Raises AdminError. Any other exception is a bug.
    """
    wanted = operation(context, name)
    if wanted.per_node:
        return await _on_nodes(context, wanted, parameters, authorize)
    return await _run(context, wanted, parameters, authorize, "the request")


def validated_request(wanted: AdminOperation, parameters: Any, what: str = "the request") -> Any:
    """Return the validated request. Raises AdminError."""
    kind = wanted.signature.request_type()
    if kind is None and parameters in (None, {}):
        return None  # A node calls such operations itself, and needs no validator for them.
    if wanted.body in (Body.NONE, Body.MEMBER) and not wanted.per_node:
        parameters = from_query(parameters, kind)
    return validated(parameters, kind, what)


async def _run(
    context: AdminContext, wanted: AdminOperation, parameters: Any, authorize: Authorize, what: str
) -> Any:
    arguments = [validated_request(wanted, parameters, what)]
    if wanted.run.__code__.co_argcount == 3:
        arguments.append(authorize)
    try:
        if wanted.refresh:
            # Reads may use the local catalog if the other nodes are unreachable. Changes still need
            # those nodes.
            with contextlib.suppress(*([] if wanted.needs_quorum else [Unavailable])):
                await context.catalog.fetch_latest()
        return await wanted.run(context, *arguments)
    except GarageLiteError as error:
        converted = as_admin_error(error)
        if isinstance(error, QuorumNotReached) and context.layout.is_removed:
            # The other nodes only seem to be offline, and switching them on would not help.
            converted = as_admin_error(context.layout.removal())
        if converted.status >= 500:
            log.error("%s failed: %s", wanted.name, converted.message)
        raise converted from error


def _selection(parameters: Any) -> NodeSelection:
    """Return the validated parameters of a per-node operation. Raises AdminError."""
    usual: NodeSelection = {"node": "self", "body": {}}
    if parameters == usual:
        return usual  # Peers send this in the background, and it needs no validator.
    selection: NodeSelection = validated(parameters, common.NodeSelection)
    return selection


async def _on_nodes(
    context: AdminContext, wanted: AdminOperation, parameters: Any, authorize: Authorize
) -> Any:
    selection = _selection(parameters)
    targets, body = matching_nodes(context, selection["node"]), selection.get("body")
    here = partial(_run, context, wanted, body, authorize, "body")
    return await on_nodes(context, wanted.signature, targets, here, body, wanted.peer_seconds)
