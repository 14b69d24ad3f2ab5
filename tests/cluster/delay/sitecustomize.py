"""Delays what a node sends to its peers. Python imports this module if it is on PYTHONPATH.

`tests/cluster/peer_delay.py` puts it there. It works for every release, because each has a class
`Link` in a module named `transport`. Other processes import nothing more because of it.
"""

import os
import sys
from importlib.machinery import PathFinder

SETTINGS = "TEST_PEER_DELAY"
"""The longest delay in milliseconds and the seed, with a space between them."""
PHASE_SECONDS = (0.2, 2.0)
SLOW_SHARE = 1 / 3
"""A link is slow for this share of the time, so one of two replicas often lags behind the other."""
HELD_BYTES_MAX = 1 << 20


def phases(seed, seconds_max):
    """Yield the duration and the delay of each phase of one link, in seconds."""
    import random

    dice = random.Random(seed)
    while True:
        share = dice.uniform(0.5, 1) if dice.random() < SLOW_SHARE else dice.uniform(0, 0.05)
        yield dice.uniform(*PHASE_SECONDS), share * seconds_max


class DelayedTransport:
    """Passes writes and the final close to a transport later, in their order.

    What it still holds is lost if the process ends, like data in a socket of a machine that fails.
    """

    def __init__(self, transport, link, schedule, loop):
        self._transport, self._link, self._schedule, self._loop = transport, link, schedule, loop
        self._phase_end, self._delay = loop.time(), 0.0
        self._held = []
        """Pairs of a due time and the data, which is None for the close."""
        self._held_bytes = 0
        self._is_closing = self._is_socket_full = self._is_paused = False
        self._pause, self._resume = link.pause_writing, link.resume_writing
        link.pause_writing = lambda: self._on_socket(is_full=True)
        link.resume_writing = lambda: self._on_socket(is_full=False)

    def __getattr__(self, name):
        return getattr(self._transport, name)

    def write(self, data):
        if not self.is_closing():
            self._hold(bytes(data))

    def close(self):
        if not self.is_closing():
            self._is_closing = True
            self._transport.pause_reading()
            self._hold(None)

    def is_closing(self):
        return self._is_closing or self._transport.is_closing()

    def _hold(self, data):
        now = self._loop.time()
        while self._phase_end <= now:
            duration, self._delay = next(self._schedule)
            self._phase_end += duration
        if not self._held:
            self._loop.call_at(now + self._delay, self._release)
        self._held.append((now + self._delay, data))
        self._held_bytes += len(data or b"")
        self._control_flow()

    def _release(self):
        while self._held and self._held[0][0] <= self._loop.time():
            _, data = self._held.pop(0)
            self._held_bytes -= len(data or b"")
            if data is None:
                self._transport.close()
            elif not self._transport.is_closing():
                self._transport.write(data)
        if self._held:
            self._loop.call_at(self._held[0][0], self._release)
        self._control_flow()

    def _on_socket(self, *, is_full):
        self._is_socket_full = is_full
        self._control_flow()

    def _control_flow(self):
        is_full = self._is_socket_full or self._held_bytes > HELD_BYTES_MAX
        if is_full != self._is_paused and not self.is_closing():
            self._is_paused = is_full
            (self._pause if is_full else self._resume)()


def delay_links(link_class):
    """Give each link its own schedule, from the seed, the test, the node and the link's number."""
    import asyncio
    import itertools

    milliseconds, seed = os.environ[SETTINGS].split()
    test = os.environ.get("PYTEST_CURRENT_TEST", "")
    node = [os.path.basename(os.path.dirname(word)) for word in sys.argv[1:]]
    numbers, connection_made = itertools.count(), link_class.connection_made

    def made(link, transport):
        schedule = phases(f"{seed} {test} {node} {next(numbers)}", int(milliseconds) / 1000)
        loop = asyncio.get_running_loop()
        connection_made(link, DelayedTransport(transport, link, schedule, loop))

    link_class.connection_made = made


class TransportFinder:
    """Calls `delay_links` once the module of `Link` has been imported."""

    @staticmethod
    def find_spec(name, path, target=None):
        if name not in ("garage_lite.core.net.rpc.transport", "garage_lite.core.cluster.transport"):
            return None
        spec = PathFinder.find_spec(name, path)
        execute = spec.loader.exec_module

        def exec_module(module):
            execute(module)
            delay_links(module.Link)

        spec.loader.exec_module = exec_module
        return spec


if __name__ == "sitecustomize" and SETTINGS in os.environ:
    sys.meta_path.insert(0, TransportFinder)
