"""`quick-start` refuses what it can't do. tests/packaging/test_bootstrap.py runs it."""

import socket

import pytest

from garage_lite.cli import main
from garage_lite.cli.local import quick_start
from garage_lite.config import embedded_table
from tests.support.process import free_ports


@pytest.fixture
def ports(tmp_path, monkeypatch):
    """Free ports in place of the built-in ones."""
    chosen = free_ports(3)
    s3, rpc, admin = (f"127.0.0.1:{port}" for port in chosen)
    table = embedded_table(str(tmp_path / "garage-lite")) | {"rpc_bind_addr": rpc}
    table["s3_api"]["api_bind_addr"], table["admin"]["api_bind_addr"] = s3, admin
    monkeypatch.setattr(quick_start, "embedded_table", lambda _: table)
    monkeypatch.setattr(quick_start, "prepare_process", lambda _: None)
    monkeypatch.setenv("XDG_DATA_HOME", str(tmp_path))
    return chosen


def test_a_port_in_use_is_named_and_nothing_is_created(ports, tmp_path, capsys):
    for port in ports:
        with socket.create_server(("127.0.0.1", port)):
            assert main(["quick-start"]) == 1
        assert f":{port}: the address is already in use" in capsys.readouterr().err
    assert not list(tmp_path.iterdir())


def test_a_configured_node_is_left_alone(ports, tmp_path, capsys):
    assert main(["-c", str(tmp_path / "garage.toml"), "quick-start"]) == 1
    assert f"garage-lite -c {tmp_path}/garage.toml server" in capsys.readouterr().err
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("text", ["", "# mine\nexport AWS_ACCESS_KEY_ID=GK12\nexport AWS_SEC"])
def test_damaged_credentials_are_reported_and_kept(ports, tmp_path, capsys, text):
    file = tmp_path / "garage-lite" / "credentials"
    file.parent.mkdir()
    file.write_text(text)
    assert main(["quick-start"]) == 1
    assert f"is missing in {file}. Remove that file" in capsys.readouterr().err
    assert file.read_text() == text
