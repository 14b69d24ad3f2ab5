"""The test command, `bootstrap.py test`: install what a tier needs, then run its stages.

The standard tier is format, lint, types and one pytest run. The long tier is the checks of the
binary and the Debian package, and the remaining tests. tests/support/tiers.py assigns the tests to
tiers. This module imports only the standard library, because it runs before anything is installed.
"""

from __future__ import annotations

import contextlib
import csv
import importlib.util
import os
import shlex
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from pathlib import Path
from typing import IO, Final, NamedTuple

import environment
import javascript
from builders import freezing, packages
from environment import ROOT, VENV

sys.path.append(str(ROOT))
from tests.support import tiers


class Requirements(NamedTuple):
    commands: dict[str, str]
    """Programs that the tests run, and the Debian package of each."""
    libraries: tuple[str, ...] = ()
    """Debian packages that have no command to look for."""
    applications: bool = False
    """Whether the tests need the applications from PyPI (`environment.APPLICATIONS`)."""
    node_modules: bool = False
    """Whether the tests need the npm packages: the JavaScript SDK, or axe-core for the browser."""
    joplin: bool = False
    """Whether the tests need Joplin's command line, which is installed in `JOPLIN`."""
    from_conda: tuple[Path, ...] = ()
    """Programs from `environment.CONDA_PACKAGES`."""
    outside_selection: tuple[str, ...] = ()
    """Debian packages that no test of CI's selection needs."""


COMMON_COMMANDS: Final = {
    "curl": "curl",
    "git": "git",
    "ip": "iproute2",
    "mkfs.ext4": "e2fsprogs",
    "openssl": "openssl",
    "zstd": "zstd",
}
_BROWSER: Final = {"chromium": "chromium"}
_ROUTER: Final = {"miniupnpd": "miniupnpd-nftables", "nft": "nftables"}

REQUIREMENTS: Final = {
    tiers.STANDARD: Requirements(
        {**_BROWSER, "rclone": "rclone", "systemctl": "systemd"}, node_modules=True
    ),
    tiers.SMALL_BOARD: Requirements({"vips": "libvips-tools"}),
    "medium": Requirements({}),
    "mutants": Requirements({}),
    "simulator": Requirements({}),
    "simulated-disks": Requirements({}),
    "cluster": Requirements(
        {
            "faketime": "faketime",
            **_ROUTER,
            "rclone": "rclone",
            "upnpc": "miniupnpc",
        }
    ),
    "power-cuts": Requirements(
        {
            "mkfs.btrfs": "btrfs-progs",
            "mkfs.xfs": "xfsprogs",
            "mkfs.exfat": "exfatprogs",
            "mount.exfat-fuse": "exfat-fuse",
            "mergerfs": "mergerfs",
            "ntfs-3g": "ntfs-3g",
        }
    ),
    "browser": Requirements(
        {**_BROWSER, **_ROUTER, "lego": "lego", "pebble": "pebble"}
        | {"gcc": "gcc", "rclone": "rclone", "nginx": "nginx", "curl": "curl"}
        | {"wg": "wireguard-tools", "wireguard-go": "wireguard-go", "vips": "libvips-tools"}
        | {"mount.davfs": "davfs2", "fusermount3": "fuse3", "ps": "procps"},
        libraries=("libc6-dev",),
        node_modules=True,
        from_conda=(environment.GECKODRIVER,),
        outside_selection=("firefox-esr", "webkit2gtk-driver", "xvfb"),
    ),
    "applications": Requirements(
        {
            "caddy": "caddy",
            "docker-registry": "docker-registry",
            "duplicity": "duplicity",
            "fish": "fish",
            "fusermount3": "fuse3",
            "gpg": "gnupg",
            "litmus": "litmus",
            "nginx": "nginx",
            "rclone": "rclone",
            "restic": "restic",
            "ruby": "ruby",
            "s3cmd": "s3cmd",
            "s3fs": "s3fs",
            "zsh": "zsh",
        },
        # duplicity uses boto3 for S3, and Mastodon uses the Ruby SDK.
        libraries=("python3-boto3", "ruby-aws-sdk-s3"),
        applications=True,
        node_modules=True,
        joplin=True,
        from_conda=(environment.MINIO_CLIENT, environment.RCLONE, environment.S3FS),
        # WebDAV clients, the editors that save on their drives, and the compiler for Joplin
        outside_selection=(
            *("cadaver", "davfs2", "procps", "vim", "libreoffice-writer", "python3-uno"),
            *("dbus", "gvfs-backends", "gvfs-fuse", "libglib2.0-bin", "libreoffice-gnome"),
            *("g++", "make"),
        ),
    ),
    # The builders install their own tools.
    "packages": Requirements(
        {"apt-ftparchive": "apt-utils", "gpg": "gnupg", "sfdisk": "fdisk"}
        | {"runc": "runc", "umoci": "umoci"}
        | {"docker-registry": "docker-registry", "skopeo": "skopeo"},
    ),
    "slow": Requirements(
        {
            "7z": "p7zip-full",
            "docker-registry": "docker-registry",
            "fail2ban-regex": "fail2ban",
            "java": "default-jdk-headless",
            "lego": "lego",
            "pebble": "pebble",
            "runc": "runc",
            "skopeo": "skopeo",
            "systemd-nspawn": "systemd-container",
            "tinyproxy": "tinyproxy-bin",
            "unzip": "unzip",
            "umoci": "umoci",
            "vips": "libvips-tools",
        },
        from_conda=(environment.HELM,),
    ),
}
"""What each tier or part needs in addition to COMMON_COMMANDS."""

