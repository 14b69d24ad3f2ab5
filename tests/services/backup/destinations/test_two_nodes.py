"""One real node is backed up into the S3 API of another."""

import random

import pytest

from tests.services.backup.machine import BUCKET, Machine, command

pytestmark = pytest.mark.tier("slow")


@pytest.fixture
def server(tmp_path):
    (tmp_path / "server").mkdir()
    with Machine(tmp_path / "server") as server:
        server.set_up()
        yield server


def test_a_node_refuses_itself_and_keeps_its_backup_when_the_quota_is_reached(
    machine, server, monkeypatch
):
    def backup(verb, target, *words):
        monkeypatch.setenv("BACKUP_ACCESS_KEY_ID", target.key.access_key)
        monkeypatch.setenv("BACKUP_SECRET_ACCESS_KEY", target.key.secret_key)
        address = f"{target.endpoint}/{BUCKET}/attic"
        done = command("-c", machine.config, "backup", verb, address, *words)
        return done.returncode, done.stdout + done.stderr

    monkeypatch.setenv("GARAGE_BACKUP_PASSPHRASE", "correct horse battery staple")
    first = random.Random(1).randbytes(3_000_000)
    machine.call("PUT", "first", first)
    code, output = backup("create", machine)
    assert code == 1 and "served by this node" in output, output
    code, output = backup("create", server)
    assert code == 0, output
    server.cli("bucket", "set-quotas", BUCKET, "--max-size", "5MB")
    machine.call("PUT", "second", random.Random(2).randbytes(3_000_000))
    code, output = backup("create", server)
    assert code == 1 and "is full" in output, output
    machine.kill()
    code, output = backup("restore", server, "--into", machine.served)
    assert code == 0, output
    machine.config = machine.served / "garage.toml"
    machine.start()
    assert machine.call("GET", "first") == first
