"""Opens the backup at a location: connects, locks, finds the root and the keys, and loads the
index. Everything here raises BackupFailed, or InvalidArgument for an unusable location."""

from __future__ import annotations

import contextlib
import functools
import logging
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from typing import Final

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.errors import InvalidArgument
from garage_lite.core.tasks import gather_or_cancel
from garage_lite.core.text.message import said
from garage_lite.services.backup.backends.folder import DAMAGE_FOUND, FolderBackend, roots_lost
from garage_lite.services.backup.backends.lease import leased
from garage_lite.services.backup.backends.pacing import Forwarding, paced
from garage_lite.services.backup.backends.waiting import WaitingBackend
from garage_lite.services.backup.errors import needs_force
from garage_lite.services.backup.host import Host, InThread, threads
from garage_lite.services.backup.location import FRIEND, Claimant, Location, NoBackup, Seen
from garage_lite.services.backup.opening import format1, lost_roots, roots
from garage_lite.services.backup.opening.damage_note import remove_note, write_note
from garage_lite.services.backup.passphrase import refuse_placeholder
from garage_lite.services.backup.repository.backend import (
    KEY_FILE,
    Backend,
    BackupDamaged,
    BackupFailed,
    DestinationFull,
    FilesLost,
    KeepsRemovedFiles,
    KnowsSpace,
    WrongPassphrase,
)
from garage_lite.services.backup.repository.blobs import READS_MAX, Blobs, open_blobs
from garage_lite.services.backup.repository.cache import open_cache
from garage_lite.services.backup.repository.keys import Keys, WrappedKey
from garage_lite.services.backup.repository.pack import PACKS
from garage_lite.services.backup.repository.readers import Sharing
from garage_lite.services.backup.repository.retention import Retention
from garage_lite.services.backup.repository.root import (
    KEY_FILE_BYTES_MAX,
    ROOT,
    ROOT_BYTES_MAX,
    ROOT_COPY,
    Generation,
    Root,
    encode_key_file,
    encode_root,
)
lazy from garage_lite.services.backup.backends.s3 import S3Backend, open_s3

__all__ = [
    "Claimant",
    "Description",
    "NoBackup",
    "Repository",
    "claim_repository",
    "describe",
    "open_repository",
]

log = logging.getLogger(__name__)

_COPIES: Final = (ROOT, ROOT_COPY)
_HEADER_BYTES: Final = 512
"""So much of a root includes its checksum."""


class _SparingReaders(Forwarding):
    def __init__(self, inner: Backend, readers: Sharing) -> None:
        super().__init__(inner)
        self._readers = readers

    async def remove(self, name: str) -> None:
        async with self._readers.removing() if "/" in name else contextlib.nullcontext():
            await self.inner.remove(name)


