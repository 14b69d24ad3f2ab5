"""Real nodes on the volumes that people have: NTFS, exFAT, mergerfs, a NAS's share and a pod's."""

from __future__ import annotations

import contextlib
import os
import re
import stat
import subprocess
from pathlib import Path

import pytest

from tests.durability.power import own_mounts
from tests.durability.small_disk import fill_up, fuse_disk, small_disk
from tests.e2e.appliance import Appliance
from tests.services.backup.machine import Machine, examples
from tests.support.foreign_entries import litter
from tests.support.process import Key, NodeProcess, without_secret
from tests.support.requirements import require_programs, require_root
from tests.support.volume_process import VolumeProcess
from tests.support.waiting import until

KEY = Key("admin", "a long password")
OBJECTS = {"large": os.urandom(2_500_000), "a:b?": b"name", "A": b"upper", "a": b"lower"}
OBJECTS[".DS_Store"] = b"an object"
OTHER_USER = 4321
WITHOUT_PRIVILEGES = ["setpriv", "--bounding-set=-all", "--inh-caps=-all"]
"""Root without capabilities obeys modes like any user, and can still reach the interpreter."""


class Box(VolumeProcess):
    def __init__(self, directory: Path) -> None:
        require_root("mount disks and change owners")
        require_programs("setpriv")
        super().__init__(directory)
        self.root_key = KEY

    def _command(self) -> list[str]:
        return [*WITHOUT_PRIVILEGES, *super()._command()]

    def run(self, *words: object) -> subprocess.CompletedProcess[str]:
        line = [*self._command(), *map(str, words)]
        return subprocess.run(line, capture_output=True, text=True, timeout=120)

    def call(self, method: str, name: str = "", body: bytes = b"", statuses=(200, 204)) -> bytes:
        with self.s3_client(KEY, "us-east-1") as client:
            reply = client.call(method, "photos", name, body=body)
        assert reply.status in statuses, self.log_tail()
        return reply.body

    def store(self) -> None:
        self.call("PUT")
        for name, body in OBJECTS.items():
            self.call("PUT", name, body)

    def check(self) -> None:
        assert {name: self.call("GET", name) for name in OBJECTS} == OBJECTS


@contextlib.contextmanager
def mounted(kind: str, tmp_path: Path):
    """Yield a directory on a file system of this kind."""
    disk = tmp_path / "disk"
    if kind in ("exFAT", "NTFS"):
        with fuse_disk(tmp_path / "disk.img", disk, 1024, kind):
            yield disk
    elif kind == "mergerfs":
        require_root("mount mergerfs")
        require_programs("mergerfs")
        disk.mkdir()
        (tmp_path / "branch").mkdir()
        with own_mounts():
            options = "cache.files=off,minfreespace=1M"
            subprocess.run(["mergerfs", "-o", options, tmp_path / "branch", disk], check=True)
            try:
                yield disk
            finally:
                subprocess.run(["umount", disk], check=True)
    else:
        disk.mkdir()
        yield disk


@pytest.mark.parametrize("kind", ["exFAT", "NTFS", "mergerfs", "NAS"])
def test_everything_that_writes_files(tmp_path, kind):
    with mounted(kind, tmp_path) as disk, contextlib.ExitStack() as cleanup:
        foreign: list[Path] = []

        def other_software_runs() -> None:
            foreign.extend(litter(disk, OTHER_USER if kind == "NAS" else None))

        for name in ("volume/meta/metalog", "volume/data/tmp", "backup", "export", "new/meta"):
            (disk / name).mkdir(parents=True)
        other_software_runs()
        box = Box(disk)
        box.log = tmp_path / "log"
        cleanup.callback(box.kill)
        box.start()
        box.store()
        for _ in range(2):
            box.cli("meta", "snapshot")
            box.cli("backup", "create", str(disk / "backup"), timeout=120)
            box.cli("export", "photos", str(disk / "export"), timeout=120)
            other_software_runs()
        box.cli("meta", "compact")
        box.kill()

        box.start()
        box.check()
        troubles = box.run("troubles")
        assert "loss" not in troubles.stdout.lower() and "damage" not in troubles.stdout
        box.stop()
        doctor = box.run("doctor", "--blocks")
        assert doctor.returncode == 0 and "unfinished" not in doctor.stdout, doctor
        log = box.log.read_text()
        assert "Traceback" not in log and " ERROR " not in log
        if kind != "NAS":
            warning = rf"The file system of {disk}/volume/meta, {disk}/volume/data is \S*{kind}"
            assert len(re.findall(warning, log)) == 2
            assert re.search(warning, troubles.stderr) and re.search(warning, doctor.stderr)
        assert (disk / "export/large").read_bytes() == OBJECTS["large"]
        assert [path for path in foreign if not path.exists()] == []

        box.cli("backup", "verify", str(disk / "backup"))
        box.cli("backup", "restore", str(disk / "backup"), "--into", str(disk / "new"))
        box.options = ["-c", str(disk / "new/garage.toml")]
        box.start()
        box.check()
        box.stop()


