"""The friends of a running node: their records, their links, and the space that they have here."""

from __future__ import annotations

import asyncio
import contextlib
import hashlib
import ipaddress
import logging
from collections.abc import AsyncIterator, Callable, Coroutine, Mapping
from dataclasses import replace
from functools import partial
from typing import Final

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import AccessDenied, GarageLiteError, InvalidArgument, NodeError
from garage_lite.core.health.backups import IS_TRIAL
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.session import Session
from garage_lite.core.net.rpc.transport import Link, Unreachable
from garage_lite.core.tasks import TaskSet
from garage_lite.core.text.message import coded
from garage_lite.core.text.normalize import printable
from garage_lite.core.wire.address import TcpAddress
from garage_lite.core.wire.discovery.reachability import are_local
from garage_lite.core.wire.mux import PeerFailed
from garage_lite.core.wire.peer_book import ADDRESSES_MAX
from garage_lite.core.workers.runtime.job import Job, JobState
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.node import Node
from garage_lite.services.backup.history import RESTORED_STATE
from garage_lite.services.backup.host import Host
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.sources.mounts import forget_root
from garage_lite.services.friends import carried, carried_home, hosting, protocol, record
from garage_lite.services.friends.backend import FriendBackend, cause_of, no_space
from garage_lite.services.friends.codes import (
    SECRET_BYTES,
    Invitation,
    RecoveryCode,
    network_key,
)
from garage_lite.services.friends.copies import Copies
from garage_lite.services.friends.link import FriendLink, Links, LinkSet, NotKnown, dial
from garage_lite.services.friends.protocol import Hello
from garage_lite.services.friends.record import FRIENDS_MAX, Friend, key_pair

log = logging.getLogger(__name__)

SPACE_BYTES_MIN: Final = 2_000_000
"""Less is almost certainly a number whose unit was forgotten."""


class Friendship:
    """A friend's record, and what runs for it."""

    def __init__(
        self,
        friend: Friend,
        node: Node,
        own_hello: Callable[[Friend], Hello],
        on_hello: Callable[[Friendship, FriendLink], Coroutine[None, None, None]],
    ) -> None:
        self.friend = friend
        self.key = key_pair(friend.seed)
        self.files = hosting.GuestFiles(node, lambda: self.friend.bucket)
        self.links = Links(self.open_link)
        self.strangers = LinkSet()
        """Links from a key that is not known to be the friend's."""
        self.backend = FriendBackend(f"friend:{friend.name}", self.links)
        self.tasks = TaskSet(lambda error: log.error("A task for a friend failed", exc_info=error))
        self._entropy = node.platform.entropy
        self._own_hello, self._on_hello = own_hello, on_hello

    async def open_link(self) -> FriendLink:
        friend, handlers = self.friend, self.files.handlers
        if friend.key is None:
            raise Unreachable("the invitation has not been used yet")
        link = await dial(
            friend.addresses, friend.key, self.key, friend.secret, self._entropy, handlers
        )
        await link.send_hello(self._own_hello(friend))
        self.tasks.spawn(self._on_hello(self, link))
        return link

    async def stop(self) -> None:
        self.strangers.close()
        await self.tasks.cancel()
        self.links.close()


