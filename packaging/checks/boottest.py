"""Test that an image comes back by itself after power cuts, a bad kernel, a hang and damage.

    python3 packaging/check.py boottest dist/garage-lite-0.7.0-amd64.img.xz

The image starts in QEMU with a second card of the same image attached, is set up, and stores
objects. Then come the steps below. After each fault, the box must serve those objects again.

  cuts      apt installs a kernel, and the power is cut at five seeded points of that one update,
            and once more during the kernel's first start. The box must finish the update itself.
  panic     A kernel panics at every start. The box must return to the good one, and say so.
  daily     The daily job installs a security update of systemd. It must leave the network and the
            node running, and the box must report the date and ask for a restart.
  damage    The root has damage that fsck only repairs when it is told to, and the kernel hangs.
  old-disk  A new card starts while the used one is attached, which must stay unchanged.

The new kernel is Debian's real-time build of the image's version, because no later version exists
for a new image. Likewise, the update of systemd is Debian's package with a higher number.
This machine downloads both; the guest has no access to other hosts. A PC starts by BIOS and by UEFI
with Secure Boot in turn. On ARM, `firmware.py` chooses the kernel at each start, and `panic` needs
`cuts` before it. The image's SBOM must lie beside it.
"""

from __future__ import annotations

import argparse
import contextlib
import email
import email.utils
import itertools
import json
import random
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import environment
import selftest
from builders import archive, inventory, roots
from checks import imagetest, machines
from checks.imagetest import Box
from image import boards, disk, initrd, system
from image.boot import identity, updates
from image.boot.loader import TRIES
from image.imager import architecture
from selftest import Failure, require

TOOLS: Final = {**imagetest.TOOLS, "dpkg-scanpackages": "dpkg-dev"}
SLOW_SECONDS_MAX: Final = 3600
"""For unpacking a kernel and making its initrd, under emulation."""
PANICKING: Final = "99.0-panic"
RAISED: Final = "+test1"
GATE: Final = "until [ -e /run/test-may-go-on ]; do sleep 1; done"
HOLD_UPDATES: Final = f"""\
set -e
echo 'pre-invoke={GATE}' >/etc/dpkg/dpkg.cfg.d/00-test
cd /etc/systemd/system
mkdir garage-lite-boot.service.d
printf '%s\\n' '[Service]' TimeoutStartSec=infinity "ExecStartPre=/bin/sh -c '{GATE}'" \\
    >garage-lite-boot.service.d/test.conf
"""
"""After a start, the update goes on only when the test is ready for the next cut."""
RELEASE_UPDATES: Final = """\
touch /run/test-may-go-on
rm -r /etc/dpkg/dpkg.cfg.d/00-test /etc/systemd/system/garage-lite-boot.service.d
"""
ADD_SOURCE: Final = """\
set -e
mkdir /var/local/updates
tar --extract --file=/dev/disk/by-id/virtio-updates --directory=/var/local/updates
echo 'deb [trusted=yes] file:/var/local/updates ./' >/etc/apt/sources.list
apt-get -qq update
"""
HAS_UEFI_ENTRY: Final = """\
[ ! -e /sys/firmware/efi ] || uname -r | grep -q -e -rt- ||
    cat /sys/firmware/efi/efivars/Boot0* | tr -d '\\0' | grep -q Garage
"""
"""A real-time kernel does not call the firmware, so it can't read the boot entries."""
INSTALL_PANICKING: Final = """\
set -e
mkdir -p panic/DEBIAN panic/boot panic/usr/lib/modules/{version}
cd panic
printf '%s\\n' 'Package: linux-image-{version}' 'Version: 1' 'Architecture: all' \\
    'Maintainer: test' 'Description: panics' >DEBIAN/control
cp /boot/vmlinuz-$(uname -r) boot/vmlinuz-{version}
cp /boot/initrd.img-$(uname -r) boot/initrd.img-{version}
truncate --size=%4 boot/initrd.img-{version}
echo {script} | basenc --base16 --decode >>boot/initrd.img-{version}
touch usr/lib/modules/{version}/modules.dep
ln -s linux-image-$(uname -r) usr/lib/linux-image-{version}
dpkg-deb -Znone --build . ../panic.deb
dpkg --install ../panic.deb
"""
"""The running kernel under a later name. An archive at the end of its initrd crashes it."""
DAMAGE_AND_HANG: Final = """\
set -e
root=$(findmnt --noheadings --output SOURCE /)
echo a file without a name >/unattached
sync
echo u >/proc/sysrq-trigger
until dmesg | grep -q 'Emergency Remount complete'; do sleep 1; done
debugfs -w -R 'unlink /unattached' $root
debugfs -w -R 'set_super_value state 2' $root
echo 0 >/proc/sys/kernel/panic
echo c >/proc/sysrq-trigger
"""
"""A file without a name is among the damage at which `fsck -p` stops and asks. With `panic` at 0,
only the watchdog can restart the kernel."""


