"""The file systems on which an acknowledged write may not survive a power cut, or whose failure
would also destroy the only backup.

Such a file system is the owner's choice. It is therefore a warning and no health condition: it
raises no alert, and changes no exit code or health status.
"""

from __future__ import annotations

from collections.abc import Collection
from enum import Enum
from typing import Final, NamedTuple


class Risk(Enum):
    NO_JOURNAL = "no_journal"
    """A power cut can damage the file system's own structures."""
    JOURNAL_OFF = "journal_off"
    """The same, on an ext4 that can be given a journal."""
    MEMORY = "memory"
    OVERLAY = "overlay"
    """Usually the writable layer of a container, which is deleted with it."""
    NO_FLUSH = "no_flush"
    """A mount option turns flushes off, directories can't be synced, or a USB disk gets none."""
    UNVERIFIED = "unverified"
    """A server or a program receives the flushes, and the node can't see what it does with them."""
    ONLY_BACKUP = "only_backup"
    """Every backup is on a physical disk that also holds data or metadata of the node."""


class FileSystemWarning(NamedTuple):
    paths: tuple[str, ...]
    file_system: str
    risk: Risk


_RISKS: Final = {
    # NTFS has a journal, but Linux's drivers do not write to it. fuseblk is ntfs-3g or exfat-fuse.
    **dict.fromkeys(
        ("exfat", "vfat", "msdos", "ext2", "ntfs", "ntfs3", "fuseblk"), Risk.NO_JOURNAL
    ),
    **dict.fromkeys(("tmpfs", "ramfs", "devtmpfs", "rootfs"), Risk.MEMORY),
    **dict.fromkeys(("overlay", "fuse.fuse-overlayfs"), Risk.OVERLAY),
    **dict.fromkeys(
        ("nfs", "nfs4", "cifs", "smb3", "9p", "virtiofs", "vboxsf", "fuse"), Risk.UNVERIFIED
    ),
}
_WITHOUT_FLUSHES: Final = frozenset({"nobarrier", "barrier=0", "nostrictsync"})
_NAMES: Final = {
    "exfat": "exFAT",
    "vfat": "FAT",
    "msdos": "FAT",
    "ntfs": "NTFS",
    "ntfs3": "NTFS",
    "fuseblk": "exFAT/NTFS (FUSE)",
    "nfs": "NFS",
    "nfs4": "NFS",
    "cifs": "SMB",
    "smb3": "SMB",
}


def risk_of(kind: str, options: Collection[str], *, syncs_directories: bool = True) -> Risk | None:
    """Return the risk of a mount, given its type and options as in /proc/self/mountinfo."""
    if kind == "ext4" and "nojournal" in options:
        return Risk.JOURNAL_OFF
    risk = _RISKS.get(kind) or _RISKS.get(kind.partition(".")[0])
    lacks_flushes = not (syncs_directories and _WITHOUT_FLUSHES.isdisjoint(options))
    return Risk.NO_FLUSH if lacks_flushes and risk in (None, Risk.UNVERIFIED) else risk


def display_name(kind: str, options: Collection[str]) -> str:
    """Return the file system's usual name, and any option that turns its flushes off."""
    name = _NAMES.get(kind) or kind.removeprefix("fuse.")
    return name + "".join(f" ({each})" for each in sorted(_WITHOUT_FLUSHES.intersection(options)))