class Friends:
    """Implements `OtherNetworks` for the RPC listener."""

    def __init__(self, node: Node, mesh: Mesh, state_name: str) -> None:
        """Raises StorageFailed."""
        self._node, self._mesh, self._state_name = node, mesh, state_name
        self._editing = asyncio.Lock()
        """Held while the records change. It is never held during a call to a friend."""
        self._commands = asyncio.Lock()
        self._deletions: dict[str, Job] = {}
        reports = JobFiles(node.monitored_files, f"{node.config.metadata_dir}/friend-copies")
        self.copies = Copies(node.workers.runner, reports, node.platform.clock)
        self._records = {each.name: each for each in record.decode(node.state.get(state_name))}
        self.by_name: dict[str, Friendship] = {}
        for friend in self._records.values():
            self._start(friend)
        if not node.platform.is_trial_restore:
            mesh.serve_other_networks(self)

    async def load(self) -> Friends:
        for each in list(self.by_name.values()):
            await self.copies.load(each.friend)
        return self

    def _refuse_in_trial(self) -> None:
        if self._node.platform.is_trial_restore:
            raise InvalidArgument(IS_TRIAL)

    async def stop(self) -> None:
        running, self.by_name = self.by_name, {}
        for job in list(self._deletions.values()):
            job.interrupt()
            await job.wait()
        await self.copies.stop()
        for each in running.values():
            await each.stop()

    def _start(self, friend: Friend) -> None:
        if friend.is_removed:
            self._start_deletion(friend)
            return
        if friend.last_restore != self._node.state.get(RESTORED_STATE):
            friend = replace(friend, expires_ms=0)
        made = self.by_name[friend.name] = Friendship(friend, self._node, self._hello, self._learn)
        if not self._node.platform.is_trial_restore:
            made.tasks.spawn(made.links.run())
        else:
            made.links.error = Unreachable(IS_TRIAL)

    async def _save(self, name: str, friend: Friend | None) -> None:
        """Replace or remove a record. The caller holds `_editing`."""
        records = {**self._records, name: friend}
        kept = {name: each for name, each in records.items() if each is not None}
        is_revoked = friend is None or friend.is_removed
        value = record.encode(kept.values())
        await self._node.state.set(self._state_name, value, control=is_revoked)
        self._records = kept

    async def _replace(self, name: str, friend: Friend | None) -> None:
        """Store a record, and run it in place of the previous one."""
        async with self._editing:
            await self._save(name, friend)
            old = self.by_name.pop(name, None)
            if friend is not None:
                self._start(friend)
        if old is not None:
            await old.stop()
            await self.copies.forget(old.friend)

    def named(self, text: str) -> Friendship:
        """Raises InvalidArgument."""
        if (found := self.by_name.get(record.simplified(text))) is None:
            name = printable(text[:60])
            raise InvalidArgument(coded("friend.unknown", t"There is no friend {name}."))
        return found

    # --- links

    def identities(self) -> Mapping[bytes, bytes]:
        return {network_key(each.friend.secret): each.key.secret for each in self.by_name.values()}

    def session(self, link: Link) -> Session:
        for each in self.by_name.values():
            if network_key(each.friend.secret) == link.network_key:
                made = FriendLink(link, each.files.handlers, partial(self._greet, each))
                (each.links if link.peer == each.friend.key else each.strangers).add(made)
                return made.session
        made = FriendLink(link, {})
        made.close("the friend was removed")
        return made.session

    def _hello(self, friend: Friend) -> Hello:
        return Hello(self._mesh.published_addresses(), True, friend.bucket is not None)

    async def _greet(self, friendship: Friendship, link: FriendLink, hello: Hello) -> Hello:
        async with self._editing:
            friend, peer = friendship.friend, link.link.peer
            if self.by_name.get(friend.name) is not friendship:
                raise AccessDenied
            if friend.key is None:
                if self._node.platform.clock.now_ms() >= friend.expires_ms:
                    raise PeerFailed(protocol.EXPIRED, "the invitation has expired", 403)
                friend = replace(friend, key=peer, first_addresses=_addresses_of(link))
                await self._save(friend.name, friend)
                friendship.friend = friend
                log.info("The friend %s has accepted the invitation.", friend.name)
            elif friend.key != peer:
                raise PeerFailed(protocol.USED, "the invitation was used by another box", 403)
        await self._learn(friendship, link)
        friendship.strangers.links.pop(link, None)
        friendship.links.add(link)
        return self._hello(friend)

    async def _learn(self, friendship: Friendship, link: FriendLink) -> None:
        """Keep what a friend's node has said about itself, if there is room for it."""
        if link.hello is None or not link.hello.is_node:
            return
        async with self._editing:
            old = friendship.friend
            new = replace(old, is_host=link.hello.offers_space, last_addresses=_addresses_of(link))
            if new != old and self.by_name.get(old.name) is friendship:
                friendship.friend = new
                try:
                    await self._save(new.name, new)
                except GarageLiteError as error:
                    log.warning("The address of the friend %s can't be saved: %s", new.name, error)

    @contextlib.asynccontextmanager
    async def connect(self, name: str) -> AsyncIterator[FriendBackend]:
        """The `connect` of a friend's `Location`. Raises BackupFailed."""
        try:
            self._refuse_in_trial()
            friendship = self.named(name)
        except InvalidArgument as error:
            raise BackupFailed(error.message) from error
        if name != friendship.friend.name:  # A schedule knows each destination by one spelling.
            raise BackupFailed(
                coded(
                    "friend.spelling", t"Write it as {friendship.backend.address}.", names="address"
                )
            )
        if friendship.friend.key is None:
            raise no_space(friendship.backend.address)
        yield FriendBackend(friendship.backend.address, friendship.links)

    # --- commands

    def _check_new(self, name: str, space: int) -> None:
        if name in self._records:
            raise InvalidArgument(
                coded("friend.exists", t"There already is a friend {name}. Choose another name.")
            )
        if len(self._records) >= FRIENDS_MAX:
            raise InvalidArgument(
                coded(
                    "friend.too_many", t"A box can have at most {FRIENDS_MAX} friends.", names="n"
                )
            )
        self._check_space(name, space)

    def _check_space(self, name: str, space: int) -> None:
        if 0 < space < SPACE_BYTES_MIN:
            raise InvalidArgument(
                coded("friend.space", "Offer at least 2 MB, with a unit, such as 200 GB.")
            )
        if space:
            hosting.find_bucket(self._node, name)

    async def _with_space(self, friend: Friend, space: int) -> Friend:
        if not space:
            return friend
        return replace(friend, bucket=await hosting.prepare_bucket(self._node, friend.name, space))

    async def invite(self, name: str, space: int, seconds: int, hostname: str) -> Invitation:
        """Make a code for a new friend, or replace one that was not used. Raises
        GarageLiteError."""
        self._refuse_in_trial()
        platform, addresses = self._node.platform, self._mesh.published_addresses()
        if not addresses:
            raise InvalidArgument(
                coded("friend.no_address", "This box has no address that a friend could dial.")
            )
        async with self._commands:
            old = self.by_name.get(name)
            is_renewed = old is not None and old.friend.key is None
            (self._check_space if is_renewed else self._check_new)(name, space)
            secret, seed = (platform.entropy.token(SECRET_BYTES) for _ in range(2))
            end_ms = platform.clock.now_ms() + 1000 * seconds
            restore = self._node.state.get(RESTORED_STATE)
            friend = Friend(name, secret, seed, expires_ms=end_ms, last_restore=restore)
            await self._replace(name, await self._with_space(friend, space))
        own_name = record.suggested_name(hostname)
        return Invitation(key_pair(seed).node, secret, addresses, space, own_name)

    async def add(self, code: Invitation | RecoveryCode, name: str, space: int) -> Friendship:
        """Accept an invitation, or take a friendship over from a box that is gone. Raises
        GarageLiteError."""
        self._refuse_in_trial()
        if isinstance(code, RecoveryCode):
            seed = code.seed
        else:  # It is the same for each attempt, because the link can break at any point.
            own = self._node.key.secret
            seed = hashlib.blake2b(code.secret, digest_size=SECRET_BYTES, key=own).digest()
        addresses = tuple(map(str, code.addresses))
        friend = Friend(name, code.secret, seed, code.host, first_addresses=addresses)
        async with self._commands:
            known = self.by_name.get(name)
            if isinstance(code, RecoveryCode) and known and known.friend.seed == seed and not space:
                return known  # A restore has brought the friendship back already.
            self._check_unused(code)
            self._check_new(name, space)
            if isinstance(code, Invitation) and not (space or code.space):
                raise InvalidArgument(
                    coded(
                        "friend.needs_space",
                        "This code offers no space. It asks for some: say how much you offer.",
                    )
                )
            is_host = await self._first_hello(friend, code, bool(space))
            friend = await self._with_space(replace(friend, is_host=is_host), space)
            await self._replace(name, friend)
            return self.by_name[name]

    def _check_unused(self, code: Invitation | RecoveryCode) -> None:
        for each in self.by_name.values():
            if each.key.node == code.host:
                raise InvalidArgument(
                    coded("friend.own_code", "This code is for your friend's box, not this one.")
                )
            if each.friend.secret == code.secret:
                raise InvalidArgument(
                    coded(
                        "friend.added",
                        t"This code was already used here, for the friend {each.friend.name}.",
                        names="name",
                    )
                )

    async def _first_hello(
        self, friend: Friend, code: Invitation | RecoveryCode, offers_space: bool
    ) -> bool:
        """Return whether the other box offers space. Raises InvalidArgument."""
        key, entropy = key_pair(friend.seed), self._node.platform.entropy
        try:
            link = await dial(code.addresses, code.host, key, code.secret, entropy, {})
            await link.send_hello(self._hello(friend)._replace(offers_space=offers_space))
        except NodeError as error:
            if isinstance(code, RecoveryCode) and type(error) is Unreachable:
                return True  # The host may be the one that dials.
            raise InvalidArgument(_refusal(error, code)) from error
        link.close()
        return link.hello is not None and link.hello.offers_space

    async def remove(self, name: str, *, delete_backup: bool) -> None:
        """End a friendship at once. The friend's backup is deleted in the background, or kept."""
        async with self._commands:
            friend = self.named(name).friend
            is_deleted = delete_backup and friend.bucket is not None
            removed = replace(friend, is_removed=True) if is_deleted else None
            await self._replace(friend.name, removed)
            # A new friend of the same name does not have the backup that this one had.
            directory, address = self._node.config.metadata_dir, f"friend:{friend.name}"
            await asyncio.to_thread(forget_root, Host(), directory, address)

    def _start_deletion(self, friend: Friend) -> None:
        async def finish(state: JobState, error: str | None) -> None:
            del self._deletions[friend.name]

        work = partial(self._delete_backup, friend)
        job = Job(f"Deletion of the backup of {friend.name}", work, finish)
        self._deletions[friend.name] = self._node.workers.runner.start_job(job)

    async def _delete_backup(self, friend: Friend) -> None:
        for failures in range(1, 100):
            try:
                if friend.bucket is not None:
                    await hosting.delete_bucket(self._node, friend.bucket)
                async with self._editing:
                    await self._save(friend.name, None)
                break
            except GarageLiteError as error:
                log.warning("The backup of %s can't be deleted yet: %s", friend.name, error)
                await asyncio.sleep(backoff(failures, 1, 3600))

    def recovery_code(self, name: str) -> RecoveryCode:
        """Raises InvalidArgument."""
        friendship, listen = self.named(name), self._mesh.bound
        friend = friendship.friend
        if friend.key is None or not friend.is_host:
            raise InvalidArgument(no_space(friendship.backend.address).message)
        if not isinstance(listen, TcpAddress):
            listen = None
        elif not _is_loopback(listen.host):
            listen = TcpAddress("::", listen.port)  # A new box has another address.
        return RecoveryCode(friend.key, friend.secret, friend.newest_addresses, friend.seed, listen)

    async def start_import(self, name: str, folder: str) -> None:
        """Raises InvalidArgument."""
        async with self._commands:
            friendship = self.named(name)
            if friendship.friend.bucket is None:
                raise InvalidArgument(coded("friend.no_guest", "This friend has no space here."))
            if (last := self.copies.last(friendship.friend, "import")) and last.is_running:
                raise InvalidArgument(coded("friend.importing", "An import is already running."))
            copy = await carried.prepare(friendship.files, folder)
            work = partial(carried.run, friendship.files, copy)
            await self.copies.start(friendship.friend, "import", copy, work)

    async def start_export(self, name: str, folder: str) -> None:
        """A copy into the same folder that is still running goes on. Raises GarageLiteError."""
        async with self._commands:
            friendship, config = self.named(name), self._node.config
            if friendship.friend.bucket is None:
                raise InvalidArgument(coded("friend.no_guest", "This friend has no space here."))
            last = self.copies.last(friendship.friend, "export")
            if isinstance(last, carried_home.Export) and last.is_running:
                if str(last.folder) == folder:
                    return
                raise InvalidArgument(coded("friend.exporting", "A copy is already running."))
            own = [config.metadata_dir, *(each.path for each in config.data_dir)]
            now_us = self._node.platform.clock.now_us()
            copy = await carried_home.prepare(friendship.files, folder, now_us, own)
            work = partial(carried_home.run, friendship.files, copy)
            await self.copies.start(friendship.friend, "export", copy, work)


