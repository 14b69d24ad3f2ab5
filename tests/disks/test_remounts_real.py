"""A real appliance and privileged service, with ext4 on loop devices that fail for a moment.

The machine is a mount namespace. As under systemd, the appliance and the service each have another
one that follows it. The test stands in for systemd itself.
"""

import contextlib
import fcntl
import json
import os
import random
import socket
import struct
import sys
import threading
from pathlib import Path

import pytest
from botocore.exceptions import BotoCoreError, ClientError

from garage_lite.privileged.commands import CommandResult, LocalSystem
from garage_lite.privileged.disks import UNITS, Disks, Owner, mount_unit, systemd_escape
from garage_lite.privileged.host import HostControl
from garage_lite.privileged.server import PrivilegedServer, operation_handlers
from tests.clients.conftest import Site, boto_client
from tests.disks.namespace import MountNamespace
from tests.e2e.appliance import Appliance
from tests.support.requirements import require_programs, require_root
from tests.support.waiting import until

pytestmark = [pytest.mark.tier("slow"), pytest.mark.timeout(600)]

LOOP_SET_STATUS64, LOOP_GET_STATUS64, SIZE_LIMIT_AT = 0x4C04, 0x4C05, 32
FIRST, ADDED = "/srv/disk-0000000a", "/srv/disk-0000000b"
FOLLOWING = ("unshare", "--mount", "--propagation=slave")


class Machine(LocalSystem):
    def __init__(self, stack, folder):
        super().__init__()
        self._stack, self._folder, self.devices, self.units = stack, folder, {}, {}
        namespace = MountNamespace(stack)
        self.inside, self.must = namespace.inside, namespace.must

    def plug(self, path):
        image = self._folder / Path(path).name
        self.must("truncate", "--size=3G", str(image))
        self.must("mkfs.ext4", "-q", "-e", "remount-ro", str(image))
        device = self.devices[path] = self.must("losetup", "--find", "--show", str(image))
        self._stack.callback(self.must, "losetup", "--detach", device)
        unit = mount_unit(path, "0").replace("/dev/disk/by-uuid/0", device)
        self.units[f"{UNITS}/{systemd_escape(path)}.mount"] = unit
        self.must("mount", "--mkdir", device, path)

    def set_failing(self, path, is_failing):
        """Shrink the device to one page, beyond which all I/O fails, or undo that."""
        with open(self.devices[path], "rb") as device:
            status = bytearray(232)
            fcntl.ioctl(device, LOOP_GET_STATUS64, status)
            struct.pack_into("=Q", status, SIZE_LIMIT_AT, 4096 * is_failing)
            fcntl.ioctl(device, LOOP_SET_STATUS64, status)

    def read(self, path):
        return self.units.get(path, "")

    def run(self, *words, given="", seconds=60):
        match words:
            case ("systemd-run", _, _, _, _, *command):
                return super().run(*self.inside, *command)
            case ("systemctl", "start", unit):
                (path,) = (each for each in self.devices if f"{systemd_escape(each)}.mount" == unit)
                return super().run(*self.inside, "mount", self.devices[path], path)
            case ("systemctl", *_):
                return CommandResult(0, "", "")
        return super().run(*self.inside, *FOLLOWING, *words, seconds=seconds)


def serve(stack, machine, path):
    listening = stack.enter_context(socket.socket(socket.AF_UNIX))
    listening.bind(str(path))
    listening.listen()
    handlers = operation_handlers(Disks(machine, Owner(0, 0)), HostControl(machine), None)
    has_ended = threading.Event()
    server = PrivilegedServer(listening, {os.getuid()}, handlers)
    thread = threading.Thread(target=server.serve, args=(0.2, lambda: not has_ended.is_set()))
    thread.start()
    stack.callback(thread.join)
    stack.callback(has_ended.set)


@pytest.fixture
def running(tmp_path, monkeypatch):
    require_root("mount loop devices")
    require_programs("losetup", "mkfs.ext4", "e2fsck", "unshare", "nsenter")
    with contextlib.ExitStack() as stack:
        machine, box = Machine(stack, tmp_path), Appliance(tmp_path)
        machine.plug(FIRST)
        machine.plug(ADDED)
        serve(stack, machine, box.caretaker)
        manager = stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
        manager.bind("")
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{manager.getsockname()[1:].decode()}")
        box.program = (*machine.inside, *FOLLOWING, sys.executable, "-m", "garage_lite")
        monkeypatch.setattr(box, "_command", lambda: [*box.program, "-c", str(box.config)])
        box.storage = Path(FIRST, "garage-lite")
        stack.callback(box.kill)
        box.start()
        box.set_up(finish=True)
        yield box, machine


def try_upload(s3, key, content):
    try:
        s3.put_object(Bucket="photos", Key=key, Body=content)
    except BotoCoreError, ClientError:
        return False
    return True


def wait_for_remounts(box, count):
    def has_happened():
        if (status := box.process.poll()) is not None:
            assert status and "Traceback" not in box.log.read_text(), box.log_tail()
            box.kill()
            box.start()
        return box.log.read_text().count("again after errors") >= count

    until(has_happened, 120, pause=0.2, log=box.log_tail)


def states(box):
    (report,) = box.asked("ListDisks?node=self")["success"].values()
    return {disk["path"][: len(FIRST)]: disk["state"] for disk in report["disks"]}


def test_disks_take_writes_again_after_a_burst_of_errors(running):
    box, machine = running
    data = f"{FIRST}/garage-lite/data"
    listed = f'[{{path = "{data}", capacity = "1G"}}, {{path = "{ADDED}/data", capacity = "2G"}}]'
    box.config.write_text(box.config.read_text().replace(json.dumps(data), listed))
    box.stop()
    box.start_with_node()
    box.admin_headers()
    stored, chance = {}, random.Random(1)

    def upload():
        key, content = f"photo-{chance.random()}", chance.randbytes(300_000)
        if is_stored := try_upload(s3, key, content):
            stored[key] = content
        return is_stored

    with contextlib.closing(boto_client(Site(box.endpoint, box.create_key("app")))) as s3:
        s3.create_bucket(Bucket="photos")
        for count, path in enumerate((ADDED, FIRST, FIRST), 1):
            assert all(upload() for _ in range(10))
            # Creating a file on the failing device could fail before it reaches the journal.
            machine.must("touch", f"{path}/note")
            machine.set_failing(path, True)
            machine.run("sh", "-c", f"touch {path}/note; sync {path}/note")  # aborts the journal
            until(lambda at=path: [upload()] and states(box)[at] != "working", 60, log=box.log_tail)
            if count == 3:  # The node also has to start on the failed file system.
                box.kill()
                box.start_with_node()
            machine.set_failing(path, False)
            assert machine.run("touch", f"{path}/other").status, "ext4 has not stopped"
            wait_for_remounts(box, count)
            until(upload, 120, pause=0.5, log=box.log_tail)
            until(lambda at=path: states(box)[at] == "failing", 60, pause=0.5, log=box.log_tail)
            machine.must("touch", f"{path}/other")
        for key, content in stored.items():
            assert s3.get_object(Bucket="photos", Key=key)["Body"].read() == content

    def remounts():
        events = box.asked("ListClusterEvents")
        return [each["detail"]["path"] for each in events if each["kind"] == "disk_remounted"]

    until(lambda: remounts() == [FIRST, FIRST, ADDED], 90, pause=0.5, log=box.log_tail)
    until(lambda: box.cli("disk", "list").count("not read: ") == 2, 60, pause=2)
