"""Tests the notifications that the service manager receives, on a real datagram socket."""

from __future__ import annotations

import asyncio
import secrets
import signal
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest
from aiohttp import ClientSession, web

from garage_lite.systemd import SystemdNotifier
from garage_lite.web.admin.service import open_port
from tests.core.disk.lsm.metadata_world import open_store
from tests.sim.harness.files import SimFiles
from tests.support.process import NodeProcess
from tests.support.waiting import until_async

PROCESS = 4711


@pytest.fixture
def listener(tmp_path: Path) -> Iterator[socket.socket]:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind(str(tmp_path / "notify"))
        listener.settimeout(5)
        yield listener


def supervisor(listener: socket.socket, **variables: str) -> SystemdNotifier:
    address = listener.getsockname()
    if isinstance(address, bytes):
        address = "@" + address[1:].decode()
    return SystemdNotifier({"NOTIFY_SOCKET": address, **variables}, PROCESS, lambda: 123)


def test_each_state_is_one_datagram(listener: socket.socket) -> None:
    told = supervisor(listener)
    told.ready()
    assert listener.recv(500).split(b"\n")[0] == b"READY=1"
    told.reloading()
    assert listener.recv(500) == b"RELOADING=1\nMONOTONIC_USEC=123"
    told.stopping()
    assert listener.recv(500).split(b"\n")[0] == b"STOPPING=1"


def test_ports_are_taken_over_only_by_the_process_they_are_meant_for() -> None:
    def handed_over(**variables: str) -> tuple[str, ...]:
        return SystemdNotifier(variables, PROCESS, lambda: 0).inherited_sockets

    assert handed_over(LISTEN_PID=str(PROCESS), LISTEN_FDS="2") == ("fd:3", "fd:4")
    assert handed_over(LISTEN_PID="1", LISTEN_FDS="2") == ()
    assert handed_over(LISTEN_PID=str(PROCESS), LISTEN_FDS="many") == ()
    assert handed_over() == ()


async def test_a_port_that_is_open_already_is_served() -> None:
    async def answer(request: web.BaseRequest) -> web.StreamResponse:
        return web.Response(text="here")

    given = socket.create_server(("127.0.0.1", 0))
    number = given.getsockname()[1]
    port = await open_port(answer, f"fd:{given.detach()}")
    try:
        assert port.port == number
        async with ClientSession() as client, client.get(f"http://127.0.0.1:{number}/") as reply:
            assert await reply.text() == "here"
    finally:
        await port.stop()


def test_an_abstract_socket_is_reached() -> None:
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as listener:
        listener.bind("\0garage-lite-test-" + secrets.token_hex(8))
        listener.settimeout(5)
        supervisor(listener).ready()
        assert listener.recv(500).startswith(b"READY=1")


@pytest.mark.parametrize("address", ["", "relative", "vsock:2:1234", "/nowhere/at/all"])
def test_a_missing_listener_is_no_error(address: str, caplog: pytest.LogCaptureFixture) -> None:
    told = SystemdNotifier({"NOTIFY_SOCKET": address}, PROCESS, lambda: 0)
    for _ in range(3):
        told.ready()
    assert len(caplog.records) == (1 if address.startswith("/") else 0)


@pytest.mark.parametrize(
    ("variables", "seconds"),
    [
        ({}, 0.0),
        ({"WATCHDOG_USEC": "3000000"}, 3.0),
        ({"WATCHDOG_USEC": "3000000", "WATCHDOG_PID": str(PROCESS)}, 3.0),
        ({"WATCHDOG_USEC": "3000000", "WATCHDOG_PID": "1"}, 0.0),
        ({"WATCHDOG_USEC": "soon"}, 0.0),
        ({"WATCHDOG_USEC": "-5"}, 0.0),
    ],
)
def test_the_watchdog_is_this_process_s(
    listener: socket.socket, variables: dict[str, str], seconds: float
) -> None:
    assert supervisor(listener, **variables).watchdog_seconds == seconds


async def test_the_watchdog_is_fed_only_while_all_is_alive(listener: socket.socket) -> None:
    hangs, hung = asyncio.Event(), asyncio.Event()
    looks = 0

    async def alive() -> None:
        nonlocal looks
        looks += 1
        if looks > 3:
            hung.set()
            await hangs.wait()

    told = supervisor(listener, WATCHDOG_USEC="3000")
    async with told.watchdog(alive):
        await asyncio.wait_for(hung.wait(), 10)
        await asyncio.sleep(0.02)
    listener.setblocking(False)
    heard = []
    with pytest.raises(BlockingIOError):
        while True:
            heard.append(listener.recv(500))
    assert heard == [b"WATCHDOG=1"] * 3


async def test_without_a_watchdog_nothing_is_asked(listener: socket.socket) -> None:
    async def alive() -> None:
        raise AssertionError

    async with supervisor(listener).watchdog(alive):
        await asyncio.sleep(0.01)


async def test_a_log_that_hangs_is_not_alive() -> None:
    files = SimFiles()
    store = await open_store(files)
    await store.is_alive()
    hangs, goes_on = threading.Event(), threading.Event()
    files.fail_if(lambda call, path: 0 if call != "write" or hangs.set() or goes_on.wait(10) else 5)
    written = store.commit([(b"\x20\x00a", b"1")])
    await until_async(hangs.is_set)
    with pytest.raises(TimeoutError):
        await asyncio.wait_for(store.is_alive(), 0.05)
    goes_on.set()
    await written
    await store.is_alive()
    await store.close()


@pytest.mark.tier("medium")
@pytest.mark.timeout(600)
def test_a_real_node_says_how_it_does(
    listener: socket.socket, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", listener.getsockname())
    monkeypatch.setenv("WATCHDOG_USEC", "600000")
    listener.settimeout(20)
    with NodeProcess(tmp_path).running(lay_out=False, stop=False) as node:
        assert listener.recv(500).startswith(b"READY=1")
        assert listener.recv(500) == b"WATCHDOG=1"
        assert node.process is not None
        node.process.send_signal(signal.SIGHUP)
        heard = {listener.recv(500).split(b"\n")[0] for _ in range(6)}
        assert heard == {b"RELOADING=1", b"READY=1", b"WATCHDOG=1"}
        node.stop()
        while not (last := listener.recv(500)).startswith(b"STOPPING=1"):
            assert last == b"WATCHDOG=1"
