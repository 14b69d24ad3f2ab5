"""Restores the identity of a node that has lost its metadata, using its recovery kit.

The kit restores the node's key and cluster membership. Once running, the node gets its rows from
its peers. It keeps the blocks that are still on its data disks and fetches the rest. The kit holds
no rows, so a node whose data has no other copy comes back empty.
"""

from __future__ import annotations

from dataclasses import dataclass

from garage_lite.config import Config
from garage_lite.config.joined import write_joined
from garage_lite.core.block.markers import MARKER_NAME, marker_node
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import Conflict, DataDirError
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import key_from_seed, restore_node_key
from garage_lite.core.ports import Files
from garage_lite.core.store.keyring.key_file import add_to_key_file
from garage_lite.core.text.message import said
from garage_lite.core.wire.pairing.recovery_kit import RecoveryKit


class NodeIsThere(Conflict):
    """There is a node here already."""


@dataclass(frozen=True, slots=True)
class RestoreResult:
    node: str
    """The node's id in hex."""
    adopted: tuple[str, ...]
    """Data directories whose blocks the node keeps."""


def restore_node(config: Config, kit: RecoveryKit, files: Files) -> RestoreResult:
    """Restore a node from its kit. The result is durable on return, and the node may then be
    started.

    The caller must hold the lock on the metadata directory. An interrupted restore can be retried.
    Raises NodeIsThere, DataDirError, ConfigError or ClusterKeyUnavailable.
    """
    directory = config.metadata_dir
    if files.exists(f"{directory}/metalog"):
        raise NodeIsThere(
            said(
                t"{directory} already holds a node's metadata, and a recovery kit is only for a"
                t" node that has lost it. Start that node without the kit. Do not delete the"
                t" metadata: the kit cannot replace it. If only the cluster key is lost, start the"
                t" node and run `garage-lite cluster-key import`"
            )
        )
    if config.rpc_secret is not None and config.rpc_secret.hex() != kit.rpc_secret:
        raise NodeIsThere(
            "The rpc_secret in the configuration belongs to another cluster: remove that line, or "
            "replace it with the secret of the kit's cluster"
        )
    if kit.cluster_keys:
        add_to_key_file(files, config.cluster_key_paths[0], kit.cluster_keys)
    key = key_from_seed(kit.node_key[:32])
    adopted = [each.path for each in config.data_dir if _adopt(files, each.path, key.node.hex())]
    if config.rpc_secret is None:
        mode = "restored" if kit.rpc_admission == "explicit" else kit.rpc_admission
        write_joined(directory, kit.rpc_secret, mode, kit.peers)
    restore_node_key(files, directory, kit.node_key)
    return RestoreResult(key.node.hex(), tuple(adopted))


def has_other_copies(kit: RecoveryKit) -> bool:
    """Return whether other nodes had copies of this node's data when the kit was made."""
    own = key_from_seed(kit.node_key[:32]).node.hex()
    storing = [node for node, _, capacity, _ in kit.roles if capacity is not None]
    return bool(kit.peers) and kit.copies != 1 and storing != [own]


def _adopt(files: Files, path: str, node: str) -> bool:
    """Return whether the blocks at `path` belong to this node, and if so, empty the directory's
    marker.

    An empty marker lets a node accept the directory as it is. Another node's directory is left
    unchanged and is rejected at startup.
    """
    try:
        text = read_whole(files, f"{path}/{MARKER_NAME}", 4 * KIB)
        if text is None:
            return False
        if text.strip() and marker_node(text.decode("utf-8", "replace")) != node:
            return False
        replace_whole(files, path, MARKER_NAME, b"")
    except OSError as error:
        raise DataDirError(
            said(t"can't take over the blocks in {path}: {error.strerror:message}")
        ) from error
    return True
