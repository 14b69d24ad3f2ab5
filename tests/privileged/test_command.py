"""Tests `garage-lite caretaker` with a socket that is passed to it as systemd would."""

from __future__ import annotations

import asyncio
import os
import pwd
import socket
import subprocess
import sys
from pathlib import Path

import pytest

from garage_lite.cli import main
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused

HAND_OVER = """
import os, sys
os.dup2(int(sys.argv[1]), 3)
os.environ |= {"LISTEN_FDS": "1", "LISTEN_PID": str(os.getpid())}
os.execv(sys.executable, [sys.executable, "-m", "garage_lite", *sys.argv[2:]])
"""


def test_it_serves_the_socket_that_it_is_handed(tmp_path: Path) -> None:
    """The request names no valid operation, so it is harmless on any machine."""
    path = str(tmp_path / "sock")
    with socket.socket(socket.AF_UNIX) as listening:
        listening.bind(path)
        listening.listen()
        number = listening.fileno()
        me = pwd.getpwuid(os.getuid()).pw_name
        words = [sys.executable, "-c", HAND_OVER, str(number), "caretaker", "--user", me]
        with subprocess.Popen(words, pass_fds=[number]) as process:
            try:
                with pytest.raises(Refused) as refused:
                    asyncio.run(PrivilegedClient(path).call("dance"))
                assert refused.value.code == "malformed"
            finally:
                process.terminate()


def test_it_is_not_for_people(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["caretaker"]) == 1
    assert "started by systemd" in capsys.readouterr().err
