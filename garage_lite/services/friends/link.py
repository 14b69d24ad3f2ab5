"""The links between two friends. They use the RPC port and its protocol, but no mesh endpoint.

Each box keeps dialling the other, and calls go both ways on any link. It is therefore enough that
one box can reach the other.
"""

from __future__ import annotations

import asyncio
import logging
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from garage_lite.core.backoff import backoff
from garage_lite.core.errors import AccessDenied, NodeError
from garage_lite.core.ids import NodeId
from garage_lite.core.limits import KIB
from garage_lite.core.net.mesh.link import wide_cipher_names
from garage_lite.core.net.rpc.dialer import dial_first, resolve_address
from garage_lite.core.net.rpc.identity import NodeKey
from garage_lite.core.net.rpc.session import Handler, RpcRequest, Session
from garage_lite.core.net.rpc.transport import (
    HandshakeRefused,
    Link,
    Unreachable,
    connect,
)
from garage_lite.core.ports import Entropy
from garage_lite.core.tasks import wait_for_event
from garage_lite.core.text.message import said
from garage_lite.core.wire.address import Address, Peer
from garage_lite.core.wire.mux import BUSY, WINDOW_BYTES, PeerFailed, ReceiveBudget
from garage_lite.services.friends.codes import network_key
from garage_lite.services.friends.protocol import (
    CALLS_MAX,
    EXPIRED,
    HELLO,
    USED,
    WRITES_MAX,
    Hello,
    read_hello,
)

log = logging.getLogger(__name__)

HELLO_SECONDS: Final = 15.0
REDIAL_SECONDS_MIN: Final = 1.0
REDIAL_SECONDS_MAX: Final = 60.0
WAIT_SECONDS: Final = REDIAL_SECONDS_MAX + 25.0
"""The time within which a friend that is running and can reach this box has dialled it."""
LINKS_MAX: Final = 4
_MESSAGE_BYTES: Final = 512 * KIB

Greet = Callable[["FriendLink", Hello], Awaitable[Hello]]
"""Answers the hello of a box that has dialled, or raises."""


class NotKnown(Unreachable):
    """The box at that address does not know this friendship."""


def is_refusal(error: Exception | None) -> bool:
    """Return whether the friend's own box has said that this one is not its friend."""
    return isinstance(error, PeerFailed) and error.code in (EXPIRED, USED)


def _as_node_error(error: Exception) -> NodeError:
    if isinstance(error, NodeError):
        return error
    log.error("Connecting to a friend failed", exc_info=error)
    return Unreachable("an internal error occurred; see the node's log for details")


class FriendLink:
    """A link on which only `handlers` answer, and only after the hello."""

    def __init__(
        self, link: Link, handlers: Mapping[str, Handler], greet: Greet | None = None
    ) -> None:
        """With `greet`, the other side has dialled."""
        self.link = link
        self.hello: Hello | None = None
        self.own_calls = asyncio.Semaphore(CALLS_MAX - 1)
        """Keeps this side within the calls that the other one serves at once."""
        self._calls = 0
        self._is_trusted = greet is None
        table: dict[str, Handler] = {
            name: partial(self._serve, handler) for name, handler in handlers.items()
        }
        if greet is not None:
            table[HELLO] = partial(self._answer_hello, greet)
            timer = asyncio.get_running_loop().call_later(HELLO_SECONDS, self._check_hello)
            link.closed.add_done_callback(lambda _: timer.cancel())
        budget = ReceiveBudget(_MESSAGE_BYTES, WRITES_MAX * WINDOW_BYTES)
        self.session = Session(link, greet is None, table, budget)

    def close(self, why: str = "the link is no longer needed") -> None:
        self.link.abort(Unreachable(why))

    async def send_hello(self, own: Hello) -> None:
        """Raises NodeError, and then closes the link."""
        try:
            message = own._replace(ciphers=wide_cipher_names()).to_wire()
            reply = await self.session.call(HELLO, message, timeout=HELLO_SECONDS)
            self.hello = read_hello(reply.payload)
        except BaseException:
            self.close()
            raise
        self.link.enable_wide_frames(self.hello.ciphers)

    def _check_hello(self) -> None:
        if not self._is_trusted:
            self.close("no hello was accepted")

    async def _answer_hello(self, greet: Greet, request: RpcRequest) -> Any:
        if self.hello is not None:
            raise AccessDenied("this connection has already sent its hello message")
        self.hello = read_hello(request.payload)
        own = await greet(self, self.hello)
        self._is_trusted = True
        self.link.enable_wide_frames(self.hello.ciphers)
        return own._replace(ciphers=wide_cipher_names()).to_wire()

    async def _serve(self, handler: Handler, request: RpcRequest) -> Any:
        if not self._is_trusted:
            raise AccessDenied("the hello message must be sent first")
        task = asyncio.current_task()
        if task is None or self._calls >= CALLS_MAX:
            raise PeerFailed(BUSY, "too many calls", 503)
        # The task ends when the response is queued, so unread responses count too.
        self._calls += 1
        task.add_done_callback(self._end_call)
        return await handler(request)

    def _end_call(self, _: object) -> None:
        self._calls -= 1


