"""How a node whose metadata are lost becomes itself again: from its recovery kit.

It gets back its key and its place in the cluster. Its rows come from its peers once it runs; blocks
that are still on its data disks are taken over, others are fetched.
"""

from __future__ import annotations

from dataclasses import dataclass

from garage_lite.config import Config
from garage_lite.config.joined import write_joined
from garage_lite.core.block.markers import MARKER_NAME, marker_node
from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.errors import Conflict, DataDirError
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import key_from_seed, put_back_node_key
from garage_lite.core.ports import Files
from garage_lite.core.wire.pairing.recovery_kit import RecoveryKit


class NodeIsThere(Conflict):
    """There is a node here already."""


@dataclass(frozen=True, slots=True)
class Restored:
    node: str
    """Its id in hex."""
    adopted: tuple[str, ...]
    """Data directories whose blocks it keeps."""


def restore_node(config: Config, kit: RecoveryKit, files: Files) -> Restored:
    """Durable on return; the node may then be started. The caller has the metadata directory
    locked. Raises NodeIsThere, DataDirError, ConfigError; a restore that was broken off may be
    begun again."""
    directory = config.metadata_dir
    if files.exists(f"{directory}/metalog"):
        raise NodeIsThere(
            f"{directory} holds a node's metadata. A recovery kit is for a node that has lost them:"
            " give it an empty metadata_dir"
        )
    if config.rpc_secret is not None and config.rpc_secret.hex() != kit.rpc_secret:
        raise NodeIsThere(
            "The configuration names another cluster by its rpc_secret: take that line out, or put"
            " the kit's cluster there"
        )
    key = key_from_seed(kit.node_key[:32])
    adopted = [each.path for each in config.data_dir if _adopt(files, each.path, key.node.hex())]
    if config.rpc_secret is None:
        mode = "restored" if kit.rpc_admission == "explicit" else kit.rpc_admission
        write_joined(directory, kit.rpc_secret, mode, kit.peers)
    put_back_node_key(files, directory, kit.node_key)
    return Restored(key.node.hex(), tuple(adopted))


def _adopt(files: Files, path: str, node: str) -> bool:
    """Whether the blocks there are this node's; then its marker is emptied, which lets a node take
    a directory as it is. That of another node is left alone, and refused when the node starts."""
    try:
        text = read_whole(files, f"{path}/{MARKER_NAME}", 4 * KIB)
        if text is None:
            return False
        if text.strip() and marker_node(text.decode("utf-8", "replace")) != node:
            return False
        replace_whole(files, path, MARKER_NAME, b"")
    except OSError as error:
        raise DataDirError(f"can't take over the blocks in {path}: {error.strerror}") from error
    return True
