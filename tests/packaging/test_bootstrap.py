"""README's first command, on a bare tree: what it prints works, and tells no log the secret."""

from __future__ import annotations

import contextlib
import os
import random
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.cluster.machines import Machine, machines
from tests.support.requirements import require_programs
from tests.support.waiting import until

ROOT = Path(__file__).resolve().parents[2]
TREE = ("garage_lite", "packaging", "pyproject.toml", "README.md", "LICENSE")
PYTHON = Path(sys.base_prefix, "bin", "python3")
"""As the README has it: not that of the environment in which the tests run."""
READY_SECONDS_MAX = 60
LAST_LINE = "Ctrl-C stops the node"


@pytest.fixture
def tree(tmp_path: Path) -> Path:
    """A checkout in which the command has installed what it needs, without a compiler."""
    tree = tmp_path / "tree"
    tree.mkdir()
    for name in TREE:
        copy = shutil.copytree if (ROOT / name).is_dir() else shutil.copy
        copy(ROOT / name, tree / name)
    install = "import environment; environment.ensure_venv()"
    settings = os.environ | {"CC": "false", "CXX": "false"}
    command = [PYTHON, "-c", install]
    subprocess.run(command, cwd=tree / "packaging", env=settings, check=True, timeout=500)
    return tree


@contextlib.contextmanager
def running(machine: Machine, tree: Path, home: Path, *, terminal: bool) -> Iterator[str]:
    """What the command prints until its node is ready; then Ctrl-C ends it."""
    ours, theirs = os.openpty() if terminal else os.pipe()
    with (home / "log").open("ab") as log:
        process = subprocess.Popen(
            [*machine.prefix, PYTHON, "packaging/bootstrap.py", "run"],
            cwd=tree,
            env={"PATH": os.environ["PATH"], "HOME": str(home)},
            stdin=subprocess.DEVNULL,
            stdout=theirs,
            stderr=log,
        )
    os.close(theirs)
    try:
        said = ""

        def has_printed_all() -> bool:
            nonlocal said
            said += os.read(ours, 10_000).decode()
            return LAST_LINE in said

        until(has_printed_all, READY_SECONDS_MAX, process=process, log=(home / "log").read_text)
        yield said.replace("\r\n", "\n")
        process.send_signal(signal.SIGINT)
        assert process.wait(10) == 0
    finally:
        process.terminate()
        process.wait(20)
        os.close(ours)


@pytest.mark.timeout(700)
def test_the_first_command(tree: Path, tmp_path: Path) -> None:
    def shell(script: str) -> subprocess.CompletedProcess[str]:
        words = [*machine.prefix, "sh", "-e", "-c", script]
        settings = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}
        return subprocess.run(words, env=settings, capture_output=True, text=True, timeout=60)

    command = tree / ".venv" / "bin" / "garage-lite"
    with machines(1) as (machine,):
        with running(machine, tree, tmp_path, terminal=False) as said:
            example = said.partition("Store a file and read it back:\n")[2].partition("\n\n")[0]
            done = shell(example)
            assert done.stdout == "Hello\n", done.stderr
            assert "3900: the address is already in use" in shell(f"{command} quick-start").stderr
            assert shell(re.search(".* setup-code", said)[0]).returncode == 0
        told = dict(re.findall(r"^  (.+?): +(\S.*)$", said, re.MULTILINE))
        assert told["Endpoint"] == "http://127.0.0.1:3900"
        assert told["Region"] == "garage"
        assert told["Bucket"] == "first-bucket"
        file = Path(told["Secret key"].removeprefix("in "))
        assert file.stat().st_mode & 0o777 == 0o600
        kept = dict(re.findall(r"^export (\w+)=(.*)$", file.read_text(), re.MULTILINE))
        assert kept["AWS_ACCESS_KEY_ID"] == told["Access key"]
        secret = kept["AWS_SECRET_ACCESS_KEY"]
        assert secret not in said + (tmp_path / "log").read_text()
        with running(machine, tree, tmp_path, terminal=True) as said:
            assert f"Secret key:  {secret}\n" in said
            assert shell(f"{command} key delete --yes {told['Access key']}").returncode == 0
        assert f"The key in {file} was deleted" in shell(f"{command} quick-start").stderr
        file.unlink()
        with running(machine, tree, tmp_path, terminal=False):
            load_key, _, download = example.splitlines()
            assert shell(f"{load_key}\n{download}").stdout == "Hello\n"
    version = subprocess.run([command, "--version"], capture_output=True, text=True, timeout=60)
    assert version.stdout.startswith("garage-lite "), version


@pytest.mark.timeout(700)
def test_objects_survive_a_restart_and_a_restore(tree: Path, tmp_path: Path) -> None:
    """After a restart, an inline object, a small block and several blocks are each read in their
    own way. The example's commands store and read them, also after a backup and its restore."""
    require_programs("curl")
    bodies = [random.Random(size).randbytes(size) for size in (100, 20_000, 3_000_000)]

    def transfer(command: str, name: int, body: bytes = b"") -> bytes:
        script = f"{load_key}\n{command.replace('hello.txt', str(name))}"
        words = [*machine.prefix, "sh", "-e", "-c", script]
        settings = {"PATH": os.environ["PATH"]}
        done = subprocess.run(words, env=settings, input=body, capture_output=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def backup(verb: str, *options: str) -> None:
        words = [*machine.prefix, tree / ".venv/bin/garage-lite", "backup", verb, tmp_path / "copy"]
        settings = {"HOME": str(tmp_path), "GARAGE_BACKUP_PASSPHRASE": "seven green lanterns glow"}
        done = subprocess.run([*words, *options], env=settings, capture_output=True, timeout=120)
        assert done.returncode == 0 and b"Warning:" not in done.stderr, done.stderr

    with machines(1) as (machine,):
        with running(machine, tree, tmp_path, terminal=False) as said:
            example = said.partition("Store a file and read it back:\n")[2].partition("\n\n")[0]
            load_key, upload, download = example.splitlines()
            for body in bodies:
                transfer(upload.partition(" | ")[2], len(body), body)
        with running(machine, tree, tmp_path, terminal=False):
            for body in bodies:
                assert transfer(download, len(body)) == body, len(body)
            backup("create", "--encrypt")
            backup("verify")
        shutil.rmtree(tmp_path / ".local/share/garage-lite")
        backup("restore")
        with running(machine, tree, tmp_path, terminal=False):
            for body in bodies:
                assert transfer(download, len(body)) == body, len(body)
    assert not re.search("Traceback|Warning:", (tmp_path / "log").read_text())