class _Destination:
    """The connection to a location, and the root that was last read from it."""

    def __init__(
        self, host: Host, location: Location, backend: Backend, run: InThread, s3: S3Backend | None
    ) -> None:
        self.host, self.location, self.run = host, location, run
        self.s3 = s3
        self._space = backend if isinstance(backend, KnowsSpace) else None
        self.folder = backend if isinstance(backend, FolderBackend) else None
        self.backend = paced(backend, location, host.clock)
        self._staging = self.folder if self.backend is backend else None
        """Staging bypasses the wrappers, so it is not used under a limit on the bandwidth."""
        if location.waiting is not None:
            self.backend = WaitingBackend(self.backend, location.waiting)
        if location.readers is not None:
            self.backend = _SparingReaders(self.backend, location.readers)
        self.vault = backend if isinstance(backend, KeepsRemovedFiles) else None
        self.copies: dict[str, bytes | None] = {}
        self.key_file: bytes | None = None
        self.outdated: set[WrappedKey] = set()
        """The wrapped keys that only a former passphrase has opened."""
        self.passphrase = location.passphrase
        """The location's passphrase, in the Unicode form that has opened the backup."""
        self._unwrap = functools.lru_cache(2)(self._derive_keys)
        self._recovered: roots.Found | None = None

    def _derive_keys(self, wrapped: WrappedKey) -> Keys | None:
        keys = Keys.unwrap(wrapped, self.location.passphrase or "")
        if keys is not None and keys.opened_with in self.location.former_passphrases:
            self.outdated.add(wrapped)
        elif keys is not None:
            self.passphrase = keys.opened_with
        for former in self.location.former_passphrases:
            if keys is None and (keys := Keys.unwrap(wrapped, former)) is not None:
                self.outdated.add(wrapped)
        return keys

    async def read_key_file(self) -> bytes | None:
        self.key_file = await self.backend.read(KEY_FILE, 0, KEY_FILE_BYTES_MAX)
        return self.key_file

    async def free_bytes(self) -> int | None:
        return None if self._space is None else await self._space.free_bytes()

    async def read_copies(self) -> dict[str, bytes | None]:
        return dict(zip(_COPIES, await gather_or_cancel(map(self._read, _COPIES)), strict=True))

    async def _read(self, name: str) -> bytes | None:
        """An off-site copy is not downloaded again while its checksum is the same."""
        known = self.copies.get(name) if self.folder is None else None
        if known and await self.backend.read(name, 0, _HEADER_BYTES) == known[:_HEADER_BYTES]:
            return known
        return await self.backend.read(name, 0, ROOT_BYTES_MAX)

    @contextlib.asynccontextmanager
    async def blobs(self, keys: Keys, backup: str, **options: bool) -> AsyncIterator[Blobs]:
        """A backup without an id is of format 1 or has lost its root, and gets no lasting cache."""
        caches = self.location.cache if backup else None
        name = keys.name_of(backup.encode(errors="surrogatepass"))
        async with (
            open_cache(caches, self.location.address, name) as cache,
            open_blobs(self.backend, keys, cache, self.run, **options) as blobs,
        ):
            blobs.staging = self._staging
            yield blobs

    async def find_root(self) -> roots.Found | None:
        self.copies = await self.read_copies()
        if self.folder is not None:
            self.folder.check_roots_readable()
        if all(data is None for data in self.copies.values()):
            is_used = await self.read_key_file() is not None and await _has_packs(self.backend)
            return await self._recover_root() if is_used else None
        try:
            return await self.run(roots.newest_root, self.copies, self.location, self._unwrap)
        except BackupDamaged:
            await self.read_key_file()
            if (found := await self._recover_root()) is None:
                raise
            return found

    async def _recover_root(self) -> roots.Found | None:
        """Return what the key file and the packs tell of a backup that has lost both roots."""
        if self._recovered is None:
            found = await self.run(roots.in_key_file, self.key_file, self.location, self._unwrap)
            if found is None:
                return None
            log.warning(
                "Both copies of the root in %s are lost. Its packs are searched for generations",
                self.location.address,
            )
            async with self.blobs(found.keys, found.root.id) as blobs:
                root = await lost_roots.find_in_packs(blobs, found.root)
            self._recovered = found._replace(root=root)
        return self._recovered

    async def intact_root(self) -> roots.Found:
        found, address = await self.find_root(), self.location.address
        if found is None:
            if self.folder is not None and not await self.folder.exists():
                raise NoBackup(said(t"{address} does not exist. Is its disk mounted?"))
            if address.startswith(FRIEND):
                raise NoBackup(said(t"{address} holds no backup of this box."))
            if self.folder is not None and await _has_packs(self.backend):
                raise roots_lost(address)
            raise NoBackup(said(t"{address} is not a Garage Lite backup: it has no file {ROOT}."))
        if not (found.current or found.root.generations):
            raise roots.both_damaged(address)
        return found

    async def damage_found(self) -> bool:
        return await self.backend.read(DAMAGE_FOUND, 0, 1) is not None


@contextlib.asynccontextmanager
async def _connect(host: Host, location: Location) -> AsyncIterator[_Destination]:
    disk = location.on and location.on.disk
    async with threads(READS_MAX, disk) as (run, locks), contextlib.AsyncExitStack() as stack:
        stack.enter_context(location.borrow_memory())
        backend: Backend
        s3 = None
        if location.connect is not None:
            backend = await stack.enter_async_context(location.connect())
        elif location.is_folder:
            backend = FolderBackend(host, location.address, run, locks, location.on)
        elif location.address.startswith(FRIEND):
            raise InvalidArgument(said(t"{location.address} can only be reached through its node."))
        else:
            backend = s3 = await stack.enter_async_context(open_s3(location, host.clock))
        yield _Destination(host, location, backend, run, s3)


