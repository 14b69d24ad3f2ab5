"""Test installing, running, backing up, upgrading and removing the Debian package.

    python3 packaging/check.py installtest dist/garage-lite_0.7.0_amd64.deb
    python3 packaging/check.py installtest --key release.key dist/garage-lite_0.7.0_amd64.deb

The second form also tests updates through the console. The package must have been built with that
key's public half. Each Debian release is tested in a new systemd-nspawn container with its own
systemd and network, so the host is not changed. Run it as root.
"""

from __future__ import annotations

import argparse
import contextlib
import functools
import json
import os
import re
import secrets
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

import environment
import release
from builders import freezing, repository, roots
from builders.architectures import ARCHITECTURES
from builders.cache import Cache
from selftest import family

SUITES: Final = (roots.OLDEST_SUITE, roots.SUITE)
PACKAGES: Final = ("systemd-sysv", "curl", "ca-certificates", "avahi-daemon", "nginx")
BOOT_SECONDS_MAX: Final = 180
ANSWER_SECONDS_MAX: Final = 180
EXPOSURE_MAX: Final = 1.5
"""What `systemd-analyze security` gives the service, of 10."""
CARETAKER_EXPOSURE_MAX: Final = 2.4
"""It runs as root, and without PrivateNetwork, which would hide the Wi-Fi adapter from it."""
CARETAKER: Final = "/run/garage-lite-caretaker.socket"
THUMBNAILS: Final = "/run/garage-lite-thumbnail.socket"
CONSOLE: Final = "http://127.0.0.1"
OBJECT: Final = "http://127.0.0.1:3900/kept/object"
BACKUP: Final = "/mnt/garage-backup"
SOURCE: Final = f"deb [trusted=yes] file:/opt/apt {repository.SUITE} {repository.COMPONENT}\n"
BROKEN: Final = "#!/bin/sh\nexit 1\n"
SETTING: Final = "GARAGE_LITE_LOG=info"
INSTRUCTIONS: Final = environment.ROOT / "garage_lite/web/manual/install.md"


class Failure(Exception):
    """The package did not behave as it should."""


class Box:
    """A booted Debian container. `leader` is the host's process id of its init."""

    def __init__(self, leader: int) -> None:
        self.leader = leader
        self._enter = ("nsenter", f"--target={leader}", "--all", "--wdns=/", "env", "-i")

    def run(self, *command: str, check: bool = True, **settings: str) -> str:
        """Run a command and return its output. Raises Failure if it fails and `check` is set."""
        variables = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8", **settings}
        words = [*self._enter, *(f"{name}={value}" for name, value in variables.items()), *command]
        done = subprocess.run(words, capture_output=True, text=True, stdin=subprocess.DEVNULL)
        if check and done.returncode:
            raise Failure(
                f"{' '.join(command)}: status {done.returncode}\n{done.stdout}{done.stderr}"
            )
        return done.stdout

    def until(self, seconds: int, *command: str) -> str:
        """Retry a command for up to `seconds` until it succeeds, and return its output."""
        last = time.monotonic() + seconds
        while time.monotonic() < last:
            with contextlib.suppress(Failure):
                return self.run(*command)
            time.sleep(0.5)
        return self.run(*command)

    def cut_power(self) -> None:
        """Stop all processes at once, so that none can clean up, then kill the container."""
        for process in family(self.leader)[1:]:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGSTOP)
        os.kill(self.leader, signal.SIGKILL)


@contextlib.contextmanager
def booted(root: Path) -> Iterator[Box]:
    """Boot the root in a container, and power it off on exit."""
    command = [
        *("systemd-nspawn", "--quiet", "--boot", f"--directory={root}", "--private-network"),
        *("--register=no", "--keep-unit", f"--machine={root.name}"),
    ]
    with (root.parent / "console.log").open("wb") as log:
        process = subprocess.Popen(
            command, stdin=subprocess.DEVNULL, stdout=log, stderr=subprocess.STDOUT
        )
        try:
            box = Box(_leader(process))
            state = box.until(BOOT_SECONDS_MAX, "systemctl", "is-system-running", "--wait")
            print(f"{root.name}: booted, {state.strip()}", flush=True)
            yield box
            box.run("systemctl", "poweroff", check=False)
            process.wait(BOOT_SECONDS_MAX)
        finally:
            process.terminate()
            process.wait()


