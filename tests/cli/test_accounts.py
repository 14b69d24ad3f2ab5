"""Runs the `account` commands, beginning with the manual's examples."""

import json
import re
import shlex

import pytest

from garage_lite.cli import main
from tests.e2e.conftest import node
from tests.support.tiers import ROOT

__all__ = ["node"]


def test_the_commands(node, capsys, tmp_path):
    def run(line, code=0):
        assert main(["-c", str(node.config), *shlex.split(line)]) == code
        return "".join(capsys.readouterr())

    page, file = (ROOT / "garage_lite/web/manual/accounts.md").read_text(), tmp_path / "policy"
    run("bucket create family")
    *giving, taking = re.findall(r"(?m)^garage-lite (account .*)", page)
    assert re.search(r"write +family/alice", [run(line) for line in giving][-1])
    assert "can do more" in run("account allow alice family/alice/x --read", 1)
    assert "needs --write" in run("account allow alice family --read --keep-versions", 1)
    run("key create tv")
    assert "Rw " in run("bucket allow family --key tv --read --write --keep-versions")
    assert "folder above" in run("account deny alice family/alice", 1)
    assert re.search(r"read +family/alice", run("account deny Alice s3://family/ --write"))
    assert "family" not in run(taking)
    assert re.search(r"Can create buckets: +true", run("key create phone --account alice"))
    file.write_text(page.split("```json")[1].split("```")[0], encoding="utf-16")
    for holder in ("account policy alice", "key policy phone"):
        run(f"{holder} --set {file}")
        assert "${aws:username}" in run(holder)
        assert "${aws:username}" in json.loads(run(f"{holder} --json"))["policy"]
        assert json.loads(run(f"{holder} --delete --json"))["policy"] is None
        assert "no identity policy" in run(holder, 1)
    assert "alice is logged out everywhere" in run("account log-out ALICE")
    assert "admin-token" not in run("account disable alice") + run("account deny alice --admin")
    assert re.search(r"alice +member +disabled", run("account list"))
    assert "invited" in run("account enable alice")
    assert "/welcome?code=" in run("account reset alice")
    assert "?code=" in json.loads(run("account reset alice --json"))["invitation"]["path"]
    grant = json.loads(run("account allow alice family/a --read --json"))["grants"][-1]
    assert (grant["bucketName"], grant["folder"], grant["access"]) == ("family", "a/", "read")
    assert "--yes" in run("account delete alice", 1)
    assert "admin-token" not in run("account delete alice --yes")
    assert "No account" in run("account info alice", 1) and "phone" not in run("key list")


@pytest.mark.parametrize("command", ["disable {}", "deny {} --admin", "delete {} --yes"])
def test_ending_an_administrators_access_reminds_of_their_tokens(node, capsys, command):
    name = command.split()[0]
    node.asked("CreateAccount", {"name": name, "administrator": True})
    assert main(["-c", str(node.config), "account", *command.format(name).split()]) == 0
    out, err = capsys.readouterr()
    (line,) = err.splitlines()
    assert "admin-token list" in line and "other administrators" in line
    assert "admin-token" not in out