def test_the_manuals_copy_on_exfat_is_restored_for_the_nodes_user(tmp_path):
    with mounted("exFAT", tmp_path) as disk, contextlib.ExitStack() as cleanup:
        machine = Machine(tmp_path)
        cleanup.callback(machine.kill)
        machine.usb = disk
        machine.set_up()
        machine.call("PUT", "large", OBJECTS["large"])
        meta, data = machine.directory / "meta", machine.directory / "data"
        subprocess.run(["chown", "-R", str(OTHER_USER), meta, data], check=True)
        copy, back = examples("backup.md", "A snapshot and a copy of the data directory")
        machine.follow(copy)
        machine.stop()
        for lost in (meta / "metalog", data):
            lost.rename(tmp_path / f"old-{lost.name}")
        *restore, start = back
        machine.follow(restore)
        for top in (meta / "metalog", data):
            assert {path.stat().st_uid for path in (top, *top.rglob("*"))} == {OTHER_USER}
            assert stat.S_IMODE(top.stat().st_mode) == 0o700
        machine.follow([start])
        assert machine.call("GET", "large") == OBJECTS["large"]


def open_files(volume: Path) -> set[str]:
    secrets = ("garage.toml", "meta/joined.toml", "meta/node_key", "meta/metalog")
    return {name for name in secrets if stat.S_IMODE((volume / name).stat().st_mode) & 0o077}


def test_modes_that_a_platform_has_changed(tmp_path):
    with Box(tmp_path).running(lay_out=False, stop=False) as box:
        box.store()
        box.stop()
        for change, is_restored in (
            (f"chgrp -R {OTHER_USER} . && chmod -R ug+rwX . && chmod g+s . meta data", True),
            ("chmod -R 777 .", True),
            (f"chown -R {OTHER_USER}:0 . && chmod -R o=,ug=rwX .", False),
        ):
            subprocess.run(change, shell=True, check=True, cwd=box.volume)
            before = open_files(box.volume)
            assert box.run("doctor").returncode == 0
            box.log.write_text("")
            box.start()
            box.check()
            box.call("PUT", "more", os.urandom(10_000))
            box.cli("meta", "snapshot")
            box.stop()
            assert len(before) == 4 and open_files(box.volume) == (set() if is_restored else before)
            assert ("may be able to read the secrets" in box.log_tail()) is not is_restored


def refusal(box: Box) -> str:
    done = box.run("server")
    return error_of(done.returncode, done.stderr)


def error_of(status: int, log: str) -> str:
    (message,) = [line for line in log.splitlines() if line.startswith("Error: ")]
    assert status == 1 and "Traceback" not in log and "doctor" not in message
    return message


def test_a_file_of_another_user_is_named(tmp_path):
    with Box(tmp_path).running(lay_out=False, stop=False) as box:
        box.store()
        box.cli("meta", "compact")
        box.stop()
        metalog = box.volume / "meta/metalog"
        paths = [box.volume / name for name in ("meta/joined.toml", "meta/node_key", "data/packs")]
        paths += [metalog, min(metalog.glob("segment-*")), max(metalog.glob("log-*"))]
        for path in paths:
            os.chown(path, OTHER_USER, OTHER_USER)
            assert f"{path} has owner {OTHER_USER}:{OTHER_USER}" in refusal(box)
            os.chown(path, 0, 0)
        box.start()
        box.check()
        assert "loss" not in box.run("troubles").stdout.lower()


