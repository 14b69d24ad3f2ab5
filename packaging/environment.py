"""Installs Debian packages and virtual environments.

It imports only the standard library, so it runs on a Debian 12 that has neither pip nor venv yet.
"""

from __future__ import annotations

import functools
import hashlib
import importlib.util
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
VENV = ROOT / ".venv"
LOCK = ROOT / "packaging" / "lock"
"""The version and hashes of every package from PyPI. `lock/renew` writes these files."""
APPLICATIONS = {
    ROOT / ".venv-applications": LOCK / "applications.txt",
    ROOT / ".venv-generators": LOCK / "generators.txt",
}
"""Virtual environments for the applications that the tests run, and their lock files."""
MINIO_CLIENT = ROOT / "build" / "minio-client" / "bin" / "mc"
PYTHON_MIN = (3, 11)

SYSTEM_PATH = "/usr/sbin:/usr/bin:/sbin:/bin"
_REPLACE_ARGUMENT = """\
for word; do
    shift
    if [ "$word" = {old} ]; then set -- "$@" {new}; else set -- "$@" "$word"; fi
done
PATH=${{PATH#*:}} exec "${{0##*/}}" "$@"
"""
SERVICE_WRAPPERS = {
    "deb-systemd-helper": _REPLACE_ARGUMENT.format(old="enable", new="update-state"),
    "update-rc.d": _REPLACE_ARGUMENT.format(old="defaults", new="defaults-disabled"),
    "deb-systemd-invoke": "exit 0\n",
    "invoke-rc.d": "exit 0\n",
}
"""Shell scripts that stand in for the commands with which Debian packages enable and start their
services. A new service is recorded as disabled, so a later upgrade does not enable it either."""


def run(
    command: Sequence[str | Path], *, cwd: Path = ROOT, settings: Mapping[str, str] | None = None
) -> None:
    """Run a command with its output on stderr, and exit if it fails.

    `settings` replaces the environment variables that the command would inherit.
    """
    words = [str(word) for word in command]
    status = subprocess.run(
        words, cwd=cwd, env=settings, stdin=subprocess.DEVNULL, stdout=sys.stderr
    ).returncode
    if status:
        raise SystemExit(f"failed with status {status}: {' '.join(words)}")


def say(line: str) -> None:
    """Print progress on stderr, because stdout is reserved for results."""
    print(line, file=sys.stderr, flush=True)


def _as_root(command: Sequence[str]) -> list[str] | None:
    """The command, with sudo if needed. None if becoming root would need a password."""
    if os.geteuid() == 0:
        return list(command)
    sudo = shutil.which("sudo")
    if sudo and subprocess.run([sudo, "-n", "true"], capture_output=True).returncode == 0:
        return [sudo, "-n", "env", "DEBIAN_FRONTEND=noninteractive", *command]
    return None


def install_packages(packages: Iterable[str]) -> bool:
    """Install Debian packages without enabling or starting their services.

    Returns False if this machine has no apt or this user cannot become root. Exits if apt fails.
    """
    wanted = sorted(set(packages))
    if not wanted:
        return True
    # A new machine may be busy with its own updates.
    options = ("-y", "--no-install-recommends", "-o", "DPkg::Lock::Timeout=600")
    install = _as_root(["apt-get", "-qq", "install", *options, *wanted])
    if not shutil.which("apt-get") or install is None:
        return False
    say(f"installing {' '.join(wanted)}")
    _update_package_lists()
    # The wrappers are on the PATH of this one apt run, so there is nothing to restore afterwards.
    # They are kept in the checkout because /tmp may be mounted noexec.
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as wrappers:
        write_service_wrappers(Path(wrappers))
        run([*install, "-o", f"DPkg::Path={wrappers}:{SYSTEM_PATH}"])
    return True


def write_service_wrappers(directory: Path) -> None:
    """Write SERVICE_WRAPPERS into a directory, which must come first on PATH when they run."""
    for name, script in SERVICE_WRAPPERS.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}")
        (directory / name).chmod(0o755)


@functools.cache
def _update_package_lists() -> None:
    """Run `apt-get update`, at most once per process because it is slow."""
    os.environ["DEBIAN_FRONTEND"] = "noninteractive"
    run(_as_root(["apt-get", "-qq", "update"]) or [])


