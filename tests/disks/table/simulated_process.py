"""Runs `garage-lite` on `FaultyFiles`, with clocks that the test moves forward.

The fork server imports this module once, so that a start costs no imports.
"""

import asyncio
import errno
import gc
import importlib
import os
import pkgutil
import selectors
import sys
import threading
import time
import weakref
from contextlib import suppress

import garage_lite
from garage_lite import cli
from garage_lite.core import optional
from garage_lite.core.disk.fs import mount_points
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.system import SystemClock
from tests.disks.faulty_files import FaultyFiles
from tests.disks.table.simulated import in_blocks, used_bytes

DISK_BYTES = 3 << 30


def _load_everything():
    for module in pkgutil.walk_packages(garage_lite.__path__, "garage_lite."):
        if module.name.split(".")[1] in ("cli", "core", "server", "services", "web"):
            importlib.import_module(module.name)
    gc.freeze()


class _SizedFiles(LocalFiles):
    """Its space does not depend on the machine that runs the test. As on a real disk that is full,
    a file can still be overwritten, and the space of a removed one can be used again."""

    def __init__(self):
        self.capacities = {}

    def free_bytes(self, path):
        for root, capacity in self.capacities.items():
            if capacity is not None and f"{path}/".startswith(f"{root}/"):
                return max(0, capacity - used_bytes(root))
        return DISK_BYTES - (200 << 20)

    def open(self, path, mode):
        file = super().open(path, mode)
        write_at = file.write_at

        def write_if_room(offset, buffers):
            end = offset + sum(memoryview(each).nbytes for each in buffers)
            if in_blocks(end) - in_blocks(file.size()) > self.free_bytes(path):
                raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC), path)
            write_at(offset, buffers)

        file.write_at = write_if_room
        return file

    def total_bytes(self, path):
        return DISK_BYTES


class _Machine:
    """Its clock stands still between two messages of the test."""

    def __init__(self):
        self.files, self.now_s = FaultyFiles(_SizedFiles()), 0.0
        self._loops, self._deadlines = weakref.WeakSet(), {}

    def install(self):
        new_event_loop, select = asyncio.events.new_event_loop, selectors.DefaultSelector.select

        def new_loop():
            self._loops.add(loop := new_event_loop())
            loop._clock_resolution = 1e-6
            return loop

        asyncio.events.new_event_loop = new_loop
        selectors.DefaultSelector.select = lambda selector, timeout=None: select(
            selector, 0 if timeout == 0 else None
        )
        threading.Condition.wait = lambda condition, timeout=None: self._wait(condition, timeout)
        time.monotonic = lambda: self.now_s
        SystemClock.monotonic_us = SystemClock.now_us = lambda _: int(self.now_s * 1e6)
        LocalFiles.__new__ = lambda _: self.files
        optional.sync_file_system = optional.sync_data = os.fsync = lambda _: None

    def _wait(self, condition, timeout):
        """`Condition.wait`, with a timeout on this clock."""
        if timeout is not None and timeout <= 0:
            return False
        (waiter := threading.Lock()).acquire()
        condition._waiters.append(waiter)
        if timeout is not None:
            self._deadlines[waiter] = self.now_s + timeout
        state = condition._release_save()
        waiter.acquire()
        self._deadlines.pop(waiter, None)
        condition._acquire_restore(state)
        if has_timed_out := waiter in condition._waiters:
            condition._waiters.remove(waiter)
        return not has_timed_out

    def apply(self, now_s, faults):
        self.now_s = now_s
        for path, attributes in faults.items():
            disk = next((d for d in self.files.disks if d.path == path), None)
            disk = disk or self.files.disk(path)
            disk.set_hung(attributes.pop("is_hung"))
            self.files.files.capacities[path] = attributes.pop("capacity")
            vars(disk).update(attributes)
        for waiter, deadline in self._deadlines.copy().items():
            if deadline <= now_s:
                with suppress(RuntimeError):  # It has just been notified.
                    waiter.release()
        for loop in list(self._loops):
            with suppress(RuntimeError):  # It is closed.
                loop.call_soon_threadsafe(int)

    def follow(self, connection):
        with suppress(EOFError, OSError):
            while True:
                self.apply(*connection.recv())
        os._exit(1)  # The test has ended.


def run(words, log, connection, environment, fstab):
    mount_points.FSTAB = fstab
    os.environ.update(environment)
    output = os.open(log, os.O_WRONLY | os.O_APPEND | os.O_CREAT)
    os.dup2(output, 1)
    os.dup2(output, 2)
    machine = _Machine()
    machine.install()
    machine.apply(*connection.recv())
    threading.Thread(target=machine.follow, args=(connection,), daemon=True).start()
    sys.exit(cli.main(words))


_load_everything()
