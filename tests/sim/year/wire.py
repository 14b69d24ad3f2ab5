"""The internet between the homes. It carries the frame bodies of real sessions, without the
handshake and the link's encryption."""

import asyncio
import contextvars
import math
from collections import deque

from garage_lite.core.net.rpc.transport import HandshakeRefused, Unreachable
from garage_lite.core.wire.frames import BODY_BYTES_MAX
from garage_lite.services.friends import link as friend_link

DELAY_SECONDS = 0.02
KEEPALIVE_SECONDS = 90
SMALL_BYTES = 30_000
"""Calls and roots are not scaled down like packs, so a body up to this size takes no time."""
_NO_PROCESS = contextvars.Context()
_PLACE = contextvars.ContextVar("place", default=None)


def run_at(place):
    """Let the current task, and those that it starts, dial from a home. Any other task is a new
    machine in the home that it dials, where the network is fast."""
    _PLACE.set(place)


def current_place():
    return _PLACE.get()


class End:
    """One end of a connection, with what `FriendLink` and `Session` use of a `Link`."""

    body_bytes_max = BODY_BYTES_MAX
    session = other = None

    def __init__(self, wire, place, context, peer, network_key):
        self.wire, self.place, self.context = wire, place, context
        self.peer, self.network_key = peer, network_key
        self.closed = wire.loop.create_future()
        self.writable = True
        self.arrived = deque()

    @property
    def remote_host(self):
        return self.other.place

    @property
    def is_up(self):
        return not self.closed.done()

    def enable_wide_frames(self, opened):
        pass

    def later(self, seconds, act):
        self.wire.loop.call_later(seconds, act, context=self.context)

    def send(self, body):
        self.writable = False
        self.wire.carry(self, bytes(body))

    def on_sent(self):
        if self.is_up:
            self.writable = True
            self.session.on_writable()

    def on_arrival(self):
        while self.arrived and self.is_up:
            self.session.on_body(self.arrived.popleft())

    def abort(self, error=None):
        self.later(0, self.lose)
        self.wire.sever(self, DELAY_SECONDS)

    close = abort

    def lose(self):
        if self.is_up:
            self.writable = False
            self.closed.set_result(None)
            self.session.on_closed(None)


class Wire:
    """All connections from one home share its uplink."""

    def __init__(self, monkeypatch):
        self.loop = asyncio.get_running_loop()
        self.bytes_per_second = math.inf
        self.is_cut = False
        self.carried_bytes = 0
        """Between the homes, in both directions."""
        self._listeners = {}
        self._ends = {}
        self._free_at = {}
        self._due = []
        monkeypatch.setattr(friend_link, "connect", self._connect)
        monkeypatch.setattr(friend_link, "resolve_address", self._resolve)

    def listen(self, place, networks):
        self._listeners[place] = networks, contextvars.copy_context()

    def leave(self, place, *, silently):
        self._listeners.pop(place, None)
        for end in [each for each in self._ends if each.place == place]:
            self.sever(end, KEEPALIVE_SECONDS if silently else DELAY_SECONDS)

    def cut(self):
        self.is_cut = True
        for end in [each for each in self._ends if each.place and each.other.place]:
            self.sever(end, KEEPALIVE_SECONDS)

    def sever(self, end, noticed_after):
        for each in (end, end.other):
            if self._ends.pop(each, False):
                each.later(noticed_after, each.lose)

    @property
    def next_arrival(self):
        self._due = [each for each in self._due if each > self.loop.time()]
        return min(self._due, default=math.inf)

    def carry(self, end, body):
        if end not in self._ends:
            return
        now = done = self.loop.time()
        if end.place and end.other.place:
            self.carried_bytes += len(body)
            if len(body) > SMALL_BYTES:
                done = max(now, self._free_at.get(end.place, 0)) + len(body) / self.bytes_per_second
                self._free_at[end.place] = done
                self._due.append(done)
        self.loop.call_at(done + DELAY_SECONDS, self._arrive, end, body, context=_NO_PROCESS)

    def _arrive(self, end, body):
        if end in self._ends:
            end.other.arrived.append(body)
            end.other.later(0, end.other.on_arrival)
            end.later(0, end.on_sent)

    async def _resolve(self, address):
        return [address]

    async def _connect(self, peer, key, network_key, entropy, user):
        await asyncio.sleep(2 * DELAY_SECONDS)
        here, there = _PLACE.get(), peer.address.host
        if there not in self._listeners or (self.is_cut and here):
            raise Unreachable(f"can't reach the node at {peer.address}: no answer")
        networks, context = self._listeners[there]
        if network_key not in networks.identities():
            raise HandshakeRefused(f"{peer.address} refused this connection")
        near = End(self, here, contextvars.copy_context(), peer.node, network_key)
        far = End(self, there, context.copy(), key.node, network_key)
        near.other, far.other = far, near
        self._ends |= {near: True, far: True}
        far.session = far.context.run(networks.session, far)
        near.session = user(near)
        return near
