"""The `cluster-key` commands, the alerts and `doctor`, against a real node that loses its key."""

import json
import re
import shutil
from contextlib import closing

import pytest
from botocore.exceptions import ClientError

from garage_lite.cli import main
from tests.clients.conftest import Site, boto_client
from tests.support.process import NodeProcess

CONTENT = b"a marker" * 1000


class Owner:
    """A node with one encrypted object, and the means to run commands on it."""

    def __init__(self, node, s3, capsys):
        self.node, self.s3, self._capsys = node, s3, capsys
        self.key_file = node.directory / "meta/cluster_keys"

    def run(self, *words, code=0):
        assert main(["-c", str(self.node.config), *map(str, words)]) == code
        return "".join(self._capsys.readouterr())

    def troubles(self):
        found = json.loads(self.run("json-api", "ListClusterTroubles"))["troubles"]
        return [each["kind"] for each in found if each["kind"].startswith("cluster_key")]

    def put(self, key):
        self.s3.put_object(Bucket="safe", Key=key, Body=CONTENT, ServerSideEncryption="AES256")

    def get(self, key):
        return self.s3.get_object(Bucket="safe", Key=key)["Body"].read()

    def make_kit(self, path, monkeypatch):
        told = self.run("recovery-kit", "create", "-o", path)
        monkeypatch.setenv("GARAGE_LITE_RECOVERY_PHRASE", re.search(r"^    (.+)$", told, re.M)[1])


@pytest.fixture
def owner(tmp_path, capsys):
    (tmp_path / "node").mkdir()
    with (
        NodeProcess(tmp_path / "node").running(stop=False) as node,
        closing(boto_client(Site(node.endpoint, node.create_key("app")))) as s3,
    ):
        s3.create_bucket(Bucket="safe")
        owner = Owner(node, s3, capsys)
        assert "no cluster key yet" in owner.run("cluster-key", "list")
        owner.put("first")
        yield owner


def test_keys_come_back_from_a_kit_and_from_a_backup(owner, tmp_path, monkeypatch):
    assert owner.troubles() == ["cluster_key_unsaved"]
    owner.run("recovery-kit", "create", "-o", tmp_path / "no/such/folder", code=1)
    assert owner.troubles() == ["cluster_key_unsaved"]
    owner.make_kit(tmp_path / "kit", monkeypatch)
    assert owner.troubles() == []
    owner.run("cluster-key", "rotate")
    owner.put("second")
    assert owner.troubles() == ["cluster_key_unsaved"]
    owner.run("backup", "create", tmp_path / "backup")
    assert owner.troubles() == []

    owner.node.stop()
    owner.run("doctor")
    owner.key_file.unlink()
    assert owner.run("doctor", code=1).count("is missing") == 2
    owner.node.start()
    assert owner.troubles() == ["cluster_key_missing"]
    assert "can't be read from" in owner.run("backup", "create", tmp_path / "backup", code=1)
    assert "no cluster key" in owner.run("cluster-key", "import", owner.node.config, code=1)

    owner.run("cluster-key", "import", tmp_path / "kit")
    assert owner.get("first") == CONTENT
    with pytest.raises(ClientError, match="cluster-key import"):
        owner.get("second")
    owner.run("cluster-key", "list", code=1)
    owner.run("cluster-key", "import", tmp_path / "backup")
    assert owner.get("second") == CONTENT
    assert owner.troubles() == []
    for line in owner.key_file.read_text().splitlines()[1:]:
        assert line.split()[1] not in owner.node.log.read_text()


def test_a_damaged_file_is_reported_and_a_lost_key_can_be_given_up(owner):
    key_id = owner.key_file.read_text().split()[-2]
    assert "not lost" in owner.run("cluster-key", "give-up", key_id, "--yes", code=1)
    owner.node.stop()
    owner.key_file.write_text("")
    assert "is damaged" in owner.run("doctor", "--repair", code=1)
    owner.node.start()
    assert owner.troubles() == ["cluster_key_file", "cluster_key_missing"]
    assert "is damaged" in owner.run("cluster-key", "rotate", code=1)
    assert owner.key_file.read_text() == ""

    owner.key_file.unlink()
    assert "--yes" in owner.run("cluster-key", "give-up", key_id, code=1)
    assert "no cluster key" in owner.run("cluster-key", "give-up", "abc", "--yes", code=1)
    owner.run("cluster-key", "give-up", key_id, "--yes")
    assert owner.troubles() == []
    owner.put("second")
    assert owner.get("second") == CONTENT


def test_keys_move_to_the_configured_file_and_restores_put_them_there(owner, tmp_path, monkeypatch):
    node, keys, moved = owner.node, owner.key_file.read_text(), tmp_path / "system/keys"
    node.stop()
    node.config.write_text(f'cluster_key_file = "{moved}"\n{node.config.read_text()}')
    node.start()
    assert owner.get("first") == CONTENT
    assert moved.read_text() == keys and not owner.key_file.exists()
    owner.make_kit(tmp_path / "kit", monkeypatch)
    owner.run("backup", "create", tmp_path / "backup")
    node.stop()

    for restore in (("recovery-kit", tmp_path / "kit"), ("backup", tmp_path / "backup")):
        for directory in (node.directory / "meta", node.directory / "data", moved.parent):
            shutil.rmtree(directory, ignore_errors=True)
        owner.run(restore[0], "restore", restore[1])
        assert moved.read_text() == keys and moved.stat().st_mode & 0o777 == 0o600
        assert not owner.key_file.exists()
    node.start()
    assert owner.get("first") == CONTENT