@contextlib.contextmanager
def watched(root: Path) -> Iterator[Box]:
    """Like `booted`, but print the services' journal after a failure."""
    with booted(root) as box:
        try:
            yield box
        except Failure:
            journal = ("journalctl", "--no-pager", "-n", "60", "-u", "garage-lite*")
            print(box.run(*journal, check=False), file=sys.stderr)
            raise


def _leader(process: subprocess.Popen[bytes]) -> int:
    """Wait for the init process that this systemd-nspawn starts, and return its id."""
    children = Path(f"/proc/{process.pid}/task/{process.pid}/children")
    for _ in range(BOOT_SECONDS_MAX * 10):
        if process.poll() is not None:
            raise Failure("systemd-nspawn ended at once: can this machine run containers?")
        for child in children.read_text().split():
            if Path(f"/proc/{child}/comm").read_text().strip() in ("systemd", "init"):
                return int(child)
        time.sleep(0.1)
    raise Failure("no system was started")


def repacked(package: Path, directory: Path, version: str, program: str = "") -> Path:
    """Make a copy of the package with another version number, and `program` if it is given."""
    tree = directory / version
    environment.run(["dpkg-deb", "--raw-extract", package, tree])
    control = tree / "DEBIAN" / "control"
    control.write_text(re.sub(r"(?m)^Version: .*$", f"Version: {version}", control.read_text()))
    # A changed configuration file makes dpkg decide whether to keep the installed one.
    with (tree / "etc/default/garage-lite").open("a") as defaults:
        defaults.write(f"# {version}\n" if version != "0.0.1" else "")
    if program:
        (tree / "usr/lib/garage-lite/garage-lite").write_text(program)
    made = directory / f"garage-lite_{version}_{package.stem.rpartition('_')[2]}.deb"
    environment.run(["dpkg-deb", "-Znone", "--build", "--root-owner-group", tree, made])
    shutil.rmtree(tree)
    return made


# --- what it must do


def check_installed(box: Box) -> None:
    """The service runs in its sandbox, and port 80 shows the console."""
    box.until(ANSWER_SECONDS_MAX, "systemctl", "is-active", "garage-lite.service")
    page = box.until(ANSWER_SECONDS_MAX, "curl", "-fsSL", f"{CONSOLE}/")
    _require("Garage Lite" in page, f"port 80 shows something else: {page[:300]}")
    exposure = _exposure(box, "garage-lite.service")
    _require(exposure <= EXPOSURE_MAX, f"its exposure is {exposure}")
    print(f"  serves; exposure {exposure}", flush=True)
    limits = box.run("systemctl", "show", "--property=MemoryHigh,MemoryMax", "garage-lite.service")
    _require("infinity" not in limits, f"its memory has no limit: {limits}")
    wait = box.run("systemctl", "show", "--property=TimeoutStartUSec", "garage-lite.service")
    _require("=5min" in wait, f"it has less time to start than an update's trial: {wait}")
    control = box.run("dpkg-query", "--control-list", "garage-lite").split()
    asks = {"config", "templates"} & set(control)
    _require(not asks, f"it brings questions of debconf: {asks}")
    told = "journalctl -u avahi-daemon | grep 'garage-lite.service) successfully established'"
    box.until(ANSWER_SECONDS_MAX, "sh", "-c", told)
    owner = box.run("stat", "--format=%U %a", "/var/lib/garage-lite").split()
    _require(owner == ["garage-lite", "750"], f"/var/lib/garage-lite belongs to {owner}")


def check_caretaker(box: Box) -> None:
    """The privileged service is sandboxed, and only the node's user can connect to it."""
    ask = f'echo \'{{"verb": "list_disks"}}\' | curl -sS --unix-socket {CARETAKER} telnet://box'
    answer = box.run("runuser", "-u", "garage-lite", "--", "sh", "-c", ask)
    _require(answer.startswith('{"done":'), f"the caretaker says {answer}")
    stranger = box.run("runuser", "-u", "nobody", "--", "sh", "-c", f"{ask} 2>&1", check=False)
    _require("Couldn't connect" in stranger or "Failed to connect" in stranger, stranger)
    exposure = _exposure(box, "garage-lite-caretaker.service")
    _require(exposure <= CARETAKER_EXPOSURE_MAX, f"the caretaker's exposure is {exposure}")
    print(f"  the caretaker answers the node alone; exposure {exposure}", flush=True)


