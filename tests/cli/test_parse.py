"""Tests for parsing Garage's grammar: options in any position, joined flags, helpful errors."""

from __future__ import annotations

import re
import subprocess
import sys
from typing import Any

import pytest

from garage_lite.cli import main
from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.shell.parse import HelpRequested, UsageError, VersionRequested, parse

GRAMMAR = """
server status health stats convert-db json-api completions admin-api-schema repair offline-repair
node id/connect/invite/invitations/revoke/join/reachable/admit/remove/limit
node open-port/close-port
auto-update set/status/check/install
dynamic-dns set/status/remove
recovery-kit create/restore
cluster-key list/rotate/import/give-up
layout assign/remove/config/show/apply/revert/history/skip-dead-nodes
bucket list/info/create/delete/alias/unalias/allow/deny/website/set-quotas
bucket encryption/compatibility
bucket versioning/empty/expire-uploads
bucket policy/public/block-public-access/object-acls
bucket cleanup-incomplete-uploads/inspect-object/restore/restore-status/purge-writes
bucket object-lock/max-retention/vault/grant-prefix/remove-preset
key list/info/create/rename/set/delete/delete-expired/allow/deny/import/export-env/policy
account list/info/create/allow/deny/policy/reset/log-out/disable/enable/delete
admin-token list/info/create/rename/set/delete/delete-expired
worker list/info/get/set
block list-errors/info/retry-now/purge
disk list/acknowledge/replace/remove/status/cancel
loss list/accept
meta snapshot/compact
notification targets/set-target/test-target/delete-target/rules/add-rule/remove-rule/status
friend invite/add/list/remove/recovery-code/history/import/export/cancel
mirror add/set/run/status/remove
domain status/set/renew/remove/providers
backup create/list/verify/restore/browse/restore-files/schedule/confirm/run/status
backup pause/resume/passphrase/end-trial
"""

GARAGE_OPTIONS = """
server --single-node --default-access-key --default-bucket
health -q --quiet
stats -a --all-nodes
repair -a --all-nodes --yes
offline-repair --yes
convert-db -i -a -o -b
node id -q --quiet
layout assign -z --zone -c --capacity -g --gateway -t --tag --replace
layout config -r --redundancy
layout apply --version
layout revert --yes
layout skip-dead-nodes --version --allow-missing-data
bucket delete --yes
bucket alias --local
bucket unalias --local
bucket allow --key --read --write --owner
bucket deny --key --read --write --owner
bucket website --allow --deny -i --index-document -e --error-document
bucket set-quotas --max-size --max-objects
bucket cleanup-incomplete-uploads --older-than
key info --show-secret --key-id --secret-key
key create --expires-in
key set --expires-in --never-expires
key delete --yes
key delete-expired --yes
key allow --create-bucket
key deny --create-bucket
key import -n --yes
key export-env --prefix
admin-token create --expires-in --scope -q --quiet
admin-token set --expires-in --never-expires --scope
admin-token delete --yes
admin-token delete-expired --yes
worker list -b --busy -e --errors
worker get -a --all-nodes
worker set -a --all-nodes
block retry-now --all
block purge --yes
meta snapshot --all
"""
"""The options of each Garage 2.5 command that has any."""


def parsed(line: str) -> tuple[str, dict[str, Any]]:
    command, values = parse(line.split(), COMMANDS, GLOBAL_OPTIONS)
    return " ".join(command.path), values


def test_the_whole_grammar_is_known() -> None:
    wanted = set(GRAMMAR.splitlines()[1].split())
    for line in GRAMMAR.splitlines()[2:]:
        group, words = line.split()
        wanted |= {f"{group} {word}" for word in words.split("/")}
    ours = {"appliance", "caretaker", "completion-words", "doctor", "events", "reset-admin"}
    ours |= {"quick-start", "node acknowledge-undervoltage"}
    ours |= {f"node {w}" for w in ("membership", "go-on-alone", "join-again", "delete-set-aside")}
    ours.add("node give-up-copy")
    ours |= {f"disk {w}" for w in ("acknowledge", "cancel", "list", "remove", "replace", "status")}
    ours |= {"export", "import", "import-status", "setup-code", "troubles", "update"}
    assert {" ".join(path) for path in COMMANDS} == wanted | ours


@pytest.mark.parametrize("line", GARAGE_OPTIONS.split("\n")[1:-1])
def test_garages_options_are_taken(line: str) -> None:
    words, _, options = line.partition(" -")
    taken = {name for option in COMMANDS[tuple(words.split())].options for name in option.names}
    assert set(f"-{options}".split()) <= taken


