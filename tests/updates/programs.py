"""Builds stand-ins for single-file programs of several versions, without running PyInstaller.

A script replaces PyInstaller's bootloader and runs a copy of the source tree. Garage Lite sees the
same environment variables, the same parent process that waits and forwards signals, and the same
exit status for requesting a restart. packaging/checks/updatetest.py uses real builds.
"""

from __future__ import annotations

import compileall
import contextlib
import hashlib
import http.client
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from importlib.util import cache_from_source
from pathlib import Path
from urllib.request import urlopen

from nacl.signing import SigningKey

from garage_lite import __version__
from garage_lite.core.lsm.manifest import FORMAT, FORMAT_MIN
from garage_lite.updates.manifest import PACKAGE, PROGRAM, Artifact, ReleaseManifest, signed_header
from garage_lite.updates.program import own_architecture
from selftest import family, found
from tests.cluster.processes import ClusterNode
from tests.e2e.conftest import ConsoleNode
from tests.support.process import STOP_SECONDS_MAX, NodeProcess, has_ended
from tests.support.waiting import until

ROOT = Path(__file__).parent.parent.parent
KEY = SigningKey(b"k" * 32)
BUILT = os.environ.get("TESTED_UPDATE", "")
"""Two real builds to use instead of the stand-ins, given as "<program>:<update to NEW>"."""
OLD, NEW = (__version__, "99.0.0") if BUILT else ("0.1.0", "0.2.0")

SCRIPT = """#!{python}
import ctypes, os, signal, sys
path, ours = os.path.realpath(sys.argv[0]), "_PYI_ARCHIVE_FILE"
if os.environ.get(ours) == path:
    sys.frozen, sys._MEIPASS, sys.executable = True, "/unpacked", path
    sys.path[0] = {source!r}
    from garage_lite.__main__ import main
    main()
child = os.fork()
if not child:
    ctypes.CDLL(None).prctl(1, signal.SIGKILL)  # PR_SET_PDEATHSIG
    os.execve(sys.executable, [sys.executable, *sys.argv], {{**os.environ, ours: path}})
for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, signal.SIGUSR2):
    signal.signal(number, lambda number, _: os.kill(child, number))
status = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
if status == 86 and "GARAGE_LITE_LAUNCHER" not in os.environ:
    os.environ.pop(ours, None)
    os.execv(path, sys.argv)
if status < 0:
    if -status != signal.SIGKILL:
        signal.signal(-status, signal.SIG_DFL)
    os.kill(os.getpid(), -status)
sys.exit(status)
"""

FOLDER_SCRIPT = """#!{python}
import sys
sys.frozen, sys._MEIPASS = True, "/usr/lib/garage-lite/_internal"
sys.path[0] = {source!r}
from garage_lite.__main__ import main
main()
"""
"""Stand-in for the program as a package installs it: a folder, with no parent process."""

QUICK = {
    "updates/launcher.py": (
        ("HEALTHY_SECONDS_MAX: Final = 180.0", "HEALTHY_SECONDS_MAX: Final = 60.0"),
        ("STEADY_SECONDS: Final = 10.0", "STEADY_SECONDS: Final = 1.0"),
    )
}
"""Source changes that shorten the waiting times in tests."""
_STEADY = "        if self._read_status(STEADY_SECONDS)"
_HOLD = """\
        while os.path.exists(sys.executable + "-hold") and self._read_status(0.05) is None:
            pass
"""
HELD_TRIAL = {"updates/launcher.py": (*QUICK["updates/launcher.py"], (_STEADY, _HOLD + _STEADY))}
"""Like QUICK, but the launcher prolongs a trial while `ProgramNode.hold_file` exists."""
Changes = Mapping[str, Sequence[tuple[str, str]]]


