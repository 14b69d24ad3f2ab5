"""Tests `server` with a volume: MinIO's command line, its root variables and its data."""

from __future__ import annotations

import contextlib
import os
import shutil

import pytest

from garage_lite.cli import main
from garage_lite.cli.local.volume import root_credentials
from tests.process import Key
from tests.sigv4 import Client, Signer
from tests.volume_process import VolumeProcess

ROOT = {"MINIO_ROOT_USER": "admin", "MINIO_ROOT_PASSWORD": "password"}


@pytest.mark.parametrize(
    ("line", "variables", "message"),
    [
        (
            "server {} --console-address 9001",
            {},
            "--console-address: '9001' is not a valid address",
        ),
        ("server {} {}/other", {}, "A node has one volume"),
        ("server {}/disk{{1...4}}", {}, "A node has one volume"),
        ("server --address :9000", {}, "need a volume"),
        ("server {}", {"GARAGE_LITE_VOLUME": "/data"}, "The volume is /data"),
        ("-c other.toml server {}", {}, "other.toml already sets the data location"),
        ("server {}", {"MINIO_ROOT_USER": "admin"}, "MINIO_ROOT_PASSWORD is missing"),
        ("server {}", {**ROOT, "MINIO_ROOT_PASSWORD": "short"}, "not a valid access key"),
        ("server {}", {**ROOT, "MINIO_ROOT_USER_FILE": "{}/absent"}, "can't read the secret file"),
        ("status", {"GARAGE_LITE_VOLUME": "{}"}, "written when the node first starts"),
    ],
)
def test_bad_input_changes_nothing(tmp_path, monkeypatch, capsys, line, variables, message):
    monkeypatch.setattr("garage_lite.logs.set_up", lambda _: None)
    for name, value in variables.items():
        monkeypatch.setenv(name, value.format(tmp_path))
    assert main(line.format(tmp_path, tmp_path).split()) == 1
    assert message in capsys.readouterr().err
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("mark", [".minio.sys", "disk1/.minio.sys"])
def test_minios_data_is_not_touched(tmp_path, monkeypatch, capsys, mark):
    monkeypatch.setattr("garage_lite.logs.set_up", lambda _: None)
    (tmp_path / mark).mkdir(parents=True)
    before = set(tmp_path.rglob("*"))
    assert main(["server", str(tmp_path)]) == 1
    assert "holds MinIO's data" in capsys.readouterr().err
    assert set(tmp_path.rglob("*")) == before


def test_a_secret_file_takes_precedence(tmp_path):
    file = tmp_path / "secret"
    file.write_text("from the file\n")
    os.chmod(file, 0o444)  # as Docker mounts it
    given = {**ROOT, "MINIO_ROOT_PASSWORD_FILE": str(file)}
    assert root_credentials(given) == ("admin", "from the file")
    assert root_credentials({}) is None


@pytest.mark.tier("slow")
def test_the_root_key_across_restarts(tmp_path):
    node = VolumeProcess(tmp_path)
    first, second = Key("admin", "password"), Key("second", "another password")

    def status(key, method, name=""):
        signer = Signer(f"127.0.0.1:{node.s3_port}", key.access_key, key.secret_key, "us-east-1")
        with contextlib.closing(Client(node.endpoint, signer)) as client:
            return client.call(method, "photos", name).status

    with contextlib.ExitStack() as cleanup:
        cleanup.callback(node.kill)
        node.root_key = first
        node.start()
        assert (status(first, "PUT"), status(first, "PUT", "cat")) == (200, 200)
        node.stop()

        node.root_key = Key("admin", "a changed password")
        node.launch()
        assert node.process.wait(120) == 1
        assert "a key's secret cannot be changed" in node.log_tail()
        node.kill()

        for current, previous in ((second, first), (first, second)):
            node.root_key = current
            node.start()
            assert (status(current, "GET", "cat"), status(previous, "GET", "cat")) == (200, 403)
            if current is first:
                node.cli("key", "delete", "--yes", "admin")
            node.stop()

        node.start()
        assert (status(first, "GET", "cat"), status(second, "GET", "cat")) == (403, 403)
        node.stop()
    assert "the access key admin was deleted" in node.log.read_text()
    assert second.secret_key not in node.log.read_text()


@pytest.mark.tier("slow")
def test_a_node_that_lost_its_metadata_begins_no_new_cluster(tmp_path):
    """It may have peers, so it must not acknowledge writes as an empty single node."""
    node = VolumeProcess(tmp_path)
    with contextlib.ExitStack() as cleanup:
        cleanup.callback(node.kill)
        node.start()
        assert "layout version: 1" in node.cli("layout", "show")
        node.stop()
        shutil.rmtree(node.volume / "meta" / "metalog")
        shutil.rmtree(node.volume / "data")
        node.start()
        assert "layout version: 0" in node.cli("layout", "show")