class Repository:
    """An open backup."""

    blobs: Blobs
    """It is missing in a backup that was claimed without `load`."""

    def __init__(self, destination: _Destination, found: roots.Found) -> None:
        self._destination = destination
        self.host, self.location, self.run = destination.host, destination.location, destination.run
        self.backend, self.folder = destination.backend, destination.folder
        self.root, self.keys = found.root, found.keys
        self.vault = destination.vault
        """The backend, if removing a file frees no space there at once."""
        self.damaged_roots = found.damaged
        """The names of the copies of the root, and of the key file, that are damaged or missing."""
        self.is_new = False
        """Whether the backup was created when it was claimed."""
        self.mount = ""
        """The mount point that a claimed folder is under."""
        self.is_root_unsure = False
        """Whether a commit has failed in a way that may have replaced the root all the same."""
        self._current = found.current
        self._has_key_file = found.root.has_key_file
        self._claimant: Claimant | None = None

    @property
    def seen(self) -> Seen:
        """What the node should remember after a commit; see `mounts.remember_root`."""
        return Seen(self.root.id, self.root.sequence, self.keys.is_encrypting)

    async def wait_for_readers(self) -> None:
        """Return once nothing reads the backup. Later readers see only the present root.

        Raises BackupInUse, as each removal of a file does.
        """
        if self.location.readers is not None:
            async with self.location.readers.removing():
                pass
        if self.folder is not None:
            await self.folder.wait_for_readers()

    async def free_bytes(self) -> int | None:
        """See `KnowsSpace`."""
        return await self._destination.free_bytes()

    async def has_changed(self) -> bool:
        """Return whether another writer has been at work. Only a folder's lock prevents that."""
        destination = self._destination
        return self.folder is None and await destination.read_copies() != destination.copies

    async def commit(self, root: Root, *, make_room: bool = False) -> None:
        """Replace the root durably, in the claimant's name and with the next sequence.

        With `make_room`, a copy is removed before it is written if that makes room for it.
        """
        claimant, entropy = self._claimant, self.host.entropy
        assert claimant is not None, "the backup was opened only for reading"
        own = self.root.id or entropy.token(16).hex()
        seen = claimant.seen_at(self.location.address, own) or Seen(own, 0)
        sequence = max(self.root.sequence, seen.sequence if seen.id == own else 0) + 1
        root = replace(root, id=own, sequence=sequence, owner=claimant.owner)
        root = replace(root, has_key_file=self._has_key_file)
        data = await self.run(encode_root, root, self.keys, entropy.token)
        if await self.has_changed():
            raise BackupFailed(
                said(
                    t"The backup in {self.location.address} was changed by something else during"
                    t" this run, so the run has stopped. Try again."
                )
            )
        # The copy that is known to be good is replaced last.
        first, last = (ROOT, ROOT_COPY) if self._current == [ROOT_COPY] else (ROOT_COPY, ROOT)
        for name, other in ((first, last), (last, first)):
            try:
                await self._write_copy(name, root, data)
            except DestinationFull:
                if not make_room or self.vault is not None or other not in self._current:
                    raise
                await self.backend.remove(name)
                self._destination.copies[name] = None
                await self._write_copy(name, root, data)
        self.damaged_roots = []

    async def _write_copy(self, name: str, root: Root, data: bytes) -> None:
        """One copy is enough for the root to count, so its packs must not be pruned afterwards."""
        self.is_root_unsure = True
        try:
            await self.backend.write(name, [data])
        except DestinationFull:  # That may be the error of the sync after the rename.
            self.is_root_unsure = await self.backend.read(name, 0, ROOT_BYTES_MAX) == data
            raise
        if await self.backend.read(name, len(data) - 1, 2) != data[-1:]:  # No listing has its size.
            self._destination.copies[name] = await self.backend.read(name, 0, ROOT_BYTES_MAX)
            raise FilesLost(self.location.address)
        self.is_root_unsure = False
        self._current = [*self._current, name] if root is self.root else [name]
        self.root, self._destination.copies[name] = root, data

    async def _write_key_file(self) -> None:
        data = await self.run(encode_key_file, self.root, self.keys, self.host.entropy.token)
        await self.backend.write(KEY_FILE, [data])
        self._has_key_file = True

    async def change_passphrase(self, passphrase: str) -> None:
        """Wrap the master key anew in each file that holds it. After an interruption, the old or
        the new passphrase opens the backup, and the next writer makes the files agree."""
        self.keys = await self.run(self.keys.wrapped_with, passphrase, self.host.entropy.token)
        await self._write_key_file()
        await self.commit(self.root)

    async def _renew_keys(self) -> None:
        """Finish a change of the passphrase, and replace a damaged or missing key file."""
        destination = self._destination
        with contextlib.suppress(DestinationFull):  # Pruning must be able to make room first.
            if self.keys.wrapped in destination.outdated:
                await self.change_passphrase(self.location.passphrase or "")
            elif roots.is_key_file_of(await destination.read_key_file(), self.keys):
                self._has_key_file = True
            else:
                await self._write_key_file()

    async def damage_found(self) -> bool:
        """Return whether damage was found that no run has repaired yet."""
        return await self._destination.damage_found()

    async def set_damage_found(self, found: bool) -> None:
        """Write or remove the note that names the damaged files; see `damage_note.py`."""
        await (write_note(self.blobs) if found else remove_note(self.blobs))

    async def read_block(self, block: bytes) -> StoredBlock | None:
        """Return a verified block, or None if the backup has no good copy."""
        stored = (await self.blobs.find(block)).stored
        return await format1.unconverted_block(self, block) if stored is None else stored