def make_program(
    file: Path, version: str, changes: Changes = QUICK, script: str = SCRIPT, tree: Path = ROOT
) -> Path:
    """Build a program of this version. `changes` maps package files to (old, new) replacements."""
    source = file.with_name(f"{file.name}-source")
    package = source / "garage_lite"
    # The copy includes the bytecode, so that only the changed files are compiled again.
    # Files named *.pyc.* are temporary files of other processes that are writing bytecode.
    compileall.compile_dir(tree / "garage_lite", quiet=2)
    shutil.copytree(tree / "garage_lite", package, ignore=shutil.ignore_patterns("*.pyc.*"))
    (line,) = re.findall(r"(?m)^__version__ = .*$", (package / "__init__.py").read_text())
    own = {
        "__init__.py": [(line, f'__version__ = "{version}"')],
        "updates/key.py": [
            ('PUBLIC_KEY: Final = ""', f'PUBLIC_KEY: Final = "{bytes(KEY.verify_key).hex()}"')
        ],
    }
    for name, pairs in [*own.items(), *changes.items()]:
        text = (package / name).read_text()
        for old, new in pairs:
            assert old in text, (name, old)
            text = text.replace(old, new)
        (package / name).write_text(text)
        Path(cache_from_source(str(package / name))).unlink(missing_ok=True)
    file.write_text(script.format(python=sys.executable, source=str(source)))
    file.chmod(0o755)
    return file


def manifest_of(file: Path, version: str) -> ReleaseManifest:
    """Return a release manifest with `file` as its only artifact, for this architecture."""
    content = file.read_bytes()
    digest = hashlib.sha256(content).hexdigest()
    form = PACKAGE if file.suffix == ".deb" else PROGRAM
    product = Artifact(file.name, own_architecture(), form, len(content), digest)
    return ReleaseManifest(version, "2026-12-31", FORMAT, FORMAT_MIN, OLD, (product,))


def make_update(file: Path, version: str, **changes: object) -> Path:
    """Create the signed update file for a program. `changes` override fields of its manifest."""
    manifest = replace(manifest_of(file, version), **changes)  # type: ignore[arg-type]
    update = file.with_name(f"{file.name}.update")
    update.write_bytes(signed_header(manifest, KEY, file.name) + file.read_bytes())
    return update


def two_versions(directory: Path) -> tuple[Path, Path]:
    """Return a program and the update to its next version."""
    if BUILT:
        program, _, update = BUILT.partition(":")
        return Path(program), Path(update)
    old = make_program(directory / "old", OLD)
    return old, make_update(make_program(directory / "new", NEW), NEW)


@dataclass(frozen=True)
class Output:
    status: int
    text: str


class ProgramNode(NodeProcess):
    """A node that runs from its own copy of a single-file program."""

    program: Path

    @property
    def hold_file(self) -> Path:
        return self.program.with_name("garage-lite-hold")

    def install(self, program: Path) -> None:
        self.program = self.directory / "garage-lite"
        shutil.copy2(program, self.program)

    def update(self, *words: str) -> Output:
        """Run `garage-lite update` and return its exit status and output."""
        done = subprocess.run(
            [*self._command(), "update", *words], capture_output=True, text=True, timeout=300
        )
        return Output(done.returncode, done.stdout + done.stderr)

    def kill(self) -> None:
        """Kill all of the node's processes at once, as a power failure would."""
        processes = family(self.process.pid) if self.process else ()
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)
        until(lambda: all(map(has_ended, processes)), STOP_SECONDS_MAX)
        super().kill()

    def version(self) -> str:
        """Return the version of the program file that is currently installed."""
        done = subprocess.run([self.program, "--version"], capture_output=True, text=True)
        return done.stdout.split()[1]

    def running_version(self) -> str:
        """Wait until the node responds, and return the version that it runs."""

        def version() -> str | None:
            try:
                with urlopen(f"http://127.0.0.1:{self.admin_port}/metrics", timeout=5) as page:
                    return found(rb'garage_build_info\{.*,version="([^"]+)"', page.read())
            except OSError, http.client.HTTPException:  # no listener is open yet
                return None

        return until(version, pause=0.05, log=self.log_tail)

    def _command(self) -> list[str]:
        return [str(self.program), "-c", str(self.config)]


class Box(ProgramNode, ConsoleNode):
    """A claimed node that runs from its own single-file program."""


class Member(ClusterNode, ProgramNode):
    """A cluster node that runs from its own single-file program."""
