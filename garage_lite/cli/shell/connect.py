"""Connects the CLI to a node.

The CLI connects to the node given by --rpc-host. Without that option it connects to the configured
node, whose id it reads from the metadata directory. It authenticates with the cluster secret, and
with the node's own key if it can read that (a cluster with rpc_admission = "explicit" requires
this). Otherwise it connects anonymously with a new key.

Those files may be on a disk that hangs. A running node keeps them in the kernel's cache (see
server/cached_keys.py), and otherwise the command gives up after READ_SECONDS.
"""

from __future__ import annotations

import errno
import os
import threading
from collections.abc import AsyncIterator
from concurrent.futures import Future, wait
from contextlib import asynccontextmanager, suppress
from typing import Final

from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed
from garage_lite.config import Config, find_config_file, require_rpc_secret, rpc_address
from garage_lite.config.paths import absolute_path
from garage_lite.config.schema import parse_config
from garage_lite.config.secret_files import choose_secret, parse_rpc_secret
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import ConfigError, DataDirError
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, NodeKey, load_node_key, read_node_id
from garage_lite.core.net.rpc.session import RpcClient
from garage_lite.core.wire.address import Peer, parse_peer
from garage_lite.system import SystemEntropy

READ_SECONDS: Final = 5.0
_ADVICE: Final = "Check its cable and power supply. The console shows the node's state."


def find_peer(context: Context) -> Peer:
    """Return the node to connect to. Raises CommandFailed or ConfigError if it cannot be
    determined."""
    if context.flags.rpc_host is not None:
        return parsed(parse_peer, context.flags.rpc_host, "--rpc-host: ")
    config = _config(context)
    try:
        node = read_node_id(LocalFiles(), config.metadata_dir)
    except OSError as error:
        raise _unreadable(f"{config.metadata_dir}/{PUBLIC_NAME}", error) from error
    if node is None:
        raise _missing(config.metadata_dir)
    return Peer(node, rpc_address(config))


def _config(context: Context) -> Config:
    """Return the configuration, whose secret files may have vanished with the metadata's disk."""
    try:
        return context.config
    except ConfigError as error:
        cause = error.__cause__
        if isinstance(cause, OSError) and cause.errno == errno.EIO:
            raise _unreadable(cause.filename or "the node's secrets", cause) from error
        if isinstance(cause, FileNotFoundError):
            directory = os.path.dirname(os.path.abspath(cause.filename))
            if directory == _metadata_dir(context) and not read_node_id(LocalFiles(), directory):
                raise _missing(directory) from error
        raise


def _metadata_dir(context: Context) -> str | None:
    source = find_config_file(context.flags) or ""
    with suppress(OSError, ValueError, KeyError), open(source, "rb") as file:
        return absolute_path(str(parse_config(file.read())["metadata_dir"]))
    return None


def _missing(directory: str) -> CommandFailed:
    return CommandFailed(
        f"{directory} holds no node key. If the node has run before, the disk with its metadata is"
        " missing: connect it, mount it and restart the node. A box does the last two itself."
        " Otherwise, start the node with this configuration."
    )


def _unreadable(path: str, error: OSError) -> CommandFailed:
    advice = f". The disk with the node's metadata has errors. {_ADVICE}"
    return CommandFailed(f"can't read {path}: {error}{advice if error.errno == errno.EIO else ''}")


def find_secret(context: Context) -> bytes:
    """Return the cluster secret. The configuration is read only if nothing else provides the
    secret."""
    flags = context.flags
    if flags.rpc_host is not None:
        readable = flags.allow_world_readable_secrets is True
        given = choose_secret({}, "rpc_secret", "rpc_secret", flags, readable, "")
        if given is not None:
            return parse_rpc_secret(given)
    return require_rpc_secret(context.config)


def _node_key(context: Context) -> NodeKey | None:
    """Return the configured node's key, or None if this user cannot read it."""
    if context.flags.rpc_host is not None:
        return None
    try:
        return load_node_key(LocalFiles(), context.config.metadata_dir)
    except OSError, DataDirError:
        return None


def _credentials(context: Context) -> tuple[Peer, NodeKey | None, bytes]:
    """Read what the connection needs, on a thread that the process does not wait for."""
    found: Future[tuple[Peer, NodeKey | None, bytes]] = Future()

    def read() -> None:
        try:
            found.set_result((find_peer(context), _node_key(context), find_secret(context)))
        except Exception as error:
            found.set_exception(error)

    flags = context.flags
    named = (flags.config_file, flags.rpc_secret_file, flags.admin_token_file)
    # A pipe may be waiting for the user to unlock a password manager.
    has_pipe = any(path and path.startswith(("/dev/", "/proc/")) for path in named)
    threading.Thread(target=read, name="credentials", daemon=True).start()
    if not wait([found], None if has_pipe or flags.rpc_host else READ_SECONDS).done:
        raise CommandFailed(
            "The disk with the node's metadata or configuration is not responding, so this command"
            f" can't read the node's key. Try again if it was asleep. {_ADVICE}"
        )
    return found.result()


@asynccontextmanager
async def open_client(context: Context) -> AsyncIterator[tuple[RpcClient, str]]:
    """Yield a connected RPC client and the hex id of its node."""
    peer, key, secret = _credentials(context)
    async with RpcClient(peer, secret, SystemEntropy(), key) as client:
        yield client, peer.node.hex()
