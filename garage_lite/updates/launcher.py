"""Starts a pending new version as a child of the old one, and rolls back if it fails.

The old program remains the parent, because only a version that is known to work can supervise one
that may not. This costs the memory of the old interpreter until the next restart, which runs only
the new version.
"""

from __future__ import annotations

import os
import select
import signal
import sys
from collections.abc import Mapping, Sequence
from types import FrameType
from typing import Final

from garage_lite import __version__
from garage_lite.core import optional
from garage_lite.core.text.message import said
from garage_lite.updates.install import Installation
from garage_lite.updates.plan import StartupAction, UpdateRecord, startup_action
from garage_lite.updates.program import (
    HEALTHY,
    LAUNCHER,
    RESTART_SIGNAL,
    InstallKind,
    clean_environment,
    installation_of,
    installed_as,
    program_path,
)

HEALTHY_SECONDS_MAX: Final = 180.0
"""Time for a new version to open all listeners. Reading the metadata takes long on a slow disk."""
STEADY_SECONDS: Final = 10.0
"""Time for which the new version must then keep running to count as healthy."""
STOP_SECONDS_MAX: Final = 20.0
_FORWARDED: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, RESTART_SIGNAL)


def launch_new_version(arguments: Sequence[str], environ: Mapping[str, str]) -> int | None:
    """Run the node from a new version, if there is one, and return its exit status when it exits.

    Return None if this program should run the node itself.
    """
    if installed_as() is not InstallKind.ONE_FILE or environ.get(LAUNCHER):
        return None
    installation = installation_of(program_path(environ))
    try:
        if not installation.files.exists(installation.record_path):
            return None
        return _follow_record(installation, installation.record(), arguments, environ)
    except OSError as error:
        _report(
            f"the update in {installation.directory} can't continue: {error}; running {__version__}"
        )
        return None


def _follow_record(
    installation: Installation,
    record: UpdateRecord | None,
    arguments: Sequence[str],
    environ: Mapping[str, str],
) -> int | None:
    """Carry out the action that the update record calls for.

    Raises OSError only before the new version has taken over.
    """
    step = startup_action(record, __version__)
    if record is None:
        _report(f"{installation.record_path} is damaged; running {__version__}")
        return None
    if step is StartupAction.RUN_CURRENT:
        return None
    if step is StartupAction.CLEAN_UP:
        installation.clear()
        return None
    if step is StartupAction.GIVE_UP:
        _roll_back(installation, record, "its trial was interrupted repeatedly")
        return None
    if step is StartupAction.TRY:
        record = record.tried()
        installation.write_record(record)
    trial = _Trial(installation, record.version, arguments, environ)
    failure = trial.check_health()
    if trial.stop_requested:
        if step is StartupAction.TRY:
            installation.write_record(record.untried())
        return trial.wait()
    if failure:
        trial.terminate()
        _roll_back(installation, record, failure)
        return None
    _promote(
        installation, record, promoted_by_command=step is StartupAction.TRY and record.by_command
    )
    return trial.wait()


def _roll_back(installation: Installation, record: UpdateRecord, why: str) -> None:
    _report(f"version {record.version} failed to run: {why}; rolled back to {__version__}")
    installation.write_record(record.failed(why))


def _promote(installation: Installation, record: UpdateRecord, promoted_by_command: bool) -> None:
    """Record that the new version works and promote it, if this user is allowed to.

    Until it is promoted, each start runs the old version, which launches the new one.
    """
    try:
        installation.write_record(record.works())
        if promoted_by_command:
            return
        installation.promote(record.version)
    except OSError as error:
        _report(
            f"version {record.version} runs, but {installation.program} can't be replaced: {error}"
        )
    else:
        _report(f"version {record.version} has replaced {__version__}")


def _report(text: str) -> None:
    sys.stderr.write(f"Update: {text}\n")
    sys.stderr.flush()


class _Trial:
    """A child process that runs the new version."""

    def __init__(
        self,
        installation: Installation,
        version: str,
        arguments: Sequence[str],
        environ: Mapping[str, str],
    ) -> None:
        self.stop_requested = False
        self._is_serving = self._reload_requested = False
        path = installation.path(version)
        self._status_pipe, writing = os.pipe()
        os.set_inheritable(writing, True)
        settings = {**clean_environment(environ), LAUNCHER: f"{writing}:{installation.program}"}
        # Block signals during the fork, so that none is lost or forwarded before the child exists.
        signal.pthread_sigmask(signal.SIG_BLOCK, _FORWARDED)
        self._previous_handlers = {
            number: signal.signal(number, self._forward) for number in _FORWARDED
        }
        self._process = os.fork()
        if not self._process:
            ignored = {
                int(n)
                for n, handler in self._previous_handlers.items()
                if handler is signal.SIG_IGN
            }
            _exec_child(path, arguments, settings, ignored)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _FORWARDED)
        os.close(writing)

    def _forward(self, number: int, _: FrameType | None) -> None:
        if number != signal.SIGHUP:
            self.stop_requested = True
        elif not self._is_serving:  # The child has no handler yet, so SIGHUP would kill it.
            self._reload_requested = True
            return
        os.kill(self._process, number)

    def check_health(self) -> str:
        """Wait for the health check. Return the reason for failure, or "" if the child is
        healthy."""
        message = self._read_status(HEALTHY_SECONDS_MAX)
        if message is None:
            return said(t"it did not start listening within {HEALTHY_SECONDS_MAX:.0f} s")
        if message != HEALTHY:
            return message.decode("utf-8", "replace").strip() or "it exited during startup"
        self._is_serving = True
        if self._reload_requested:
            os.kill(self._process, signal.SIGHUP)
        if self._read_status(STEADY_SECONDS) is not None:
            return "it exited soon after startup"
        return ""

    def _read_status(self, seconds: float) -> bytes | None:
        """Return the child's next message, b"" if it has exited, or None on timeout."""
        ready, _, _ = select.select([self._status_pipe], [], [], seconds)
        return os.read(self._status_pipe, 4096) if ready else None

    def wait(self) -> int:
        """Wait for the child to exit and return its exit status as a shell would report it."""
        _, status = os.waitpid(self._process, 0)
        code = os.waitstatus_to_exitcode(status)
        return code if code >= 0 else 128 - code

    def terminate(self) -> None:
        """Terminate the child, and kill its process group if it does not stop in time."""
        os.kill(self._process, signal.SIGTERM)
        message: bytes | None = HEALTHY
        while message:
            message = self._read_status(STOP_SECONDS_MAX)
        if message is None:
            os.killpg(self._process, signal.SIGKILL)
        os.waitpid(self._process, 0)
        for number, handler in self._previous_handlers.items():
            signal.signal(number, handler)
        os.close(self._status_pipe)


def _exec_child(
    path: str, arguments: Sequence[str], settings: dict[str, str], ignored: set[int]
) -> None:
    """Execute the new version in the child. Its own process group lets the launcher kill all
    descendants. It ends with a killed launcher, or it would keep the node's ports and data."""
    try:
        optional.signal_when_parent_ends(signal.SIGKILL)
        os.setpgid(0, 0)
        for number in _FORWARDED:
            signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _FORWARDED)
        if "LISTEN_PID" in settings:
            settings["LISTEN_PID"] = str(os.getpid())
        os.execve(path, [path, *arguments], settings)
    finally:
        os._exit(127)