def check_thumbnail_socket(box: Box) -> None:
    """It listens for the node alone. tests/packaging/test_thumbnail_service.py tests the rest."""
    owner = box.run("stat", "--format=%U %a", THUMBNAILS).split()
    _require(owner == ["garage-lite", "600"], f"{THUMBNAILS} belongs to {owner}")
    box.run("grep", "--quiet", THUMBNAILS, "/proc/net/unix")


def _exposure(box: Box, unit: str) -> float:
    report = box.run("systemd-analyze", "security", "--no-pager", unit)
    found = re.search(rf"exposure level for {re.escape(unit)}: ([\d.]+)", report)
    if found is None:
        raise Failure(f"no exposure level in {report[-300:]}")
    return float(found[1])


def set_up(box: Box) -> str:
    """Claim the node and complete the wizard with plain form posts. Returns the password."""
    password = secrets.token_urlsafe(24)
    issue = box.until(ANSWER_SECONDS_MAX, "cat", "/etc/issue.d/garage-lite.issue")
    code = re.search(r"Setup code: (\S+)", issue)
    _require(code is not None, f"no setup code above the login prompt: {issue}")
    assert code is not None
    _require(box.run("garage-lite", "setup-code").strip() == code[1], "the command's code differs")
    early = box.run("sh", "-c", "garage-lite troubles 2>&1", check=False)
    _require("not set up yet" in early, f"before the wizard, a command says: {early}")
    steps: tuple[tuple[str, dict[str, str]], ...] = (
        ("claim", {"code": code[1], "password": password}),
        ("storage", {"place": "/var/lib/garage-lite/storage"}),
        ("cluster", {"cluster": "new"}),
        ("place", {"name": "box", "zone": "home"}),
    )
    for page, fields in steps:
        data = [word for pair in fields.items() for word in ("--data-urlencode", "=".join(pair))]
        ask(box, f"setup/{page}", *data, status="303")
    print("  claimed and set up through port 80", flush=True)
    return password


def ask(box: Box, path: str, *options: str, status: str = "200") -> str:
    """Send a browser's request to the console, check the status, and return the body."""
    cookies = ("-b", "/tmp/cookies", "-c", "/tmp/cookies")
    page = ("-H", f"Origin: {CONSOLE}", "-H", "X-Garage-Lite: 1", f"{CONSOLE}/{path}")
    said = box.run("curl", "-sS", "-w", "\n%{http_code}", *cookies, *options, *page)
    answer, _, told = said.rpartition("\n")
    _require(told == status, f"{path}: {told} {answer}")
    return answer


def store_object(box: Box) -> list[str]:
    """Create a key and a bucket, store an object, and return the command that reads it."""
    made = box.run("garage-lite", "key", "create", "test")
    key = re.search(r"Key ID:\s+(\S+)", made)
    secret = re.search(r"Secret key:\s+(\S+)", made)
    _require(key is not None and secret is not None, f"no key in {made}")
    assert key is not None and secret is not None
    box.run("garage-lite", "bucket", "create", "kept")
    box.run("garage-lite", "bucket", "allow", "--read", "--write", "kept", "--key", key[1])
    curl = [
        *("curl", "-fsS", "--aws-sigv4", "aws:amz:garage:s3", "--user", f"{key[1]}:{secret[1]}"),
        *("-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", OBJECT),
    ]
    box.run(*curl, "-T", "/etc/debian_version")
    return curl


class Stored(NamedTuple):
    """A stored object: the command that reads it, and its expected content."""

    get: list[str]
    content: str

    def check(self, box: Box, after: str) -> None:
        _require(box.until(ANSWER_SECONDS_MAX, *self.get) == self.content, f"changed by {after}")