PROGRAMS: Final = frozenset({"node", "npm"}).union(
    COMMON_COMMANDS, *(each.commands for each in REQUIREMENTS.values())
)

STANDARD_MODULES: Final = {
    "ctypes": "libffi-dev",
    "lzma": "liblzma-dev",
    "sqlite3": "libsqlite3-dev",
}
"""What pyenv leaves out of a Python if the Debian package is absent. A node runs without them."""

JOPLIN: Final = ROOT / "tests" / "clients" / "joplin"
JOPLIN_BUILT: Final = JOPLIN / "node_modules" / ".built"
"""Exists once Joplin can run. npm deletes it whenever it installs the packages again."""

BACKGROUND_TIMEOUT_SECONDS: Final = 3600
"""Per test. A test at the lowest priority may get almost no processor time for many minutes."""

TIMES: Final = ROOT / "build" / "test-times"
"""Holds the time of every test in the last complete runs, with one file for each pytest run."""

LONG_RUNS: Final = ("beside-build", "foreground", "background")
"""The pytest runs of the long tier, in the order in which it waits for them."""

WORKERS: Final = ("-n3",) if os.cpu_count() == 2 else ()
"""Tests wait for a quarter of their time, which a third worker fills on two cores."""

_stage_lines: list[str] = []


def run(
    long_parts: Sequence[str], pytest_arguments: Sequence[str], *, selection: bool = False
) -> int:
    """Run these parts of the long tier, or the standard tier if there are none.

    With `selection`, only those of the parts' tests run that CI runs. Returns the exit status. If
    both tiers pass, their output ends with pytest's closing line.
    """
    # With this set, each of the hundreds of processes that the tests start would compile the
    # whole package again.
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)
    # An ordinary user's PATH lacks mkfs.ext4 and other tools that need no root for an image file.
    os.environ["PATH"] = f"{os.environ.get('PATH', os.defpath)}:{environment.SYSTEM_PATH}"
    _require_standard_modules()
    with _stage("Python environment"):
        environment.ensure_venv(for_tests=True)
    if tiers.SMALL_BOARD in long_parts:
        return _run_small_board(pytest_arguments)
    if long_parts:
        return _run_long_tier(long_parts, pytest_arguments, selection=selection)
    return _run_standard_tier(pytest_arguments)


def _require_standard_modules() -> None:
    """Exit if this Python was built without a module that mypy or many of the tests import."""
    if missing := [name for name in STANDARD_MODULES if not importlib.util.find_spec(f"_{name}")]:
        raise SystemExit(
            f"The tests need modules that this Python was built without ({', '.join(missing)}):"
            f" install {' '.join(STANDARD_MODULES[name] for name in missing)} and build it again,"
            " or use uv's or conda-forge's Python."
        )


def parse_long_parts(names: str) -> list[str]:
    """The parts that `--long` was given. Raises ValueError for an unknown name."""
    if names != tiers.SMALL_BOARD and not set(names.split(",")) <= {"long", *tiers.LONG_PARTS}:
        raise ValueError(f"choose from {', '.join(tiers.LONG_PARTS)}, or {tiers.SMALL_BOARD} alone")
    return tiers.expand(names)


