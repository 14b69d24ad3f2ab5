"""Decides which copy of a backup's root file counts, and whether a node may write there. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping
from typing import Final, NamedTuple

from garage_lite.core.text.message import said
from garage_lite.services.backup.errors import needs_force
from garage_lite.services.backup.location import Claimant, Location
from garage_lite.services.backup.opening import format1
from garage_lite.services.backup.repository.backend import (
    KEY_FILE,
    BackupDamaged,
    BackupFailed,
    WrongPassphrase,
)
from garage_lite.services.backup.repository.keys import Keys, WrappedKey
from garage_lite.services.backup.repository.retention import ONLY_THE_LAST, Retention
from garage_lite.services.backup.repository.root import (
    FORMAT,
    ROOT,
    ROOT_COPY,
    Owner,
    Root,
    format_of,
    has_right_checksum,
    open_root,
    parse_root,
)

Copies = Mapping[str, bytes | None]
"""The content of ROOT and of ROOT_COPY, in this order. A missing file has none."""
_PLAIN_OWNER: Final = re.compile(
    rb'garage-lite backup\nformat 2\nencryption none\n.{0,300}?"owner": '
    rb'\["([0-9a-f]{64})", "([0-9a-f]{32})"\]',
    re.DOTALL,
)


class Found(NamedTuple):
    root: Root
    keys: Keys
    damaged: list[str]
    """The copies that are damaged or missing. If both are, the root has only what was found
    elsewhere."""
    current: list[str]
    """The copies that hold this root. After a crash, the other one may be older."""


def is_encrypted(copies: Copies) -> bool:
    return any(_wrapped_key(data) for data in copies.values())


def _wrapped_key(data: bytes | None) -> WrappedKey | None:
    sealed = parse_root(data or b"")
    return None if sealed is None else sealed.wrapped


def both_damaged(address: str) -> BackupDamaged:
    return BackupDamaged(
        said(
            t"The backup in {address} can't be used: both copies of its index, {ROOT} and"
            t" {ROOT_COPY}, are damaged or missing."
        )
    )


def newest_root(
    copies: Copies, location: Location, unwrap: Callable[[WrappedKey], Keys | None]
) -> Found:
    """Return the newer one of the intact copies. Raises BackupFailed.

    If one copy is encrypted, a plain one counts as damaged, because anybody could have written it.
    """
    address = location.address
    version = _format(copies)
    if version > FORMAT:
        raise BackupFailed(
            said(
                t"{address} was written by a newer version of Garage Lite (backup format"
                t" {version}; this version reads up to {FORMAT}). Install the newer version."
            )
        )
    keys = _keys(copies, location, unwrap)
    decoded = {name: _decode(data or b"", keys) for name, data in copies.items()}
    good = {name: root for name, root in decoded.items() if root is not None}
    if not good:
        return Found(_remains(copies, location, keys), keys, list(copies), [])
    if location.must_be_encrypted and not keys.is_encrypting:
        raise BackupFailed(
            f"The backup in {address} is not encrypted. If you made it with encryption, it has"
            " been replaced: do not restore it. An existing backup can't be encrypted; choose a"
            " new or empty place for an encrypted one."
        )
    own = next((root.id for root in good.values() if root.id), "")
    good = {name: root for name, root in good.items() if root.id in (own, "")}
    # In format 1 there is no sequence, and the first copy counts.
    root = max(good.values(), key=lambda each: each.sequence)
    current = [name for name in good if good[name] == root]
    # After an interrupted change of the passphrase, one copy needs the other passphrase.
    usable = [name for name in good if _wrapped_key(copies[name]) == keys.wrapped]
    return Found(root, keys, [name for name in copies if name not in usable], current)


def _format(copies: Copies) -> int:
    """Return the newest format that a copy states. A damaged one counts only if all are."""
    found = [data for data in copies.values() if data]
    if any((format_of(data) or 0) > FORMAT for data in found):
        found = [data for data in found if has_right_checksum(data)] or found
    return max((format_of(data) or 0 for data in found), default=0)


def in_key_file(
    data: bytes | None, location: Location, unwrap: Callable[[WrappedKey], Keys | None]
) -> Found | None:
    """Return the keys and a root without generations, unless the key file is damaged or missing.

    Raises WrongPassphrase.
    """
    keys = _keys({KEY_FILE: data}, location, unwrap)
    root = _decode(data or b"", keys) if keys.is_encrypting else None
    return None if root is None else Found(root, keys, [ROOT, ROOT_COPY], [])


def is_key_file_of(data: bytes | None, keys: Keys) -> bool:
    """Return whether it is intact, and opens with the same passphrase as the root."""
    return _wrapped_key(data) == keys.wrapped and _decode(data or b"", keys) is not None


def _keys(copies: Copies, location: Location, unwrap: Callable[[WrappedKey], Keys | None]) -> Keys:
    wrapped = [each for each in map(_wrapped_key, copies.values()) if each is not None]
    if not wrapped:
        return Keys()
    if not location.passphrase:
        raise WrongPassphrase(
            said(t"The backup in {location.address} is encrypted, and its passphrase is needed.")
        )
    for each in wrapped:
        if (keys := unwrap(each)) is not None:
            return keys
    raise WrongPassphrase(
        said(
            t"The passphrase does not open the backup in {location.address}. Check it against the"
            t" recovery sheet."
        )
    )


def _decode(data: bytes, keys: Keys) -> Root | None:
    sealed = parse_root(data)
    if sealed is None:
        return None if keys.is_encrypting else format1.decode_index(data)
    return open_root(sealed, keys)


def _remains(copies: Copies, location: Location, keys: Keys) -> Root:
    """Return a root without generations if a damaged copy still names its owner. The next run
    then starts anew, and reuses the blocks."""
    if not keys.is_encrypting and not location.must_be_encrypted:
        for data in filter(None, copies.values()):
            if match := _PLAIN_OWNER.match(data):
                return Root("", 0, Owner(match[1].decode(), match[2].decode()), Retention())
            if owner := format1.owner_of(data):
                return Root("", 0, owner, ONLY_THE_LAST)
    raise both_damaged(location.address)


def is_inherited(root: Root, claimant: Claimant) -> bool:
    """Return whether the cluster that the claimant was restored from has written the newest state.

    Once the claimant has added a generation, that cluster's members are refused like any others.
    """
    members = root.generations[0].members if root.generations else []
    return not {root.owner.node, *members}.isdisjoint(claimant.ancestry.nodes)


def probable_ancestors(root: Root, claimant: Claimant) -> list[str]:
    """Return the members of a cluster that still owns this backup, if the claimant was restored
    from it without a record of them. It may have been meant as a trial."""
    if not root.generations or not root.generations[0].members or claimant.ancestry.nodes:
        return []
    if {claimant.owner.node, *claimant.members} & {root.owner.node, *root.generations[0].members}:
        return []
    known = (each for each in root.generations if each.summary.made_ms in claimant.ancestry.made_ms)
    return sorted({member for each in known for member in each.members})


def check_owner(root: Root, claimant: Claimant, location: Location, force: bool = False) -> None:
    """Raise BackupFailed unless the backup is that of the claimant or of its cluster."""
    owner, me, address = root.owner, claimant.owner, location.address
    members = root.generations[0].members if root.generations else []
    if (
        owner == me
        or owner.node in claimant.members
        or (me.node in members and owner.node != me.node)
        or (owner.node != me.node and is_inherited(root, claimant))
    ):
        return
    if probable_ancestors(root, claimant):
        if force:
            return
        raise needs_force(
            said(
                t"{address} holds the backup of the cluster that this node was restored from. If"
                t" this node replaces that cluster, pass --force to continue its backup."
            )
        )
    place = "a new or empty folder" if location.is_folder else "another destination"
    if owner.store == me.store:
        raise BackupFailed(
            said(
                t"{address} holds a backup of this node's data under its earlier id"
                t" ({owner.node[:16]}; it is now {me.node[:16]}), because its file node_key was"
                t" lost or replaced. To keep the new id, choose {place:message}. To get the old"
                t" one back, restore this backup with --into DIR, stop the node, and copy node_key"
                t" and node_key.pub from DIR/meta to its metadata directory."
            )
        )
    if owner.node != me.node:
        raise BackupFailed(
            said(
                t"{address} holds the backup of another node ({owner.node[:16]}; this is"
                t" {me.node[:16]}). Choose {place:message}."
            )
        )
    raise BackupFailed(
        said(
            t"{address} holds a backup from before this node lost its metadata, and a new backup"
            t" would replace it. Restore it, or choose {place:message}."
        )
    )


def check_not_rolled_back(found: Found | None, claimant: Claimant, location: Location) -> None:
    """Raise BackupFailed if the destination has lost what this node last wrote there.

    A folder may hold a backup with another id, because disks may take turns at one mount point.
    Elsewhere, that is accepted only if it is new or another member of the cluster has written it.
    """
    address = location.address
    if (seen := claimant.seen_at(address, found.root.id if found else "")) is None:
        return
    if found is None and not location.is_folder:
        raise needs_force(
            said(
                t"The backup in {address} is gone: its files were deleted there. Get them back if"
                t" you can, or pass --force to start a new backup."
            )
        )
    will_encrypt = location.must_be_encrypted if found is None else found.keys.is_encrypting
    if seen.is_encrypted and not will_encrypt:
        now = "it is empty" if found is None else "it holds one that is not encrypted"
        raise needs_force(
            said(
                t"{address} held an encrypted backup, but now {now:message}. It may have been"
                t" replaced, so nothing was written. Use --encrypt with a new or empty folder, or"
                t" pass --force to back up without encryption."
            )
        )
    if found is None or (not found.current and found.root.id == seen.id):
        return  # The sequence of a lost root is unknown.
    is_own = bool(found.root.generations) and found.root.owner.node == claimant.owner.node
    if found.root.id != seen.id and is_own and not location.is_folder:
        raise needs_force(
            said(
                t"The backup in {address} was replaced by another one of this node. If you put it"
                t" there yourself, pass --force to continue from it."
            )
        )
    if found.root.id == seen.id and found.root.sequence < seen.sequence:
        raise needs_force(
            said(
                t"The backup in {address} was rolled back: it is older than what this node last"
                t" wrote there (state {found.root.sequence} instead of {seen.sequence}). Its"
                t" generations can still be restored. If you put an older copy there yourself,"
                t" pass --force to continue from it."
            )
        )
