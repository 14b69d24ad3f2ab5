"""Test that an image boots, can be set up, and keeps its objects.

    python3 packaging/check.py imagetest dist/garage-lite-0.7.0-amd64.img.xz

The image is written to a larger disk and booted in QEMU. The test then acts as the user: it puts
settings on the card, reads the setup code from the screen, completes the wizard, stores objects on
a USB disk, joins a Wi-Fi in the console, copies a photo to the drive, unplugs and reconnects the
disk, cuts the power, boots again, resets the password by the card, moves the data to the system
disk and runs a repair. An internal disk must stay unchanged throughout.

With `--updates KEY`, it tests automatic updates instead. The image must be in the folder of a
release that was made with that key and `--url http://10.0.2.2:8037/`.

The guest has no access to other hosts. The Raspberry Pi's boot firmware (see `firmware.py`) and
real Wi-Fi cards are not tested.
"""

from __future__ import annotations

import argparse
import base64
import contextlib
import hashlib
import http.client
import json
import lzma
import re
import secrets
import shutil
import socket
import subprocess
import sys
import tempfile
import time
import urllib.parse
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, Final, NamedTuple

import environment
import selftest
from builders import packages
from checks import firmware, later_versions, machines
from image import boards, disk
from image.imager import architecture
from image.system import CARD_TEMPLATE
from selftest import Failure, Reply, exchange, found, require

DISK_GIB: Final = 8
USB_GIB: Final = 4
USB_DEVICE: Final = "usb-storage,id=usb-disk,drive=usb-image"
INTERNAL_MIB: Final = 64
SETUP_CODE: Final = "2718-2818"
RESET_CODE: Final = "4815-1623"
START_SECONDS_MAX: Final = 900
"""Everything is emulated, on a machine that may be busy."""
NAME: Final = "garage-7"
RELEASE_HOST: Final = "10.0.2.2:8037"
LATER, BROKEN = "99.0", "99.1"
FORM: Final = "application/x-www-form-urlencoded"
TOOLS: Final = {
    "mkfs.ext4": "e2fsprogs",
    "debugfs": "e2fsprogs",
    "ssh": "openssh-client",
    "mcopy": "mtools",
    "sfdisk": "fdisk",
    "socat": "socat",
}
SETTINGS: Final = """\
hostname = "{name}"
setup_code = "{code}"
ssh_key = "{key}"
[wifi]
ssid = "Café"
password = "correct horse"
"""

START_ROUTER: Final = """\
set -e
modprobe mac80211_hwsim radios=2
printf '%s\\n' 'network={{' mode=2 frequency=2412 'ssid="{network}"' key_mgmt=WPA-PSK \\
    'psk="{password}"' '}}' >/run/router.conf
timeout 60 sh -c 'until [ -e /sys/class/net/wlan1 ]; do sleep 1; done'
wpa_supplicant -B -i wlan1 -c /run/router.conf -P /run/router.pid
"""
"""Creates two simulated Wi-Fi cards. One is the access point, and the image must join with the
other.
"""
AWAIT_WIFI: Final = """\
set -e
timeout 300 sh -c 'until grep -qx up /sys/class/net/wlan0/operstate; do sleep 1; done'
kill "$(cat /run/router.pid)"
modprobe -r mac80211_hwsim
"""


class Ports(NamedTuple):
    console: int
    s3: int
    ssh: int