@pytest.mark.parametrize("free_kib", [0, 8, 20, 1000])
def test_a_first_start_on_a_full_disk_does_not_stop_the_second(tmp_path, free_kib):
    require_root("mount a disk")
    with own_mounts(), small_disk(tmp_path / "disk", 200) as disk:
        box = Box(disk)
        box.log = tmp_path / "log"
        fill_up(disk / "other")
        os.truncate(disk / "other", (disk / "other").stat().st_size - free_kib * 1024)
        with box:
            box.launch()
            until(lambda: box.process.poll() is not None or " is ready" in box.log_tail())
            if box.process.poll() is None:  # With nearly enough room, the order of writes decides.
                assert free_kib == 1000 and "disk is full" in box.log_tail()
                box.stop()
            else:
                message = error_of(box.process.returncode, box.log_tail())
                assert str(box.volume) in message and re.search("is full|No space left", message)
                box.kill()
            (disk / "other").unlink()
            box.start()
            box.store()
            assert "is tmpfs, which is in memory" in box.log_tail()


@pytest.mark.parametrize("name", ["meta", "data"])
def test_a_read_only_mount_is_named(tmp_path, name):
    require_root("mount a disk")
    node = NodeProcess(tmp_path)
    with own_mounts(), small_disk(tmp_path / name, 200) as disk:
        subprocess.run(["mount", "-o", "remount,ro", disk], check=True)
        node.launch()
        assert node.process.wait(120) == 1
        assert f"{disk} is on a read-only file system" in node.log_tail()
        node.kill()
        subprocess.run(["mount", "-o", "remount,rw", disk], check=True)
        node.start()
        node.stop()


@pytest.mark.parametrize("was_killed", [False, True])
def test_a_single_node_serves_reads_from_its_only_disk_when_that_is_read_only(tmp_path, was_killed):
    require_root("mount a disk")
    with own_mounts(), small_disk(tmp_path / "disk", 300) as disk:
        box = Box(disk)
        box.log = tmp_path / "log"
        with box.running(lay_out=False, stop=False):
            box.store()
            box.kill() if was_killed else box.stop()
            subprocess.run(["mount", "-o", "remount,ro", disk], check=True)
            box.start()
            box.check()
            assert b"<Key>large</Key>" in box.call("GET")
            box.call("PUT", "new", bytes(100_000), statuses=[503])
            box.call("DELETE", "large", statuses=[503])
            assert "read-only" in (said := box.run("troubles").stdout) and "permission" not in said
            assert "mount it writable" in said
            assert "another node is running" in box.run("server").stderr
            subprocess.run(["mount", "-o", "remount,rw", disk], check=True)
            until(lambda: "Restart the node to accept writes" in box.log_tail())
            assert "Traceback" not in box.log_tail()
            box.stop()
            box.start()
            box.call("PUT", "new", b"new")
            box.check()


def test_the_wizard_and_a_joined_node_on_exfat(tmp_path):
    disk = tmp_path / "usb"
    with fuse_disk(tmp_path / "disk.img", disk, 3072), contextlib.ExitStack() as cleanup:
        for name in ("first/disk", "second"):
            (disk / name).mkdir(parents=True)
        litter(disk)
        first, second = Appliance(disk / "first"), NodeProcess(disk / "second")
        first.log, second.log = tmp_path / "first.log", tmp_path / "second.log"
        cleanup.callback(first.kill)
        cleanup.callback(second.kill)
        first.start()
        first.set_up()
        without_secret(second)
        second.cli("node", "join", first.cli("node", "invite", "--quiet").strip())
        second.config.write_text(second.config.read_text().replace("factor = 1", 'factor = "auto"'))
        identifier = second.cli("node", "id", "-q")[:16]
        second.start()
        first.kill()
        second.kill()
        litter(disk)
        first.start_with_node()
        second.start()
        until(lambda: identifier in first.cli("status"), pause=0.2, log=first.log_tail)
        assert "has no journal" in first.log_tail() and "has no journal" in second.log_tail()
