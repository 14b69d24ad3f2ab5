"""Decisions of the program in the container. tests/packaging/test_container.py runs the image."""

from __future__ import annotations

import pytest

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.shell import container
from garage_lite.cli.shell.container_user import may_signal
from garage_lite.cli.shell.parse import parse
from garage_lite.config.secret_files import GlobalFlags


@pytest.mark.parametrize(
    ("uid", "capabilities", "expected"),
    [(0, 0xA80425FB, True), (0, 0x20, True), (0, 0xC2, False), (0, 0, False), (1000, 0, True)],
)
def test_init_needs_the_same_user_or_a_capability_to_signal(uid, capabilities, expected):
    status = f"Name:\ttini\nUid:\t{uid}\t{uid}\t{uid}\t{uid}\nCapEff:\t{capabilities:016x}\n"
    assert may_signal(status, 1000) is expected


def test_an_unknown_parent_causes_no_warning():
    assert may_signal("", 1000)


def test_a_command_takes_only_those_options_of_the_server_that_it_lacks(tmp_path, monkeypatch):
    monkeypatch.setattr(container, "DEFAULT_CONFIG_FILE", str(tmp_path / "garage.toml"))
    words = ["-c", "/g.toml", "--rpc-secret-file", "/secret", "server"]
    _, server = parse(words, COMMANDS, GLOBAL_OPTIONS)
    taken = container.with_server_options(GlobalFlags(), server)
    assert taken == GlobalFlags(config_file="/g.toml", rpc_secret_file="/secret")
    own = GlobalFlags(config_file="/own.toml", rpc_secret="ab")
    assert container.with_server_options(own, server) == own
    (tmp_path / "garage.toml").touch()
    assert container.with_server_options(GlobalFlags(), server).config_file is None
