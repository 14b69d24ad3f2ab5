"""garage-lite-boot on a Raspberry Pi, with a folder as its system and a model of the firmware."""

from __future__ import annotations

import contextlib
import itertools
import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

from checks import firmware
from image import boards, initrd, system
from image.boot import (
    config_txt,
    device_trees,
    drivers,
    files,
    identity,
    main,
    raspberry,
    sets,
    updates,
)
from image.boot.config_txt import SECTOR_BYTES
from image.boot.decisions import Verdict
from image.boot.loader import Selection
from image.boot.updates import Updates
from tests.support.requirements import require_programs

OLD, NEW, LATER = "6.12.9+deb13-arm64", "6.12.10+deb13-arm64", "6.12.11+deb13-arm64"
TREE = system.HERE / "tree"
DEBIANS_CONFIG = f"""\
# Do not modify this file!
#
{"# A comment.{0}" * 28}arm_64bit=1
upstream_kernel=1

kernel=vmlinuz-{OLD}
initramfs initrd.img-{OLD}
""".format("\n")
OWNERS = "dtparam=audio=off\n[pi4]\narm_boost=1\n"
OPTIONS = "console=tty0 root=LABEL=garage-root rw rootwait quiet owners=1\n"
GOOD, TRIAL = "0123abcd", "4567cdef"


class PowerCut(BaseException):
    pass


class Pi:
    """A box that was flashed with 0.2.0. Its power is cut when `writes_left` runs out."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root, self.loader, self.writes_left = root, raspberry.Raspberry(root), -1
        self.card, self.updates = self.loader.card, Updates(root, self.loader)
        self.synced, self.jobs = set[Path](), "reboot.target"
        monkeypatch.setattr(files, "run", self.run)
        monkeypatch.setattr(files, "sync", lambda path: None)
        monkeypatch.setattr(os, "fsync", lambda descriptor: None)
        monkeypatch.setenv("TMPDIR", str(root))
        self.install(OLD)
        for name, content in {
            raspberry.DEBIAN_SETTINGS: "CMA=0\n",
            f"{raspberry.DEBIAN_FIRMWARE}/start.elf": "",
            "run/systemd/system": "",
            "boot/firmware/config.txt": DEBIANS_CONFIG + OWNERS,
            "boot/firmware/cmdline.txt": OPTIONS,
            **{f"boot/firmware/{name}": "" for name in boards.PI_3.boot_firmware.split()},
            **{f"boot/firmware/{name}-{OLD}": OLD for name in ("vmlinuz", "initrd.img")},
            f"boot/firmware/{boards.PI_3.tree}": OLD,
        }.items():
            self.put(name, content)
        self.run("sync", "", self.card)

    def put(self, name: str, content: str) -> None:
        (self.root / name).parent.mkdir(parents=True, exist_ok=True)
        (self.root / name).write_text(content)

    def install(self, version: str) -> None:
        tree = f"usr/lib/linux-image-{version}/broadcom/{boards.PI_3.tree}"
        for name in (f"boot/vmlinuz-{version}", f"boot/initrd.img-{version}", tree):
            self.put(name, version)
        self.put(f"{sets.MODULES}/{version}/modules.dep", "")

    def run(self, *command: str | Path) -> str:
        if command[0] == "cp":
            shutil.copytree(*command[-2:])
        elif command[0] == "sh":
            subprocess.run(["sh", TREE / raspberry.COUNT_SCRIPT, *command[2:]], check=True)
        elif command[0] == "sync" and command[-1] == self.card:
            self.synced = set(self.card.rglob("*"))
        return self.jobs if command[0] == "systemctl" else ""

    def update(self) -> None:
        self.updates.offer(self.updates.adopt(OLD), is_online=True)

    def chosen(self, *, tryboot: bool = False) -> tuple[str, str]:
        """The kernel and options that the firmware would start. All must be durable and match."""
        card = firmware.start(self.card, boards.PI_3, is_64_bit=True, tryboot=tryboot)
        used = {card.kernel, card.initrd, card.kernel.with_name(boards.PI_3.tree)}
        assert used <= self.synced
        (version,) = {path.read_text() for path in used}
        return version, card.options

    def start(self, *, counts: bool = True) -> str:
        """Start as far as the end of the initrd, and return the kernel's version."""
        request = self.root / raspberry.REBOOT_ARGUMENT
        version, options = self.chosen(tryboot=request.exists())
        for path in (request, self.root / raspberry.COUNTED, self.root / updates.RESTART_WANTED):
            path.unlink(missing_ok=True)
        self.put("proc/cmdline", options)
        (self.updates.running,) = re.findall(r"garage_lite.set=(\w+)", options)
        if counts and "garage_lite.trial" in options:
            self.run("sh", "", self.card, self.updates.running)
            self.put(raspberry.COUNTED, "")
        return version

    def come_up(self) -> Verdict:
        verdict = self.updates.judge(is_online=True, waited_s=60, now_s=77)
        self.update()
        return verdict


