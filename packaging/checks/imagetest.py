#!/usr/bin/env python3
"""Test that an image boots, can be set up, and keeps its objects.

    python3 packaging/check.py imagetest dist/garage-lite-0.1.0-amd64.img.xz

The image is written to a larger disk and booted in QEMU. The test then acts as the user: it puts
settings on the card, reads the setup code from the screen, completes the wizard, stores objects,
cuts the power and boots again. The guest has no access to other hosts. The Raspberry Pi's boot
firmware (see `machines.py`) and real Wi-Fi cards are not tested.
"""

from __future__ import annotations

import argparse
import contextlib
import http.client
import json
import lzma
import re
import secrets
import shutil
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import environment
import selftest
from checks import machines
from image import disk
from image.imager import architecture
from image.system import CARD_TEMPLATE
from selftest import Failure, Reply, exchange, found, require

DISK_GIB: Final = 8
PLUGGED: Final = "11111111-2222-3333-4444-555555555555"
"""The file system UUID of a second disk, which stands for one that the user plugs in."""
PLUGGED_GIB: Final = 4
START_SECONDS_MAX: Final = 900
"""Everything is emulated, on a machine that may be busy."""
NAME: Final = "garage-7"
TOOLS: Final = {
    "mkfs.ext4": "e2fsprogs",
    "ssh": "openssh-client",
    "mcopy": "mtools",
    "sfdisk": "fdisk",
}
SETTINGS: Final = """\
hostname = "{name}"
ssh_key = "{key}"
[wifi]
ssid = "Café"
password = "correct horse"
"""

JOIN_WIFI: Final = """\
set -e
modprobe mac80211_hwsim radios=2
printf '%s\\n' 'network={' mode=2 frequency=2412 'ssid="Café"' key_mgmt=WPA-PSK \\
    'psk="correct horse"' '}' >/run/router.conf
timeout 60 sh -c 'until [ -e /sys/class/net/wlan1 ]; do sleep 1; done'
wpa_supplicant -B -i wlan1 -c /run/router.conf -P /run/router.pid
timeout 300 sh -c 'until grep -qx up /sys/class/net/wlan0/operstate; do sleep 1; done'
kill "$(cat /run/router.pid)"
modprobe -r mac80211_hwsim
"""
"""Creates two simulated Wi-Fi cards. One is the access point, and the image must join with the
other.
"""


class Ports(NamedTuple):
    console: int
    s3: int
    ssh: int


class Box:
    """A virtual machine with the image on its disk."""

    def __init__(self, image: Path, directory: Path) -> None:
        self.directory, self.disk = directory, directory / "disk.img"
        self.ports = Ports(*selftest.free_ports())
        self.console = directory / "console.log"
        with lzma.open(image) as packed, self.disk.open("wb") as file:
            shutil.copyfileobj(packed, file, disk.MIB)
            file.truncate(DISK_GIB << 30)
        self.plugged = directory / "plugged.img"
        with self.plugged.open("wb") as file:
            file.truncate(PLUGGED_GIB << 30)
        environment.run(["mkfs.ext4", "-q", "-U", PLUGGED, self.plugged])
        environment.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"])

    def prepare(self) -> None:
        """Write a settings file onto the card, as a user would."""
        key = (self.directory / "key.pub").read_text().strip()
        written = self.directory / CARD_TEMPLATE.name
        written.write_text(SETTINGS.format(name=NAME, key=key))
        card = f"{self.disk}@@{machines.card_offset(self.disk)}"
        environment.run(["mcopy", "-o", "-i", card, written, "::/"])

    @contextlib.contextmanager
    def running(self, machine: list[str]) -> Iterator[None]:
        """Boot the machine and wait for the console and SSH. Cut its power on exit."""
        forwards = [
            f"hostfwd=tcp:127.0.0.1:{port}-:{inside}"
            for port, inside in zip(self.ports, (80, 3900, 22), strict=True)
        ]
        words = (
            *("-drive", f"if=virtio,format=raw,file={self.disk}"),
            *("-drive", f"if=virtio,format=raw,file={self.plugged}"),
            *("-nic", ",".join(["user", "model=virtio-net-pci", "restrict=on", *forwards])),
            *("-serial", f"file:{self.console}"),
        )
        with self.powered([*machine, *words]) as process:
            started = time.monotonic()
            page = self.until_answer(process)
            print(f"  the console answers after {time.monotonic() - started:.0f} s", flush=True)
            require(
                b"Garage Lite" in page.body, f"port 80 shows something else: {page.body[:300]!r}"
            )
            self.until_login()
            yield

    @contextlib.contextmanager
    def powered(self, command: list[str]) -> Iterator[subprocess.Popen[bytes]]:
        """Start QEMU, and kill it on exit."""
        quiet = ("-accel", "tcg", "-display", "none", "-monitor", "none")
        self.console.write_bytes(b"")
        process = subprocess.Popen([*command, *quiet])
        try:
            yield process
        finally:
            process.kill()
            process.wait()

    def until_code(self, process: subprocess.Popen[bytes]) -> None:
        """Wait until the serial console shows the setup code."""
        last = time.monotonic() + START_SECONDS_MAX
        while b"Setup code: " not in self.console.read_bytes():
            require(process.poll() is None, "the emulator ended")
            require(time.monotonic() < last, f"no setup code within {START_SECONDS_MAX} s")
            time.sleep(1)

    def until_answer(self, process: subprocess.Popen[bytes]) -> Reply:
        last = time.monotonic() + START_SECONDS_MAX
        while time.monotonic() < last:
            require(process.poll() is None, "the emulator ended")
            with contextlib.suppress(OSError, http.client.HTTPException):
                first = exchange(self.ports.console, "GET", "/")
                return exchange(self.ports.console, "GET", first.headers.get("location", "/"))
            time.sleep(1)
        raise Failure(f"no answer within {START_SECONDS_MAX} s")

    def until_login(self) -> None:
        """Wait until SSH works. The first boot must generate the host keys first."""
        last = time.monotonic() + START_SECONDS_MAX
        while True:
            try:
                self.run("true")
                return
            except Failure:
                if time.monotonic() > last:
                    raise
                time.sleep(5)

    def run(self, command: str) -> str:
        """Run a command on the machine as root, and return its output."""
        options = ("StrictHostKeyChecking=no", f"UserKnownHostsFile={self.directory}/known")
        login = ["ssh", "-i", f"{self.directory}/key", "-p", f"{self.ports.ssh}", "root@127.0.0.1"]
        words = [*login, *(f"-o{option}" for option in options), "-oLogLevel=ERROR", command]
        done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        require(done.returncode == 0, f"{command}: {done.returncode} {done.stdout}{done.stderr}")
        return done.stdout.strip()


