"""Test an ARM program on an emulated board with Debian's ARM kernel and 1 GiB of memory.

    python3 packaging/check.py boardtest arm64 dist/garage-lite-0.7.0-arm64

`selftest.py` runs on the board beside the program. The board has Debian 12, whose C library is the
oldest that the program supports. It is QEMU's generic machine, so its speed says nothing about real
hardware. Run it as root.
"""

from __future__ import annotations

import argparse
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final, NamedTuple

import environment
from builders import freezing, roots
from builders.architectures import ARCHITECTURES


class Board(NamedTuple):
    kernel: str
    """The Debian package of its kernel."""
    machine: tuple[str, ...]
    """The start of its QEMU command line."""


BOARDS: Final = {
    "arm64": Board(
        "linux-image-arm64", ("qemu-system-aarch64", "-M", "virt", "-cpu", "cortex-a53")
    ),
    "armhf": Board(
        "linux-image-armmp-lpae",
        ("qemu-system-arm", "-M", "virt,highmem=off", "-cpu", "cortex-a7"),
    ),
}
SECONDS_MAX: Final = 3600
"""The self-test takes ten minutes with a whole core, and one of its waits can take twenty."""
PASSED: Final = "board: all passed"
INIT: Final = f"""\
#!/bin/busybox sh
/bin/busybox mkdir -p /proc /sys /dev /tmp /var/tmp
/bin/busybox --install -s /bin
export PATH=/bin:/usr/bin LC_ALL=C.UTF-8 SELFTEST_PATIENCE=20
mount -t devtmpfs none /dev
mount -t proc none /proc
mount -t sysfs none /sys
mount -t tmpfs none /tmp
mount -t tmpfs none /var/tmp
ifconfig lo 127.0.0.1 up
uname -srm
python3.11 /selftest.py /program/garage-lite && echo '{PASSED}'
poweroff -f
"""
"""The init script. It runs the self-test from an in-memory file system and powers off."""


def try_programs(arch: str, package: Path) -> None:
    """Self-test the program in a package, and the single file beside it. Exits on failure."""
    single = package.with_name(f"garage-lite-{freezing.version()}-{arch}")
    unpacked = freezing.BUILD / arch / "unpacked"
    shutil.rmtree(unpacked, ignore_errors=True)
    unpacked.mkdir(parents=True)
    environment.run(["dpkg-deb", "--extract", package, unpacked])
    for program in (single, unpacked / "usr/lib/garage-lite/garage-lite"):
        if arch in BOARDS:
            try_on_board(arch, program)
        else:
            environment.run([sys.executable, environment.ROOT / "packaging/selftest.py", program])


def try_on_board(arch: str, program: Path) -> None:
    """Run the self-test on a single file, or on a folder's `garage-lite`. Exits on failure."""
    board = BOARDS[arch]
    commands = {board.machine[0]: "qemu-system-arm", "cpio": "cpio"}
    if absent := environment.ensure_commands(commands):
        raise SystemExit(f"needed to test, and not installable here: {', '.join(absent)}")
    work = freezing.BUILD / arch / "board"
    system = work / "system"
    packages = ["busybox-static", "python3.11", board.kernel]
    roots.make_root(system, ARCHITECTURES[arch], packages, suite=roots.OLDEST_SUITE)
    (kernel,) = (system / "boot").glob("vmlinuz-*")
    kernel.rename(work / "kernel")
    for useless in ("boot", "lib/modules", "usr/share", "var"):
        shutil.rmtree(system / useless)
    if (program.parent / "_internal").exists():
        shutil.copytree(program.parent, system / "program", symlinks=True)
    else:
        (system / "program").mkdir()
        shutil.copy2(program, system / "program" / "garage-lite")
    shutil.copy2(environment.ROOT / "packaging" / "selftest.py", system)
    (system / "init").write_text(INIT)
    (system / "init").chmod(0o755)
    with (work / "files").open("wb") as target:
        pack = "find . -print0 | cpio --null --create --format=newc --quiet"
        subprocess.run(["sh", "-c", pack], cwd=system, stdout=target, check=True)
    command: list[str | Path] = [
        *(*board.machine, "-smp", "2", "-m", "1024", "-accel", "tcg", "-no-reboot"),
        *("-nic", "none", "-display", "none", "-monitor", "none", "-serial", "stdio"),
        *("-kernel", work / "kernel", "-initrd", work / "files"),
        *("-append", "console=ttyAMA0 quiet panic=-1"),
    ]
    require_pass(command, program.name)


def require_pass(command: list[str | Path], name: str) -> None:
    """Run the emulator, show its console, and exit unless the self-test has passed."""
    try:
        output = subprocess.run(
            command, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, timeout=SECONDS_MAX
        ).stdout
        outcome = "failed"
    except subprocess.TimeoutExpired as late:
        output, outcome = late.stdout or b"", f"did not finish within {SECONDS_MAX} s"
    said = output.decode(errors="replace").replace("\r", "")
    print(said, file=sys.stderr)
    if PASSED not in said:
        raise SystemExit(f"{name} {outcome} on an emulated board")


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("arch", choices=sorted(BOARDS))
    parser.add_argument("program", type=Path)
    arguments = parser.parse_args()
    roots.require_root()
    try_on_board(arguments.arch, arguments.program.resolve())
