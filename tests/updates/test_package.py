"""Tests updating the Debian package, from the upload in the console to its installation.

The host is simulated, but the privileged service is real. packaging/checks/installtest.py runs the
same test on a real Debian system.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from garage_lite.privileged.upgrade import PackageUpgrader
from tests.e2e.appliance import Appliance
from tests.e2e.browser import PASSWORD
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.privileged.host import INSTALLED, SimBox, SimPrivilegedService
from tests.support.waiting import until
from tests.updates.programs import FOLDER_SCRIPT, KEY, NEW, OLD, make_program, make_update

CONTENT = b"a package" * 100_000


class Box(Appliance, ConsoleNode):
    """An appliance that is installed as a package."""


@pytest.fixture
def machine() -> SimBox:
    return SimBox()


@pytest.fixture
def client(tmp_path: Path, machine: SimBox) -> Iterator[Client]:
    """Provide a client that is logged in to an appliance with a running privileged service."""
    box = Box(tmp_path)
    program = make_program(tmp_path / "garage-lite", OLD, {}, FOLDER_SCRIPT)
    box.program = (str(program),)
    kept = tmp_path / "kept"
    kept.mkdir()
    machine.kept = str(kept)
    public, offered = bytes(KEY.verify_key).hex(), str(tmp_path / "state")
    packages = PackageUpgrader(machine, INSTALLED, public, staging_dir=offered, cache_dir=str(kept))
    privileged = SimPrivilegedService(
        box.caretaker, machine, {os.getuid()}, packages=packages, idle=300
    )
    box.start()
    try:
        box.set_up()
        yield Client(box)
        box.stop()
    finally:
        box.kill()
        privileged.end()


def own_status(client: Client) -> Any:
    (status,) = client.ask("GET", "/v2/GetUpdateStatus", node="self")["success"].values()
    return status


def install(client: Client, tmp_path: Path) -> Any:
    """Upload and install a new version, and return the console's final update status."""
    file = tmp_path / "new.deb"
    file.write_bytes(CONTENT)
    taken = client.call("PUT", "/api/update", make_update(file, NEW).read_bytes())
    assert taken.json == {"version": NEW, "date": "2026-12-31"}
    assert client.ask("GET", "/api/update")["ready"] == NEW
    client.ask("POST", "/api/update", {"version": NEW, "password": PASSWORD})
    until(lambda: not (tmp_path / "state" / "package.deb").exists())
    until(lambda: not own_status(client)["updating"])
    return client.ask("GET", "/api/update")


@pytest.mark.tier("slow")
def test_the_system_installs_it(client: Client, machine: SimBox, tmp_path: Path) -> None:
    told = client.ask("GET", "/api/update")
    assert (told["form"], told["takesUpdates"], told["goesBack"]) == ("folder", True, True)
    program = make_update(make_program(tmp_path / "new", NEW), NEW).read_bytes()
    answer = client.call("PUT", "/api/update", program)
    assert answer.status == 400 and "different package type" in answer.json["message"]

    machine.failing = {"apt-get"}
    told = install(client, tmp_path)
    assert told["failed"] == {"version": NEW, "why": "E: dpkg was interrupted"}
    machine.failing = set()
    assert install(client, tmp_path)["failed"] is None
    assert machine.installed == CONTENT
