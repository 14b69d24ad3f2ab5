"""An appliance with a simulated privileged service, which the test restarts as systemd would."""

from __future__ import annotations

import os
import signal
import socket

import pytest

from tests.e2e.appliance import START_SECONDS_MAX
from tests.e2e.client import Client
from tests.e2e.console_appliance import ConsoleAppliance
from tests.privileged.host import SimBox, SimDisk, SimPrivilegedService
from tests.support.waiting import until


@pytest.fixture
def machine():
    return SimBox(SimDisk("sda", model="<b>New</b> disk"), with_folders=True)


@pytest.fixture
def box(tmp_path, machine, monkeypatch):
    """An appliance that believes that systemd runs it. The tests restart it in systemd's place."""
    found = ConsoleAppliance(tmp_path)
    privileged = SimPrivilegedService(
        found.caretaker, machine, {os.getuid()}, mounts=str(tmp_path / "srv"), idle=900
    )
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager:
        manager.bind("")
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{manager.getsockname()[1:].decode()}")
        found.start()
        try:
            found.setup_code()
            found.process.send_signal(signal.SIGHUP)  # before the setup, it must not be fatal
            found.set_up(finish=True)
            yield found
        finally:
            found.kill()
            privileged.end()


def ended_with(box, status):
    assert box.process.wait(START_SECONDS_MAX) == status, box.log_tail()
    box.kill()


def wait_for(box, path, status, headers):
    until(lambda: box.ask(path, headers)[0] == status, pause=0.05, log=box.log_tail)


def store_a_file(box):
    client = Client(box)
    path, content = f"{client.bucket('photos')}/content", bytes(range(256)) * 1000
    assert client.call("PUT", path, content, key="a").status == 200
    return lambda: Client(box).call("GET", path, key="a").body == content
