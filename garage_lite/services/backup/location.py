"""Where a backup is, what is needed to reach and open it, and who wants to write it. No I/O."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager, AbstractContextManager, nullcontext
from dataclasses import dataclass, field
from typing import Final, NamedTuple
from urllib.parse import quote
from urllib.parse import unquote as unescape

from garage_lite.core.block.pacing import TokenBucket
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.model.mass_changes import Hold
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import trim, unquote
from garage_lite.services.backup.repository.backend import Backend, BackupFailed
from garage_lite.services.backup.repository.caches import Caches
lazy from garage_lite.core.disk.monitor import Disk
lazy from garage_lite.core.ports import Files
lazy from garage_lite.services.backup.repository.readers import Sharing
lazy from garage_lite.services.backup.repository.root import Owner
lazy from garage_lite.services.transfer.client.endpoint import split_url
lazy from garage_lite.services.transfer.mirror.bandwidth import Limit

# A dataclass would load these lazy imports for fields of their types, but not for an alias.
type _Owner = Owner
type _Sharing = Sharing

FRIEND: Final = "friend:"
_PREFIX_BYTES_MAX: Final = 900
"""S3 allows keys of 1024 bytes, and the names of a backup's files need some of them."""
_SCHEME: Final = re.compile(r"([a-z][a-z0-9+.-]*)://", re.IGNORECASE)
_BUCKET: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._-]{0,254}")
_FORMS: Final = (
    "The destination must be an absolute path such as /mnt/disk/backup, an S3 address such as"
    " https://SERVER/BUCKET/PREFIX, or friend:NAME."
)


class NoBackup(BackupFailed):
    """The location holds no backup."""


class FolderDisk(NamedTuple):
    """The disk of a folder that a running node uses, and the files that report to it."""

    disk: Disk
    files: Files


class Waiting(NamedTuple):
    """Makes reads wait for as long as the destination can't be reached."""

    notify: Callable[[str], None]
    """Receives the cause of an outage, and "" when it is over."""
    from_start: bool = False
    """Also wait for a destination that has not answered yet, as a job does after a restart."""


@dataclass(frozen=True, slots=True)
class Location:
    address: str
    """As `normal_address` returns it."""
    passphrase: str | None = field(default=None, repr=False)
    """Opens an encrypted backup. If `must_be_encrypted`, it also protects a new one."""
    encrypt: bool = False
    """Create a new backup encrypted, and refuse an existing one that is not."""
    credentials: tuple[str, ...] | None = field(default=None, repr=False)
    """The access key ID and the secret for an S3 address, and a temporary key's session token."""
    region: str | None = None
    bandwidth: str = ""
    """The limit for each direction, as for a mirror: "2M", or "2M 08:00-23:00"."""
    connect: Callable[[], AbstractAsyncContextManager[Backend]] | None = None
    """Opens the backend of a friend's box."""
    limits: Sequence[Limit] = ()
    """Further limits for writing, which the backup shares with other traffic of the node."""
    read_limits: Sequence[Limit] = ()
    """The same for reading."""
    read_bucket: TokenBucket | None = field(default=None, repr=False, compare=False)
    """Lets the jobs that read one destination share `bandwidth`."""
    borrow_memory: Callable[[], AbstractContextManager[None]] = field(
        default=nullcontext, repr=False, compare=False
    )
    """Makes room in a node's memory while the backup is open."""
    is_interactive: bool = False
    """Whether a person waits for the response, so that its first reads go before others."""
    is_compromised: bool = False
    """Whether an intruder may have the secrets of the node that made the backup."""
    former_passphrases: Sequence[str] = field(default=(), repr=False)
    """A backup that opens with one of them gets `passphrase` when it is next claimed."""
    on: FolderDisk | None = field(default=None, repr=False, compare=False)
    """With it, calls fail once the folder's disk is not responding. A command waits instead."""
    waiting: Waiting | None = field(default=None, repr=False, compare=False)
    cache: Caches | None = field(default=None, repr=False, compare=False)
    """Without it, each job reads the backup's whole index into a temporary file."""
    readers: _Sharing | None = field(default=None, repr=False, compare=False)
    """With it, nothing is removed while the node reads the backup."""
    request_check: Callable[[], Awaitable[None]] | None = field(
        default=None, repr=False, compare=False
    )
    """Has the node make its daily check soon. That confirms damage, and reports it."""

    @property
    def is_folder(self) -> bool:
        return self.address.startswith("/")

    @property
    def must_be_encrypted(self) -> bool:
        return self.encrypt or not self.is_folder


