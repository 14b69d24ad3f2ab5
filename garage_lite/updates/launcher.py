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
from garage_lite.updates.install import Place
from garage_lite.updates.plan import Record, Step, next_step
from garage_lite.updates.program import (
    LAUNCHER,
    RESTART_SIGNAL,
    WELL,
    Form,
    installed_as,
    own_environment,
    place_of,
    program_path,
)

HEALTHY_SECONDS_MAX: Final = 180.0
"""Time for a new version to open all listeners. Reading the metadata takes long on a slow disk."""
STEADY_SECONDS: Final = 10.0
"""Time for which the new version must then keep running to count as healthy."""
STOP_SECONDS_MAX: Final = 20.0
_FORWARDED: Final = (signal.SIGTERM, signal.SIGINT, signal.SIGHUP, RESTART_SIGNAL)


def launched(arguments: Sequence[str], environ: Mapping[str, str]) -> int | None:
    """Run the node from a new version, if there is one, and return its exit status when it exits.

    Return None if this program should run the node itself.
    """
    if installed_as() is not Form.ONE_FILE or environ.get(LAUNCHER):
        return None
    place = place_of(program_path(environ))
    if not place.files.exists(place.record_path):
        return None
    try:
        return _obeyed(place, place.record(), arguments, environ)
    except OSError as error:
        _say(f"the update in {place.directory} can't go on: {error}; {__version__} runs")
        return None


def _obeyed(
    place: Place, record: Record | None, arguments: Sequence[str], environ: Mapping[str, str]
) -> int | None:
    """Carry out the action that the update record calls for.

    Raises OSError only before the new version has taken over.
    """
    step = next_step(record, __version__)
    if record is None or step is Step.RUN_ITSELF:
        return None
    if step is Step.FORGET:
        place.clear()
        return None
    if step is Step.GIVE_UP:
        place.note(record.failed("its trial was interrupted again and again"))
        return None
    if step is Step.TRY:
        record = record.tried()
        place.note(record)
    trial = _Trial(place, record.version, arguments, environ)
    trouble = trial.trouble()
    if trial.was_told_to_end:
        if step is Step.TRY:
            place.note(record.untried())
        return trial.wait()
    if trouble:
        trial.end()
        _say(f"version {record.version} does not run: {trouble}; {__version__} runs again")
        place.note(record.failed(trouble))
        return None
    _take_over(place, record, left_to_others=step is Step.TRY and record.by_command)
    return trial.wait()


def _take_over(place: Place, record: Record, left_to_others: bool) -> None:
    """Record that the new version works and promote it, if this user is allowed to.

    Until it is promoted, each start runs the old version, which launches the new one.
    """
    try:
        place.note(record.works())
        if left_to_others:
            return
        place.finish(record.version)
    except OSError as error:
        _say(f"version {record.version} runs, but {place.program} can't be replaced: {error}")
    else:
        _say(f"version {record.version} has replaced {__version__}")


def _say(text: str) -> None:
    sys.stderr.write(f"Update: {text}\n")
    sys.stderr.flush()


class _Trial:
    """A child process that runs the new version."""

    def __init__(
        self, place: Place, version: str, arguments: Sequence[str], environ: Mapping[str, str]
    ) -> None:
        self.was_told_to_end = False
        path = place.path(version)
        self._told, writing = os.pipe()
        os.set_inheritable(writing, True)
        settings = {**own_environment(environ), LAUNCHER: f"{writing}:{place.program}"}
        # Block signals during the fork, so that none is lost or forwarded before the child exists.
        signal.pthread_sigmask(signal.SIG_BLOCK, _FORWARDED)
        self._before = {number: signal.signal(number, self._forward) for number in _FORWARDED}
        self._process = os.fork()
        if not self._process:
            ignored = {int(n) for n, handler in self._before.items() if handler is signal.SIG_IGN}
            _become(path, arguments, settings, ignored)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _FORWARDED)
        os.close(writing)

    def _forward(self, number: int, _: FrameType | None) -> None:
        self.was_told_to_end = True
        os.kill(self._process, number)

    def trouble(self) -> str:
        """Wait for the health check. Return the reason for failure, or "" if the child is
        healthy."""
        told = self._hear(HEALTHY_SECONDS_MAX)
        if told is None:
            return f"it did not open its doors within {HEALTHY_SECONDS_MAX:.0f} s"
        if told != WELL:
            return told.decode("utf-8", "replace").strip() or "it ended at its start"
        if self._hear(STEADY_SECONDS) is not None:
            return "it ended soon after its start"
        return ""

    def _hear(self, seconds: float) -> bytes | None:
        """Return the child's next message, b"" if it has exited, or None on timeout."""
        ready, _, _ = select.select([self._told], [], [], seconds)
        return os.read(self._told, 4096) if ready else None

    def wait(self) -> int:
        """Wait for the child to exit and return its exit status as a shell would report it."""
        _, status = os.waitpid(self._process, 0)
        code = os.waitstatus_to_exitcode(status)
        return code if code >= 0 else 128 - code

    def end(self) -> None:
        """Terminate the child, and kill its process group if it does not stop in time."""
        os.kill(self._process, signal.SIGTERM)
        said: bytes | None = WELL
        while said:
            said = self._hear(STOP_SECONDS_MAX)
        if said is None:
            os.killpg(self._process, signal.SIGKILL)
        os.waitpid(self._process, 0)
        for number, handler in self._before.items():
            signal.signal(number, handler)
        os.close(self._told)


def _become(
    path: str, arguments: Sequence[str], settings: dict[str, str], ignored: set[int]
) -> None:
    """Execute the new version in the child. Its own process group lets the launcher kill all
    descendants."""
    try:
        os.setpgid(0, 0)
        for number in _FORWARDED:
            signal.signal(number, signal.SIG_IGN if number in ignored else signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, _FORWARDED)
        if "LISTEN_PID" in settings:
            settings["LISTEN_PID"] = str(os.getpid())
        os.execve(path, [path, *arguments], settings)
    finally:
        os._exit(127)