def named_tiers(pytest_arguments: Iterable[str]) -> set[str]:
    """The tiers and parts of the tests that these arguments name by path or with --tier=."""
    named: set[str] = set()
    for argument in pytest_arguments:
        path = Path(os.path.normpath(ROOT / argument.partition("::")[0]))
        if argument.startswith("--tier="):
            with contextlib.suppress(ValueError):  # pytest will report it
                named.update(tiers.expand(argument.removeprefix("--tier=")))
        elif path == ROOT:
            named.update(tiers.RULES)
        elif path.is_relative_to(ROOT / "tests"):
            named |= tiers.tiers_under(str(path.relative_to(ROOT)))
    return named


@contextlib.contextmanager
def _stage(name: str) -> Iterator[None]:
    """Print how long a stage took, and how much CPU time the processes that it waited for used."""
    started, before = time.monotonic(), os.times()
    try:
        yield
    finally:
        after = os.times()
        cpu = after.children_user + after.children_system
        cpu -= before.children_user + before.children_system
        _stage_lines.append(f"--- {name}: {time.monotonic() - started:.1f} s ({cpu:.1f} s of CPU)")
        environment.say(_stage_lines[-1])


def _run_standard_tier(pytest_arguments: Sequence[str]) -> int:
    """Exits if a check of the source fails, and otherwise returns pytest's status."""
    with _running([str(VENV / "bin" / "mypy")]) as finish, _compiling_tests(pytest_arguments):
        _install(named_tiers(pytest_arguments) or [tiers.STANDARD])
        with _stage("format and lint"):
            environment.run([VENV / "bin" / "ruff", "format", "--check", "."])
            environment.run([VENV / "bin" / "ruff", "check", "."])
            javascript.check()
        with _stage("waiting for mypy"):
            status, output = finish()
            environment.say(output.rstrip())
    if status:
        raise SystemExit(f"failed with status {status}: mypy")
    return _start(_pytest(*pytest_arguments or [*WORKERS, _times_option(tiers.STANDARD)])).wait()


@contextlib.contextmanager
def _compiling_tests(pytest_arguments: Sequence[str]) -> Iterator[None]:
    """In a new checkout, have pytest compile the tests once, and not in each of its workers."""
    if pytest_arguments or any(ROOT.glob("tests/__pycache__/*-pytest-*.pyc")):
        yield
        return
    with _running([str(VENV / "bin" / "pytest"), "--collect-only", "-qq"]) as finish:
        yield
        finish()  # The run itself reports a test that can't be collected.


@_stage("programs for the tests")
def _install(names: Iterable[str], *, selection: bool = False) -> None:
    """Install what these tiers or parts need, as far as this user can.

    CI's `selection` has no test of the applications from PyPI, which take minutes to install,
    and none that runs Helm, Firefox, Joplin or a current s3fs.
    """
    needs = [REQUIREMENTS[name] for name in names]
    commands = dict(COMMON_COMMANDS)
    for each in needs:
        commands |= each.commands
    absent = [commands[command] for command in environment.ensure_commands(commands)]
    absent += environment.ensure_libraries(name for each in needs for name in each.libraries)
    if not selection:
        absent += environment.ensure_libraries(n for each in needs for n in each.outside_selection)
    if absent:
        _report_missing(f"as root, `apt-get install {' '.join(sorted(set(absent)))}` adds them")
    if not selection and any(each.applications for each in needs):
        environment.ensure_applications()
    for program in (program for each in needs for program in each.from_conda):
        if selection and program in (environment.HELM, environment.GECKODRIVER, environment.S3FS):
            continue
        if not environment.ensure_from_conda(program):
            _report_missing(f"{environment.CONDA_PACKAGES[program]} is installed with micromamba")
    if not javascript.ensure_node():
        _report_missing(f"install Node.js {environment.NODE_MAJOR} with npm, or micromamba")
        return
    if any(each.node_modules for each in needs):
        javascript.ensure_modules(ROOT / "tests" / "clients" / "node")
    if not selection and any(each.joplin for each in needs):
        _ensure_joplin()


