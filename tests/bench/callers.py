"""Fixed-rate clients in separate processes, with a baseline for the machine's own latency.

A machine that runs both the cluster and its clients delays both. Each client process therefore also
pings an echo process that does nothing else. The echo latency cannot be caused by a server.
"""

from __future__ import annotations

import multiprocessing
import threading
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from multiprocessing.connection import Connection

from tests.sigv4 import Client

PROCESSES = 4
ECHO = "echo"
ECHO_SECONDS = 0.05
"""Interval between requests to the echo process."""
BODY = b"x" * 1000


@dataclass(frozen=True)
class Request:
    method: str
    """HTTP method, or ECHO for a request to the echo process."""
    began: float
    """Time at which the request was scheduled."""
    seconds: float
    """Latency until the response, excluding any delay by this machine in sending the request."""
    status: int


Act = Callable[[int], tuple[str, int]]
"""Sends the request with the given number, and returns its method and status."""


class Callers:
    """Clients that put and get small objects until `stop`, at a rate independent of latency."""

    def __init__(self, clients: Sequence[Client], bucket: str, pause: float) -> None:
        """Start one caller per client. `pause` is each caller's request interval in seconds."""
        self._pipes: list[Connection] = []
        self._processes: list[multiprocessing.Process] = []
        for number in range(PROCESSES):
            ask, answer = multiprocessing.Pipe()
            ours, theirs = multiprocessing.Pipe()
            paced = [
                # Every second caller starts one turn later, so half put while the others get.
                _Paced(
                    _on_objects(clients[n], bucket, n), (n % 2 + n / len(clients)) * pause, pause
                )
                for n in range(number, len(clients), PROCESSES)
            ]
            self._start(_echo, answer)
            self._start(_call, theirs, [_Paced(_on_echo(ask), 0.0, ECHO_SECONDS), *paced])
            self._pipes.append(ours)

    def _start(self, work: Callable[..., None], *arguments: object) -> None:
        process = multiprocessing.Process(target=work, args=arguments, daemon=True)
        process.start()
        self._processes.append(process)

    def stop(self) -> list[Request]:
        """Stop the callers and return all requests, timed by `time.perf_counter`."""
        for pipe in self._pipes:
            pipe.send(None)
        requests = [request for pipe in self._pipes for request in pipe.recv()]
        for process in self._processes:
            process.terminate()
            process.join()
        return requests


class _Paced:
    """A caller that repeats a request on a fixed schedule."""

    def __init__(self, act: Act, first: float, pause: float) -> None:
        self._act, self._first, self._pause = act, first, pause
        self.requests: list[Request] = []

    def run(self, done: threading.Event) -> None:
        began = time.perf_counter() + self._first
        turn = 0
        while not done.is_set():
            due = began + turn * self._pause
            early = due - time.perf_counter()
            time.sleep(max(0.0, early))
            # A delay caused by the previous request counts as latency. Oversleeping does not.
            late = time.perf_counter() - due if early > 0 else 0.0
            method, status = self._act(turn)
            took = time.perf_counter() - due - late
            self.requests.append(Request(method, due, took, status))
            turn += 1


def _on_objects(client: Client, bucket: str, number: int) -> Act:
    def act(turn: int) -> tuple[str, int]:
        method, body = ("GET", b"") if turn % 2 else ("PUT", BODY)
        name = f"caller/{number}/{turn // 2 % 50}"
        return method, client.call(method, bucket, name, body=body).status

    return act


def _on_echo(pipe: Connection) -> Act:
    def act(turn: int) -> tuple[str, int]:
        pipe.send(turn)
        pipe.recv()
        return ECHO, 200

    return act


def _call(pipe: Connection, paced: Sequence[_Paced]) -> None:
    done = threading.Event()
    threads = [threading.Thread(target=one.run, args=(done,)) for one in paced]
    for thread in threads:
        thread.start()
    pipe.recv()
    done.set()
    for thread in threads:
        thread.join()
    pipe.send([request for one in paced for request in one.requests])


def _echo(pipe: Connection) -> None:
    while True:
        pipe.send(pipe.recv())
