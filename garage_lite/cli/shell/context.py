"""What a command function receives: its arguments, the configuration and the node's API."""

from __future__ import annotations

import os
import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, Final

from garage_lite.cli.shell.command import JSON
from garage_lite.cli.shell.json_output import JsonOutput
from garage_lite.cli.shell.parse import Values
from garage_lite.config import Config, embedded, find_config_file, load
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.errors import ConfigError
from garage_lite.web.admin.api import Call, NodeCall, Operation, ops
lazy from garage_lite.core.text.message import code_of
lazy from garage_lite.core.wire.mux import PeerFailed, missing_operation
lazy from garage_lite.updates.program import CONTAINER_DIRECTORY
lazy from garage_lite.web.admin.api.buckets import GetBucketInfoResponse
lazy from garage_lite.web.admin.api.common import MultiResponse

PAGE_ROWS: Final = 10_000
"""Rows in one page of a list. Such a page fits an RPC message."""
CALL_SECONDS: Final = 60.0
"""Longer than a node's own timeout for calls to other nodes."""


class CommandFailed(Exception):
    """The command failed. The message is shown to the user."""


class Api:
    """A client that calls Admin API operations on one node by name."""

    def __init__(self, call: Callable[[str, Any, float], Awaitable[Any]], node: str) -> None:
        """`call(operation, parameters, timeout in seconds)` sends one request."""
        self._call = call
        self.node = node
        """The hex id of the connected node."""

    async def call[Response](
        self, call: Call[Response], seconds: float = CALL_SECONDS, *, named: bool = True
    ) -> Response:
        """Call an operation and return its response. See `call_by_name`."""
        response: Response = await self.call_by_name(call.name, call.request, seconds, named=named)
        return response

    async def call_by_name(
        self,
        operation: str,
        parameters: Any = None,
        seconds: float = CALL_SECONDS,
        *,
        named: bool = True,
        verbatim: bool = False,
    ) -> Any:
        """Call an operation and return its JSON result.

        Raises CommandFailed with the error's code and message, preceded by the operation's name if
        `named`. Unless `verbatim`, an unknown operation or field is blamed on the node's version.
        """
        try:
            return await self._call(operation, {} if parameters is None else parameters, seconds)
        except UnicodeEncodeError:
            raise CommandFailed("An argument is not valid UTF-8.") from None
        except PeerFailed as error:
            is_missing = error.code == "NoSuchEndpoint" and not verbatim
            message = missing_operation(operation) if is_missing else error.message
            if code_of(message) == "request.unknown_fields" and not verbatim:
                message += ". The node is older than this command: update it and restart it."
            shown = f"{error.code} ({error.status})" if error.status else error.code
            prefix = f"{operation} returned " if named else ""
            raise CommandFailed(f"{prefix}{shown}: {message}") from error

    async def list_all[Row: Mapping[str, Any]](
        self, operation: Operation[Any, list[Row]]
    ) -> list[Row]:
        """Return all rows of a paginated list. Each page starts with the last row of the previous
        page."""
        rows = await self.call(operation({"limit": PAGE_ROWS}))
        more = len(rows)
        while more >= PAGE_ROWS:
            page = await self.call(operation({"offset": rows[-1]["id"], "limit": PAGE_ROWS}))
            rows += page[1:]
            more = len(page)
        return rows

    async def find_bucket(self, pattern: str) -> GetBucketInfoResponse:
        """Look up a bucket by global alias, id or id prefix."""
        return await self.call(ops.GetBucketInfo({"search": pattern}))

    async def on_node[Response](
        self, call: NodeCall[Response], *, node: str | None = None
    ) -> Response:
        """Call a per-node operation on one node and return its response. See `on_nodes` for
        `node`."""
        responses = await self.on_nodes(call, False, node=node)
        for message in responses["error"].values():
            raise CommandFailed(message)
        for response in responses["success"].values():
            return response
        raise CommandFailed(f"{call.name}: no node answered")

    async def on_nodes[Response](
        self,
        call: NodeCall[Response],
        all_nodes: bool,
        *,
        node: str | None = None,
        seconds: float = CALL_SECONDS,
    ) -> MultiResponse[Response]:
        """Call a per-node operation and return each node's response or error.

        It runs on all nodes if `all_nodes`, on the node whose id starts with `node` if that is
        given, and otherwise on the connected node.
        """
        if all_nodes and node is not None:
            raise CommandFailed("Please specify only --all-nodes or --node")
        parameters = {"node": "*" if all_nodes else node or self.node, "body": call.request}
        responses: MultiResponse[Response] = await self.call_by_name(call.name, parameters, seconds)
        return responses


class Context:
    """The arguments, environment and configuration of a command."""

    def __init__(self, values: Values, environ: Mapping[str, str]) -> None:
        self.values = values
        self.environ = environ
        self.flags = GlobalFlags(
            config_file=values["config"],
            rpc_host=values["rpc_host"],
            rpc_secret=values["rpc_secret"],
            rpc_secret_file=values["rpc_secret_file"],
            admin_token=values["admin_token"],
            admin_token_file=values["admin_token_file"],
            metrics_token=values["metrics_token"],
            metrics_token_file=values["metrics_token_file"],
            allow_world_readable_secrets=values["allow_world_readable_secrets"] or None,
        ).with_environment(environ)
        self._config: Config | None = None
        self.json = JsonOutput(sys.stdout if values.get(JSON.field) else None)
        """A command that is declared with `shows=True` passes its result to this."""

    @property
    def in_container(self) -> bool:
        """Whether this is the program of the container image, and has a volume."""
        if not self.flags.volume:
            return False
        return os.path.dirname(sys.executable) == CONTAINER_DIRECTORY

    def require_yes(self, message: str) -> None:
        """Raise CommandFailed with `message` unless --yes was given."""
        if not self.values["yes"]:
            raise CommandFailed(message)

    @property
    def config(self) -> Config:
        """The effective configuration, loaded on first use. Raises ConfigError."""
        if self._config is None:
            path = find_config_file(self.flags)
            if path is None and self.flags.volume:
                raise ConfigError(
                    f"{self.flags.volume} has no garage.toml that this user can read: it is written"
                    " when the node first starts"
                )
            if path is None:
                self._config = embedded(self.environ, self.flags, None)
            else:
                self._config = load(path, self.flags)
        return self._config