def _unfinished(address: str) -> BackupFailed:
    return BackupFailed(said(t"The first backup into {address} has not finished."))


@contextlib.asynccontextmanager
async def open_repository(
    host: Host, location: Location, *, trust_cache: bool = False
) -> AsyncIterator[Repository]:
    """Open a backup for reading. It has at least one generation.

    With `trust_cache`, the destination is listed only once something seems to be missing.
    """
    reading = contextlib.nullcontext() if location.readers is None else location.readers.reading()
    async with reading, _connect(host, location) as destination:
        found = await destination.intact_root()
        if destination.folder is not None:
            await destination.folder.lock_to_read()
            found = await destination.intact_root()
        if not found.root.generations:
            raise _unfinished(location.address)
        repository = Repository(destination, found)
        if found.root.has_key_file and not roots.is_key_file_of(
            await destination.read_key_file(), found.keys
        ):
            repository.damaged_roots = [*found.damaged, KEY_FILE]
        async with destination.blobs(found.keys, found.root.id, trust_cache=trust_cache) as blobs:
            repository.blobs = blobs
            if trust_cache and blobs.cache.path is not None:
                blobs.on_suspicion = location.request_check
            yield repository


@contextlib.asynccontextmanager
async def claim_repository(
    host: Host,
    location: Location,
    claimant: Claimant,
    *,
    force: bool = False,
    create: bool = True,
    load: bool = True,
) -> AsyncIterator[Repository]:
    """Open a backup for writing. With `create`, a new or empty place gets an empty backup.

    `force` accepts a destination that was rolled back or emptied, and an empty folder that was on
    another disk before. Without `load`, only the root can be used.
    """
    async with _connect(host, location) as destination, contextlib.AsyncExitStack() as stack:
        folder = destination.folder
        if folder is None:
            if destination.s3 is not None:
                await destination.s3.prepare(claimant, create=create and _can_create(location))
            # Nothing is written to a destination that is refused, not even the lock.
            await _accepted_root(destination, claimant, force, create)
            lock = leased(destination.backend, host, claimant.lease_name or claimant.owner.node)
            destination.backend = await stack.enter_async_context(lock)
        else:
            if not await folder.exists():
                _check_may_create(location, create)
            await folder.lock_to_write(claimant, force)
        found = await _accepted_root(destination, claimant, force, create)
        is_new = found is None
        if found is None:
            keys = Keys()
            if location.must_be_encrypted:
                refuse_placeholder(location.passphrase or "")
                keys = await destination.run(Keys.new, location.passphrase, host.entropy.token)
            found = roots.Found(Root("", 0, claimant.owner, Retention()), keys, [], [])
        elif folder is not None:
            await folder.keep_owner()
        repository = Repository(destination, found)
        repository.is_new, repository._claimant = is_new, claimant
        if is_new:
            await repository.commit(found.root)
        if found.keys.is_encrypting:
            await repository._renew_keys()
        if folder is not None:
            repository.mount = await folder.mount_point()
            if load and not is_new:
                await folder.recover()
        if load:
            blobs = destination.blobs(found.keys, repository.root.id, to_write=True)
            repository.blobs = await stack.enter_async_context(blobs)
        yield repository


