"""Keeps a flashed box able to start while Debian replaces its kernel."""

from __future__ import annotations

import argparse
import contextlib
import fcntl
import os
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from image.boot import files, grub, identity, raspberry, sets
from image.boot.decisions import Verdict
from image.boot.loader import SET_OPTION, Loader
from image.boot.updates import Updates

ROOT: Final = Path("/")
LOCK: Final = Path("/run/garage-lite-boot.lock")
DEADLINE: Final = Path("/run/garage-lite-boot.deadline")
"""During a trial, a process from the initramfs restarts the box if this file stays empty."""
POLL_SECONDS: Final = 5


def find_loader(root: Path) -> Loader | None:
    if grub.is_ours(root):
        return grub.Grub(root)
    return raspberry.Raspberry(root) if raspberry.is_used(root) else None


def kernel_option(name: str) -> str | None:
    words = (word.partition("=") for word in Path("/proc/cmdline").read_text().split())
    return {key: value for key, _, value in words}.get(name)


def is_booted() -> bool:
    """False in a chroot, where the disks and the running kernel are another system's."""
    return Path("/run/systemd/system").exists() and os.path.samefile("/", "/proc/1/root")


def is_online() -> bool:
    """Whether a network card has an address that other computers can reach."""
    lines = files.run("ip", "-oneline", "address", "show", "scope", "global").splitlines()
    return any(Path("/sys/class/net", line.split()[1], "device").exists() for line in lines)


def restart() -> None:
    """Unlike `systemctl reboot`, this has cancelled all waiting units when it returns."""
    files.run(
        "systemctl", "start", "--no-block", "--job-mode=replace-irreversibly", "reboot.target"
    )


@contextlib.contextmanager
def locked() -> Iterator[None]:
    with open(os.open(LOCK, os.O_WRONLY | os.O_CREAT, 0o600), "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


def update(updates: Updates) -> None:
    """Set up a trial of the newest kernel or initrd. dpkg runs this whenever it has finished."""
    with locked():
        release_modules(updates)
        try:
            selection = updates.adopt(os.uname().release)
            if selection.trial and selection.trial == kernel_option(grub.UNCOUNTED_OPTION):
                raise OSError("the boot loader cannot count trial starts on this disk")
            refusal = updates.offer(selection, is_online=is_booted() and is_online())
        except OSError as error:
            problem = f"The new kernel could not be put in place: {error.strerror or error}."
            updates.save(updates.state()._replace(problem=problem))
            raise
        finally:
            mount_modules(updates)
        updates.save(updates.state()._replace(problem=refusal))


def prepare(updates: Updates) -> None:
    """Give the system disk its identity, and bring its boot loader up to date."""
    if not is_booted():
        return
    with locked():
        selection, at = updates.adopt(os.uname().release), identity.place()
        is_first = identity.root_option(ROOT).startswith("LABEL=")
        identity.make_unique(ROOT, at)
        updates.select(selection)
        identity.drop_first_label(at)
        updates.publish()
        if is_first and identity.has_twin(at, kernel_option("root") or ""):
            # The kernel may have taken the other card's root. Nothing has been set up on it yet.
            print("Another card has the same image. Restarting, now that they differ.")
            restart()
        else:
            updates.loader.prepare(at.disk)
            identity.use_links(ROOT, at)


def confirm(updates: Updates) -> None:
    """Confirm the running trial once the system is up, or reject a trial that did not start."""
    started, verdict = time.monotonic(), Verdict.WAIT
    while verdict is Verdict.WAIT:
        waited_s = time.monotonic() - started
        with locked():
            verdict = updates.judge(
                is_online=is_online(), waited_s=waited_s, now_s=int(time.time())
            )
        if verdict is Verdict.WAIT:
            time.sleep(POLL_SECONDS)
    print(f"Boot set {updates.running}, verdict on the trial: {verdict.name.lower()}", flush=True)
    if verdict is Verdict.RESTART:
        restart()
        return
    DEADLINE.write_text("cancelled\n")
    update(updates)


def is_dpkg_running() -> bool:
    path = Path("/var/lib/dpkg/lock")
    with contextlib.suppress(FileNotFoundError), path.open() as lock:
        try:
            os.lockf(lock.fileno(), os.F_TEST, 0)
        except OSError:
            return True
    return False


def mount_modules(updates: Updates) -> None:
    """Give the running kernel its own modules, if dpkg has removed or replaced them."""
    installed = ROOT / sets.MODULES / os.uname().release
    if updates.running and not _is_mounted(installed) and not is_dpkg_running():
        kept = ROOT / sets.KEPT_MODULES / updates.running
        if sets.has_lost_modules(kept, installed):
            installed.mkdir(exist_ok=True)
            files.run("mount", "--bind", "--read-only", kept, installed)


def release_modules(updates: Updates) -> None:
    """Undo mount-modules, so that dpkg sees its own files."""
    installed = ROOT / sets.MODULES / os.uname().release
    if updates.running and _is_mounted(installed):
        files.run("umount", "--lazy", installed)


def _is_mounted(folder: Path) -> bool:
    return f" {folder} " in Path("/proc/self/mountinfo").read_text()


def before_restart(updates: Updates) -> None:
    """Tell the loader that the system is shutting down."""
    with locked():
        updates.loader.before_restart()


def status(updates: Updates) -> None:
    """Show the boot sets."""
    selection = updates.loader.read()
    if selection is None:
        print("The boot loader starts Debian's files directly.")
        return
    for role, name in (("Good", selection.good), ("Trial", selection.trial)):
        if name:
            running = ", running" if name == updates.running else ""
            print(f"{role}: {sets.read(updates.loader, name).version} ({name}{running})")
    if selection.trial:
        print(f"Trial starts left: {selection.tries}")


COMMANDS: Final[dict[str, Callable[[Updates], None]]] = {
    "status": status,
    "update": update,
    "prepare": prepare,
    "confirm": confirm,
    "before-restart": before_restart,
    "mount-modules": mount_modules,
    "release-modules": release_modules,
}


def main() -> None:
    parser = argparse.ArgumentParser(prog="garage-lite-boot", description=__doc__)
    commands = parser.add_subparsers(dest="command", required=True)
    for name, command in COMMANDS.items():
        commands.add_parser(name, help=command.__doc__)
    name = parser.parse_args().command
    try:
        loader = find_loader(ROOT)
        if loader is not None:
            running = kernel_option(SET_OPTION) if is_booted() else None
            COMMANDS[name](Updates(ROOT, loader, running))
    except OSError as error:
        sys.exit(f"garage-lite-boot {name}: {error}")