def check_https_ports(box: Box) -> None:
    """Port 443 is open only while a domain is set. The box has no network and no lego."""

    def is_listening() -> bool:
        tables = box.run("sh", "-c", "cat /proc/net/tcp*")
        return re.search(r":01BB 0+:0000 0A ", tables) is not None

    _require(not is_listening(), "port 443 is taken although no domain is set")
    owner = ("--email", "me@example.org", "--accept-terms")
    authority = ("--acme-directory", "https://127.0.0.1:14000/dir")
    box.run("garage-lite", "domain", "set", "box.test", *owner, *authority, check=False)
    said = box.run("sh", "-c", "garage-lite domain status 2>&1", check=False)
    _require("lego" in said and is_listening(), f"port 443 is not open: {said}")
    ask(box, "status")
    ask(box, "status", "-H", "X-Forwarded-For: 203.0.113.9", status="404")
    box.run("garage-lite", "domain", "remove", "--yes")
    _require(not is_listening(), "port 443 is taken after the domain was removed")
    print("  opens port 443 for a domain", flush=True)


def check_backup(box: Box, stored: Stored) -> None:
    """The manual's steps work: a backup by root, one by the sandboxed service, and a restore."""
    state = "/var/lib/garage-lite"
    # Unlike the stored object, this one is large enough to have blocks.
    large = [f"{OBJECT}-large" if word == OBJECT else word for word in stored.get]
    box.run(*large, "-T", "/usr/bin/bash")
    box.run("garage-lite", "backup", "create", BACKUP)
    box.run("chown", "-R", "garage-lite:", BACKUP)
    box.run("garage-lite", "backup", "schedule", BACKUP, "--every", "1d")
    box.run("garage-lite", "backup", "run")
    box.run("garage-lite", "backup", "verify", BACKUP)
    box.run("systemctl", "stop", "garage-lite")
    box.run("find", state, "-mindepth", "1", "-delete")
    box.run("garage-lite", "backup", "restore", BACKUP, "--directory", state)
    box.run("systemctl", "start", "garage-lite")
    stored.check(box, "a backup and a restore")
    box.run(*large, "-o", "restored-object")
    box.run("cmp", "restored-object", "/usr/bin/bash")
    box.run("garage-lite", "backup", "run")
    print("  backed up and restored, the objects are there", flush=True)


def upgrade_by_apt(box: Box) -> None:
    """Upgrade from the local repository only, because the container has no network."""
    own = ("-oDir::Etc::SourceList=/opt/apt.list", "-oDir::Etc::SourceParts=-")
    box.run("apt-get", *own, "update")
    upgrade = ("apt-get", *own, "install", "--yes", "--only-upgrade", "garage-lite")
    box.run(*upgrade, DEBIAN_FRONTEND="noninteractive")


def begin_update(box: Box, password: str, name: str) -> str:
    """Upload a signed update to the console and start it. Returns the new version."""
    ask(box, "login", "--data-urlencode", f"password={password}", status="303")
    offered = ask(box, "api/update", "--upload-file", f"/opt/{name}.update")
    version: str = json.loads(offered)["version"]
    ask(box, "api/update", "--data", json.dumps({"version": version, "password": password}))
    return version


def await_update(box: Box, version: str) -> None:
    service = "systemctl show --property=ActiveState --value garage-lite-update"
    installed = "dpkg-query --show --showformat='${Status} ${Version}' garage-lite"
    done = f'[ "$({service}) $({installed})" = "inactive install ok installed {version}" ]'
    box.until(ANSWER_SECONDS_MAX, "sh", "-c", done)


def check_rollback(box: Box, password: str, stored: Stored) -> None:
    """A version that does not start is replaced by the previous one, and the console says so."""
    before = box.run("dpkg-query", "--show", "--showformat=${Version}", "garage-lite")
    verified = box.run("sh", "-c", "dpkg --verify garage-lite | sort")
    version = begin_update(box, password, "broken")
    box.until(ANSWER_SECONDS_MAX, "test", "-s", "/var/lib/garage-lite-update/failed")
    await_update(box, before)
    stored.check(box, "a rollback")
    changed = box.run("sh", "-c", "dpkg --verify garage-lite | sort")
    _require(changed == verified, f"a rollback changed files: {changed}")
    failed = json.loads(ask(box, "api/update"))["failed"]
    _require(bool(failed) and failed["version"] == version, f"the console reports {failed}")
    print("  went back from a version that does not start", flush=True)