def _ensure_joplin() -> None:
    """Install Joplin's command line, and compile its SQLite module for the installed Node.js."""
    prefix = Path(shutil.which("node") or "").resolve().parent.parent
    has_headers = (prefix / "include" / "node" / "node_api.h").exists()
    if not (has_headers and shutil.which("g++") and shutil.which("make")):
        _report_missing("Joplin is built with g++, make and the headers of Node.js")
        return
    javascript.ensure_modules(JOPLIN)
    if JOPLIN_BUILT.exists():
        return
    environment.say("compiling SQLite for Joplin")
    # With these options, neither a binary nor the headers are downloaded.
    settings = {"npm_config_build_from_source": "true", "npm_config_nodedir": str(prefix)}
    settings["CFLAGS"] = "-O0"  # Optimizing SQLite would take minutes.
    settings["CPPFLAGS"] = f"-I{prefix}/include"  # conda-forge keeps libuv's headers there.
    rebuild = ["npm", "rebuild", "sqlite3", "--ignore-scripts=false", "--loglevel=error"]
    environment.run(rebuild, cwd=JOPLIN, settings=os.environ | settings)
    JOPLIN_BUILT.touch()


def _report_missing(remedy: str) -> None:
    outcome = "fail, because this is CI" if environment.is_ci() else "be skipped"
    environment.say(f"Some programs are missing, so their tests will {outcome}: {remedy}.")


def long_tier_commands(
    parts: Sequence[str], pytest_arguments: Sequence[str], *, selection: bool = False
) -> dict[str, list[str]]:
    """The pytest commands that together run these parts, by their names in LONG_RUNS.

    Tests with real processes spend much of their time waiting. The CPU-bound parts fill those gaps
    from a run at the lowest priority, where they do not delay the other tests. With extra arguments
    there is only one run, because options such as --junitxml would conflict.
    """
    cpu_bound = [part for part in parts if part in tiers.CPU_BOUND_PARTS]
    others = [part for part in parts if part not in cpu_bound]

    def command(run: str, chosen: Sequence[str], *arguments: str) -> list[str]:
        options = (f"--tier={','.join(chosen)}", *["--selection"] * selection, _times_option(run))
        return _pytest(*options, *arguments)

    if pytest_arguments or not cpu_bound or not others:
        return {"foreground": command("foreground", parts, *pytest_arguments)}
    timeout = f"--force-timeout={BACKGROUND_TIMEOUT_SECONDS}"
    commands = {"background": ["nice", "-n", "19", *command("background", cpu_bound, timeout)]}
    # Workers take whole files, in order, so each module's browser or cluster starts only once.
    by_file = ("--dist=loadfile", "--no-loadscope-reorder")
    # Tests that remount a disk must wait for the build, whose mount namespaces would hold it.
    if "packages" in others and "cluster" in others:
        others.remove("cluster")
        commands["beside-build"] = command("beside-build", ["cluster"], *by_file)
    return {**commands, "foreground": command("foreground", others, *WORKERS, *by_file)}


def _run_long_tier(
    parts: Sequence[str], pytest_arguments: Sequence[str], *, selection: bool = False
) -> int:
    """Run all of these parts, even if one fails.

    The times and the failures come last, because a CI service may keep only the end of the output.
    """
    commands = long_tier_commands(parts, pytest_arguments, selection=selection)
    for run in LONG_RUNS:
        (TIMES / f"{run}.tsv").unlink(missing_ok=True)
    failed, closing_line = [], ""
    with contextlib.ExitStack() as cleanup:
        early = {}
        if "background" in commands:  # needs no programs, so it also runs beside the installation
            early["background"] = cleanup.enter_context(_running(commands["background"]))
        # A hosted job runs one part on a new machine, and no test may lack a program there.
        _install(tiers.RULES if environment.is_ci() else parts, selection=selection)
        if "beside-build" in commands:
            early["beside-build"] = cleanup.enter_context(_running(commands["beside-build"]))
        if early:
            environment.say("some tests are already running; their output comes when they end")
        if "packages" in parts:
            try:
                _check_packages()
            except SystemExit as failure:
                environment.say(str(failure))
                failed.append(f"the binary or the Debian package ({failure})")
        for run in (run for run in LONG_RUNS if run in commands):
            print(closing_line, flush=True)
            with _stage(f"waiting for pytest ({run})"):
                status, output = (
                    early[run]() if run in early else (_start(commands[run]).wait(), "")
                )
            output, _, closing_line = output.rstrip().rpartition("\n")
            print(output, flush=True)
            if status:
                failed.append(f"pytest ({run}, status {status})")
    results = [result for run in LONG_RUNS for result in _read_times(run)]
    earlier = _read_times(tiers.STANDARD) if tuple(parts) == tiers.LONG_PARTS else []
    environment.say("\n".join([*_stage_lines, *times_table(earlier + results)]))
    print(closing_line, flush=True)
    for result in results:
        if result.failure:
            environment.say(f"FAILED {result.test} - {result.failure}")
    if failed:
        environment.say(f"FAILED: {', '.join(failed)}")
    return 1 if failed else 0