def _can_create(location: Location) -> bool:
    return bool(location.passphrase) or not location.must_be_encrypted


def _check_may_create(location: Location, create: bool) -> None:
    address = location.address
    if not create and location.is_folder:
        raise NoBackup(
            said(t"The backup folder {address} is missing or empty. Connect and mount its disk.")
        )
    if not create:
        raise NoBackup(
            said(
                t"The backup in {address} is gone: its files were deleted there. Get them back if"
                t" you can, or set up the backup again."
            )
        )
    if not _can_create(location):
        raise WrongPassphrase(said(t"A new encrypted backup in {address} needs a passphrase."))


async def _accepted_root(
    destination: _Destination, claimant: Claimant, force: bool, create: bool
) -> roots.Found | None:
    """Return the root if the claimant may replace it, or None if it may start a new backup."""
    location, found = destination.location, await destination.find_root()
    if found is not None:
        roots.check_owner(found.root, claimant, location, force)
    else:
        _check_may_create(location, create)
        if destination.folder is not None:
            await destination.folder.prepare_new(claimant, force)
        if destination.s3 is not None:
            await destination.s3.check_empty()
        if destination.folder is None and not force:
            await _check_no_packs(destination.backend)
    if not force:
        roots.check_not_rolled_back(found, claimant, location)
    return found


async def _has_packs(backend: Backend) -> bool:
    batches = backend.files(PACKS)
    try:
        return bool(await anext(batches, None))
    finally:
        if close := getattr(batches, "aclose", None):
            await close()


async def _check_no_packs(backend: Backend) -> None:
    """A new backup has new keys, and would remove the packs of an earlier one as damaged."""
    if await _has_packs(backend):
        raise needs_force(
            f"{backend.address} holds the data of a backup, but its files {ROOT} and {ROOT_COPY}"
            " are missing, and nothing can be read without them. Get them back if you can, or pass"
            " --force to discard that data and start a new backup."
        )


@dataclass(frozen=True, slots=True)
class Description:
    """What the root of a backup says."""

    address: str
    is_encrypted: bool
    damage_found: bool
    """Whether a verification has found damage that no run has repaired yet."""
    root: Root | None
    """None if the backup is encrypted and no passphrase was given."""
    passphrase: str | None = field(default=None, repr=False, compare=False)
    """The given one in the Unicode form that has opened the backup, for a node to store."""

    @property
    def newest(self) -> Generation:
        """Raises BackupFailed if there is no generation, or the root could not be opened."""
        if self.root is None:
            raise WrongPassphrase(
                said(t"The backup in {self.address} is encrypted, and its passphrase is needed.")
            )
        if not self.root.generations:
            raise _unfinished(self.address)
        return self.root.generations[0]


async def free_bytes(host: Host, location: Location) -> int | None:
    """See `KnowsSpace`."""
    async with _connect(host, location) as destination:
        return await destination.free_bytes()


async def describe(host: Host, location: Location) -> Description:
    """Read only the root, without a lock. Raises NoBackup if there is none."""
    async with _connect(host, location) as destination:
        root = None
        try:
            root = (await destination.intact_root()).root
        except WrongPassphrase:
            if location.passphrase:
                raise
        is_encrypted = roots.is_encrypted({**destination.copies, KEY_FILE: destination.key_file})
        is_damaged = await destination.damage_found()
        return Description(location.address, is_encrypted, is_damaged, root, destination.passphrase)
