"""Tests for shell completion: words from the grammar, words from a node, and real shells."""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from garage_lite.cli import main
from tests.cli.conftest import SECRET, Cli, FakeNode
from tests.cli.sample_output import BUCKET_ID, KEY_ID
from tests.support.requirements import require_programs


def offered(capsys: pytest.CaptureFixture[str], line: str) -> list[str]:
    assert main(["completion-words", "--", f"garage-lite {line}"]) == 0
    out, err = capsys.readouterr()
    assert err == ""
    return out.split()


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("bucket al", ["alias", "allow"]),
        ("-c f -h x bucket al", ["alias", "allow"]),
        ("key del", ["delete", "delete-expired"]),
        ("comp", ["completions"]),
        ("repair --yes block", ["blocks", "block-refs", "block-rc"]),
        ("repair scrub ", ["start", "pause", "resume", "cancel"]),
        ("worker list --e", ["--errors"]),
        ("bucket allow --key=k --re", ["--read"]),
        ("layout assign -c 1G --g", ["--gateway"]),
        ("layout assign -c ", []),
        ("-c ", []),
        ("nonsense ", ["help"]),
        ("completions 'z", ["zsh"]),
        ("completions zsh ", []),
        ("json-api GetClusterH", ["GetClusterHealth"]),
    ],
)
def test_words_of_the_grammar(
    capsys: pytest.CaptureFixture[str], line: str, words: list[str]
) -> None:
    assert offered(capsys, line) == words


def test_words_that_the_node_knows(
    node: FakeNode, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("GARAGE_RPC_SECRET", SECRET)
    nameless = {"id": BUCKET_ID, "globalAliases": []}
    node.answers |= {
        "ListBuckets": [{"id": "aa" * 32, "globalAliases": ["photos", "pics"]}, nameless],
        "ListKeys": [{"id": KEY_ID, "name": "app"}, {"id": "GKx", "name": "two words"}],
        "GetClusterStatus": {"nodes": [{"id": node.id}]},
        "GetWorkerVariable": {"success": {node.id: {"scrub-x": "1", "a": "2"}}, "error": {}},
        "ListWorkers": {"success": {node.id: [{"id": 7}]}, "error": {}},
    }
    there = f"-h {node.peer}"
    for line, words in (
        ("bucket info ", ["photos", "pics", BUCKET_ID[:16]]),
        ("bucket info pi", ["pics"]),
        ("bucket cleanup-incomplete-uploads a pi", ["pics"]),
        ("bucket allow photos --key ", [KEY_ID, "app", "GKx"]),
        ("key info a", ["app"]),
        ("layout remove ", [node.id[:16]]),
        ("stats --node ", [node.id[:16]]),
        ("worker get ", ["a", "scrub-x"]),
        ("worker info ", ["7"]),
        ("admin-token info ", []),
    ):
        assert offered(capsys, f"{there} {line}") == words, line


def test_no_node_no_words(capsys: pytest.CaptureFixture[str], tmp_path: Path) -> None:
    assert offered(capsys, f"-c {tmp_path}/none bucket info ") == []
    assert offered(capsys, f"-h {'ab' * 32}@127.0.0.1:1 -s {SECRET} bucket info ") == []


PROBES = {
    "bash": (
        "COMP_WORDS=(garage-lite bucket {last}); COMP_CWORD=2;"
        "COMP_LINE='garage-lite bucket {last}'; COMP_POINT=${{#COMP_LINE}}; _garage_lite;"
        "printf '%s\\n' \"${{COMPREPLY[@]}}\""
    ),
    "zsh": (
        "compadd() {{ print -l ${{(P)2}} }}; words=(garage-lite bucket {last});"
        "LBUFFER='garage-lite bucket {last}'; _garage_lite"
    ),
    "fish": "complete -C 'garage-lite bucket {last}'",
}


@pytest.mark.parametrize(
    "shell",
    ["bash", *(pytest.param(s, marks=pytest.mark.tier("applications")) for s in ("fish", "zsh"))],
)
def test_shells(cli: Cli, shell: str, tmp_path: Path) -> None:
    """Completion works when the script is sourced as the manual says and the program is on PATH."""
    require_programs(shell)
    program = tmp_path / "garage-lite"
    program.write_text(f'#!/bin/sh\nexec {shlex.quote(sys.executable)} -m garage_lite "$@"\n')
    program.chmod(0o755)
    _, script, _ = cli("completions", shell)
    done = subprocess.run(
        [shell, "-c", f"{script}\n{PROBES[shell].format(last='al')}"],
        capture_output=True,
        text=True,
        timeout=30,
        env={"PATH": f"{tmp_path}:{os.environ['PATH']}", "HOME": str(tmp_path)},
        cwd=Path(__file__).parent.parent.parent,
    )
    assert done.stdout.split() == ["alias", "allow"], done.stderr
