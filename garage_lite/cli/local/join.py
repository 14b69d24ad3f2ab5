"""The `node join` command, with which a node that has never run accepts an invitation to a
cluster.
"""

from __future__ import annotations

import asyncio
import os

from garage_lite.appliance.join import join_cluster
from garage_lite.cli.local.stopped_node import while_stopped
from garage_lite.cli.shell.context import Context
from garage_lite.config import find_config_file
from garage_lite.config.volume import prepare_volume
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.wire.pairing.invitation import decode
from garage_lite.system import SystemEntropy


@explaining()
def join(context: Context) -> None:
    """Join the cluster. The result is durable on return. Raises GarageLiteError with a user-facing
    message."""
    invitation = decode("\n".join(context.values["string"]))
    if context.flags.volume and find_config_file(context.flags) is None:
        prepare_volume(os.path.abspath(context.flags.volume))
    with while_stopped(context.config.metadata_dir):
        asyncio.run(join_cluster(context.config, invitation, LocalFiles(), SystemEntropy()))
    name = invitation.cluster or f"of node {invitation.inviter.hex()[:16]}"
    print(f"Joined the cluster {name}. Start the node now.")
    print("Every member of the cluster can read all files and access keys, including yours.")
