"""Each fallback does its job, whether Python lacks a name or the kernel refuses the call."""

from __future__ import annotations

import contextlib
import errno
import os
import socket
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace

import pytest

from garage_lite.core import optional
from garage_lite.core.disk.fs.files import PAGE_BYTES, LocalFiles
from garage_lite.core.net.rpc.sockets import keep_alive
from garage_lite.core.ports import OpenMode
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.scratch import open_scratch
from tests.support.sparse_python import TCP_NOTSENT_LOWAT

FILES = LocalFiles()
CONTENT = bytes(range(256)) * 64
REFUSALS = ("ENOSYS", "EPERM", "EOPNOTSUPP")


@pytest.fixture(autouse=True)
def fresh_lookups() -> Iterator[None]:
    cached = (optional._c_function, optional.boot_clock, optional._warn_once)
    cached += (optional._has_sync_file_range,)
    for function in cached:
        function.cache_clear()
    yield
    for function in cached:
        function.cache_clear()


@pytest.fixture
def path(tmp_path: Path) -> str:
    (tmp_path / "file").write_bytes(CONTENT)
    return str(tmp_path / "file")


def failing(code: str) -> Callable[..., None]:
    def fail(*_: object) -> None:
        raise OSError(getattr(errno, code), code)

    return fail


@pytest.fixture(params=["missing", *REFUSALS])
def take_away(request, monkeypatch) -> Callable[[str], None]:
    """Remove or refuse a function, named `os.NAME` or `libc.NAME`."""

    def take_away(target: str) -> None:
        module, name = target.split(".")
        if module == "libc":
            real = optional._c_function

            def look_up(wanted: str, *types: str):
                if wanted != name:
                    return real(wanted, *types)
                if request.param == "missing":
                    return real("no_such_function", *types)
                number = getattr(errno, request.param)
                return lambda *_: number if name.startswith("posix_") else -1, lambda: number

            monkeypatch.setattr(optional, "_c_function", look_up)
        elif request.param == "missing":
            monkeypatch.delattr(target, raising=False)
        else:
            monkeypatch.setattr(target, failing(request.param), raising=False)

    return take_away


def test_a_cached_read_leaves_the_work_to_a_thread(take_away, path) -> None:
    take_away("os.preadv")
    with contextlib.closing(FILES.open(path, OpenMode.READ)) as file:
        assert file.read_cached(5, 100) is None
        assert file.read_at(5, 100) == CONTENT[5:105]


def test_a_cached_read_never_waits_without_its_flag(monkeypatch, path) -> None:
    def without_preadv2(*_: object) -> None:
        raise NotImplementedError

    with contextlib.closing(FILES.open(path, OpenMode.READ)) as file:
        monkeypatch.delattr(os, "RWF_NOWAIT", raising=False)
        assert file.read_cached(0, 100) is None
        monkeypatch.setattr(os, "RWF_NOWAIT", 8, raising=False)
        monkeypatch.setattr(os, "preadv", without_preadv2)
        assert file.read_cached(0, 100) is None
        monkeypatch.setattr(os, "preadv", failing("EIO"))
        with pytest.raises(OSError, match="EIO"):
            file.read_cached(0, 100)


@pytest.mark.parametrize("mode", [OpenMode.UPDATE, OpenMode.JOURNAL])
def test_all_buffers_are_written_and_read_without_vectored_calls(take_away, path, mode) -> None:
    take_away("os.pwritev")
    take_away("os.preadv")
    buffers = [b"a" * 96, b"", b"b" * (PAGE_BYTES - 96), b"c" * PAGE_BYTES]
    with contextlib.closing(FILES.open(path, mode)) as file:
        file.write_at(PAGE_BYTES, buffers)
        expected = CONTENT[:PAGE_BYTES] + b"".join(buffers) + CONTENT[3 * PAGE_BYTES :]
        assert file.read_at(7, len(CONTENT)) == expected[7:]