class Box:
    """A virtual machine with the image on its disk."""

    process: subprocess.Popen[bytes]
    """The emulator that was started last."""

    def __init__(self, image: Path, directory: Path) -> None:
        self.directory, self.disk = directory, directory / "disk.img"
        self.ports = Ports(*selftest.free_ports())
        self.console = directory / "console.log"
        with lzma.open(image) as packed, self.disk.open("wb") as file:
            shutil.copyfileobj(packed, file, disk.MIB)
            file.truncate(DISK_GIB << 30)
        self.usb, self.internal = directory / "usb.img", directory / "internal.img"
        for path, size in ((self.usb, USB_GIB << 30), (self.internal, INTERNAL_MIB << 20)):
            with path.open("wb") as file:
                file.truncate(size)
            environment.run(["mkfs.ext4", "-q", "-L", f"old-{path.stem}", path])
        # As on a hibernated system: even a read-only mount would replay the journal.
        environment.run(["debugfs", "-w", "-R", "feature needs_recovery", self.internal])
        self.monitor = directory / "monitor"
        self.cookie = self.password = ""
        environment.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key"])

    def prepare(self) -> None:
        """Write a settings file onto the card, as a user would."""
        key = (self.directory / "key.pub").read_text().strip()
        self.put_on_card(CARD_TEMPLATE.name, SETTINGS.format(name=NAME, code=SETUP_CODE, key=key))

    def put_on_card(self, name: str, text: str) -> None:
        written = self.directory / name
        written.write_text(text)
        card = f"{self.disk}@@{machines.card_offset(self.disk)}"
        environment.run(["mcopy", "-o", "-i", card, written, "::/"])

    @contextlib.contextmanager
    def running(self, machine: list[str], *network: str) -> Iterator[None]:
        """Boot the machine and wait for the console and SSH. Cut its power on exit."""
        forwards = [
            f"hostfwd=tcp:127.0.0.1:{port}-:{inside}"
            for port, inside in zip(self.ports, (80, 3900, 22), strict=True)
        ]
        words = (
            *("-drive", f"if=none,id=system,format=raw,file={self.disk}"),
            *("-device", "virtio-blk-pci,drive=system,bootindex=0"),
            *("-drive", f"if=virtio,format=raw,file={self.internal}"),
            *("-blockdev", f"driver=file,node-name=usb-image,filename={self.usb}"),
            *("-device", "qemu-xhci", "-device", USB_DEVICE),
            *("-qmp", f"unix:{self.monitor},server=on,wait=off"),
            *(
                "-nic",
                ",".join(["user", "model=virtio-net-pci", "restrict=on", *forwards, *network]),
            ),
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
        quiet = ("-accel", machines.accelerator(command), "-display", "none", "-monitor", "none")
        self.console.write_bytes(b"")
        process = self.process = subprocess.Popen([*command, *quiet])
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

    def until_notice(self) -> None:
        """Like `until_code`, for a machine with a network.

        A PC has its own kernel options, without `machines.PATIENCE`. On a busy host, systemd
        therefore stops waiting for the serial port, and starts no login there.
        """
        if "Timed out waiting for device dev-ttyS0" in self.run("journalctl -b _PID=1"):
            print("  the emulated serial port was late, so its login starts now", flush=True)
            self.run("systemctl start serial-getty@ttyS0")
        self.until("the setup code", lambda: b"Setup code: " in self.console.read_bytes())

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

    def change_hardware(self, command: str) -> None:
        """Run a command of QEMU's monitor."""
        requests = (
            {"execute": "qmp_capabilities"},
            {"execute": "human-monitor-command", "arguments": {"command-line": command}},
        )
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(START_SECONDS_MAX)
            connection.connect(str(self.monitor))
            with connection.makefile() as lines:
                for request in requests:
                    connection.sendall(json.dumps(request).encode())
                    replies = (json.loads(line) for line in lines)
                    reply = next(each for each in replies if each.keys() & {"return", "error"})
                    require(reply.get("return") in ({}, ""), f"{command}: {reply}")

    def get(self, path: str) -> Reply:
        return exchange(self.ports.console, "GET", path, {"Cookie": self.cookie})

    def post(self, path: str, content_type: str, body: str, status: int) -> Reply:
        origin = f"http://127.0.0.1:{self.ports.console}"
        headers = {"Origin": origin, "Cookie": self.cookie, "Content-Type": content_type}
        reply = exchange(self.ports.console, "POST", path, headers, body.encode())
        if reply.status != status:
            log = self.run("journalctl -b -n 80 --no-pager")
            raise Failure(f"{path}: {reply.status} {reply.body[-2000:]!r}\n{log}")
        return reply

    def submit(self, page: str, fields: dict[str, str]) -> Reply:
        """Submit a page of the wizard."""
        return self.post(f"/setup/{page}", FORM, urllib.parse.urlencode(fields), 303)

    def job_form(self, **fields: str) -> str:
        return urllib.parse.urlencode({**fields, "password": self.password})

    def run_job(self, kind: str, result: bytes) -> None:
        """Start a job for which the node restarts, and wait until its page shows `result`."""
        self.post(f"/maintenance/{kind}", FORM, self.job_form(), 200)
        self.until(f"the {kind} ends", lambda: result in self.get("/maintenance").body)
        self.until_node()

    def ask(self, path: str, **fields: Any) -> Any:
        return json.loads(self.post(path, "application/json", json.dumps(fields), 200).body)

    def claim(self, code: str, **answers: str) -> None:
        self.password = secrets.token_urlsafe(24)
        reply = self.submit("claim", {"code": code, "password": self.password, **answers})
        self.cookie = reply.headers["set-cookie"].partition(";")[0]

    def until(self, what: str, is_reached: Callable[[], bool]) -> None:
        """Wait for a condition, also while the service restarts."""
        last = time.monotonic() + START_SECONDS_MAX
        while True:
            with contextlib.suppress(OSError, http.client.HTTPException):
                if is_reached():
                    return
            if time.monotonic() > last:
                raise Failure(f"{what}: timed out\n{self.run('journalctl -b -n 80 --no-pager')}")
            time.sleep(1)

    def until_node(self) -> None:
        self.until("the node starts", lambda: self.get("/v2/GetClusterHealth").status == 200)
        self.until("S3 answers", lambda: exchange(self.ports.s3, "GET", "/").status > 0)

    def run(self, command: str) -> str:
        """Run a command on the machine as root, and return its output."""
        options = (
            *("StrictHostKeyChecking=no", f"UserKnownHostsFile={self.directory}/known"),
            # Without these, a connection that is open when the machine restarts never ends.
            *("ServerAliveInterval=30", "ServerAliveCountMax=30", "ConnectTimeout=300"),
        )
        login = ["ssh", "-i", f"{self.directory}/key", "-p", f"{self.ports.ssh}", "root@127.0.0.1"]
        words = [*login, *(f"-o{option}" for option in options), "-oLogLevel=ERROR", command]
        done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        require(done.returncode == 0, f"{command}: {done.returncode} {done.stdout}{done.stderr}")
        return done.stdout.strip()


# --- what it must do


def check_first_start(box: Box) -> str:
    """The first boot applied the settings and made a new identity. Returns the setup code."""
    box.until_notice()
    require(box.run("cat /etc/hostname") == NAME, "the name on the card was not taken")
    require(re.fullmatch(r"[0-9a-f]{32}", box.run("cat /etc/machine-id")) is not None, "no id")
    wifi = box.run("stat -c %a /etc/wpa_supplicant/*.conf; cat /etc/wpa_supplicant/*.conf")
    require(wifi.startswith("600\n") and "Café".encode().hex() in wifi, f"the Wi-Fi's file: {wifi}")
    require(box.run("grep -c ':[$]' /etc/shadow || true") == "0", "somebody has a password")
    size = int(box.run("df --output=size --block-size=1G / | tail -1"))
    require(size >= DISK_GIB - 1, f"the root has {size} GiB of {DISK_GIB}")
    failed = box.run("systemctl list-units --failed --plain --no-legend")
    require(failed == "", f"failed: {failed}\n{box.run('journalctl -b -p warning --no-pager')}")
    code = found(rb"Setup code: (\S+)", box.console.read_bytes())
    require(code == SETUP_CODE, "the setup code on the card was not taken")
    card = box.run("cat /boot/firmware/garage-lite-setup.txt")
    require(f"Setup code: {code}" in card, f"the card says something else: {card}")
    addresses = re.findall(r"http://(\S+)/", card)
    require(addresses[0] == f"{NAME}.local" and len(addresses) > 1, f"found at {addresses}")
    check_system(box)
    check_card_wifi(box)
    told = box.run("journalctl -b -u avahi-daemon --no-pager")
    require(f"Host name is {NAME}.local" in told and "conflict" not in told, f"avahi: {told}")
    return code


def check_card_wifi(box: Box) -> None:
    """The card says why the box has not joined, and loses the password once it has."""
    file = "/boot/firmware/garage-lite.toml"

    def await_report(cause: str) -> None:
        report = "sleep 5; cat /boot/firmware/garage-lite-problem.txt || true"
        box.until(f"the card says {cause!r}", lambda: cause in box.run(report))
        require("horse" in box.run(f"cat {file}"), "the card lost settings that have not worked")

    def correct(wrong: str, right: str) -> None:
        """Restarting the service that reads the card stands for a restart of the box."""
        box.run(f"sed -i 's/{wrong}/{right}/' {file} && systemctl restart garage-lite-settings")

    await_report("no Wi-Fi adapter")
    box.run(START_ROUTER.format(network="Café upstairs", password="purple horse"))
    await_report('no Wi-Fi network of this name. It sees "Café upstairs"')
    correct('"Café"', '"Café upstairs"')
    await_report("password is probably wrong")
    correct("correct horse", "purple horse")
    card = "sleep 5; cat /boot/firmware/garage-lite*"
    box.until("the card is cleared", lambda: not re.search("horse|Problems in", box.run(card)))
    box.run(AWAIT_WIFI)
    print("  the card explains each Wi-Fi mistake, and is cleared once the box joins", flush=True)


def check_system(box: Box) -> None:
    """Check the settings for unattended use: few writes, updates, the clock and the disks."""
    options = box.run("findmnt --noheadings --output OPTIONS /")
    require("noatime" in options and "commit=60" in options, f"the root is mounted {options}")
    times = (
        "ActiveEnterTimestampMonotonic boot-firmware.mount",
        "ExecMainStartTimestampMonotonic garage-lite-grow",
    )
    mounted_us, grown_us = (int(box.run(f"systemctl show -P {each}")) for each in times)
    require(0 < mounted_us < grown_us, "the disk was grown before the card's partition was found")
    updates = box.run("apt-config dump APT::Periodic::Unattended-Upgrade")
    timer = box.run(
        "dpkg-query --show unattended-upgrades && systemctl is-enabled apt-daily-upgrade.timer"
    )
    require('"1"' in updates and timer.endswith("enabled"), f"no updates: {updates} {timer}")
    # The first boot may have been on a Raspberry Pi, which has no real-time clock.
    box.run("test /etc/machine-id -nt /usr/lib/clock-epoch")
    # The Raspberry Pi's Wi-Fi firmware. Its package also covers many PCs.
    box.run("test -e /usr/lib/firmware/brcm/brcmfmac43455-sdio.bin")
    box.run("smartctl --version && ethtool --version && lsusb")
    box.run("udevadm verify --no-style /etc/udev/rules.d/*garage-lite*")
    lid = box.run(
        "busctl get-property org.freedesktop.login1 /org/freedesktop/login1"
        " org.freedesktop.login1.Manager HandleLidSwitch"
    )
    require("ignore" in lid, f"a closed lid: {lid}")
    mounted = box.run("lsblk --noheadings --output LABEL,MOUNTPOINTS | grep old-")
    require("/" not in mounted, f"disks are mounted that nobody chose: {mounted}")


def set_up(box: Box, code: str, **answers: str) -> None:
    """Go through the wizard, erasing the USB disk, then make a key and a bucket for the self-test's
    requests."""
    box.run("systemctl reload garage-lite")
    box.claim(code, **answers)
    require(box.run("systemctl show -P NRestarts garage-lite") == "0", "the service restarted")
    require(box.get("/setup/backup").status == 200, "no search for backups")  # reads every disk
    shown = box.get("/setup/storage").body
    require(b":reused" in shown, "a Linux disk can't be used with its files")
    place = found(rb'value="(disk:sda-[0-9a-f]+)"', shown)
    box.submit("storage", {"place": place, "erase-sda": "sda", "password": box.password})
    box.submit("cluster", {"cluster": "new"})
    box.submit("place", {"name": "box", "zone": "home"})
    key = selftest.ACCESS_KEY
    box.ask("/v2/ImportKey", accessKeyId=key, secretAccessKey=selftest.SECRET_KEY, name="test")
    bucket = box.ask("/v2/CreateBucket", globalAlias=selftest.BUCKET)["id"]
    rights = {"read": True, "write": True, "owner": False}
    box.ask("/v2/AllowBucketKey", bucketId=bucket, accessKeyId=key, permissions=rights)


def check_console(box: Box) -> None:
    """The console joins a Wi-Fi that the card did not name, and gives a support report."""
    box.run(START_ROUTER.format(network="Attic", password="battery staple"))
    require(json.loads(box.get("/api/box").body)["wifi"], "the console sees no Wi-Fi card")
    box.ask("/api/box/wifi", network="Attic", passphrase="battery staple", country="DE")
    box.run(AWAIT_WIFI)
    print("  the console joins a Wi-Fi", flush=True)
    report = box.get("/api/box/report").body
    require(b"is ready, node" in report, f"the report lacks the node's log: {report[-2000:]!r}")
    require(b"battery staple" not in report, "the report has the Wi-Fi's password")
    require(SETUP_CODE.encode() not in report, "the report has the setup code")
    require(b" MiB free" in report and b'"kernel": ' in report, "the report lacks the system")


def check_drive_and_thumbnail(box: Box) -> None:
    """A photo that is copied to the drive gets a thumbnail from the image's sandboxed libvips."""
    photo = base64.b64decode(
        box.run("vips black /run/a.jpg 800 600 --bands 3 && base64 /run/a.jpg")
    )
    login = base64.b64encode(f"{selftest.ACCESS_KEY}:{selftest.SECRET_KEY}".encode()).decode()
    key, headers = "folder/a.jpg", {"Authorization": f"Basic {login}"}
    reply = exchange(box.ports.console, "PUT", f"/dav/{selftest.BUCKET}/{key}", headers, photo)
    require(reply.status == 201, f"the drive refuses a file: {reply.status} {reply.body!r}")
    bucket = json.loads(box.get(f"/v2/GetBucketInfo?globalAlias={selftest.BUCKET}").body)["id"]
    (entry,) = json.loads(box.get(f"/api/objects/{bucket}?prefix={key}").body)["objects"]
    query = urllib.parse.urlencode({"key": key, "content": entry["content"]})
    # Under emulation, the service's first start can take longer than the node waits for it.
    path = f"/api/objects/{bucket}/thumbnail?{query}"
    box.until("the thumbnail", lambda: box.get(path).body.startswith(b"\xff\xd8"))
    print("  a photo from the drive gets a thumbnail", flush=True)


def check_replugged_disk(box: Box) -> None:
    """The console says that the data disk is missing, and the node returns with the disk."""
    box.change_hardware("device_del usb-disk")
    box.until("the disk is missed", lambda: b"not connected" in box.get("/").body)
    box.change_hardware(f"device_add {USB_DEVICE}")
    box.until_node()
    print("  the node returns with its re-plugged disk", flush=True)


def check_offline_jobs(box: Box) -> None:
    """The console moves the data from the USB disk to the system disk, and checks its metadata."""
    place = found(rb'name="place" value="(/var/lib/[^"]+)"', box.get("/maintenance/move").body)
    box.post("/maintenance/move", FORM, box.job_form(place=place), 200)
    box.until("the move ends", lambda: b'"is_unmounted": true' in box.get("/api/box/disk-job").body)
    left = box.run("grep /srv/disk- /proc/mounts || true")
    require(left == "", f"the old disk is still mounted: {left}")
    box.run_job("repair", b"No damage was found")
    print("  the console moves the data to another disk, and runs a repair", flush=True)


def digest(path: Path) -> bytes:
    return hashlib.sha256(path.read_bytes()).digest()


def take_card(box: Box, image: Path) -> firmware.Card:
    """What a Raspberry Pi would start now. The first start changes the options on the card."""
    return machines.take_card(box.disk, boards.image_name(image), box.directory / "card")


def prove(image: Path, directory: Path) -> None:
    box, arch = Box(image, directory), architecture(image)
    box.prepare()
    internal = digest(box.internal)
    if arch == "amd64":
        ways = machines.pc(directory)
    else:
        card = take_card(box, image)
        print(f"{image.name} has what the firmware of a Raspberry Pi looks for", flush=True)
        if boards.image_name(image) == "arm64":
            start_board(box, machines.raspberry_pi_3(card))
        ways = {"an ARM computer": [], "the same again": []}
    for number, (name, machine) in enumerate(ways.items()):
        print(f"{image.name}, {name}", flush=True)
        with box.running(machine or machines.computer(arch, take_card(box, image))):
            if not number:
                set_up(box, check_first_start(box))
                selftest.check_writes(box.ports.s3)
                check_console(box)
                check_drive_and_thumbnail(box)
                check_replugged_disk(box)
            else:
                box.claim(RESET_CODE)
                print("  a file on the card resets the password", flush=True)
                box.until_node()
                check_offline_jobs(box)
            selftest.check_reads(box.ports.s3)
            box.run("timeout 60 sh -c 'while ls /boot/firmware/*setup.txt; do sleep 1; done'")
            print(f"  {box.run('uptime -p')}, {box.run('free -m | sed -n 2p')}", flush=True)
            if number:
                box.ask("/api/box/name", name="garage-attic")  # last, because it reboots
            else:
                box.run("umount /boot/firmware")  # so that the card can be edited
        require(digest(box.internal) == internal, "the internal disk was written to")
        print("  the internal disk is unchanged", flush=True)
        box.put_on_card("reset-password.txt", f"{RESET_CODE}\r\n")


def prove_updates(image: Path, directory: Path, key: Path) -> None:
    arch, version = architecture(image), packages.debian_version(image.name.split("-")[2])
    package = image.with_name(f"garage-lite_{version}_{arch}.deb")
    manifest = image.with_name("garage-lite.update")
    for needed in (package, manifest, key):
        require(needed.is_file(), f"{needed} is missing")
    served = disk.fresh(directory / "served")
    shutil.copy(manifest, served)
    box = Box(image, directory)
    box.prepare()
    if arch == "amd64":
        machine = machines.pc(directory)["BIOS"]
    else:
        machine = machines.computer(arch, take_card(box, image))
    with later_versions.serving(served) as port:
        # The guest reaches only this port. QEMU can't forward its own address, so it gets another.
        forward = f"guestfwd=tcp:{RELEASE_HOST}-cmd:socat - TCP:127.0.0.1:{port}"
        with box.running(machine, "host=10.0.2.4", forward):
            box.until_notice()
            code = found(rb"Setup code: (\S+)", box.console.read_bytes())
            set_up(box, code, updates="install", utc_offset=str(night_offset(time.time())))
            selftest.check_writes(box.ports.s3)
            check_updates(box, package, key, served)


def night_offset(now_s: float) -> int:
    """The UTC offset, in minutes, at which it is 02:15."""
    return (135 - int(now_s // 60) + 720) % 1440 - 720


def check_updates(box: Box, package: Path, key: Path, served: Path) -> None:
    """The box installs a later version by itself, and returns to it from one that can't start."""

    def status() -> str:
        return box.run("garage-lite auto-update status 2>&1 || true")

    def until_final(condition: str) -> None:
        idle = '[ "$(systemctl show -P ActiveState garage-lite-update)" = inactive ]'
        wait = f"sleep 5; if {condition} && {idle}; then echo done; fi"
        box.until("the update ends", lambda: box.run(wait) == "done")
        box.until(f"{LATER} runs", lambda: bool(re.search(rf"Version:\s+{LATER}", status())))
        require(box.run("dpkg-query --show garage-lite").endswith(LATER), "another package")
        script = box.run(f"cat /{later_versions.SCRIPT}")
        require(script.endswith(LATER), f"the image's script is not that of {LATER}: {script}")
        selftest.check_reads(box.ports.s3)

    require(f"http://{RELEASE_HOST}/" in status(), f"it was not built for {RELEASE_HOST}")
    box.run("garage-lite auto-update check")  # fails unless it accepts the release's manifest
    later_versions.publish(package, key, served, LATER, starts=True)
    box.run("systemctl restart garage-lite")  # instead of waiting a day for its next check
    until_final(f"dpkg-query --show garage-lite | grep -qF {LATER}")
    print(f"  it finds and installs {LATER} at night, with the image's scripts", flush=True)
    later_versions.publish(package, key, served, BROKEN, starts=False)
    box.run("systemctl restart garage-lite")
    until_final(f"grep -qsxF {BROKEN} /var/lib/garage-lite-update/failed")
    reason = box.run("tail -n 1 /var/lib/garage-lite-update/failed")
    box.until("the failure is reported", lambda: reason in status())
    print(f"  it goes back from {BROKEN}: {reason}", flush=True)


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
    parser.add_argument("--updates", type=Path, metavar="KEY", help="test only automatic updates")
    arguments = parser.parse_args()
    image = arguments.image.resolve()
    selftest.REPLY_SECONDS_MAX = START_SECONDS_MAX  # formatting a disk is slow under emulation
    command, *needed = machines.EMULATORS[architecture(image)]
    absent = environment.ensure_commands(TOOLS) + environment.ensure_libraries(needed)
    if absent or not shutil.which(command):
        raise SystemExit(f"needed, and not installable here: {', '.join(absent) or command}")
    with tempfile.TemporaryDirectory(prefix="garage-lite-image-") as name:
        try:
            if arguments.updates:
                prove_updates(image, Path(name), arguments.updates)
            else:
                prove(image, Path(name))
        except Failure as failure:
            shown = Path(name, "console.log")
            if shown.exists():
                sys.stderr.write(shown.read_bytes()[-6000:].decode(errors="replace"))
            raise SystemExit(f"{image.name}: {failure}") from failure
    print(f"{image.name} starts, sets itself up and keeps what it stores")