@pytest.fixture
def pi(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pi:
    made = Pi(tmp_path, monkeypatch)
    made.update()
    made.install(NEW)
    made.update()
    return made


def test_a_confirmed_kernel_replaces_the_old_one_and_keeps_the_owners_settings(pi: Pi) -> None:
    assert "garage_lite.trial" in pi.chosen()[1]
    assert [pi.start(), pi.start()] == [NEW, NEW] and pi.come_up() is Verdict.CONFIRM
    version, options = pi.chosen()
    assert version == NEW and options.endswith(" console=tty0 rootwait quiet owners=1")
    assert {"ro", "fsck.repair=yes"} <= {*options.split()} and not re.search("rw|trial", options)
    assert OWNERS in pi.loader.config.read_text() and "Do not" not in pi.loader.config.read_text()
    assert (pi.card / "cmdline.txt").read_text() == OPTIONS
    assert len(list(pi.card.rglob("vmlinuz*"))) == 1
    assert not list((pi.root / raspberry.DEBIAN_FIRMWARE).iterdir())


def test_a_kernel_that_fails_after_its_initrd_is_given_up(pi: Pi) -> None:
    pi.loader.config.write_bytes(pi.loader.config.read_bytes().replace(b"\n", b"\r\n"))
    assert [pi.start(), pi.start(), pi.start()] == [NEW, NEW, OLD]
    assert pi.come_up() is Verdict.REJECT and pi.start() == OLD


def test_the_owner_goes_back_by_the_advice_in_the_file(pi: Pi) -> None:
    text = pi.loader.config.read_text()
    (good,) = re.findall(r"(?m)^#good=(\w+)", text)
    pi.loader.config.write_text(re.sub(r"os_prefix=os/\w+", f"os_prefix=os/{good}", text))
    assert pi.start() == OLD and pi.come_up() is Verdict.REJECT
    assert "trial" not in pi.chosen()[1]


def test_a_start_counts_once_even_with_an_older_initrd(pi: Pi) -> None:
    for counts, tries in ((False, 1), (True, 0)):
        assert pi.start(counts=counts) == NEW
        for _ in range(2):
            pi.loader.prepare(Path("/dev/mmcblk0"))
            assert pi.loader.read()[2] == tries


def test_tryboot_returns_from_a_kernel_that_does_nothing_at_all(pi: Pi) -> None:
    pi.put("sys/class/reboot-mode/firmware/reboot_modes", "normal tryboot\n")
    pi.update()
    pi.jobs = "poweroff.target"
    pi.loader.before_restart()
    assert pi.start() == OLD
    pi.jobs = "reboot.target"
    for verdict in (Verdict.NOTHING, Verdict.REJECT):
        pi.loader.before_restart()
        assert [pi.start(counts=False), pi.start()] == [NEW, OLD] and pi.come_up() is verdict
    pi.install(later := "6.12.11+deb13-arm64")
    pi.update()
    pi.loader.before_restart()
    assert pi.start() == later and pi.come_up() is Verdict.CONFIRM and pi.start() == later


@pytest.mark.parametrize(("encoding", "end"), [("utf-16", b""), ("utf-8-sig", bytes(3))])
def test_a_changed_cmdline_txt_gets_a_trial(pi: Pi, encoding: str, end: bytes) -> None:
    written = "# mine\r\nquiet # single\r\nboth='a b' mine=1\r\n"
    (pi.card / "cmdline.txt").write_bytes(written.encode(encoding) + end)
    pi.update()
    assert re.search(r'garage_lite.trial .* quiet both="a b" mine=1$', pi.chosen()[1])


def test_only_a_card_with_debians_kernel_is_taken_over(tmp_path: Path, monkeypatch) -> None:
    pi = Pi(tmp_path, monkeypatch)
    for line in ("kernel=u-boot.bin", "device_tree=mine.dtb", "os_prefix=mine/"):
        pi.loader.config.write_text(f"{DEBIANS_CONFIG}{line}\n")
        assert main.find_loader(tmp_path) is None
    pi.loader.config.write_text(DEBIANS_CONFIG)
    script = f". {tmp_path / raspberry.DEBIAN_SETTINGS}; echo overwrites"
    pi.update()
    settings = (tmp_path / raspberry.DEBIAN_SETTINGS).read_text()
    pi.put(raspberry.DEBIAN_SETTINGS, settings.replace(" /boot", f" {tmp_path}/boot"))
    assert subprocess.check_output(["sh", "-ec", script]) == b""
    pi.loader.config.write_text(DEBIANS_CONFIG)
    assert subprocess.check_output(["sh", "-ec", script]) == b"overwrites\n"
    pi.put(raspberry.DEBIAN_SETTINGS, settings)
    pi.loader.config.unlink()
    assert main.find_loader(tmp_path) is not None
    with pytest.raises(OSError, match="not mounted"):
        pi.update()


def test_the_first_initrd_of_0_2_0_keeps_its_label(pi: Pi) -> None:
    require_programs("zstd")
    good, trial, _ = pi.loader.read()
    old = b'070701 until disk=$(findfs "$root") && mount -t ext4'
    packed = subprocess.run(["zstd"], input=old, capture_output=True, check=True).stdout
    (pi.loader.folder / good / "initrd.img").write_bytes(packed)
    identity.record(pi.root, "PARTUUID=1234abcd-02")
    pi.update()
    for name, root in ((good, "LABEL=garage-root"), (trial, "PARTUUID=1234abcd-02")):
        for path in (pi.loader.folder / name).glob("*.txt"):
            assert path.read_text().split()[:2] == [f"root={root}", "panic=10"]


def install_with_drivers(pi: Pi, version: str, *, without: str = "") -> Path:
    """Install a kernel for a Pi 3 whose initrd is laid out like Debian's, and return that."""
    require_programs("zstd")
    pi.install(version)
    pi.put("sys/firmware/devicetree/base/compatible", "raspberrypi,3-model-b\0brcm,bcm2837\0")
    pi.put(f"{sets.MODULES}/{version}/modules.builtin", "kernel/fs/ext4/ext4.ko\n")
    early = [device for device in boards.PI_3.devices if device.is_early]
    names = "".join(f"{each.compatible}\0" for each in early if each.compatible != without)
    tree = pi.root / f"usr/lib/linux-image-{version}/broadcom/{boards.PI_3.tree}"
    tree.write_bytes(device_trees.pack({"/": {"compatible": names.encode()}}))
    modules = {name for each in early for name in each.modules.split()} - {without}
    paths = {f"usr/lib/modules/{version}/{n.replace('_', '-')}.ko.xz": b"x" for n in modules}
    rest = initrd.cpio([], {f"{n}.ko": b"" for n in drivers.FILE_SYSTEMS[1:] if n != without})
    packed = subprocess.run(["zstd"], input=rest, capture_output=True, check=True).stdout
    made = pi.root / f"boot/initrd.img-{version}"
    made.write_bytes(initrd.cpio([], paths) + bytes(512) + packed)
    return made


def update_as_dpkg_does(pi: Pi, monkeypatch) -> tuple[str | None, str | None]:
    """Return the kernel that gets a trial, and the problem that the node reads."""
    monkeypatch.setattr(main, "LOCK", pi.root / "lock")
    monkeypatch.setattr(main, "is_booted", lambda: False)
    with contextlib.suppress(OSError):
        main.update(pi.updates)
    trial = pi.loader.read().trial
    report = json.loads((pi.root / updates.REPORT).read_text())
    return trial and sets.read(pi.loader, trial).version, report["problem"]


@pytest.mark.parametrize(
    ("disk", "without", "lacks"),
    [
        ("mmc0/block/mmcblk0", "mmc_block", "mmc_block in the initrd (card)"),
        ("mmc0/block/mmcblk0", "vfat", "vfat in the initrd"),
        ("mmc0/block/mmcblk0", "brcm,bcm2835-sdhost", "sdhost in bcm2837-rpi-3-b.dtb (card)"),
        ("mmc0/block/mmcblk0", "uas", None),
        ("usb1/1-1/block/sda", "uas", "uas in the initrd (USB)"),
        ("usb1/1-1/block/sda", "mmc_block", None),
    ],
)
def test_a_kernel_that_cannot_reach_the_root_gets_no_trial_but_the_next_one_does(
    disk: str, without: str, lacks: str | None, tmp_path: Path, monkeypatch
) -> None:
    pi, number = Pi(tmp_path, monkeypatch), tmp_path.stat().st_dev
    pi.update()
    (tmp_path / "sys/dev/block").mkdir(parents=True)
    (tmp_path / f"sys/dev/block/{os.major(number)}:{os.minor(number)}").symlink_to(disk)
    install_with_drivers(pi, NEW, without=without)
    trial, problem = update_as_dpkg_does(pi, monkeypatch)
    if lacks:
        assert problem.startswith(f"Kernel {NEW} was not tried") and lacks in problem
        assert pi.chosen()[0] == OLD and not (tmp_path / updates.RESTART_WANTED).exists()
    else:
        assert (trial, problem) == (NEW, None)
    install_with_drivers(pi, LATER)
    assert update_as_dpkg_does(pi, monkeypatch) == (LATER, None)


def test_a_refused_kernel_leaves_the_trial_of_the_one_before(pi: Pi, monkeypatch) -> None:
    install_with_drivers(pi, NEW)
    install_with_drivers(pi, LATER, without="bcm2835")
    trial, problem = update_as_dpkg_does(pi, monkeypatch)
    assert trial == NEW and LATER in problem


def test_new_options_are_tried_with_the_initrd_that_has_started(tmp_path: Path, monkeypatch):
    pi = Pi(tmp_path, monkeypatch)
    install_with_drivers(pi, OLD, without="vfat")
    pi.update()
    pi.put("boot/firmware/cmdline.txt", "owners=2")
    assert update_as_dpkg_does(pi, monkeypatch) == (OLD, None)


@pytest.mark.parametrize("end", [0, 300, -5])
def test_an_initrd_that_was_cut_short_gets_no_trial(end: int, tmp_path: Path, monkeypatch) -> None:
    pi = Pi(tmp_path, monkeypatch)
    pi.update()
    made = install_with_drivers(pi, NEW)
    made.write_bytes(made.read_bytes()[:end])
    trial, problem = update_as_dpkg_does(pi, monkeypatch)
    assert trial is None and "the initrd is " in problem


def torn(text: str, offset: int, new: str) -> list[str]:
    """The file with each choice of the sectors of one write. The last one is complete."""
    whole = text[:offset] + new + text[offset + len(new) :]
    before = text.ljust(len(whole), "\0")
    sectors = [slice(at, at + SECTOR_BYTES) for at in range(0, len(whole), SECTOR_BYTES)]
    choices = (dict.fromkeys([before[each], whole[each]]) for each in sectors)
    return ["".join(parts) for parts in itertools.product(*choices)]


@pytest.mark.parametrize("moved", [0, 195, 270, 290, 320, 500])
def test_every_torn_write_of_config_txt_names_one_whole_system(moved: int, tmp_path: Path) -> None:
    def named(text: str) -> tuple[str | None, ...]:
        (tmp_path / "config.txt").write_text(text)
        found = firmware.settings(tmp_path, boards.PI_3)
        return tuple(map(found.get, ("os_prefix", "cmdline", "kernel", "initramfs", "dtparam")))

    def write(text: str, wanted: Selection, allowed: list | None = None) -> str:
        states, text = [], config_txt.decode(text.encode())
        for offset, new in config_txt.steps(text, wanted, has_tryboot=False):
            states += torn(text, offset, new)
            text = states[-1]
        assert config_txt.selection(text, has_tryboot=False) == wanted
        assert not list(config_txt.steps(text, wanted, has_tryboot=False))
        for state in set(states) if allowed else ():
            assert named(state) in allowed and named(write(state, wanted)) == allowed[-1]
        return text

    text = DEBIANS_CONFIG + OWNERS
    for wanted, name, options in (
        (Selection(GOOD), GOOD, "start.txt"),
        (Selection(GOOD, TRIAL, 2), TRIAL, "trial.txt"),
        (Selection(TRIAL), TRIAL, "start.txt"),
    ):
        text = "#" * moved + "\n" + text  # The owner adds a line at the top.
        after = (f"os/{name}/", options, "vmlinuz", "initrd.img", "audio=off")
        text = write(text, wanted, [named(text), after])
    assert OWNERS in text and text.count("\nkernel=") == 1


@pytest.mark.tier("medium")
def test_a_power_cut_before_any_write_leaves_a_pi_that_starts(tmp_path: Path, monkeypatch) -> None:
    def counted(write):
        def wrapper(*arguments, **options):
            pi.writes_left -= 1
            if pi.writes_left == 0:
                raise PowerCut
            return write(*arguments, **options)

        return wrapper

    def update_and_confirm() -> None:
        pi.update()
        pi.install(NEW)
        pi.update()
        pi.updates.running = pi.loader.read()[1]
        pi.come_up()

    for owner, name in ((files, "overwrite"), (shutil, "copyfile"), (Path, "write_bytes")):
        monkeypatch.setattr(owner, name, counted(getattr(owner, name)))
    monkeypatch.setattr(os, "unlink", counted(os.unlink))
    seen = set()
    for number in itertools.count(1):
        pi = Pi(tmp_path / str(number), monkeypatch)
        pi.writes_left = number
        try:
            update_and_confirm()
            break
        except PowerCut:
            seen.add(pi.chosen()[0])
        pi.updates.running = None
        update_and_confirm()
        assert pi.chosen()[0] == NEW and len(list(pi.card.rglob("vmlinuz*"))) == 1
    assert seen == {OLD, NEW} and number > 30
