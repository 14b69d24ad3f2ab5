"""Installs Debian packages and virtual environments.

It imports only the standard library, because it runs before anything is installed.
Only root gets Debian packages installed: nothing here calls sudo.
"""

from __future__ import annotations

import fcntl
import functools
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
VENV = ROOT / ".venv"
BASE_PYTHON = Path(sys.executable).resolve()
"""This Python outside any virtual environment. `uv run` starts us in `.venv`, which we may have
to delete and make again."""
LOCK = ROOT / "packaging" / "lock"
"""The version and hashes of every package from PyPI. `lock/renew` writes these files."""
APPLICATIONS = {
    ROOT / ".venv-applications": LOCK / "applications.txt",
    ROOT / ".venv-generators": LOCK / "generators.txt",
}
"""Virtual environments for the applications that the tests run, and their lock files."""
MINIO_CLIENT = ROOT / "build" / "minio-client" / "bin" / "mc"
HELM = ROOT / "build" / "helm" / "bin" / "helm"
GECKODRIVER = ROOT / "build" / "geckodriver" / "bin" / "geckodriver"
RCLONE = ROOT / "build" / "rclone" / "bin" / "rclone"
NODE = ROOT / "build" / "node" / "bin" / "node"
NODE_MAJOR = 26
"""The oldest Node.js that the checks and the tests accept. The product does not use Node.js."""
S3FS = ROOT / "build" / "s3fs" / "bin" / "s3fs"
CONDA_PACKAGES = {
    MINIO_CLIENT: "minio-client",
    HELM: "kubernetes-helm",
    GECKODRIVER: "geckodriver",
    RCLONE: "rclone>=1.73",
    NODE: f"nodejs={NODE_MAJOR}",
    S3FS: "s3fs-fuse>=1.97",
}
"""Programs that Debian 12 lacks or has in an old version, and their packages on conda-forge."""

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


def is_ci() -> bool:
    """Whether this runs in CI, where a missing program is an error and not a reason to skip."""
    return os.environ.get("CI", "").lower() not in ("", "0", "false")


def _succeeds(command: Sequence[str | Path]) -> bool:
    """Run a command with its output on stderr."""
    return subprocess.run(command, stdin=subprocess.DEVNULL, stdout=sys.stderr).returncode == 0


def install_packages(packages: Iterable[str]) -> bool:
    """Install Debian packages without enabling or starting their services.

    Returns False if this user is not root, this machine has no apt, or apt refuses one of them.
    In the last case, apt has printed the reason and the others are installed.
    """
    wanted = sorted(set(packages))
    if not wanted:
        return True
    if os.geteuid() != 0 or not shutil.which("apt-get"):
        return False
    say(f"installing {' '.join(wanted)}")
    _update_package_lists()
    # The wrappers are on the PATH of this one apt run, so there is nothing to restore afterwards.
    # They are kept in the checkout because /tmp may be mounted noexec.
    (ROOT / "build").mkdir(exist_ok=True)
    with tempfile.TemporaryDirectory(dir=ROOT / "build") as wrappers:
        write_service_wrappers(Path(wrappers))
        install = ["apt-get", "-qq", "install", "-y", "--no-install-recommends"]
        # A new machine may be busy with its own updates.
        install += ["-o", "DPkg::Lock::Timeout=600", "-o", f"DPkg::Path={wrappers}:{SYSTEM_PATH}"]
        if _succeeds([*install, *wanted]):
            return True
        # apt installs nothing if it does not know one of the names.
        failed = [name for name in wanted if len(wanted) == 1 or not _succeeds([*install, name])]
    return not failed


def write_service_wrappers(directory: Path) -> None:
    """Write SERVICE_WRAPPERS into a directory, which must come first on PATH when they run."""
    for name, script in SERVICE_WRAPPERS.items():
        (directory / name).write_text(f"#!/bin/sh\n{script}")
        (directory / name).chmod(0o755)


@functools.cache
def _update_package_lists() -> None:
    """Run `apt-get update`, at most once per process because it is slow."""
    os.environ["DEBIAN_FRONTEND"] = "noninteractive"
    if not _succeeds(["apt-get", "-qq", "update"]):
        say("apt-get update failed, so the package lists may be out of date")


