"""Writes, deletes and checks objects that fill a small disk."""

from __future__ import annotations

import http.client
import random
import threading
from collections.abc import Callable, Iterable

from tests.support.process import Key, NodeProcess
from tests.support.sigv4 import Client

MIB = 1 << 20
CALLERS = 4
BUCKET = "full"


def content(name: str, size: int) -> bytes:
    return random.Random(name).randbytes(size)


class Work:
    """Concurrent requests that continue until one is rejected, none are left, or the node dies."""

    def __init__(
        self, node: NodeProcess, key: Key, names: Iterable[str], act: Callable[[Client, str], bool]
    ) -> None:
        self.done: list[str] = []
        self.begun: list[str] = []
        self._names, self._act, self._lock = iter(names), act, threading.Lock()
        self._threads = [
            threading.Thread(target=self._run, args=[node.s3_client(key)]) for _ in range(CALLERS)
        ]
        for thread in self._threads:
            thread.start()

    def _run(self, client: Client) -> None:
        try:
            while name := self._next():
                if not self._act(client, name):
                    return
                self.done.append(name)
        except OSError, http.client.HTTPException:
            pass  # the power failed, so the request may or may not have been applied
        finally:
            client.close()

    def _next(self) -> str | None:
        with self._lock:
            name = next(self._names, None)
            self.begun += [name] if name else []
            return name

    @property
    def running(self) -> bool:
        return any(thread.is_alive() for thread in self._threads)

    def wait(self) -> list[str]:
        for thread in self._threads:
            thread.join()
        return self.done


def putting(size: int) -> Callable[[Client, str], bool]:
    def act(client: Client, name: str) -> bool:
        status = client.call("PUT", BUCKET, name, body=content(name, size)).status
        assert status in (200, 503)
        return status == 200

    return act


def delete(client: Client, name: str) -> bool:
    return client.call("DELETE", BUCKET, name).status == 204


def check(client: Client, present: list[str], size: int, gone: Iterable[str] = ()) -> None:
    for name in present:
        reply = client.call("GET", BUCKET, name)
        assert (reply.status, reply.body) == (200, content(name, size)), name
    for name in gone:
        assert client.call("GET", BUCKET, name).status == 404, name