@pytest.mark.parametrize(
    ("line", "command", "expected"),
    [
        ("-c f status", "status", {"config": "f", "rpc_host": None}),
        ("-h x -s y status", "status", {"rpc_host": "x", "rpc_secret": "y"}),
        ("status --config f", "status", {"config": "f"}),
        ("--rpc-secret-file=f status", "status", {"rpc_secret_file": "f"}),
        ("status -c f -s y -h ab@x:1", "status", {"config": "f", "rpc_host": "ab@x:1"}),
        ("bucket -c f -h ab@x:1 list", "bucket list", {"config": "f", "rpc_host": "ab@x:1"}),
        ("layout assign a -c 1G --config f", "layout assign", {"config": "f", "capacity": "1G"}),
        ("-cf status", "status", {"config": "f"}),
        ("layout assign a b -z z -c 1G", "layout assign", {"node": ["a", "b"], "capacity": "1G"}),
        ("layout assign -z=z -c1G a", "layout assign", {"zone": "z", "capacity": "1G"}),
        ("-c f layout assign -c 1G a", "layout assign", {"config": "f", "capacity": "1G"}),
        ("layout assign -t a -g -t b n", "layout assign", {"tag": ["a", "b"], "gateway": True}),
        ("layout apply --version 1", "layout apply", {"version": "1"}),
        ("worker list -be", "worker list", {"busy": True, "errors": True}),
        (
            "bucket allow --read b --key k",
            "bucket allow",
            {"bucket": "b", "key": "k", "read": True},
        ),
        ("bucket create -- -odd", "bucket create", {"bucket": "-odd"}),
        ("layout assign n -t a b -g", "layout assign", {"node": ["n"], "tag": ["a", "b"]}),
        ("layout assign -t a n --replace x", "layout assign", {"node": ["n"], "replace": ["x"]}),
        ("json-api X -", "json-api", {"endpoint": "X", "json": "-"}),
        ("key create", "key create", {"name": None}),
        ("key import id secret -n name --yes", "key import", {"n": "name", "yes": True}),
        ("repair -a --yes scrub start", "repair", {"what": "scrub", "step": "start", "yes": True}),
        ("repair blocks --yes", "repair", {"what": "blocks", "all_nodes": False}),
        ("node id -q", "node id", {"quiet": True}),
        ("server --single-node", "server", {"single_node": True, "default_bucket": False}),
    ],
)
def test_lines(line: str, command: str, expected: dict[str, Any]) -> None:
    found, values = parsed(line)
    assert found == command
    assert {name: values[name] for name in expected} == expected


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("repiar", "unknown command 'repiar' (did you mean repair?)"),
        ("bucket lits", "unknown command 'bucket lits' (did you mean list?)"),
        ("key new", "unknown command 'key new' (see garage-lite key --help)"),
        ("bucket create", "<BUCKET> is missing"),
        ("bucket create a b", "unexpected argument 'b'"),
        ("layout assign -z z", "<NODE> is missing"),
        ("bucket allow b", "--key <KEY> is missing"),
        ("status --nothing", "unknown option --nothing"),
        ("layout assign a --zne z", "unknown option --zne (did you mean --zone?)"),
        ("worker list -bx", "unknown option -x"),
        ("-h", "-h needs a value: -h <ID@HOST:PORT> (for help: --help)"),
        ("layout assign a -z", "-z needs a value: -z <ZONE>"),
        ("layout assign a -z x -z y", "-z was given twice"),
        ("worker list --busy=1", "--busy takes no value"),
        ("bucket delete b --json", "`bucket delete` has no --json"),
        ("--json bucket delete b", "`bucket delete` has no --json"),
        ("-c f status -c g", "-c was given twice"),
        ("help buckets", "unknown command 'buckets' (did you mean bucket?)"),
        ("completions tcsh", "<SHELL> can't be 'tcsh'; expected one of bash, zsh, fish"),
    ],
)
def test_errors(line: str, message: str) -> None:
    with pytest.raises(UsageError) as caught:
        parsed(line)
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("line", "first"),
    [
        ("--help", "garage-lite: "),
        ("help", "garage-lite: "),
        ("bucket --help", "Usage: garage-lite [OPTIONS] bucket <COMMAND>"),
        ("bucket -h", "Usage: garage-lite [OPTIONS] bucket <COMMAND>"),
        ("bucket help", "Usage: garage-lite [OPTIONS] bucket <COMMAND>"),
        ("help bucket", "Usage: garage-lite [OPTIONS] bucket <COMMAND>"),
        ("bucket create --help", "Create a bucket"),
        ("bucket create b -h", "Create a bucket"),
        ("help bucket create", "Create a bucket"),
        ("bucket help create", "Create a bucket"),
        ("help repair scrub", "Check and repair stored data"),
    ],
)
def test_help(line: str, first: str) -> None:
    with pytest.raises(HelpRequested) as caught:
        parsed(line)
    assert caught.value.explicit
    assert caught.value.text.startswith(first)
    assert all(len(text) <= 110 for text in caught.value.text.splitlines())


def test_every_command_has_its_help() -> None:
    for path, command in COMMANDS.items():
        with pytest.raises(HelpRequested) as caught:
            parsed(" ".join((*path, "--help")))
        text = caught.value.text
        assert f"Usage: garage-lite {' '.join(path)}" in text
        assert all(name in text for option in command.options for name in option.names)


def test_version_and_half_commands(capsys: pytest.CaptureFixture[str]) -> None:
    for line in ("--version", "bucket -V", "bucket list --version"):
        with pytest.raises(VersionRequested):
            parsed(line)
    assert main(["-V"]) == 0
    assert re.fullmatch(r"garage-lite \d+\.\d+\.\d+ \[features: .*\]\n", capsys.readouterr().out)
    for half in ([], ["bucket"], ["-c", "f"]):
        assert main(half) == 1
        out, err = capsys.readouterr()
        assert out == "" and "Commands:" in err


@pytest.mark.parametrize(
    ("arguments", "unwanted"),
    [
        (["--help"], {"asyncio", "nacl", "msgpack", "aiohttp", "tomllib"}),
        (["-h", "ab" * 32 + "@127.0.0.1:1", "-s", "cd" * 32, "status"], {"aiohttp", "zstandard"}),
    ],
)
def test_a_command_loads_only_what_it_needs(arguments: list[str], unwanted: set[str]) -> None:
    script = (
        "import sys; from garage_lite.cli import main; main(sys.argv[1:]);"
        "print(*sys.modules, file=sys.stderr)"
    )
    done = subprocess.run(
        [sys.executable, "-c", script, *arguments], capture_output=True, text=True, timeout=50
    )
    assert not unwanted & set(done.stderr.split())
