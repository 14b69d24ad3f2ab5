"""Runs the function behind a command, with a connection to the node if it needs one."""

from __future__ import annotations

import asyncio
import importlib
import sys
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.parse import Values
from garage_lite.cli.shell.terminal import print_error
from garage_lite.core.errors import GarageLiteError


def run(target: str, values: Values, environ: Mapping[str, str]) -> int:
    """Run `module:function` of this package: a plain one gets the Context, an async one the
    node's Api as well. The exit code is what it returns, 0 for None."""
    module, _, name = target.partition(":")
    function = getattr(importlib.import_module(f"garage_lite.cli.{module}"), name)
    try:
        context = Context(values, environ)
        if asyncio.iscoroutinefunction(function):
            return asyncio.run(with_node(function, context)) or 0
        return function(context) or 0
    except (CommandFailed, GarageLiteError) as error:
        sys.stdout.flush()
        print_error(error.message if isinstance(error, GarageLiteError) else str(error))
        return 1


async def with_node(function: Callable[[Context, Api], Awaitable[Any]], context: Context) -> Any:
    """What `function` gives, with the node that the context names. CommandFailed,
    GarageLiteError."""
    from garage_lite.cli.shell.connect import open_client
    from garage_lite.core.net.rpc.session import JSON_API

    async with open_client(context) as (client, node):

        async def call(operation: str, parameters: Any, seconds: float) -> Any:
            return await client.call(JSON_API, [operation, parameters], seconds)

        return await function(context, Api(call, node))