class Bench:
    """A box, and the machines that start it."""

    def __init__(self, image: Path, directory: Path, seed: int) -> None:
        self.image, self.arch, self.random = image, architecture(image), random.Random(seed)
        self.box, self.other = Box(image, directory), directory / "other.img"
        environment.run(["cp", "--sparse=always", self.box.disk, self.other])
        self.box.prepare()
        ways = machines.pc(directory) if self.arch == "amd64" else {"an ARM computer": []}
        self.ways = itertools.cycle(ways.items())
        self.disks = {"other": self.other}
        self.power = contextlib.ExitStack()

    def machine(self, command: list[str]) -> list[str]:
        """The other disks come first, so that a search by label finds them first."""
        if not command:
            card = self.box.directory / "card"
            name = boards.image_name(self.image)
            command = machines.computer(self.arch, machines.take_card(self.box.disk, name, card))
        words = [*command, "-no-reboot", "-device", "i6300esb"]
        for name, path in self.disks.items():
            words += ["-drive", f"if=none,id={name},format=raw,file={path}"]
            words += ["-device", f"virtio-blk-pci,drive={name},serial={name}"]
        return words

    def start(self, restarts_max: int = 0) -> list[str]:
        """Cut the power, and start until the box answers. It may restart itself that often.

        QEMU ends at each restart. Returns what the serial console showed in those starts.
        """
        self.power.close()
        name, command = next(self.ways)
        print(f"  starting: {name}", flush=True)
        shown: list[str] = []
        while True:
            try:
                self.power.enter_context(self.box.running(self.machine(command)))
                break
            except Failure:
                if self.box.process.returncode != 0 or len(shown) == restarts_max:
                    raise
                shown.append(self.box.console.read_text(errors="replace"))
        for folder in ("/", "/boot/firmware"):
            source = f"$(findmnt --noheadings --output SOURCE {folder})"
            serials = self.box.run(f"lsblk --inverse --noheadings --output NAME,SERIAL {source}")
            require("other" not in serials, f"{folder} is on the other disk")
        self.box.run(HAS_UEFI_ENTRY)
        return shown

    def come_back(self, restarts_max: int = 0) -> list[str]:
        shown = self.start(restarts_max)
        self.box.until_node()
        selftest.check_reads(self.box.ports.s3)
        return shown

    def until(self, condition: str, first: str = ":") -> None:
        """Run `first` in the guest, and return as soon as a shell condition holds there."""
        wait = f"until {condition}; do [ $SECONDS -lt {SLOW_SECONDS_MAX} ] || exit; sleep .5; done"
        self.box.run(f"{first}; {wait}")

    def until_restart(self, command: str) -> None:
        """Run a command in the background, and wait until the machine resets."""
        self.box.run(f"systemd-run --quiet --on-active=3 sh -c '{command}'")
        deadline = time.monotonic() + imagetest.START_SECONDS_MAX
        while self.box.process.poll() is None:
            require(time.monotonic() < deadline, f"no restart after: {command}")
            time.sleep(1)

    def report(self) -> Any:
        return json.loads(self.box.run(f"cat /{updates.REPORT}"))


def fetch_updates(bench: Bench) -> None:
    """Attach a disk with an apt repository of the new kernel and the update of systemd."""
    parts = (
        each for each in inventory.read(bench.image) if re.match(r"linux-image-\d", each["name"])
    )
    kernel, folder = next(parts), disk.fresh(bench.box.directory / "updates")
    version = real_time(kernel["name"].removeprefix("linux-image-"))
    pattern = rf"linux-(image|base|binary|modules)-{re.escape(version)}|systemd"
    sources = roots.sources(system.SUITE, backports="~bpo" in kernel["version"])
    with archive.opened(sources, bench.arch) as debian:
        names = {each["Package"] for each in debian.packages()}
        require(f"linux-image-{version}" in names, f"Debian has no kernel {version}")
        debian.download([name for name in names if re.fullmatch(pattern, name)], folder)
    raise_version(next(folder.glob("systemd_*.deb")))
    listed = subprocess.check_output(["dpkg-scanpackages", "."], cwd=folder)
    (folder / "Packages").write_bytes(listed)
    (folder / "Release").write_text(
        f"Origin: Debian\nLabel: Debian-Security\nCodename: {system.SUITE}-security\n"
        f"Date: {email.utils.formatdate(0, usegmt=True)}\n"
        f"SHA256:\n {inventory.sha256(folder / 'Packages')} {len(listed)} Packages\n"
    )
    bench.disks["updates"] = folder.with_suffix(".tar")
    environment.run(["tar", "--create", "--file", bench.disks["updates"], "-C", folder, "."])


