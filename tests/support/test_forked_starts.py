"""A forked command behaves like one that starts in the usual way."""

import os
import subprocess
import sys

import pytest

from tests.support import forked_starts

CODE = "import sys; print(input(), 'aiohttp' in sys.modules); sys.exit(sys.argv[1])"


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("variables", "is_forked"), [({}, True), ({"CHANGED": "1"}, False)])
def test_streams_and_status(monkeypatch, variables, is_forked):
    command = (sys.executable, "-c", CODE)
    monkeypatch.setattr(forked_starts, "COMMANDS", [command])
    options = {"env": os.environ | variables, "capture_output": True, "text": True}
    with forked_starts.fork_server({}) as execute_child:
        monkeypatch.setattr(subprocess.Popen, "_execute_child", execute_child)
        done = subprocess.run([*command, "failed"], input="read", **options)
    assert (done.returncode, done.stdout, done.stderr) == (1, f"read {is_forked}\n", "failed\n")