# --- what it must do


def check_first_start(box: Box) -> str:
    """The first boot applied the settings and made a new identity. Returns the setup code."""
    require(box.run("cat /etc/hostname") == NAME, "the name on the card was not taken")
    require(re.fullmatch(r"[0-9a-f]{32}", box.run("cat /etc/machine-id")) is not None, "no id")
    require("correct horse" not in box.run("cat /boot/firmware/*.toml"), "a secret is on the card")
    wifi = box.run("stat -c %a /etc/wpa_supplicant/*.conf; cat /etc/wpa_supplicant/*.conf")
    require(wifi.startswith("600\n") and "Café".encode().hex() in wifi, f"the Wi-Fi's file: {wifi}")
    require(box.run("grep -c ':[$]' /etc/shadow || true") == "0", "somebody has a password")
    size = int(box.run("df --output=size --block-size=1G / | tail -1"))
    require(size >= DISK_GIB - 1, f"the root has {size} GiB of {DISK_GIB}")
    failed = box.run("systemctl list-units --failed --plain --no-legend")
    require(failed == "", f"failed: {failed}\n{box.run('journalctl -b -p warning --no-pager')}")
    code = found(rb"Setup code: (\S+)", box.console.read_bytes())
    card = box.run("cat /boot/firmware/garage-lite-setup.txt")
    require(f"Setup code: {code}" in card, f"the card says something else: {card}")
    addresses = re.findall(r"http://(\S+)/", card)
    require(addresses[0] == f"{NAME}.local" and len(addresses) > 1, f"found at {addresses}")
    check_system(box)
    box.run(JOIN_WIFI)
    told = box.run("journalctl -b -u avahi-daemon --no-pager")
    require(f"Host name is {NAME}.local" in told and "conflict" not in told, f"avahi: {told}")
    return code


def check_system(box: Box) -> None:
    """Check the settings for unattended use: few writes, updates, the clock and new disks."""
    options = box.run("findmnt --noheadings --output OPTIONS /")
    require("noatime" in options and "commit=60" in options, f"the root is mounted {options}")
    updates = box.run("apt-config dump APT::Periodic::Unattended-Upgrade")
    timer = box.run(
        "dpkg-query --show unattended-upgrades && systemctl is-enabled apt-daily-upgrade.timer"
    )
    require('"1"' in updates and timer.endswith("enabled"), f"no updates: {updates} {timer}")
    # The first boot may have been on a Raspberry Pi, which has no real-time clock.
    box.run("test /etc/machine-id -nt /usr/lib/clock-epoch")
    # The Raspberry Pi's Wi-Fi firmware. Its package also covers many PCs.
    box.run("test -e /usr/lib/firmware/brcm/brcmfmac43455-sdio.bin")
    place = f"/media/{PLUGGED}"
    box.run(f"timeout 300 sh -c 'until [ -d {place}/garage-lite ]; do sleep 1; done'")
    owner = box.run(f"stat --format='%U %a' {place}/garage-lite")
    require(owner == "garage-lite 750", f"the folder on the plugged disk belongs to {owner}")


