"""Counts the metadata store's work inside the program, for tests/bench/probed.py.

    rows/TABLE         rows written to the WAL
    pages/TASK         pages of SSTables that were decoded
    cold reads/TASK    reads of SSTables for which a spinning disk would seek, by `PageCache`
    cold bytes/TASK    what it would read of them, with or without a seek

It wraps only the lowest layers, so that it can compare versions of everything above them.
"""

import atexit
import json
import socket
import sys
import threading
import time
from array import array
from collections import Counter
from pathlib import Path

PAGE_BYTES = 4096
CACHE_BYTES = 300 * 10**6
"""What the appliance's limit of memory leaves for the kernel's cache."""
READ_AHEAD_PAGES = 32
RECENT_PAGES = 512


class PageCache:
    """A model of the kernel's cache. Packs take no room in it, which favours the product.

    Its clock is the number of pages that were loaded. A page stays until as many others as the
    cache can hold have been loaded since its last use. This takes only four bytes for a page.
    """

    def __init__(self, size):
        self._room = size // PAGE_BYTES
        self._used_at = {}
        self._now = self._room + RECENT_PAGES

    def clear(self):
        self._used_at.clear()

    def drop(self, name):
        self._used_at.pop(name, None)

    def use(self, name, offset, length):
        """Return whether the disk seeks, and how many bytes it reads.

        A read that follows two recently used pages needs no seek, and the kernel reads ahead.
        """
        used_at, now = self._used_at.setdefault(name, array("I")), self._now
        end = -(-(offset + length) // PAGE_BYTES)
        if (lacking := end + READ_AHEAD_PAGES - len(used_at)) > 0:
            used_at.frombytes(bytes(used_at.itemsize * lacking))
        for page in range(offset // PAGE_BYTES, end):
            if now - used_at[page] >= self._room:
                follows = page > 1 and now - min(used_at[page - 2 : page]) < RECENT_PAGES
                end = max(end, page + READ_AHEAD_PAGES * follows)
                loaded = sum([now - at >= self._room for at in used_at[page:end]])
                self._now += loaded
                used_at[page:end] = array("I", [self._now]) * (end - page)
                return not follows, loaded * PAGE_BYTES
            used_at[page] = now
        return False, 0


_counts = Counter()
_cache = PageCache(CACHE_BYTES)
_lock = threading.RLock()
_job = threading.local()


def _task():
    """Name the running task, or else the compactor's job, or else the thread."""
    asyncio = sys.modules["asyncio"]
    if (loop := asyncio._get_running_loop()) and (task := asyncio.current_task(loop)):
        name = task.get_name()
        name = task.get_coro().__qualname__ if name.startswith("Task-") else name
    else:
        name = getattr(_job, "name", "") or f"thread {threading.current_thread().name}"
    return name.rstrip("#_- 0123456789")


def _around(owner, *names):
    """Replace functions by the decorated one, which gets the original as its first argument."""

    def decorate(new):
        def calling(old):
            return lambda *arguments, **named: new(old, *arguments, **named)

        for name in names:
            setattr(owner, name, calling(getattr(owner, name)))

    return decorate


def _count_reads(files):
    sstables = {}

    @_around(files.LocalFiles, "open")
    def _(old, self, path, mode):
        file, name = old(self, path, mode), path.rpartition("/")[2]
        sstables[file._descriptor] = name if name.startswith(("segment-", "parity-")) else None
        return file

    @_around(files.LocalFiles, "uncache")
    def _(old, self, path, *extent):
        _cache.drop(path.rpartition("/")[2])
        old(self, path, *extent)

    @_around(files.LocalFile, "read_at", "read_cached")
    def _(old, self, offset, length):
        if name := sstables.get(self._descriptor):
            with _lock:
                seeks, size = _cache.use(name, offset, length)
                if size:
                    _counts[f"cold reads/{_task()}"] += seeks
                    _counts[f"cold bytes/{_task()}"] += size
        return old(self, offset, length)

    @_around(files.LocalFile, "write_at")
    def _(old, self, offset, buffers):
        if name := sstables.get(self._descriptor):
            with _lock:
                _cache.use(name, offset, sum(map(len, buffers)))
        old(self, offset, buffers)


def _count_pages(sstable_files):
    @_around(sstable_files, "decode_block")
    def _(old, *arguments):
        with _lock:
            _counts[f"pages/{_task()}"] += 1
        return old(*arguments)


def _count_rows(store):
    from garage_lite.core.model.rowkeys import Table

    names = {table.value: f"rows/{table.name}" for table in Table}

    @_around(store.MetadataStore, "_enqueue")
    def _(old, self, payload, kind, rows, *others):
        with _lock:
            _counts.update([names[key[0]] for key, _ in rows])
        return old(self, payload, kind, rows, *others)


def _name_jobs(compactor):
    @_around(compactor.Compactor, "_slice")
    def _(old, self, steps):
        _job.name = steps.__qualname__
        try:
            return old(self, steps)
        finally:
            _job.name = ""


CHANGES = {
    "garage_lite.core.disk.fs.files": _count_reads,
    "garage_lite.core.disk.lsm.sstable_files": _count_pages,
    "garage_lite.core.disk.lsm.store": _count_rows,
    "garage_lite.core.disk.lsm.compactor": _name_jobs,
}


class _Clocks:
    """Puts the wall clock and the boot clock ahead, as a suspension of the machine would."""

    def __init__(self):
        self.ahead_ns = 0
        wall, other = time.time_ns, time.clock_gettime_ns
        time.time_ns = lambda: wall() + self.ahead_ns
        time.time = lambda: time.time_ns() / 1e9
        time.clock_gettime_ns = lambda c: other(c) + (c == time.CLOCK_BOOTTIME) * self.ahead_ns


def _report():
    peak_kib = int(Path("/proc/self/status").read_text().split("VmHWM:")[1].split()[0])
    with _lock:
        counts = {**_counts, "cpu/": time.process_time()}
    return json.dumps({"counts": counts, "peak_mib": peak_kib / 1024})


def _serve(listener, clocks):
    while True:
        with listener.accept()[0] as connection:
            request = json.loads(connection.recv(1000))
            clocks.ahead_ns += request["advance_seconds"] * 10**9
            if request["is_cold"]:
                _cache.clear()
            connection.sendall(_report().encode())


def install(directory):
    """Answer requests on the socket `probe`, and leave the last report in `probe.json`."""
    Path(directory, "probe").unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(f"{directory}/probe")
    listener.listen()
    threading.Thread(target=_serve, args=(listener, _Clocks()), daemon=True).start()
    atexit.register(lambda: Path(directory, "probe.json").write_text(_report()))
