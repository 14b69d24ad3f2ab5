"""Joins a node that belongs to no cluster to an existing cluster, using an invitation.

The settings received from the inviting node are stored for the next startup (config/joined.py).
Both the CLI and the setup wizard use this module.
"""

from __future__ import annotations

from garage_lite.config import Config
from garage_lite.config.joined import joined_path, write_joined
from garage_lite.core.errors import Conflict
from garage_lite.core.net.mesh.join_client import (
    JoinFailed,
    JoinFault,
    preview_cluster,
    redeem_invitation,
)
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.ports import Entropy, Files
from garage_lite.core.text.message import coded
from garage_lite.core.wire.hello import PREVIOUS_VERSION
from garage_lite.core.wire.pairing.invitation import Invitation
from garage_lite.system import SystemClock
from garage_lite.updates.manifest import version_key


class InClusterAlready(Conflict):
    """This node belongs to a cluster already."""


async def join_cluster(
    config: Config, invitation: Invitation, files: Files, entropy: Entropy
) -> None:
    """Join the cluster that issued the invitation.

    The result is durable on return, and takes effect when the node next starts and reloads its
    configuration. The caller must hold the lock on the metadata directory, and no node may be
    running in it. Raises InClusterAlready, JoinFailed or DataDirError, in which case nothing has
    changed locally.
    """
    if config.rpc_secret is not None:
        raise InClusterAlready(
            "This node already belongs to a cluster, because it has an rpc_secret. Use "
            "`garage-lite node connect`, or first remove the rpc_secret from its configuration "
            f"(and {joined_path(config.metadata_dir)})."
        )
    key = load_or_create_node_key(files, config.metadata_dir, entropy)
    preview = await preview_cluster(invitation, key, SystemClock(), entropy)
    _check_version(preview.version)
    enrolled = await redeem_invitation(invitation, key, entropy)
    write_joined(config.metadata_dir, enrolled.rpc_secret, enrolled.rpc_admission, enrolled.peers)


def _check_version(theirs: str) -> None:
    """Raise JoinFailed if this node could join, but would then refuse the inviting node."""
    if theirs and version_key(theirs) < version_key(PREVIOUS_VERSION):
        message = coded(
            "join.too_old",
            t"The inviting node runs version {theirs}, which is too old for this one. Ask its"
            t" owner to update their nodes to {PREVIOUS_VERSION} or later. The invitation has not"
            t" been used.",
            names="theirs version",
        )
        raise JoinFailed(JoinFault.VERSION, message)