def set_up(box: Box, code: str) -> None:
    """Go through the wizard, then make a key and a bucket for the self-test's requests."""
    origin = {"Origin": f"http://127.0.0.1:{box.ports.console}"}
    steps: tuple[tuple[str, dict[str, str]], ...] = (
        ("claim", {"code": code, "password": secrets.token_urlsafe(24)}),
        ("storage", {"place": "/var/lib/garage-lite/storage"}),
        ("cluster", {"cluster": "new"}),
        ("place", {"name": "box", "zone": "home"}),
    )
    for page, fields in steps:
        if page == "storage":
            shown = exchange(box.ports.console, "GET", "/setup/storage", origin)
            require(PLUGGED.encode() in shown.body, "the plugged disk is not offered")
        headers = {**origin, "Content-Type": "application/x-www-form-urlencoded"}
        form = urllib.parse.urlencode(fields).encode()
        reply = exchange(box.ports.console, "POST", f"/setup/{page}", headers, form)
        require(reply.status == 303, f"{page}: {reply.status} {reply.body[-2000:]!r}")
        if page == "claim":
            origin["Cookie"] = reply.headers["set-cookie"].partition(";")[0]

    def ask(operation: str, **fields: Any) -> Any:
        headers = {**origin, "Content-Type": "application/json"}
        body = json.dumps(fields).encode()
        reply = exchange(box.ports.console, "POST", f"/v2/{operation}", headers, body)
        require(reply.status == 200, f"{operation}: {reply.status} {reply.body!r}")
        return json.loads(reply.body)

    key = selftest.ACCESS_KEY
    ask("ImportKey", accessKeyId=key, secretAccessKey=selftest.SECRET_KEY, name="test")
    bucket = ask("CreateBucket", globalAlias=selftest.BUCKET)["id"]
    rights = {"read": True, "write": True, "owner": False}
    ask("AllowBucketKey", bucketId=bucket, accessKeyId=key, permissions=rights)


def prove(image: Path, directory: Path) -> None:
    box, arch = Box(image, directory), architecture(image)
    box.prepare()
    if arch == "amd64":
        ways = machines.pc(directory)
    else:
        card = machines.take_card(box.disk, arch, directory / "card")
        print(f"{image.name} has what the firmware of a Raspberry Pi looks for", flush=True)
        if arch == "arm64":
            start_board(box, machines.raspberry_pi_3(card))
        ways = dict.fromkeys(("an ARM computer", "the same again"), machines.computer(arch, card))
    for number, (name, machine) in enumerate(ways.items()):
        print(f"{image.name}, {name}", flush=True)
        with box.running(machine):
            if not number:
                set_up(box, check_first_start(box))
                selftest.check_writes(box.ports.s3)
            selftest.check_reads(box.ports.s3)
            box.run("timeout 60 sh -c 'while ls /boot/firmware/*setup.txt; do sleep 1; done'")
            print(f"  {box.run('uptime -p')}, {box.run('free -m | sed -n 2p')}", flush=True)


def start_board(box: Box, board: list[str]) -> None:
    """Boot a Raspberry Pi 3 as far as the setup code. It has no network in QEMU."""
    print("a Raspberry Pi 3 without a network", flush=True)
    started = time.monotonic()
    words = (
        *("-drive", f"if=sd,format=raw,file={box.disk}"),
        *("-serial", "null", "-serial", f"file:{box.console}"),
    )
    with box.powered([*board, *words]) as process:
        box.until_code(process)
    print(f"  the setup code is shown after {time.monotonic() - started:.0f} s", flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("image", type=Path)
    image = parser.parse_args().image.resolve()
    command, *packages = machines.EMULATORS[architecture(image)]
    absent = environment.ensure_commands(TOOLS) + environment.ensure_libraries(packages)
    if absent or not shutil.which(command):
        raise SystemExit(f"needed, and not installable here: {', '.join(absent) or command}")
    with tempfile.TemporaryDirectory(prefix="garage-lite-image-") as name:
        try:
            prove(image, Path(name))
        except Failure as failure:
            shown = Path(name, "console.log")
            if shown.exists():
                sys.stderr.write(shown.read_bytes()[-6000:].decode(errors="replace"))
            raise SystemExit(f"{image.name}: {failure}") from failure
    print(f"{image.name} starts, sets itself up and keeps what it stores")


if __name__ == "__main__":
    main()