async def dial(
    addresses: Sequence[Address],
    friend: NodeId,
    key: NodeKey,
    secret: bytes,
    entropy: Entropy,
    handlers: Mapping[str, Handler],
) -> FriendLink:
    """Return a link on which no hello was sent yet. Raises Unreachable."""
    made: dict[Link, FriendLink] = {}
    refusals: list[Address] = []

    def session(link: Link) -> Session:
        made[link] = FriendLink(link, handlers)
        return made[link].session

    async def at_ip(place: Address) -> Link:
        try:
            return await connect(Peer(friend, place), key, network_key(secret), entropy, session)
        except HandshakeRefused as error:
            refusals.append(place)
            raise Unreachable(said(t"{place} answers, but does not accept this box")) from error

    async def at_name(address: Address) -> Link:
        return (await dial_first(await resolve_address(address), at_ip))[1]

    try:
        return made[(await dial_first(addresses, at_name))[1]]
    except Unreachable as error:
        if refusals:
            raise NotKnown(error.message) from error
        raise


class LinkSet:
    """A bounded set of open links."""

    def __init__(self) -> None:
        self.links: dict[FriendLink, str | None] = {}
        """The remote host of each link, oldest first."""

    def add(self, new: FriendLink) -> None:
        """At the bound, the host with the most links loses its oldest. A thief who keeps
        connecting therefore does not end the owner's restore."""
        if new in self.links:
            return
        self.links[new] = new.link.remote_host
        new.link.closed.add_done_callback(lambda _: self.links.pop(new, None))
        if len(self.links) > LINKS_MAX:
            counts = Counter(self.links.values())
            oldest = max(self.links, key=lambda each: counts[self.links[each]])
            del self.links[oldest]
            oldest.close("there are too many links")

    def close(self) -> None:
        for each in list(self.links):
            each.close()


class Links:
    """The links to one friend. `run` keeps one open, and `add` takes those that the friend made."""

    def __init__(self, open_link: Callable[[], Awaitable[FriendLink]]) -> None:
        """`open_link` dials and exchanges the hello. It raises NodeError."""
        self._open_link = open_link
        self._set = LinkSet()
        self._time = asyncio.get_running_loop().time
        self._unlinked_at = self._time()
        self._failures = 0
        self._wake, self._changed = asyncio.Event(), asyncio.Event()
        self.error: NodeError | None = None
        """Why the last dial failed."""
        self.is_patient = True
        """Whether `get` waits for the friend to dial."""

    @property
    def current(self) -> FriendLink | None:
        """The newest link to the friend's node. An older one may have died unnoticed."""
        usable = (each for each in reversed(self._set.links) if each.link.is_up)
        return next((each for each in usable if each.hello and each.hello.is_node), None)

    def add(self, link: FriendLink) -> None:
        self._set.add(link)
        link.link.closed.add_done_callback(self._on_closed)
        self._changed.set()

    def close(self) -> None:
        self._set.close()

    def _on_closed(self, _: object) -> None:
        self._unlinked_at = self._time()

    async def get(self) -> FriendLink:
        """Return a link. If there is none, dial now, and let the friend dial. Raises NodeError."""
        failures = self._failures
        if self.current is None:
            self._wake.set()
        limit = self._time() + 2 * REDIAL_SECONDS_MAX
        while (link := self.current) is None:
            may_dial = self.is_patient and not is_refusal(self.error)
            left = self._unlinked_at + WAIT_SECONDS - self._time() if may_dial else 0
            if (self._failures > failures and left <= 0) or self._time() >= limit:
                raise self.error or Unreachable("no answer")
            self._changed.clear()
            await wait_for_event(self._changed, left if left > 0 else limit - self._time())
        return link

    async def run(self) -> None:
        """Keep a link open until cancelled, and then close all links."""
        in_a_row = 0
        try:
            while True:
                started = self._time()
                try:
                    link = await self._open_link()
                except Exception as error:
                    self.error, self._failures = _as_node_error(error), self._failures + 1
                    self._changed.set()
                else:
                    self.error = None
                    self.add(link)
                    await asyncio.shield(link.link.closed)
                is_lasting = self.error is None and self._time() - started > REDIAL_SECONDS_MAX
                in_a_row = 0 if is_lasting else in_a_row + 1
                self._wake.clear()
                pause = backoff(in_a_row, REDIAL_SECONDS_MIN, REDIAL_SECONDS_MAX)
                await wait_for_event(self._wake, pause)
        finally:
            self.close()
