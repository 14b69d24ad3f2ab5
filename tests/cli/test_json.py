"""Runs the commands that list or show something with --json, on a real node."""

from __future__ import annotations

import json
import re
import shlex

import pytest

from garage_lite.cli import main
from garage_lite.cli.grammar import COMMANDS
from garage_lite.cli.shell.command import JSON
from tests.clients.conftest import Site, boto_client
from tests.support.node_fixtures import node_of_module  # noqa: F401
from tests.support.process import Key

SHOWING = {
    " ".join(path): command
    for path, command in COMMANDS.items()
    if re.match(r"(List|Show|Print|Check)\b", command.about) and not command.hidden
}
NOT_DATA = {"completions", "repair"}
"""One prints a script, and the other only starts a job."""
ARGUMENTS = {"BUCKET": "photos", "KEY": "laptop", "NAME": "alice", "TOKEN": "probe", "TID": "1"}
ARGUMENTS |= {"OBJECT": "a"}
NEED_A_SET_UP = {"backup browse", "doctor", "friend history", "friend recovery-code"}
"""These need a schedule, a stopped node or a friend. Their own tests load their JSON."""


def test_each_command_that_lists_or_shows_something_takes_json():
    assert {name for name, each in SHOWING.items() if JSON not in each.options} == NOT_DATA


@pytest.mark.tier("medium")
def test_the_json_of_each_loads_and_leaves_the_exit_code_alone(node, capsys, tmp_path):
    def run(line):
        code = main(["-c", str(node.config), *shlex.split(line)])
        return code, capsys.readouterr()

    def result(line):
        code, printed = run(f"{line} --json")
        assert code == 0, printed
        return json.loads(printed.out)

    key = result("key create laptop")
    result("bucket create photos")
    result("bucket allow photos --read --write --key laptop")
    result("account create alice")
    result("admin-token create probe")
    client = boto_client(Site(node.endpoint, Key(key["accessKeyId"], key["secretAccessKey"])))
    client.put_object(Bucket="photos", Key="a", Body=bytes(range(256)) * 20)
    client.close()
    (version,) = result("bucket inspect-object photos a")["versions"]
    backup = tmp_path / "backup"
    result(f"backup create {backup}")
    words = ARGUMENTS | {"HASH": version["blocks"][0]["hash"], "DEST": str(backup)}

    for name in sorted(SHOWING.keys() - NOT_DATA - NEED_A_SET_UP):
        line = " ".join(
            [name, *(words.get(p.name, "x") for p in SHOWING[name].positionals if p.required)]
        )
        line += " photos" if name == "bucket encryption" else ""
        code, printed = run(f"{line} --json")
        assert printed.out, (line, printed.err)
        assert isinstance(json.loads(printed.out), dict | list), line
        assert code == run(line)[0], line
        assert name not in ("status", "troubles") or not printed.err, "warnings are in the JSON"
        assert key["secretAccessKey"] not in printed.out or name == "key export-env"
