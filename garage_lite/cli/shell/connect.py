"""Connects the CLI to a node.

The CLI connects to the node given by --rpc-host. Without that option it connects to the configured
node, whose id it reads from the metadata directory. It authenticates with the cluster secret, and
with the node's own key if it can read that (a cluster with rpc_admission = "explicit" requires
this). Otherwise it connects anonymously with a new key.
"""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.inputs import parsed
from garage_lite.config import require_rpc_secret, rpc_address
from garage_lite.config.secret_files import choose_secret, parse_rpc_secret
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import DataDirError
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, NodeKey, load_node_key, read_node_id
from garage_lite.core.net.rpc.session import RpcClient
from garage_lite.core.wire.address import Peer, parse_peer
from garage_lite.system import SystemEntropy


def find_peer(context: Context) -> Peer:
    """Return the node to connect to. Raises CommandFailed or ConfigError if it cannot be
    determined."""
    if context.flags.rpc_host is not None:
        return parsed(parse_peer, context.flags.rpc_host, "--rpc-host: ")
    config = context.config
    try:
        node = read_node_id(LocalFiles(), config.metadata_dir)
    except OSError as error:
        raise CommandFailed(f"can't read {config.metadata_dir}/{PUBLIC_NAME}: {error}") from error
    if node is None:
        raise CommandFailed(
            f"{config.metadata_dir} holds no node key yet: it is created when the node first "
            "starts. Is the node running, with this configuration?"
        )
    return Peer(node, rpc_address(config))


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
    except (OSError, DataDirError):
        return None


@asynccontextmanager
async def open_client(context: Context) -> AsyncIterator[tuple[RpcClient, str]]:
    """Yield a connected RPC client and the hex id of its node."""
    peer = find_peer(context)
    key = _node_key(context)
    async with RpcClient(peer, find_secret(context), SystemEntropy(), key) as client:
        yield client, peer.node.hex()