def _run_small_board(pytest_arguments: Sequence[str]) -> int:
    """Test the program that TESTED_PROGRAM names, or else a new build, and show the figures."""
    _install([tiers.SMALL_BOARD])
    if not os.environ.get("TESTED_PROGRAM"):
        with _stage("build"):
            build = (VENV / "bin" / "python", ROOT / "packaging" / "build.py")
            environment.run([*build, "binary", "--arch=amd64", "--cache"])
        binary = ROOT / "dist" / f"garage-lite-{freezing.version()}-amd64"
        os.environ["TESTED_PROGRAM"] = shlex.quote(str(binary))
    return _start(_pytest(f"--tier={tiers.SMALL_BOARD}", "-n0", "-s", *pytest_arguments)).wait()


def _read_times(name: str) -> list[tiers.Result]:
    path = TIMES / f"{name}.tsv"
    if not path.exists():
        return []
    with path.open(newline="") as file:
        _header, *rows = csv.reader(file, "excel-tab")
    return [
        tiers.Result(part, float(seconds), float(cpu), int(peak), test, failure)
        for part, seconds, cpu, peak, test, failure in rows
    ]


def times_table(results: Iterable[tiers.Result]) -> list[str]:
    """For each part, the sums of its tests' times and the peak memory of one pytest worker."""
    by_part: dict[str, list[tiers.Result]] = {}
    for result in results:
        by_part.setdefault(result.part, []).append(result)
    lines = [f"{'part':<14}{'tests':>6}{'wall s':>8}{'CPU s':>8}{'peak MiB':>10}"]
    for part, tests in by_part.items():
        seconds = sum(test.seconds for test in tests)
        cpu_seconds = sum(test.cpu_seconds for test in tests)
        peak_mib = max(test.peak_mib for test in tests)
        lines.append(f"{part:<14}{len(tests):>6}{seconds:>8.0f}{cpu_seconds:>8.0f}{peak_mib:>10}")
    return [*lines, f"The time of every test is in {TIMES}"]


def _check_packages() -> None:
    """Build the binary and the Debian package for amd64, and test both. Exits on failure.

    The same build makes the container image, which tests/packaging/test_container.py runs.
    """
    python, scripts, dist = VENV / "bin" / "python", ROOT / "packaging", ROOT / "dist"
    version = freezing.version()
    with tempfile.TemporaryDirectory() as directory:
        key = Path(directory) / "release.key"
        with _stage("build"):
            environment.run([python, scripts / "release.py", "key", key])
            options = ("--arch=amd64", "--cache", f"--update-key={key}.pub")
            environment.run([python, scripts / "build.py", "deb", "--container", *options])
        with _stage("self-test of the binary"):
            binary = dist / f"garage-lite-{version}-amd64"
            environment.run([python, scripts / "selftest.py", binary])
        with _stage("install test of the package"):
            package = dist / f"garage-lite_{packages.debian_version(version)}_amd64.deb"
            options = ("--suite=bookworm", "--cache", f"--key={key}")
            environment.run([python, scripts / "check.py", "installtest", *options, package])


def _pytest(*arguments: str) -> list[str]:
    """A pytest command. Later arguments override the defaults."""
    # tests/support/process.py has ports for 20 workers, and two long runs use ports at once.
    defaults = ("--maxprocesses=8", "-n", "auto", "--dist=worksteal", "--durations=15")
    return [str(VENV / "bin" / "pytest"), *defaults, *arguments]


def _times_option(name: str) -> str:
    return f"--times={TIMES / name}.tsv"


def _start(command: Sequence[str], log: IO[bytes] | None = None) -> subprocess.Popen[bytes]:
    return subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=log, stderr=log)


@contextlib.contextmanager
def _running(command: Sequence[str]) -> Iterator[Callable[[], tuple[int, str]]]:
    """Start a command, and provide a function that waits for its exit status and its output."""
    with tempfile.TemporaryFile() as log:
        process = _start(command, log)

        def finish() -> tuple[int, str]:
            status = process.wait()
            log.seek(0)
            return status, log.read().decode(errors="replace")

        try:
            yield finish
        finally:
            # If it is still running, this signal also stops the workers of pytest.
            process.send_signal(signal.SIGINT)
            process.wait()