def check_updates(root: Path) -> Stored:
    """Install, upgrade with apt, and update through the console. Data and settings must survive."""
    with watched(root) as box:
        box.run("dpkg", "--install", "/opt/older.deb")
        check_installed(box)
        check_caretaker(box)
        check_thumbnail_socket(box)
        password = set_up(box)
        stored = Stored(store_object(box), box.run("cat", "/etc/debian_version"))
        check_backup(box, stored)
        check_https_ports(box)
        box.run("sh", "-c", f"echo {SETTING} >> /etc/default/garage-lite")
        upgrade_by_apt(box)
        _require("0.0.1" not in box.run("dpkg-query", "--show", "garage-lite"), "not upgraded")
        stored.check(box, "an upgrade")
        check_thumbnail_socket(box)
        _require(SETTING in box.run("cat", "/etc/default/garage-lite"), "an upgrade lost a setting")
        print("  upgraded by apt, the object is there", flush=True)
        if not (root / "opt" / "next.update").exists():
            return stored
        check_rollback(box, password, stored)
        await_update(box, begin_update(box, password, "next"))
        _require(SETTING in box.run("cat", "/etc/default/garage-lite"), "an update lost a setting")
        stored.check(box, "an update")
        print("  updated by its console", flush=True)
        version = begin_update(box, password, "last")
        unpacked = "until ls /usr/lib/garage-lite/_internal/*.dpkg-new; do sleep 0.01; done"
        box.run("timeout", f"{ANSWER_SECONDS_MAX}", "sh", "-c", unpacked)
        box.cut_power()
    _require(any(root.glob("usr/lib/garage-lite/_internal/*.dpkg-new")), "the cut came too late")
    with watched(root) as box:
        stored.check(box, "a power cut during an update")
        await_update(box, version)
        stored.check(box, "the rest of the update")
        print("  a power cut during an update did no harm", flush=True)
    return stored


def check_end(root: Path, stored: Stored) -> None:
    """Remove, reinstall and purge. Data must survive until a purge explicitly deletes it."""
    with watched(root) as box:
        box.run("dpkg", "--remove", "garage-lite")
        _require(box.run("ls", "/var/lib/garage-lite") != "", "removing it removed the data")
        box.run("dpkg", "--force-confold", "--install", "/opt/newer.deb")
        stored.check(box, "a new installation")
        box.run("dpkg", "--purge", "garage-lite")
        _require(box.run("ls", "/var/lib/garage-lite") != "", "purging removed data without a flag")
        box.run("dpkg", "--install", "/opt/newer.deb")
        box.run("dpkg", "--purge", "garage-lite", GARAGE_LITE_PURGE_DATA="yes")
        left = box.run("find", "/var/lib/garage-lite", "/etc/default/garage-lite", check=False)
        _require(left == "", f"a purge with the flag left {left}")
        print("  removed and purged; data went only when asked", flush=True)


def check_web_server(root: Path, old: Path | None) -> None:
    """The package leaves port 80 to nginx, also after a restart. The manual's commands move it."""
    section = INSTRUCTIONS.read_text().partition("### Port 80")[2].partition("\n#")[0]
    leave_port_80, take_port_80 = re.findall(r"```sh\n(.*?)```", section, re.S)

    def require_site(box: Box, when: str) -> None:
        page = box.until(ANSWER_SECONDS_MAX, "curl", "-fsSL", f"{CONSOLE}:3903/")
        _require("Garage Lite" in page, f"port 3903 shows {page[:300]}")
        box.run("systemctl", "start", "nginx")
        page = box.run("curl", "-fsSL", f"{CONSOLE}/")
        _require("Welcome to nginx" in page, f"{when}, port 80 shows {page[:300]}")

    def purge(box: Box) -> None:
        box.run("dpkg", "--purge", "garage-lite", GARAGE_LITE_PURGE_DATA="yes")

    with watched(root) as box:
        box.run("systemctl", "enable", "nginx")
        box.run("dpkg", "--install", "/opt/older.deb")
        require_site(box, "after an installation while nginx was stopped")
        box.run("dpkg", "--install", "/opt/newer.deb")
    with watched(root) as box:
        require_site(box, "after an update and a restart")
        box.run("systemctl", "stop", "nginx")
        box.run("sh", "-ec", take_port_80)
        check_installed(box)
        box.run("dpkg", "--install", "/opt/newer.deb")
        check_installed(box)
        box.run("sh", "-ec", leave_port_80)
        require_site(box, "after giving the port back")
        purge(box)
        # From here on, nginx stands for a program that dpkg does not know, such as a container.
        box.run("sed", "-i", "/^Provides: httpd/d", "/var/lib/dpkg/status")
        box.run("dpkg", "--install", "/opt/released.deb" if old else "/opt/newer.deb", check=False)
        box.run("dpkg", "--install", "/opt/newer.deb")
    with watched(root) as box:
        require_site(box, "beside a program that only listens there")
        purge(box)
        if old:
            box.run("systemctl", "disable", "--now", "nginx")
            box.run("dpkg", "--install", "/opt/released.deb")
            box.run("dpkg", "--install", "/opt/newer.deb")
            check_installed(box)
    if old:
        with watched(root) as box:
            check_installed(box)
    print("  leaves port 80 to a web server, and keeps it where it had it", flush=True)


