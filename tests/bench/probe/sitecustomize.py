"""Makes a generated household's node treat its tiny blocks as if they had their full size.

Python runs this file at its start if this folder is on PYTHONPATH. Each module is changed when the
program imports it, so the order of its imports and its memory stay as they are. With
PROBE_DIRECTORY, engine_counts.py is installed too.
"""

import os
import sys
from importlib.machinery import PathFinder

BACKUP_PACK_BLOCKS = int(os.environ.get("PROBE_BACKUP_PACK_BLOCKS", "0"))


def replace(owner, name, value):
    assert hasattr(owner, name), f"the probe is out of date: {owner} has no {name}"
    setattr(owner, name, value)


def keep_node_packs(pack_format):
    """The packs stand for full ones, in which a deletion frees its pages at once."""
    replace(pack_format, "is_small", lambda *_: False)
    replace(pack_format, "is_wasteful", lambda _, live: not live)


def keep_backup_packs(prune):
    """A pack that has reached its limit of blobs is not small, although they have 32 bytes."""
    replace(prune, "_SMALL_BYTES", 32 * (BACKUP_PACK_BLOCKS or prune.pack.BLOBS_MAX))


def limit_backup_packs(pack):
    """Give a backup as many packs as blocks of full size would."""
    has_room_for = pack.PackBuilder.has_room_for

    def has_room(self, size):
        is_full = self.kind is pack.Kind.DATA and len(self.blobs) >= BACKUP_PACK_BLOCKS
        return not is_full and has_room_for(self, size)

    replace(pack.PackBuilder, "has_room_for", has_room)


def restore_in_one_pass(run):
    """Only a small backup is read once before it is restored."""
    replace(run, "READ_FIRST_BYTES_MAX", 0)


CHANGES = {
    "garage_lite.core.block.pack_format": keep_node_packs,
    "garage_lite.services.backup.repository.prune": keep_backup_packs,
    "garage_lite.services.backup.restore.run": restore_in_one_pass,
}


class ChangingFinder:
    """Applies CHANGES to modules after they have been executed."""

    @staticmethod
    def find_spec(name, path, target=None):
        if name not in CHANGES:
            return None
        spec = PathFinder.find_spec(name, path, target)
        execute = spec.loader.exec_module

        def execute_and_change(module):
            execute(module)
            CHANGES[name](module)

        spec.loader.exec_module = execute_and_change
        return spec


if BACKUP_PACK_BLOCKS:
    CHANGES["garage_lite.services.backup.repository.pack"] = limit_backup_packs
if "PROBE_DIRECTORY" in os.environ:
    import engine_counts

    engine_counts.install(os.environ.pop("PROBE_DIRECTORY"))
    if os.environ["PROBE_COUNTS"]:
        CHANGES |= engine_counts.CHANGES
sys.meta_path.insert(0, ChangingFinder)