def ensure_commands(packages: Mapping[str, str]) -> list[str]:
    """Install the package of each missing command, given as {command: package}.

    Returns the commands that are still missing because packages cannot be installed here.
    """
    absent = [command for command in packages if not shutil.which(command)]
    install_packages(packages[command] for command in absent)
    return [command for command in absent if not shutil.which(command)]


def ensure_libraries(packages: Iterable[str]) -> list[str]:
    """Install the Debian packages that are absent; returns those that can't be installed here."""
    absent = [package for package in packages if not _installed(package)]
    install_packages(absent)
    return [package for package in absent if not _installed(package)]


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
    python = VENV / "bin" / "python"
    name = "test" if for_tests else "run"
    fingerprint = _fingerprint()
    # The tests' packages include those of a node.
    stamps = (VENV / f"installed-{name}", VENV / "installed-test")
    if python.exists() and any(s.exists() and s.read_text() == fingerprint for s in stamps):
        return python
    for stamp in stamps:  # an interrupted installation must not look complete
        stamp.unlink(missing_ok=True)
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


def ensure_from_conda(program: Path) -> bool:
    """Install one of CONDA_PACKAGES into the checkout. Returns False without micromamba."""
    return _ensure_conda_package(CONDA_PACKAGES[program], program.parents[1])


def _ensure_conda_package(package: str, prefix: Path) -> bool:
    """Several of pytest's workers may ask for one package at once, so they take turns."""
    stamp = prefix / "installed"
    prefix.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{prefix}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if stamp.exists() and stamp.read_text() == package:
            return True
        if not shutil.which("micromamba"):
            return False
        say(f"installing {package} from conda-forge")
        shutil.rmtree(prefix, ignore_errors=True)
        options = ("--yes", "--quiet", "--override-channels", "--channel=conda-forge")
        run(["micromamba", "create", *options, "--prefix", prefix, package])
        stamp.write_text(package)
    return True


def find_python(version: str) -> Path | None:
    """Return another Python, such as "3.14", from PATH or else from conda-forge.

    Returns None if PATH has neither that Python nor micromamba.
    """
    # pyenv has a command for each installed version, but it fails unless that version is selected.
    found = shutil.which(f"python{version}")
    if found and _version_of(Path(found)).startswith(f"{version}."):
        return Path(found)
    prefix = ROOT / "build" / f"python-{version}"
    is_installed = _ensure_conda_package(f"python={version}", prefix)
    return prefix / "bin" / "python3" if is_installed else None


def ensure_listed(directory: Path, listing: Path, base: Path = BASE_PYTHON) -> None:
    """Make a virtual environment of the interpreter `base`, with the packages of a lock file."""
    stamp = directory / "installed"
    wanted = f"{_version_of(base)}\n{listing.read_text()}"
    if (directory / "bin" / "python").exists() and stamp.exists() and stamp.read_text() == wanted:
        return
    _ensure_pip(directory, base)
    say(f"installing {listing.stem}")
    _pip_install(directory, "--require-hashes", "-r", listing)
    stamp.write_text(wanted)


def _pip_install(directory: Path, *arguments: str | Path) -> None:
    """A lock file lists every dependency, so pip resolves nothing."""
    install = ["-m", "pip", "install", "-q", "--disable-pip-version-check", "--no-deps"]
    run([directory / "bin" / "python", *install, *arguments])


def _ensure_pip(directory: Path, base: Path = BASE_PYTHON) -> None:
    """Create a virtual environment in `directory`, unless it has a working one of `base`."""
    if _works(directory / "bin" / "python", base):
        return
    if not _version_of(base, having="ensurepip"):
        raise SystemExit(
            f"{base} can't make virtual environments."
            " Install its venv package (on Debian: python3-venv), and run this command again."
        )
    say(f"making {directory.name}")
    shutil.rmtree(directory, ignore_errors=True)
    try:
        directory.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        raise SystemExit(f"can't create {directory}: {error.strerror}") from None
    run([base, "-m", "venv", directory])


def _works(python: Path, base: Path = BASE_PYTHON) -> bool:
    return python.exists() and _version_of(python, having="pip") == _version_of(base)


def _version_of(python: Path, having: str = "sys") -> str:
    """The `sys.version` of an interpreter, or "" if it fails to import the module `having`."""
    command = [str(python), "-c", f"import sys, {having}; print(sys.version)"]
    return subprocess.run(command, capture_output=True, text=True).stdout.strip()