class Seen(NamedTuple):
    """The root that a node last wrote to a destination."""

    id: str
    sequence: int
    is_encrypted: bool = False


class Ancestry(NamedTuple):
    """What a restored node knows of the cluster that it may have been restored from."""

    nodes: Sequence[str] = ()
    """The hex ids of its members."""
    made_ms: Sequence[int] = ()
    """The times of some of its generations. Some restores have stored only these."""


@dataclass(frozen=True, slots=True)
class Claimant:
    """The node that is about to write a backup."""

    owner: _Owner
    directories: Sequence[str] = ()
    """The node's metadata and data directories."""
    mounts: Mapping[str, str] = field(default_factory=dict)
    """The mount point that each folder was under when the node last used it."""
    members: Sequence[str] = ()
    """The hex ids of the cluster's nodes. It is empty for a single node."""
    seen: Mapping[str, Seen] = field(default_factory=dict)
    """By address, and by `disk_key` for the backups that a folder held before."""
    ancestry: Ancestry = Ancestry()
    lease_name: str = ""
    """Who holds the lease of an off-site backup, if that is not the node itself."""
    is_repairing: bool = False
    """Whether it or a member has missing blocks that are still to be read from a backup."""
    holds: Sequence[Hold] = ()
    """One for each unanswered mass change."""

    def seen_at(self, address: str, backup: str = "") -> Seen | None:
        """Return what was last written to the backup with this id there, or else to any."""
        if (found := self.seen.get(address)) is None:
            return None
        last, earlier = Seen(*found), self.seen.get(disk_key(address, backup))
        if earlier is None or last.id == backup:
            return last
        return Seen(*earlier)._replace(is_encrypted=last.is_encrypted)


def disk_key(address: str, backup: str) -> str:
    """Return a name for one of the backups that take turns in a folder. It is no valid address."""
    return f"{address}\0{backup}"


def is_remote(text: str) -> bool:
    """Return whether typed text is meant as something other than a path."""
    text = unquote(text)
    return bool(_SCHEME.match(text)) or text.lower().startswith(FRIEND)


def normal_address(text: str) -> str:
    """Return the one spelling of a destination as people type or paste it.

    Raises InvalidArgument, whose message does not repeat the text, since that may hold a secret.
    """
    if not text.startswith("/"):  # A folder's name may really end with a space or a quote.
        text = unquote(text)
    if text.startswith("/") and "\0" not in text:
        return "/" + posixpath.normpath(text).lstrip("/")
    if text.lower().startswith(FRIEND) and (name := trim(text[len(FRIEND) :])):
        return FRIEND + name
    scheme = _SCHEME.match(text)
    if scheme is None or scheme[1].lower() not in ("http", "https"):
        raise InvalidArgument(_FORMS)
    server, bucket, prefix = split_s3_address(text)
    return f"{server}/{bucket}/{quote(prefix)}".rstrip("/")


def split_s3_address(address: str) -> tuple[str, str, str]:
    """Return the server's URL, the bucket, and the prefix, which is empty or ends with a slash.

    Raises InvalidArgument.
    """
    server, path = split_url(address)
    bucket, *folders = [each for each in unescape(path).split("/") if each] or [""]
    if not _BUCKET.fullmatch(bucket):
        raise InvalidArgument(said(t"The address needs a bucket, as in {server}/BUCKET/PREFIX."))
    prefix = "".join(f"{each}/" for each in folders)
    if {".", ".."} & {*folders} or not prefix.isprintable():
        raise InvalidArgument("The prefix must not have control characters, or . or .. as a part.")
    if len(prefix.encode()) > _PREFIX_BYTES_MAX:
        raise InvalidArgument(
            said(t"The prefix must not be longer than {_PREFIX_BYTES_MAX} bytes.")
        )
    return server, bucket, prefix