@pytest.mark.parametrize("direct", [optional.O_DIRECT, 0])
def test_a_journal_syncs_every_write_with_or_without_direct_io(monkeypatch, path, direct) -> None:
    monkeypatch.setattr(optional, "O_DIRECT", direct)
    monkeypatch.delattr(os, "preadv")
    with contextlib.closing(FILES.open(path, OpenMode.JOURNAL)) as file:
        assert file.read_at(0, 10) == CONTENT[:10]
        flags = Path(f"/proc/self/fdinfo/{file._descriptor}").read_text().split()[3]
        assert int(flags, 8) & os.O_DSYNC


def test_fsync_replaces_fdatasync(take_away, monkeypatch) -> None:
    synced: list[int] = []
    take_away("os.fdatasync")
    monkeypatch.setattr(os, "fsync", synced.append)
    optional.sync_data(7)
    assert synced == [7]


@pytest.mark.parametrize("code", ["EIO", "ENOSPC", *REFUSALS])
def test_a_failed_sync_is_not_repeated(monkeypatch, code) -> None:
    monkeypatch.setattr(os, "fdatasync", lambda file: failing(code if file == 7 else "EBADF")())
    monkeypatch.setattr(os, "fsync", lambda _: pytest.fail("this would hide the failure"))
    with pytest.raises(OSError, match=code):
        optional.sync_data(7)


def test_dropping_pages_replaces_sync_file_range(take_away, monkeypatch) -> None:
    dropped = []
    take_away("libc.sync_file_range")
    monkeypatch.setattr(optional, "drop_cached_pages", lambda *range: dropped.append(range))
    optional.start_writeback(7, PAGE_BYTES, 2 * PAGE_BYTES)
    optional.wait_for_writeback(7, 0, PAGE_BYTES)
    assert dropped == [(7, PAGE_BYTES, 2 * PAGE_BYTES)]


@pytest.mark.parametrize("code", ["EIO", "ENOSPC", "EPERM", "EOPNOTSUPP"])
@pytest.mark.parametrize("call", [optional.start_writeback, optional.wait_for_writeback])
def test_a_failed_writeback_is_not_taken_for_a_missing_call(monkeypatch, call, code) -> None:
    monkeypatch.setattr(
        optional, "_sync_file_range", lambda file, *_: failing(code if file == 7 else "EBADF")()
    )
    with pytest.raises(OSError, match=code):
        call(7, 0, PAGE_BYTES)


def test_a_sandbox_need_not_be_able_to_wait_for_writeback(monkeypatch) -> None:
    asked = []

    def sandboxed(file, *_):
        asked.append(file)
        failing("ENOSYS" if file == 7 else "EBADF")()

    monkeypatch.setattr(optional, "_sync_file_range", sandboxed)
    optional.wait_for_writeback(7, 0, PAGE_BYTES)
    assert 7 in asked


def test_the_size_of_the_memory_is_that_of_the_kernel_or_unknown(monkeypatch) -> None:
    kibibytes = int(Path("/proc/meminfo").read_text().split()[1])
    assert optional.physical_memory_bytes() >= 1024 * kibibytes  # A container may show less.
    monkeypatch.delattr(os, "sysconf")
    assert optional.physical_memory_bytes() == 0


def test_sync_replaces_syncfs(take_away, monkeypatch, path) -> None:
    calls = []
    monkeypatch.setattr(os, "sync", lambda: calls.append("sync"))
    take_away("libc.syncfs")
    FILES.sync_file_system(path)
    assert calls == ["sync"]


def test_no_fallocate_is_like_a_file_system_without_holes(take_away, path) -> None:
    take_away("libc.fallocate")
    with contextlib.closing(FILES.open(path, OpenMode.UPDATE)) as file:
        with pytest.raises(OSError) as raised:
            file.punch_hole(0, PAGE_BYTES)
        assert raised.value.errno == errno.EOPNOTSUPP
        assert file.read_at(0, len(CONTENT)) == CONTENT


def test_the_c_library_drops_pages_if_python_cannot(monkeypatch, path, caplog) -> None:
    monkeypatch.delattr(os, "posix_fadvise")
    FILES.uncache(path)
    assert not caplog.records
    with pytest.raises(OSError) as raised:
        optional.drop_cached_pages(-1, 0, 0)
    assert raised.value.errno == errno.EBADF