def raise_version(package: Path) -> None:
    """Rebuild systemd's package as an update. Its sibling packages depend on the old version."""
    tree = package.with_suffix(".unpacked")
    environment.run(["dpkg-deb", "--raw-extract", package, tree])
    fields = email.message_from_string((tree / "DEBIAN/control").read_text())
    fields.replace_header("Provides", f"{fields['Provides']}, systemd (= {fields['Version']})")
    fields.replace_header("Version", f"{fields['Version']}{RAISED}")
    (tree / "DEBIAN/control").write_text(fields.as_string().rstrip() + "\n")
    environment.run(["dpkg-deb", "-Zgzip", "-z1", "--build", "--root-owner-group", tree, package])
    shutil.rmtree(tree)


def real_time(version: str) -> str:
    return version.replace("-", "-rt-", 1)


def cut_points(version: str, dice: random.Random) -> dict[str, str]:
    """Shell conditions for the moments of the cuts, in the order in which an update passes them."""

    def has_files(folders: str, count: int) -> str:
        return f"[ $(find {folders} -cnewer /run/test-may-go-on 2>/dev/null | wc -l) -ge {count} ]"

    unpacked, collected = dice.randrange(100, 1500), dice.randrange(20, 400)
    written_kib, switch_ms = dice.randrange(1, 4000), dice.randrange(1500)
    sets = "/boot/garage-lite /boot/firmware"
    new = f"find {sets} -maxdepth 3 -newer /run/test-may-go-on"
    return {
        f"after {unpacked} files were unpacked": has_files(f"/lib/modules/{version}", unpacked),
        f"with {collected} files of the initrd": has_files("/var/tmp/mkinitramfs_*", collected),
        f"after {written_kib} KiB of the initrd": has_files(
            f"/boot/initrd.img-{version}.new -size +{written_kib}k", 1
        ),
        "while the boot set is copied": f"{new} -name vmlinuz 2>/dev/null | grep -q .",
        f"{switch_ms} ms after the copy, at the switch": (
            f"{new} -name set.json 2>/dev/null | grep -q . && sleep {switch_ms / 1000}"
        ),
    }


def check_cuts(bench: Bench) -> None:
    box, old = bench.box, bench.box.run("uname -r")
    version = real_time(old)
    box.run(f"{HOLD_UPDATES}sync")
    apt = f"systemd-run --quiet apt-get --yes install linux-image-{version}"
    for number, (moment, condition) in enumerate(cut_points(version, bench.random).items()):
        bench.until(condition, f"touch /run/test-may-go-on; {':' if number else apt}")
        bench.power.close()
        print(f"  the power is cut {moment}", flush=True)
        bench.come_back()
        if box.run("uname -r") != old:
            require(number >= 3, "a kernel runs that was not complete")
            print(f"  cut {number + 1} of 5 came after the switch", flush=True)
            break
    if box.run("uname -r") == old:  # The last cut came before the switch.
        bench.until("[ -e /run/reboot-required ]", "touch /run/test-may-go-on")
        bench.come_back()
    require(box.run("uname -r") == version and bench.report()["on_trial"], "there is no trial")
    print("  the power is cut during the new kernel's trial", flush=True)
    bench.come_back()
    box.run(RELEASE_UPDATES)
    bench.until(f"grep -q 'on_trial.: false' /{updates.REPORT}")
    require(box.run("uname -r") == version, "one power cut counted against the kernel")
    require(bench.report()["failed"] is None, f"a failure is reported: {bench.report()}")
    require(box.run("dpkg --audit; apt-get -qq check") == "", "dpkg has not finished")
    print(f"  dpkg has finished, and {version} is confirmed", flush=True)


def check_panic(bench: Bench) -> None:
    box, good = bench.box, bench.box.run("uname -r")
    # A Raspberry Pi counts a start in its initrd, so the panic comes at the end of that.
    crash = initrd.cpio((), {"scripts/init-bottom/ORDER": b"echo c >/proc/sysrq-trigger\n"})
    box.run(INSTALL_PANICKING.format(version=PANICKING, script=crash.hex().upper()))
    box.run("test -e /run/reboot-required")
    bench.until_restart("systemctl reboot")
    shown = bench.come_back(TRIES)
    require(len(shown) == TRIES and all("Kernel panic" in each for each in shown), f"{shown}")
    bench.until(f"grep -qF {PANICKING} /{updates.REPORT}")
    status = box.run("garage-lite-boot update && garage-lite-boot status")
    require(box.run("uname -r") == good and "Trial" not in status, f"it is tried again: {status}")
    box.run("test ! -e /run/reboot-required")
    print(f"  after {TRIES} panics, {good} runs again and the failure is reported", flush=True)


