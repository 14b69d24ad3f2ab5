"""Runs a parsed command, connects to the node if it needs one, and prints errors as one line.

Only the modules that a command needs are imported, so only `server` loads the node.
"""

from __future__ import annotations

import asyncio
import importlib
import inspect
import sys
from collections.abc import Awaitable, Callable, Iterable, Mapping
from typing import Any

from garage_lite.cli.shell.command import Option, Positional
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.parse import Parser, Values
from garage_lite.cli.shell.terminal import print_error
from garage_lite.config.paths import typed_path
from garage_lite.core.errors import GarageLiteError
from garage_lite.system import find_certificate_authorities
lazy from garage_lite.cli.shell.connect import open_client
lazy from garage_lite.cli.shell.container import enter_node
lazy from garage_lite.core.net.rpc.session import JSON_API


def expand_paths(values: Values, arguments: Iterable[Option | Positional]) -> None:
    """Expand `~` in file names. A shell does not do so in `--option=~/file` or inside quotes."""
    for argument in arguments:
        if argument.kind == "file" and isinstance(values.get(argument.field), str):
            values[argument.field] = typed_path(values[argument.field])


def run(target: str, values: Values, environ: Mapping[str, str], parser: Parser) -> int:
    """Run the command `module:function` and return its exit code, or 0 if it returns None.

    A synchronous function receives the Context. An async function also receives the node's Api.
    In the container image, `parser` reads the command line of the running server.
    """
    find_certificate_authorities()
    module, _, name = target.partition(":")
    function = getattr(importlib.import_module(f"garage_lite.cli.{module}"), name)
    try:
        context = Context(values, environ)
        if context.in_container and target != "local.server:server":
            enter_node(context, parser)
        with context.json.without_text():
            if inspect.iscoroutinefunction(function):
                return asyncio.run(with_node(function, context)) or 0
            return function(context) or 0
    except (CommandFailed, GarageLiteError) as error:
        sys.stdout.flush()
        print_error(error.message if isinstance(error, GarageLiteError) else str(error))
        return 1


async def with_node[T](function: Callable[[Context, Api], Awaitable[T]], context: Context) -> T:
    """Connect to the node that the context selects, call `function` and return its result.

    Raises CommandFailed or GarageLiteError.
    """
    async with open_client(context) as (client, node):

        async def call(operation: str, parameters: Any, seconds: float) -> Any:
            return await client.call(JSON_API, [operation, parameters], seconds)

        return await function(context, Api(call, node))
