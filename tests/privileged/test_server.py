"""Tests the privileged service's socket: access control, and that it survives hostile clients."""

from __future__ import annotations

import json
import logging
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from garage_lite.privileged import server as module
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.disks import Disks, Owner
from garage_lite.privileged.host import HostControl
from garage_lite.privileged.protocol import OPERATIONS, REQUEST_BYTES_MAX, Refused
from garage_lite.privileged.server import operation_handlers
from garage_lite.privileged.upgrade import PackageUpgrader
from tests.privileged.host import INSTALLED, SimBox, SimDisk, SimPrivilegedService


@pytest.fixture
def opened(tmp_path: Path) -> Iterator[SimPrivilegedService]:
    box = SimBox(SimDisk("sda", model="Samsung T7"), SimDisk("sdb", file_system="ext4"))
    found = SimPrivilegedService(tmp_path / "sock", box, {os.getuid()})
    yield found
    found.close()


def test_every_verb_is_done() -> None:
    box = SimBox()
    packages = PackageUpgrader(box, INSTALLED, "")
    assert (
        operation_handlers(Disks(box, Owner(1, 1)), HostControl(box), packages).keys()
        == OPERATIONS.keys()
    )


async def test_a_node_asks(opened: SimPrivilegedService, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level(logging.INFO, "garage_lite.privileged")
    service = PrivilegedClient(opened.path)
    first, second = await service.call("list_disks")
    assert (first["model"], first["state"], second["state"]) == ("Samsung T7", "empty", "full")
    made = await service.call("format_disk", disk=first["id"], confirmation="")
    assert made == {"path": opened.box.disks["sda"].mounted}
    with pytest.raises(Refused) as refused:
        await service.call("format_disk", disk=second["id"], confirmation="")
    assert refused.value.code == "unconfirmed"
    told = [record.getMessage() for record in caplog.records]
    assert any(f"User {os.getuid()}" in line and "format_disk disk='sda-" in line for line in told)
    assert any("refused" in line for line in told)


async def test_no_log_shows_a_password(
    opened: SimPrivilegedService, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.DEBUG)
    asked = {"network": "Café", "country": "FR"}
    await PrivilegedClient(opened.path).call("join_wifi", passphrase="correct horse", **asked)
    assert "join_wifi" in caplog.text and "correct horse" not in caplog.text


async def test_a_bug_in_a_verb_ends_nothing(opened: SimPrivilegedService) -> None:
    service = PrivilegedClient(opened.path)
    opened.box.disks["sda"].size = "huge"  # type: ignore[assignment]
    for _ in range(2):
        with pytest.raises(Refused) as refused:
            await service.call("list_disks")
        assert refused.value.code == "failed"


async def test_without_a_privileged_service(tmp_path: Path) -> None:
    with pytest.raises(Refused) as refused:
        await PrivilegedClient(str(tmp_path / "nobody")).call("list_disks")
    assert refused.value.code == "absent"


def test_others_are_turned_away_by_what_the_kernel_says(tmp_path: Path) -> None:
    found = SimPrivilegedService(tmp_path / "sock", SimBox(), {os.getuid() + 1})
    answer = json.loads(found.raw(b'{"verb": "list_disks"}\n'))
    assert answer["refused"] == "forbidden" and not found.box.ran
    found.close()


def test_hostile_visitors(opened: SimPrivilegedService, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "TALK_SECONDS_MAX", 0.2)
    silent = socket.socket(socket.AF_UNIX)
    silent.connect(opened.path)  # sends nothing, and delays the others only until the timeout
    for content in (b"", b"\0" * 100, b"GET / HTTP/1.1\r\n\r\n", b"x" * REQUEST_BYTES_MAX * 9):
        try:
            answer = opened.raw(content)
        except BrokenPipeError, ConnectionResetError:
            continue  # the request was so long that the server disconnected
        assert json.loads(answer)["refused"] == "malformed"
    with socket.socket(socket.AF_UNIX) as hasty:
        hasty.connect(opened.path)
        hasty.sendall(b'{"verb": "list_disks"}\n')
    silent.close()
    assert len(json.loads(opened.raw(b'{"verb": "list_disks"}\n', end=False))["done"]) == 2
