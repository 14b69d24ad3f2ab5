"""How a node that belongs to no cluster comes to belong to one: by an invitation.

What the inviting node tells is kept where the node looks for it when it starts next
(config/joined.py). The command line and the setup wizard both join by this.
"""

from __future__ import annotations

from garage_lite.config import Config
from garage_lite.config.joined import joined_path, write_joined
from garage_lite.core.errors import Conflict
from garage_lite.core.net.mesh.join_client import enrol
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.ports import Entropy, Files
from garage_lite.core.wire.pairing.invitation import Invitation


class InClusterAlready(Conflict):
    """This node belongs to a cluster already."""


async def join_cluster(
    config: Config, invitation: Invitation, files: Files, entropy: Entropy
) -> None:
    """Join; durable on return, in force when the node starts next with its configuration read anew.
    The caller has the metadata directory locked, and no node runs in it. Raises InClusterAlready,
    JoinFailed, DataDirError; then nothing has changed here."""
    if config.rpc_secret is not None:
        raise InClusterAlready(
            "This node belongs to a cluster already: it has an rpc_secret. Use"
            " `garage-lite node connect`, or take the rpc_secret out of its configuration (and"
            f" {joined_path(config.metadata_dir)}) first."
        )
    key = load_or_create_node_key(files, config.metadata_dir, entropy)
    enrolled = await enrol(invitation, key, entropy)
    write_joined(config.metadata_dir, enrolled.rpc_secret, enrolled.rpc_admission, enrolled.peers)
