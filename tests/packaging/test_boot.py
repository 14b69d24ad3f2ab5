"""garage-lite-boot on a PC, with a folder as its system and GRUB's counting done by the test."""

from __future__ import annotations

import errno
import json
import re
import shutil
import struct
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

from image import activate, system
from image.boot import decisions, files, grub, identity, pc_firmware, sets, updates
from image.boot.decisions import Verdict
from image.boot.loader import TRIES, Selection
from image.boot.pc_firmware import SECTOR
from image.boot.updates import Updates
from tests.durability import power
from tests.release.archives import PREVIOUS_RELEASE
from tests.release.released_code import extract_release

OLD, NEW, LATER = (f"6.12.{number}+deb13-amd64" for number in (9, 10, 11))
OLD_MENU = """\
menuentry "Garage Lite" {
	linux /vmlinuz root=LABEL=garage-root ro quiet panic=10 net.ifnames=0 console=tty0
}
"""
EFI = pc_firmware.Partition(2, 8, 16, "0fc63daf-8483-4772-8e79-3d69d8477de4")


class Pc:
    """A box that has run the kernel OLD since before it had boot sets."""

    def __init__(self, root: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.root, self.loader, self.unfinished = root, grub.Grub(root), set[str]()
        self.updates = Updates(root, self.loader)
        monkeypatch.setattr(files, "run", self.run)
        for folder in ("run", "boot/grub"):
            (root / folder).mkdir(parents=True)
        (root / grub.CONFIGURATION).write_text(OLD_MENU)
        self.install(OLD)

    def run(self, *command: str | Path) -> str:
        if command[0] == "cp":
            shutil.copytree(*command[-2:], copy_function=lambda a, b: Path(b).hardlink_to(a))
        elif command[0] == "sync" and self.root.is_mount():
            subprocess.run(command, check=True)
        return "".join(f"half-configured linux-image-{each}\n" for each in self.unfinished)

    def install(self, version: str, build: str = "", initrd: str = "") -> None:
        modules = f"{sets.MODULES}/{version}"
        for name, content in {
            f"boot/vmlinuz-{version}": version + build,
            f"boot/initrd.img-{version}": version + build + initrd,
            f"{modules}/modules.dep": "",
            f"{modules}/net.ko.xz": version + build,
        }.items():
            path = self.root / name
            path.parent.mkdir(parents=True, exist_ok=True)
            path.unlink(missing_ok=True)
            path.write_text(content)

    def update(self, *, is_online: bool = True) -> None:
        self.updates.offer(self.updates.adopt(OLD), is_online=is_online)

    def start(self) -> str:
        """Do what grub.cfg does, and return the content of the initrd that it starts."""
        selection = self.loader.read()
        assert selection is not None
        self.updates.running = selection.trial if selection.tries else selection.good
        if selection.tries:
            counted = grub.environment(selection._replace(tries=selection.tries - 1))
            (self.root / grub.ENVIRONMENT).write_bytes(counted)
        (self.root / updates.RESTART_WANTED).unlink(missing_ok=True)
        return (self.loader.folder / f"{self.updates.running}/initrd.img").read_text()

    def come_up(self, *, is_online: bool = True, waited_s: float = 300) -> Verdict:
        verdict = self.updates.judge(is_online=is_online, waited_s=waited_s, now_s=77)
        if verdict not in (Verdict.WAIT, Verdict.RESTART):
            self.update(is_online=is_online)
        self.updates.publish()
        return verdict

    def fail(self) -> None:
        for _ in range(TRIES + 1):
            self.start()
        assert self.come_up() is Verdict.REJECT

    def report(self) -> dict:
        return json.loads((self.root / updates.REPORT).read_text())

    def wants_restart(self) -> bool:
        return (self.root / updates.RESTART_WANTED).exists()


@pytest.fixture
def pc(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Pc:
    monkeypatch.setattr(grub, "checkpoint", lambda folder: None)
    monkeypatch.setattr(files, "sync", lambda path: None)
    made = Pc(tmp_path, monkeypatch)
    made.update()
    assert made.start() == OLD and not made.wants_restart()
    return made


def test_a_kernel_is_tried_once_dpkg_has_finished_and_survives_one_power_cut(pc: Pc) -> None:
    pc.install(NEW)
    pc.unfinished.add(NEW)
    pc.update()
    assert pc.start() == OLD
    pc.unfinished.clear()
    pc.update()
    assert pc.wants_restart() and [pc.start(), pc.start()] == [NEW, NEW]
    assert pc.come_up(waited_s=59) is Verdict.WAIT and pc.report()["on_trial"]
    assert pc.come_up(waited_s=60) is Verdict.CONFIRM
    assert pc.report() == {"on_trial": False, "failed": None, "problem": None}
    assert pc.start() == NEW and len(list(pc.loader.folder.iterdir())) == 1


def test_a_failed_kernel_is_not_tried_again_but_a_later_one_is(pc: Pc) -> None:
    pc.install(NEW)
    pc.update()
    pc.fail()
    pc.install(NEW, initrd=" with a new udev")
    pc.update()
    assert not pc.wants_restart() and pc.start() == OLD
    pc.install(OLD, initrd=" with a new udev")
    pc.update()
    assert pc.start() == f"{OLD} with a new udev" and pc.come_up() is Verdict.CONFIRM
    assert pc.report()["failed"] == {"kernel": NEW, "at": 77}
    pc.install(LATER)
    pc.update()
    assert pc.start() == LATER and pc.come_up() is Verdict.CONFIRM
    assert pc.report()["failed"] is None


def test_a_failed_initrd_does_not_count_against_the_good_kernel(pc: Pc) -> None:
    pc.install(OLD, initrd=" broken")
    pc.update()
    pc.fail()
    assert pc.start() == OLD
    pc.install(OLD, initrd=" corrected")
    pc.update()
    assert pc.start() == f"{OLD} corrected"


def test_the_good_set_outlasts_two_updates_and_its_own_package(pc: Pc) -> None:
    kept = pc.root / sets.KEPT_MODULES / str(pc.updates.running)
    installed = pc.root / sets.MODULES / OLD
    assert not sets.has_lost_modules(kept, installed)
    pc.install(OLD, build="-2")
    assert sets.has_lost_modules(kept, installed)
    pc.update()
    pc.install(NEW)
    shutil.rmtree(installed)
    (pc.root / f"boot/vmlinuz-{OLD}").unlink()
    pc.update()
    assert [pc.start() for _ in range(TRIES + 1)] == [NEW, NEW, OLD]
    assert sets.has_lost_modules(kept, installed) and (kept / "net.ko.xz").read_text() == OLD


def test_an_update_during_a_trial_waits_for_its_verdict(pc: Pc) -> None:
    pc.install(NEW)
    pc.update()
    pc.start()
    pc.install(LATER)
    pc.update()
    assert pc.come_up() is Verdict.CONFIRM and pc.wants_restart()
    assert [pc.start() for _ in range(TRIES + 1)] == [LATER, LATER, NEW]


@pytest.mark.parametrize("is_the_cable", [False, True])
def test_a_lost_network_counts_only_if_the_good_kernel_has_one(pc: Pc, is_the_cable: bool) -> None:
    pc.install(NEW)
    pc.update()
    for _ in range(TRIES):
        assert pc.start() == NEW and pc.come_up(is_online=False, waited_s=299) is Verdict.WAIT
        assert pc.come_up(is_online=False) is Verdict.RESTART
    assert pc.start() == OLD and pc.come_up(is_online=False, waited_s=0) is Verdict.WAIT
    pc.come_up(is_online=not is_the_cable)
    assert (pc.report()["failed"] is None) == is_the_cable
    assert pc.start() == (NEW if is_the_cable else OLD)


def test_a_box_without_a_network_confirms_a_kernel_without_one(pc: Pc) -> None:
    pc.install(NEW)
    pc.update(is_online=False)
    assert pc.start() == NEW and pc.come_up(is_online=False) is Verdict.CONFIRM


def test_a_full_disk_leaves_the_good_set_and_no_part_of_the_new(pc: Pc, monkeypatch) -> None:
    def full(*_: Path) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    pc.install(NEW)
    with monkeypatch.context() as patch, pytest.raises(OSError, match="No space"):
        patch.setattr(shutil, "copyfile", full)
        pc.update()
    assert pc.start() == OLD and len(list(pc.loader.folder.iterdir())) == 1
    pc.update()
    assert pc.start() == NEW


def test_a_run_without_news_writes_nothing(pc: Pc) -> None:
    pc.install(NEW)
    pc.update()
    paths = [path for top in ("boot", "var") for path in (pc.root / top).rglob("*")]
    before = [(path.stat().st_ino, path.stat().st_mtime_ns) for path in paths]
    pc.update()
    assert before == [(path.stat().st_ino, path.stat().st_mtime_ns) for path in paths]


def test_an_older_kernel_follows_only_when_the_later_ones_are_gone() -> None:
    assert decisions.candidates([OLD, NEW, LATER], [OLD, NEW, LATER], NEW) == [LATER, NEW]
    assert decisions.candidates([OLD, NEW], [OLD], NEW) == []
    assert decisions.candidates([OLD], [OLD], NEW) == [OLD]
    assert decisions.order("6.12.10+deb13.1-amd64") > decisions.order(NEW)


def test_the_owners_kernel_options_are_kept(pc: Pc) -> None:
    (pc.root / grub.CONFIGURATION).write_text(OLD_MENU.replace("quiet", "quiet nomodeset a=b;c"))
    for _ in range(2):
        pc.update()
        text = (pc.root / grub.CONFIGURATION).read_text()
        assert text.count(" 'nomodeset' 'a=b;c' ") == text.count("fsck.repair=yes") == 6


def test_comments_are_no_kernel_options_and_quoted_values_stay_whole(pc: Pc) -> None:
    written = "# for an emergency\r\na=1 b='c' # single\r\n#off\r\nd=\"e # f\" g=h#i j'\r\n"
    pc.update()
    (pc.root / grub.OWN_OPTIONS).parent.mkdir(parents=True, exist_ok=True)
    (pc.root / grub.OWN_OPTIONS).write_text(written, encoding="utf-8-sig")
    pc.update()
    text = (pc.root / grub.CONFIGURATION).read_text()
    assert "console=tty0 'a=1' 'b=c' 'd=e # f' 'g=h#i' 'j' $note;" in text


def test_a_grub_for_which_every_condition_holds_skips_the_trial() -> None:
    """That of 0.2.0 lacks `[` and `save_env`, and takes a missing command for a success."""
    text = grub.configuration(Selection("0000000a", "0000000b", TRIES), "LABEL=any")
    taken = re.sub(r"(?ms)^\telif .*?^\tfi$", "", text)
    assert "/0000000b/vmlinuz" in text and "/0000000b/vmlinuz" not in taken
    assert taken.index(grub.UNCOUNTED_OPTION) < taken.index("/0000000a/vmlinuz")


def test_fstab_loses_only_the_labels_of_the_image() -> None:
    own = "LABEL=GARAGELITE /mnt/other vfat nofail\n"
    old = f"LABEL=garage-root  /  ext4 noatime\nLABEL=GARAGELITE\t/boot/firmware vfat flush\n{own}"
    new = identity.with_links(old)
    initial = (system.HERE / "initial/etc/fstab").read_text().splitlines()[1:]
    assert [line.split()[:2] for line in new.splitlines()[:2]] == [x.split()[:2] for x in initial]
    assert new.endswith(own) and identity.with_links(new) == new


def test_an_old_grub_stays_until_the_new_one_is_whole(tmp_path: Path) -> None:
    def core(fill: bytes) -> bytes:
        return fill * 508 + struct.pack("<HH", 1, 0x820) + fill * SECTOR

    disk, pointer = tmp_path / "disk", slice(pc_firmware.CORE_POINTER, pc_firmware.CORE_POINTER + 8)
    disk.touch()
    files.overwrite(disk, pointer.start, struct.pack("<Q", 2048))
    files.overwrite(disk, 2048 * SECTOR, core(b"o"))
    files.overwrite(disk, 9 * SECTOR, pc_firmware.OLD_EFI_CONFIGURATION)
    before = disk.read_bytes()
    for damaged in (b"", core(b"n")[:SECTOR]):
        with pytest.raises(OSError, match="incomplete"):
            pc_firmware.replace_old_core(disk, damaged)
    assert disk.read_bytes() == before
    for fill in (b"n", b"l"):  # A later package leaves a GRUB that works.
        pc_firmware.replace_old_core(disk, core(fill))
        pc_firmware.replace_old_efi_configuration(disk, EFI)
    after = disk.read_bytes()
    assert after[pointer] == struct.pack("<Q", 3072) and after[3072 * SECTOR :] == core(b"n")
    assert after[2048 * SECTOR :].startswith(core(b"o"))
    assert after[9 * SECTOR : 10 * SECTOR].rstrip(b"\0") == pc_firmware.EFI_CONFIGURATION
    assert len(pc_firmware.EFI_CONFIGURATION) == len(pc_firmware.OLD_EFI_CONFIGURATION)


def test_the_uefi_entry_comes_first_once_and_replaces_only_an_earlier_cards() -> None:
    variables = {"BootOrder": b"\2\0\0\0", "Boot0000": b"Windows", "Boot0001": b"unlisted"}
    entry = pc_firmware.boot_entry(EFI)
    changes = pc_firmware.entry_changes(variables, EFI)
    assert list(changes.items()) == [("Boot0003", entry), ("BootOrder", b"\3\0\2\0\0\0")]
    assert list(pc_firmware.entry_changes({**variables, "Boot0003": entry}, EFI)) == ["BootOrder"]
    reordered = {**variables, **changes, "BootOrder": b"\0\0\3\0"}
    assert pc_firmware.entry_changes(reordered, EFI) == {}
    new_card = EFI._replace(id=str(uuid.UUID(int=1)))
    expected = {"Boot0003": pc_firmware.boot_entry(new_card), "BootOrder": b"\3\0\0\0"}
    assert pc_firmware.entry_changes(reordered, new_card) == expected


@pytest.mark.tier("slow")
def test_a_failed_trial_leaves_the_whole_program_of_the_previous_release(tmp_path: Path) -> None:
    def activate_previous() -> None:
        shutil.rmtree(root / activate.HOME, ignore_errors=True)
        code = (
            "from pathlib import Path; from image import activate, system\n"
            f"system.package_files(Path('{root}', activate.HOME))\n"
            f"activate.activate(Path('{root}'))"
        )
        subprocess.run([sys.executable, "-B", "-c", code], cwd=previous / "packaging", check=True)

    def installed() -> dict[Path, bytes]:
        files = (path for top in ("etc", "usr/local") for path in (root / top).rglob("*"))
        return {path: path.read_bytes() for path in files if path.is_file()}

    root, paths = tmp_path / "root", ("garage_lite", "packaging")
    previous = extract_release(PREVIOUS_RELEASE, tmp_path / "old", paths)
    activate_previous()
    before = installed()
    assert (root / activate.BOOT_RECORD).exists()
    shutil.rmtree(root / activate.HOME)
    system.package_files(root / activate.HOME)
    rules = root / activate.HOME / "tree/etc/udev/rules.d"
    (rules / "90-garage-lite-boot.rules").rename(rules / "91-garage-lite-boot.rules")
    assert activate.activate(root) == []
    assert not (root / "etc/udev/rules.d/90-garage-lite-boot.rules").exists()
    assert not (root / activate.BOOT_RECORD).exists()
    home = root / "usr/local/lib" / activate.BOOT
    subprocess.run([sys.executable, "-ESB", "-c", "import image.boot.main"], cwd=home, check=True)
    activate_previous()
    assert installed() == before


def read_as_grub(disk: Path, name: str) -> str:
    """debugfs does not replay the journal either."""
    command = ["debugfs", "-c", "-R", f"cat /{name}", disk]
    return subprocess.run(command, capture_output=True, text=True).stdout


@pytest.mark.tier("slow")
def test_grub_finds_whole_sets_at_every_step_without_the_journal(tmp_path, monkeypatch) -> None:
    seen: list[list[str]] = []

    def look() -> None:
        text = read_as_grub(disk.file, grub.CONFIGURATION)
        names = text.partition("# good=")[2].partition("\n")[0].replace("trial=", "").split()
        found = [read_as_grub(disk.file, f"{grub.SETS}/{name}/initrd.img") for name in names]
        assert text.endswith("}\n")
        if found not in seen[-1:]:
            seen.append(found)

    def checkpoint(folder: Path, real=grub.checkpoint) -> None:
        subprocess.run(["sync", "--file-system", folder], check=True)
        look()
        real(folder)
        look()

    with power.disk(tmp_path / "disk.img", tmp_path / "disk", 64) as disk:
        pc = Pc(disk.directory, monkeypatch)
        grub.checkpoint(disk.directory)
        monkeypatch.setattr(grub, "checkpoint", checkpoint)
        pc.update()
        for version in (NEW, LATER):
            pc.install(version)
            pc.update()
        assert f"={TRIES}\n" in read_as_grub(disk.file, grub.ENVIRONMENT)
        assert pc.start() == LATER and pc.come_up() is Verdict.CONFIRM
        assert seen == [[], [OLD], [OLD, NEW], [OLD], [OLD, LATER], [LATER]]
        disk.cut_power()
        disk.restore_power()
        assert pc.loader.read() == Selection(str(pc.updates.running))