def ensure_commands(packages: Mapping[str, str]) -> list[str]:
    """Install the package of each missing command, given as {command: package}.

    Returns the commands that are still missing because packages cannot be installed here.
    """
    absent = [command for command in packages if not shutil.which(command)]
    if install_packages(packages[command] for command in absent):
        return [command for command in absent if not shutil.which(command)]
    return absent


def ensure_libraries(packages: Iterable[str]) -> list[str]:
    """Install the Debian packages that are absent; returns those that can't be installed here."""
    absent = [package for package in packages if not _installed(package)]
    return [] if install_packages(absent) else absent


def _installed(package: str) -> bool:
    if not shutil.which("dpkg-query"):
        return False
    query = ["dpkg-query", "-W", "-f", "${Status}", package]
    done = subprocess.run(query, capture_output=True, text=True)
    return done.stdout.endswith(" installed")


def _fingerprint() -> str:
    """Changes whenever what pip would install might change."""
    files = (ROOT / "pyproject.toml", LOCK / "editable.txt", LOCK / "run.txt", LOCK / "test.txt")
    parts = [*(file.read_bytes() for file in files), sys.version.encode(), str(ROOT).encode()]
    return hashlib.sha256(b"\0".join(parts)).hexdigest()


def ensure_venv(*, for_tests: bool = False) -> Path:
    """Install the tree and its locked packages into `.venv` if needed. Returns its interpreter."""
    if sys.version_info < PYTHON_MIN:
        raise SystemExit(f"Python {PYTHON_MIN[0]}.{PYTHON_MIN[1]} or newer is needed")
    python = VENV / "bin" / "python"
    name = "test" if for_tests else "run"
    fingerprint = _fingerprint()
    # The tests' packages include those of a node.
    stamps = (VENV / f"installed-{name}", VENV / "installed-test")
    if python.exists() and any(s.exists() and s.read_text() == fingerprint for s in stamps):
        return python
    _ensure_pip(VENV)
    say("installing Python packages")
    _pip_install(VENV, "--require-hashes", "-r", LOCK / "editable.txt", "-r", LOCK / f"{name}.txt")
    _pip_install(VENV, "--no-build-isolation", "-e", ROOT)
    stamps[0].write_text(fingerprint)
    return python


def ensure_applications() -> None:
    """Install the applications from PyPI that the tests run.

    They get separate environments, so their dependencies cannot conflict with ours.
    """
    for directory, listing in APPLICATIONS.items():
        ensure_listed(directory, listing)


def ensure_minio_client() -> None:
    """Install `mc` from conda-forge, because Debian 12 lacks it. This needs micromamba."""
    if MINIO_CLIENT.exists():
        return
    if not shutil.which("micromamba"):
        say("without micromamba, MinIO's client is not installed and its test is skipped")
        return
    say("installing MinIO's client")
    options = ("--yes", "--quiet", "--override-channels", "--channel=conda-forge")
    run(["micromamba", "create", *options, "--prefix", MINIO_CLIENT.parents[1], "minio-client"])


def ensure_listed(directory: Path, listing: Path) -> None:
    """Make a virtual environment with the packages of a lock file."""
    stamp = directory / "installed"
    listed = listing.read_text()
    if stamp.exists() and stamp.read_text() == listed:
        return
    _ensure_pip(directory)
    say(f"installing {listing.stem}")
    _pip_install(directory, "--require-hashes", "-r", listing)
    stamp.write_text(listed)


def _pip_install(directory: Path, *arguments: str | Path) -> None:
    """A lock file lists every dependency, so pip resolves nothing."""
    install = ["-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-deps"]
    run([directory / "bin" / "python", *install, *arguments])


def _ensure_pip(directory: Path) -> None:
    """Create a virtual environment in `directory`, unless it already has a working one."""
    if _works(directory / "bin" / "python"):
        return
    missing = importlib.util.find_spec("ensurepip") is None
    if missing and not install_packages(["python3-venv"]):
        raise SystemExit(
            "this Python can't make virtual environments; run as root: apt-get install python3-venv"
        )
    say(f"making {directory.name}")
    shutil.rmtree(directory, ignore_errors=True)
    run([sys.executable, "-m", "venv", directory])


def _works(python: Path) -> bool:
    if not python.exists():
        return False
    return subprocess.run([python, "-m", "pip", "--version"], capture_output=True).returncode == 0
