"""Shrinks the units of a backup, so that a few megabytes have many packs, segments and chunks.

Intervals, retention, retries, the vault's 30 days and all percentages keep their defaults.
"""

import importlib
import pkgutil

from garage_lite.core import limits
from garage_lite.services import backup, friends
from garage_lite.services.backup.repository import pack, root

SHRINK = 64
BLOCK_BYTES = limits.MIB // SHRINK
PACK_BYTES = limits.BACKUP_PACK_BYTES // SHRINK
STRETCH = 1000
"""A pack takes this many times as long on the simulated link as a real one at 10 Mbps."""

_SHRUNK = (
    "SEGMENT_BYTES",
    "_SMALLEST_STEP",
    "BACKUP_PACK_BYTES",
    "BACKUP_METADATA_PACK_BYTES",
    "BACKUP_RANGE_BYTES",
    "_RANGE_BYTES",
    "_GAP_BYTES",
    "READ_FIRST_BYTES_MAX",
    "CHUNK_BYTES",
    "_SMALL_BYTES",
    "_GROUP_BYTES",
    "SAMPLE_BYTES_MIN",
)
_STRETCHED = ("STALL_SECONDS", "LEASE_MS", "RENEW_SECONDS")
"""The timeouts that must outlast the transfer of a pack."""


def scale_down(monkeypatch):
    """Change each constant in all modules that have it. A name that none has is an error."""
    modules = [
        importlib.import_module(each.name)
        for package in (backup, friends)
        for each in pkgutil.walk_packages(package.__path__, f"{package.__name__}.")
    ]

    def change(name, changed):
        having = [each for each in modules if hasattr(each, name)]
        assert having, f"{name} was renamed or removed"
        for module in having:
            monkeypatch.setattr(module, name, changed(getattr(module, name)))

    for name in _SHRUNK:
        change(name, lambda size: size // SHRINK)
    for name in _STRETCHED:
        change(name, lambda time: time * STRETCH)
    change("SEALED_SEGMENT_BYTES", lambda size: size - 64 * limits.KIB + 64 * limits.KIB // SHRINK)
    change("ALWAYS_BLOBS_MAX", lambda _: 0)  # Prune as a large backup does.
    change("KDF_PASSES", lambda _: 1)
    change("KDF_KIB", lambda _: 8)
    (padding,) = root.encode_root.__defaults__
    monkeypatch.setattr(root.encode_root, "__defaults__", (padding // SHRINK,))
    for kind, size in pack.TARGET_BYTES.items():
        monkeypatch.setitem(pack.TARGET_BYTES, kind, size // SHRINK)
