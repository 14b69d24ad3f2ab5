"""Tests the node process's response to a termination signal."""

from __future__ import annotations

import signal
import subprocess
import sys

HANGS = """
import asyncio, time
from garage_lite.server import main as server

async def serve():
    ending = server.install_signal_handlers()
    print("ready", flush=True)
    await ending.wait()
    time.sleep(60)

server.STOP_SECONDS_MAX = 0.5
asyncio.run(serve())
"""


def test_a_node_that_hangs_as_it_stops_ends_in_time() -> None:
    """A node can hang during shutdown if a disk has stopped responding."""
    with subprocess.Popen(
        [sys.executable, "-c", HANGS], stdout=subprocess.PIPE, stderr=subprocess.PIPE
    ) as process:
        try:
            assert process.stdout is not None
            assert process.stdout.readline() == b"ready\n"
            process.send_signal(signal.SIGTERM)
            _, told = process.communicate(timeout=10)
        finally:
            process.kill()
    assert process.returncode == 0
    assert b"did not stop in time" in told


def test_a_node_starts_without_the_pages_of_the_console():
    code = "import sys, garage_lite.server.main; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], text=True).split()
    assert "garage_lite.web.console.app" in loaded
    assert not [name for name in loaded if ".console.wizard" in name or name == "statistics"]
