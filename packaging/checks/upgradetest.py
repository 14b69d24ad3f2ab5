"""Test that a box of the previous release reaches this version: by an update, and with a new card.

    python3 packaging/check.py upgradetest OLD/garage-lite-0.6.0-amd64.img.xz \\
        dist/release/garage-lite-0.7.0-amd64.img.xz

In QEMU, the earlier image is set up with files, alerts, a domain and a friend. The console then
installs the `.deb.update` file beside the new image, which must be signed with a key that the
earlier image trusts. After a restart, the box must have its data and this version's safeguards, and
its support report must explain a power cut. Then the new image starts with the old disk, and must
get everything back.

The guest has no access to other hosts. The webhook and the friend run inside it, and no certificate
is issued.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import tempfile
from pathlib import Path
from typing import Final

import environment
import selftest
from builders import packages
from checks import imagetest, machines
from checks.imagetest import NAME, SETUP_CODE, Box
from image import activate, disk
from image.imager import architecture
from image.system import CARD_TEMPLATE
from selftest import Failure, exchange, found, require

DOMAIN: Final = "box.test"
WARNING: Final = "the last warning before the power cut"
WEBHOOK: Final = """\
import http.server
class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        with open("/run/alerts", "ab") as file:
            file.write(self.rfile.read(int(self.headers["Content-Length"])))
        self.send_response(204)
        self.end_headers()
http.server.HTTPServer(("127.0.0.1", 8080), Handler).serve_forever()
"""
FRIEND: Final = "garage-lite -c /srv/disk-*/friend/garage.toml"
CREATE_FRIEND: Final = """\
set -e
cd /srv/disk-*
mkdir friend
cat >friend/garage.toml <<END
metadata_dir = "$PWD/friend/meta"
data_dir = "$PWD/friend/data"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:4901"
rpc_secret = "$(od -An -N32 -tx1 /dev/urandom | tr -d ' \\n')"
[s3_api]
s3_region = "garage"
api_bind_addr = "127.0.0.1:4900"
END
chmod 600 friend/garage.toml
"""
"""The friend's node is beside the box's folder on the data disk, so that it outlives the card."""


def set_up(box: Box) -> None:
    """Use the box as its owner did with the earlier release."""
    box.until_notice()
    imagetest.set_up(box, SETUP_CODE, updates="off")
    box.submit("bucket", {"purpose": "other", "bucket": "first"})
    box.submit("finish", {})
    selftest.check_writes(box.ports.s3)
    alerts = json.dumps({"webhook": {"url": "http://127.0.0.1:8080/", "plain": True}})
    box.run(f"garage-lite json-api UpdateAlertSettings '{alerts}'")
    acme = "--accept-terms --acme-directory https://127.0.0.1:8443/ --no-wait"
    box.run(f"garage-lite domain set {DOMAIN} --email me@{DOMAIN} {acme}")
    box.run(CREATE_FRIEND)
    start_friend(box)
    code = box.run("garage-lite friend invite anna --space 100MB --quiet")
    box.run(f"{FRIEND} friend add {code} --name box")
    box.run("systemctl stop friend")


def start_friend(box: Box) -> None:
    box.run(f"systemd-run --unit=friend --service-type=notify {FRIEND} server --single-node")


def check_kept(box: Box) -> None:
    """The files can be read, an alert arrives, the domain is set and the friend can back up."""
    box.until_node()
    selftest.check_reads(box.ports.s3)
    box.run(f"systemd-run --unit=webhook python3 -c '{WEBHOOK}'")
    box.run("timeout 300 sh -c 'until ss -ltn | grep -q :8080; do sleep 1; done'")
    box.run("garage-lite json-api SendTestAlert")
    require("test" in box.run("cat /run/alerts").lower(), "the test alert did not arrive")
    domain = box.run("garage-lite domain status 2>&1 || true")
    require(DOMAIN in domain, f"the domain is gone: {domain}")
    start_friend(box)
    for _ in range(2):  # The first request may only wait for a run that has begun.
        result = box.run(f"{FRIEND} backup run friend:box 2>&1 && echo done || true")
    require(result.endswith("done"), f"the friend can't back up: {result}")
    box.run("systemctl stop friend webhook")
    print("  it has its files, alerts, domain and friend", flush=True)


def install(box: Box, update: Path, version: str) -> None:
    headers = {"Origin": f"http://127.0.0.1:{box.ports.console}", "Cookie": box.cookie}
    headers["X-Garage-Lite"] = "1"
    reply = exchange(box.ports.console, "PUT", "/api/update", headers, update.read_bytes())
    require(reply.status == 200, f"{update.name} is refused: {reply.body!r}")
    box.ask("/api/update", version=json.loads(reply.body)["version"], password=box.password)
    state = "sleep 5; systemctl show -P ActiveState garage-lite-update; dpkg-query -W garage-lite"
    box.until("the update ends", lambda: box.run(state).split()[::2] == ["inactive", version])
    print(f"  the console installs {version}", flush=True)


def until_restarted(box: Box, boot_id: str) -> None:
    def has_restarted() -> bool:
        try:
            return current_boot(box) != boot_id
        except Failure:  # SSH is down meanwhile.
            return False

    box.until("the box restarts", has_restarted)
    box.until_node()


def current_boot(box: Box) -> str:
    return box.run("sleep 5; cat /proc/sys/kernel/random/boot_id")


def check_safeguards(box: Box, watchdog: str) -> None:
    """The system has this version's files, and they are in effect."""
    box.run("systemctl is-system-running --wait || true")
    failed = box.run("systemctl list-units --failed --plain --no-legend")
    require(failed == "", f"failed: {failed}\n{box.run('journalctl -b -p warning --no-pager')}")
    box.run(f"cd /{activate.HOME}/tree && find . -type f | xargs -I FILE cmp FILE /FILE")
    status = "cd /sys/class/watchdog/watchdog0 && cat identity state timeout || true"
    box.until("the watchdog", lambda: box.run(status) == f"{watchdog}\nactive\n240")
    box.run("systemctl is-active garage-lite-log && systemctl is-active garage-lite-panic.timer")
    box.run("systemctl start garage-lite-panic")  # instead of waiting an hour
    panics = box.run("cd /proc/sys/kernel && cat panic_on_oops softlockup_panic hung_task_panic")
    require(panics.split() == ["1", "1", "0"], f"the kernel's reaction to faults: {panics}")
    options = box.run("cat /proc/cmdline")
    require("fsck.repair=yes" in options and "LABEL" not in options, f"started with {options}")
    boot = "cat /var/lib/garage-lite-image/boot.json"
    box.until("the start is confirmed", lambda: '"on_trial": false' in box.run(f"{boot} || true"))
    state = json.loads(box.run(boot))
    require(not state["failed"] and not state["problem"], f"the kernel's state is {state}")
    print(f"  it has this version's safeguards, and the watchdog is {watchdog}", flush=True)


