"""Tests the command as a process, as a shell would run it."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from garage_lite import __main__ as entry_point
from garage_lite.cli import LINUX_COMMANDS, main, runs_on
from garage_lite.cli.grammar import COMMANDS


def test_a_reader_that_leaves_early_gets_no_traceback() -> None:
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "wb") as pipe:
        done = subprocess.run(
            [sys.executable, "-m", "garage_lite", "--help"],
            stdout=pipe,
            stderr=subprocess.PIPE,
            timeout=30,
        )
    assert (done.returncode, done.stderr) == (1, b"")


def test_output_to_a_full_disk_gets_no_traceback() -> None:
    with open("/dev/full", "wb") as full:
        command = [sys.executable, "-m", "garage_lite", "--help"]
        done = subprocess.run(command, stdout=full, stderr=subprocess.PIPE, timeout=30)
    assert (done.returncode, done.stderr) == (1, b"Error: No space left on device\n")


def test_the_exit_code_is_that_of_the_command() -> None:
    done = subprocess.run(
        [sys.executable, "-m", "garage_lite", "no-such-command"], capture_output=True, timeout=30
    )
    assert done.returncode == 1
    assert done.stderr.startswith(b"Error: ")


def test_an_old_python_is_named(monkeypatch: pytest.MonkeyPatch) -> None:
    with monkeypatch.context() as patch, pytest.raises(SystemExit) as ended:
        patch.setattr(sys, "version_info", (3, 14, 8, "final", 0))
        entry_point.main()
    first, *advice = ended.value.code.splitlines()
    assert first.endswith("needs Python 3.15 or newer, but this is Python 3.14.")
    assert "    uv tool install --python 3.15 ." in advice


@pytest.mark.parametrize(
    ("platform", "command"),
    [("darwin", "quick-start"), ("freebsd14", "server"), ("win32", "status")],
)
def test_another_system_is_pointed_to_the_container(platform, command, monkeypatch, capsys) -> None:
    with monkeypatch.context() as patch:
        patch.setattr(sys, "platform", platform)
        assert main([command]) == 1
        assert main(["--version"]) == 0
    out, err = capsys.readouterr()
    assert out.startswith("garage-lite ")
    (line,) = err.splitlines()
    assert line.startswith(f"Error: `garage-lite {command}` needs Linux") and "container" in line


def test_macos_can_still_control_a_remote_node() -> None:
    assert set(LINUX_COMMANDS) <= set(COMMANDS)
    remote = [path for path, command in COMMANDS.items() if command.run.startswith("remote.")]
    assert remote and all(runs_on("darwin", path) for path in remote)
    assert all(runs_on("linux", path) for path in COMMANDS)


def test_windows_is_told_before_a_unix_module_is_imported() -> None:
    script = (
        "import sys; sys.modules.update(dict.fromkeys(['fcntl', 'pwd', 'resource', 'termios']));"
        "sys.platform = 'win32'; from garage_lite.__main__ import main; main()"
    )
    done = subprocess.run([sys.executable, "-c", script, "server"], capture_output=True, timeout=60)
    assert (done.returncode, len(done.stderr.splitlines())) == (1, 1), done.stderr
    assert b"container" in done.stderr