def _is_loopback(host: str | None) -> bool:
    try:
        address = ipaddress.ip_address(host or "")
    except ValueError:
        return host == "localhost"
    return address.is_loopback


def _addresses_of(link: FriendLink) -> tuple[str, ...]:
    """Return where to dial a friend: where it says, and on the same port where its link is from."""
    seen, told = link.link.remote_host, link.hello.addresses if link.hello else ()
    found = [each for each in told if _is_loopback(seen) or not _is_loopback(each.host)]
    if seen is not None and told:
        found = [*found[: ADDRESSES_MAX - 1], TcpAddress(seen, told[0].port)]
    return tuple(dict.fromkeys(map(str, found)))


def _refusal(error: NodeError, code: Invitation | RecoveryCode) -> str:
    reason, why = getattr(error, "code", None), cause_of(error)
    if reason == protocol.EXPIRED:
        return coded("friend.expired", "The code has expired. Ask your friend for a new one.")
    if reason == protocol.USED:
        return coded("friend.used", "The code was already used. Ask your friend for a new one.")
    if isinstance(error, NotKnown):
        return coded(
            "friend.withdrawn",
            t"The box at that address does not know this code. It was withdrawn or replaced, or"
            t" another device has the address: {why:message}",
        )
    if are_local(code.addresses):
        return coded(
            "friend.local_only",
            t"The code holds only local addresses, so it works only in your friend's own network."
            t" Send your friend a code from this box instead, or see the manual: {why:message}",
        )
    return coded(
        "friend.no_answer",
        t"Your friend's box can't be reached. If it is on, send your friend a code from this box"
        t" instead: {why:message}",
    )