def test_pages_that_cannot_be_dropped_are_reported_once(take_away, path, caplog) -> None:
    take_away("os.posix_fadvise")
    take_away("libc.posix_fadvise")
    FILES.uncache(path)
    FILES.uncache(path)
    (message,) = caplog.messages
    assert "posix_fadvise" in message


@pytest.mark.parametrize("has_ctypes", [True, False])
def test_the_c_library_is_reached_with_or_without_ctypes(monkeypatch, path, has_ctypes) -> None:
    if not has_ctypes:
        monkeypatch.setitem(sys.modules, "ctypes", None)
    assert optional.file_system_type("/proc") == 0x9FA0
    with pytest.raises(FileNotFoundError):
        optional.file_system_type(f"{path}-missing")
    with contextlib.closing(FILES.open(path, OpenMode.UPDATE)) as file:
        file.punch_hole(2**32, PAGE_BYTES)
        file.punch_hole(PAGE_BYTES, PAGE_BYTES)
        assert file.read_at(0, 2 * PAGE_BYTES) == CONTENT[:PAGE_BYTES] + bytes(PAGE_BYTES)
    with pytest.raises(OSError, match="has no such_function"):
        optional._call_c("such_function", ("int", 0))


def test_calls_that_only_tune_the_process_may_fail(take_away, path) -> None:
    for name in ("mallopt", "malloc_trim", "prctl", "statfs"):
        take_away(f"libc.{name}")
    take_away("os.nice")
    take_away("os.sched_getaffinity")
    optional.set_malloc_option(-8, 1)
    optional.trim_heap()
    optional.signal_when_parent_ends(0)
    optional.lower_priority(1)
    assert not FILES.keeps_partial_extents(path)
    assert optional.usable_cores() == os.cpu_count()


def test_socket_options_that_python_does_not_know_are_still_set(monkeypatch) -> None:
    numbers = (socket.TCP_KEEPIDLE, socket.TCP_KEEPINTVL, socket.TCP_KEEPCNT, TCP_NOTSENT_LOWAT)
    for name in ("TCP_KEEPIDLE", "TCP_KEEPINTVL", "TCP_KEEPCNT", "TCP_NOTSENT_LOWAT"):
        monkeypatch.delattr(socket, name, raising=False)
    with socket.socket() as sock:
        keep_alive(sock)
        assert [sock.getsockopt(socket.IPPROTO_TCP, n) for n in numbers] == [30, 10, 6, 65_536]


def test_a_refused_socket_option_does_not_stop_the_others() -> None:
    tried = []

    def refuse(level: int, number: int, value: int) -> None:
        tried.append(number)
        failing("ENOPROTOOPT")()

    options = {"TCP_KEEPCNT": 1, "TCP_UNHEARD_OF": 1, "TCP_NOTSENT_LOWAT": 1}
    optional.tune_socket(SimpleNamespace(setsockopt=refuse), socket.IPPROTO_TCP, options)
    assert tried == [socket.TCP_KEEPCNT, TCP_NOTSENT_LOWAT]


def test_suspended_time_counts_although_python_lacks_the_constant(monkeypatch) -> None:
    readings = {time.CLOCK_BOOTTIME: 123}
    monkeypatch.delattr(time, "CLOCK_BOOTTIME")
    monkeypatch.setattr(time, "clock_gettime_ns", readings.__getitem__)
    assert optional.boot_clock()() == 123


def test_a_kernel_without_the_boot_clock_is_reported_once(monkeypatch, caplog) -> None:
    monkeypatch.setattr(time, "clock_gettime_ns", failing("EINVAL"))
    readings = [time.monotonic_ns(), optional.boot_clock()(), optional.boot_clock()()]
    assert sorted(readings) == readings and readings[-1] <= time.monotonic_ns()
    (message,) = caplog.messages
    assert "CLOCK_BOOTTIME" in message


async def test_a_backup_says_that_python_lacks_sqlite(monkeypatch) -> None:
    monkeypatch.setitem(sys.modules, "sqlite3", None)
    with pytest.raises(BackupFailed, match="built without it"):
        async with open_scratch():
            pytest.fail("opened")
