"""The short, seeded form of the fuzzing."""

from __future__ import annotations

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

import environment
from tests.fuzz import run
from tests.fuzz.search import TARGETS
from tests.support.seeds import SEED_OFFSET

RUNS = 5000


@pytest.mark.parametrize("name", TARGETS)
def test_seeds_are_accepted_and_earlier_findings_are_fixed(name):
    target = TARGETS[name]
    assert target.seeds and all(map(target.check, target.seeds))
    for data in target.regressions:
        target.check(data)


def test_the_command_fails_with_the_reason_if_atheris_has_no_python(tmp_path, monkeypatch):
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setattr(environment, "ROOT", tmp_path)
    monkeypatch.setattr(sys, "argv", ["run.py", "--runs=1", f"--directory={tmp_path}"])
    with pytest.raises(SystemExit, match="PATH has neither python3.14 nor micromamba"):
        run.main()


@pytest.mark.tier("slow")
def test_a_seeded_search_finds_nothing(tmp_path):
    command = [sys.executable, "-m", "tests.fuzz.run", f"--runs={RUNS}"]
    command.append(f"--seed={SEED_OFFSET + 1}")
    # libFuzzer's choices depend on memory addresses. Some containers forbid fixing them.
    if subprocess.run(["setarch", "-R", "true"], capture_output=True).returncode == 0:
        command = ["setarch", "-R", *command]
    done = subprocess.run(
        [*command, f"--directory={tmp_path}"],
        cwd=Path(__file__).parents[2],
        env={**os.environ, "PYTHONHASHSEED": "0"},
        capture_output=True,
        text=True,
    )
    assert done.returncode == 0, done.stdout + done.stderr
    covered = re.findall(rf"^(\S+): {RUNS} inputs, [1-9]\d+ edges$", done.stdout, re.MULTILINE)
    assert covered == list(TARGETS), done.stdout