def _hide_web_server(root: Path) -> str:
    """Make the root look like one without nginx. Returns what dpkg knew about its packages."""
    status = root / "var/lib/dpkg/status"
    known = status.read_text()
    status.write_text(re.sub(r"(?m)^Provides: httpd.*\n", "", known))
    (root / "etc/systemd/system/multi-user.target.wants/nginx.service").unlink()
    return known


def _require(holds: bool, what: str) -> None:
    if not holds:
        raise Failure(what)


def try_on(
    suite: str, package: Path, key: Path | None, cache: Cache | None, old: Path | None = None
) -> None:
    """Run all checks on one Debian release. Without a `key` to sign them, skip the updates.

    `old` is the package of the previous release.
    """
    arch = ARCHITECTURES[package.stem.rpartition("_")[2]]
    with tempfile.TemporaryDirectory(prefix="garage-lite-install-") as name:
        root = Path(name) / suite
        make = functools.partial(
            roots.make_root, root, arch, PACKAGES, suite=suite, variant="minbase"
        )
        if cache is None:
            make()
        else:
            roots.ensure_emulation(arch)
            inputs = (roots.mirror(), *PACKAGES, Path(roots.__file__))
            cache.restore_or_make(root, f"{suite}-{arch.debian}", inputs, make)
        shutil.copy(repacked(package, Path(name), "0.0.1"), root / "opt" / "older.deb")
        shutil.copy(package, root / "opt" / "newer.deb")
        offered = Path(name) / "offered"
        offered.mkdir()
        shutil.copy(package, offered)
        repository.build(offered, root / "opt" / "apt", None)
        (root / "opt" / "apt.list").write_text(SOURCE)
        if key is not None:
            for number, update in enumerate(("broken", "next", "last"), 1):
                version = f"{freezing.version()}.{number}"
                made = repacked(package, Path(name), version, BROKEN if update == "broken" else "")
                _, signed = release.sign_files([made], key, version)
                shutil.copy(signed, root / "opt" / f"{update}.update")
        if old is not None:
            shutil.copy(old, root / "opt" / "released.deb")
        with_web_server = _hide_web_server(root)
        try:
            check_end(root, check_updates(root))
            (root / "var/lib/dpkg/status").write_text(with_web_server)  # The package is purged.
            check_web_server(root, old)
        except Failure as failure:
            raise SystemExit(f"{package.name} on {suite}: {failure}") from failure


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("package", type=Path)
    parser.add_argument("--suite", choices=SUITES, action="append")
    parser.add_argument("--key", type=Path, help="of the package's updates")
    parser.add_argument("--old", type=Path, help="the previous release's package, to update from")
    parser.add_argument("--cache", action="store_true", help="reuse a Debian of up to a week ago")
    arguments = parser.parse_args()
    roots.require_root()
    absent = environment.ensure_commands({"systemd-nspawn": "systemd-container"})
    if absent:
        raise SystemExit("systemd-nspawn is not here and can't be installed")
    cache = Cache() if arguments.cache else None
    for suite in arguments.suite or SUITES:
        try_on(suite, arguments.package.resolve(), arguments.key, cache, arguments.old)
    print(f"{arguments.package.name} installs, upgrades and goes as it should")