def report_section(box: Box, title: str) -> str:
    report = box.get("/api/box/report").body.decode()
    return report.partition(f"== {title} ==\n")[2].partition("\n== ")[0].strip()


def prove_update(box: Box, machine: list[str], update: Path, version: str) -> None:
    """This machine has no hardware watchdog."""
    box.prepare()
    with box.running(machine):
        set_up(box)
        install(box, update, version)
        boot_id = current_boot(box)
        box.ask("/api/box/power", verb="restart_box")
        until_restarted(box, boot_id)
        check_safeguards(box, "Software Watchdog")
        check_kept(box)
        box.run(f"echo {WARNING} | systemd-cat --priority=warning")
        saved = "cat /var/log/garage-lite/warnings.log*"
        box.until("the warning is saved", lambda: WARNING in box.run(saved))
    with box.running(machine):
        box.until_node()
        starts = report_section(box, "Starts")
        require("NOT after a clean" in starts.rpartition("\n")[2], f"the starts: {starts}")
        last = report_section(box, "Warnings before the last crash or power cut")
        require(WARNING in last, f"the report lacks the last warning: {last}")
        print("  the support report explains a power cut", flush=True)


def prove_new_card(box: Box, machine: list[str]) -> None:
    key = (box.directory / "key.pub").read_text().strip()
    box.put_on_card(CARD_TEMPLATE.name, f'setup_code = "{SETUP_CODE}"\nssh_key = "{key}"\n')
    with box.running([*machine, "-device", "i6300esb"]):
        box.until_notice()
        box.claim(SETUP_CODE, updates="off")
        place = found(rb'value="(disk:sda-[0-9a-f]+)"', box.get("/setup/storage").body)
        box.submit("storage", {"place": place})
        boot_id = current_boot(box)
        box.submit("cluster", {"cluster": "new"})
        page = box.get("/setup/done").body
        require(f"http://{NAME}.local/".encode() in page, f"no word of the old name: {page!r}")
        until_restarted(box, boot_id)
        require(box.run("uname -n") == NAME, "the box has not taken its old name")
        check_safeguards(box, "i6300ESB timer")
        check_kept(box)
        starts = report_section(box, "Starts")
        require(starts.endswith(", after a clean shutdown"), f"the starts: {starts}")


def prove(old_image: Path, image: Path, directory: Path) -> None:
    version = packages.debian_version(image.name.split("-")[2])
    update = image.with_name(f"garage-lite_{version}_amd64.deb.update")
    require(update.is_file(), f"{update} is missing")
    machine = machines.pc(directory)["BIOS"]
    print(f"{old_image.name}, updated", flush=True)
    old = Box(old_image, disk.fresh(directory / "old"))
    prove_update(old, machine, update, version)
    print(f"{image.name}, with the old disk", flush=True)
    new = Box(image, disk.fresh(directory / "new"))
    old.usb.replace(new.usb)
    prove_new_card(new, machine)


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("old_image", type=Path)
    parser.add_argument("image", type=Path)
    arguments = parser.parse_args()
    old_image, image = arguments.old_image.resolve(), arguments.image.resolve()
    if {architecture(old_image), architecture(image)} != {"amd64"}:
        raise SystemExit("both images must be for amd64")
    selftest.REPLY_SECONDS_MAX = imagetest.START_SECONDS_MAX
    command, *needed = machines.EMULATORS["amd64"]
    absent = environment.ensure_commands(imagetest.TOOLS) + environment.ensure_libraries(needed)
    if absent or not shutil.which(command):
        raise SystemExit(f"needed, and not installable here: {', '.join(absent) or command}")
    with tempfile.TemporaryDirectory(prefix="garage-lite-image-") as name:
        try:
            prove(old_image, image, Path(name))
        except Failure as failure:
            for shown in Path(name).glob("*/console.log"):
                sys.stderr.write(shown.read_bytes()[-3000:].decode(errors="replace"))
            raise SystemExit(f"{image.name}: {failure}") from failure
    print(f"a box of {old_image.name} reaches {image.name} both ways, and keeps what it has")
