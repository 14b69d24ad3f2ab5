"""A machine with simulated disks, whose clock moves only while all its processes are waiting.

Each node is a forked process, because only a process can be ended while its disk hangs.
"""

import multiprocessing
import os
import time
from contextlib import suppress
from pathlib import Path

from tests.support.process import NODE_ENVIRONMENT

_PROGRAM = "tests.disks.table.simulated_process"


def _run(*arguments):
    from tests.disks.table.simulated_process import run

    run(*arguments)


def in_blocks(size):
    return -(-size // 4096) * 4096


def used_bytes(root):
    sizes = {}
    for folder, _, names in os.walk(root):
        for name in names:
            with suppress(FileNotFoundError):
                found = os.stat(f"{folder}/{name}")
                sizes[found.st_ino] = in_blocks(found.st_size)
    return sum(sizes.values())


class SimulatedDisk:
    def __init__(self, machine, path):
        self._machine, self.path, self.local = machine, path, path
        self._away = path.with_suffix(".unplugged")
        self.faults = {"is_hung": False, "capacity": None, "mounts": 0, "bad_bytes": set()}
        path.mkdir()

    def _set(self, **faults):
        self._machine.wait_until_idle()
        self.faults |= faults
        self._machine.publish_faults()

    def spoil(self, file, offset):
        self._set(bad_bytes={(str(file), offset)})

    def spoil_content(self, content):
        self._set(bad_content=content)

    def set_failing(self, is_failing):
        self._set(is_dead=is_failing)

    def set_hung(self, is_hung):
        self._set(is_hung=is_hung)

    def set_full(self, is_full):
        self._set(capacity=used_bytes(self.path) if is_full else None)

    def make_read_only(self):
        self._set(is_read_only=True)

    def unplug(self):
        self._set(is_gone=True)
        self.path.rename(self._away)
        self.path.mkdir()
        self._machine.fstab.write_text(f"LABEL=disk {self.path} ext4 nofail\n")

    def plug(self):
        self._machine.fstab.write_text("")  # The kernel does not list this disk as mounted.
        self.path.rmdir()
        self._away.rename(self.path)
        self._set(is_gone=False, is_read_only=False, mounts=self.faults["mounts"] + 1)

    def uncache(self):
        """A faulty simulated disk answers nothing from a cache."""


class _Process:
    """The part of `Popen` that the table uses."""

    def __init__(self, process, connection):
        self.process, self.connection = process, connection
        self.terminate, self.kill = process.terminate, process.kill

    def poll(self):
        return self.process.exitcode

    def is_idle(self):
        try:
            threads = os.listdir(tasks := f"/proc/{self.process.pid}/task")
            return all(_state(f"{tasks}/{thread}/stat") == b"S" for thread in threads)
        except FileNotFoundError, ProcessLookupError:
            return False


def _state(path):
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return os.read(descriptor, 64).rpartition(b") ")[2][:1]
    finally:
        os.close(descriptor)


class SimulatedMachine:
    def __init__(self, stack, folder):
        self._stack, self._folder = stack, Path(folder)
        self._disks, self._processes, self._now_s = [], [], time.time()
        self.fstab = self._folder / "fstab"
        self._context = multiprocessing.get_context("forkserver")
        self._context.set_forkserver_preload([_PROGRAM])

    def new_disk(self, name, *, stops_after_errors=True):
        self._disks.append(SimulatedDisk(self, self._folder / name))
        self.publish_faults()
        return self._disks[-1]

    def spawn(self, words, log):
        ours, theirs = self._context.Pipe()
        ours.send((self._now_s, self._faults()))
        process = self._context.Process(
            target=_run, args=(words, str(log), theirs, NODE_ENVIRONMENT, str(self.fstab))
        )
        with theirs:
            process.start()
        for ending in (ours.close, process.join, process.kill):
            self._stack.callback(ending)
        self._processes.append(_Process(process, ours))
        return self._processes[-1]

    def now(self):
        """Return the seconds since 1970."""
        return self._now_s

    def pause(self, has_news, seconds):
        """Let the processes finish their work. Then move the clock, unless `has_news()`."""
        self.wait_until_idle()
        if not has_news():
            self._now_s += seconds
            self._send({})

    def wait_until_idle(self):
        """Look twice, because one thread can wake another that was looked at before."""
        idle, pause = 0, 0.001
        while idle < 2:
            if not idle:
                time.sleep(pause := min(0.02, pause * 1.5))
            self._processes = [each for each in self._processes if each.poll() is None]
            idle = idle + 1 if all(each.is_idle() for each in self._processes) else 0

    def publish_faults(self):
        self._send(self._faults())
        self.wait_until_idle()

    def _faults(self):
        return {str(disk.path): disk.faults for disk in self._disks}

    def _send(self, faults):
        for each in self._processes:
            with suppress(ConnectionError):  # It has just ended.
                each.connection.send((self._now_s, faults))