def check_daily(bench: Bench) -> None:
    box = bench.box
    processes = "systemctl show -P MainPID systemd-networkd garage-lite"
    before = box.run(processes)
    # systemctl can't wait for the job, because the update restarts systemd itself.
    start = "systemctl start --no-block apt-daily-upgrade"
    bench.until("[ -e /run/garage-lite-image/last-run ]", start)
    log = box.run("journalctl -u apt-daily-upgrade")
    require(box.run("dpkg-query --show systemd").endswith(RAISED), f"no update: {log}")
    require(box.run(processes) == before, "the update restarted the network or the node")

    def is_reported() -> bool:
        nodes = json.loads(box.get("/v2/GetUpdateStatus?node=self").body).get("success", {})
        fields = ("updatedAt", "checkedAt", "restartReason")
        return any(all(node["system"][field] for field in fields) for node in nodes.values())

    box.until("the update and the waiting restart are reported", is_reported)
    print("  the daily job updates systemd, and the restart waits for the night", flush=True)


def check_damage(bench: Bench) -> None:
    box = bench.box
    box.run(f"cat >/run/damage <<'END'\n{DAMAGE_AND_HANG}END")
    bench.until_restart("sh /run/damage")
    require("Kernel panic" in box.console.read_text(errors="replace"), "the kernel did not hang")
    print("  the watchdog resets a hung kernel", flush=True)
    bench.come_back(1)
    require("without a name" in box.run("cat /lost+found/*"), "fsck has not repaired the root")
    print("  the damaged root is repaired", flush=True)


def check_old_disk(bench: Bench) -> None:
    bench.until_restart("systemctl poweroff")
    bench.power.close()
    bench.box.disk.replace(bench.other)
    before = inventory.sha256(bench.other)
    bench.box = Box(bench.image, disk.fresh(bench.box.directory / "new"))
    bench.box.prepare()
    bench.start()
    label = bench.box.run("blkid --probe --output=value -s LABEL $(findmnt -no SOURCE /)")
    require(label == identity.LABEL, f"the new card kept the label {label}")
    bench.power.close()
    require(inventory.sha256(bench.other) == before, "the old system disk was written to")
    print("  a new card starts beside the old system disk, and leaves it alone", flush=True)


STEPS: Final[dict[str, Callable[[Bench], None]]] = {
    "cuts": check_cuts,
    "panic": check_panic,
    "daily": check_daily,
    "damage": check_damage,
    "old-disk": check_old_disk,
}


def prove(bench: Bench, steps: list[str]) -> None:
    print(f"{bench.image.name}, with a second card of the same image", flush=True)
    fetch_updates(bench)
    bench.start(1)
    imagetest.set_up(bench.box, imagetest.SETUP_CODE)
    selftest.check_writes(bench.box.ports.s3)
    bench.box.run(ADD_SOURCE)
    for name, step in STEPS.items():
        if name in steps:
            print(name, flush=True)
            step(bench)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("image", type=Path)
    parser.add_argument("--seed", type=int, default=1, help="chooses the moments of the cuts")
    parser.add_argument("--steps", nargs="+", choices=STEPS, default=list(STEPS))
    arguments = parser.parse_args()
    image = arguments.image.resolve()
    selftest.REPLY_SECONDS_MAX = imagetest.START_SECONDS_MAX
    command, *needed = machines.EMULATORS[architecture(image)]
    absent = environment.ensure_commands(TOOLS) + environment.ensure_libraries(needed)
    if absent or not shutil.which(command):
        raise SystemExit(f"needed, and not installable here: {', '.join(absent) or command}")
    with tempfile.TemporaryDirectory(prefix="garage-lite-boot-") as name:
        bench = Bench(image, Path(name), arguments.seed)
        try:
            with bench.power:
                prove(bench, arguments.steps)
        except Failure as failure:
            sys.stderr.write(bench.box.console.read_text(errors="replace")[-6000:])
            raise SystemExit(f"{image.name}, seed {arguments.seed}: {failure}") from failure
    print(f"{image.name} comes back by itself after: {', '.join(arguments.steps)}")
