"""Left-out buckets, space, versioned buckets and rotation, with the commands and real nodes."""

import contextlib
import os
import re

import pytest

from tests.clients.conftest import Site, boto_client
from tests.services.backup.machine import BUCKET, Machine, command
from tests.support.process import REGION
from tests.support.waiting import until

pytestmark = pytest.mark.tier("slow")
PASSPHRASE = "tibo ramu kosa luni doga fimo lilo zuva"


@pytest.fixture
def host(tmp_path):
    (tmp_path / "host").mkdir()
    with Machine(tmp_path / "host") as host:
        host.set_up()
        yield host


def s3_of(machine):
    return contextlib.closing(boto_client(Site(machine.endpoint, machine.key)))


def run(machine, *words, status=0, **variables):
    done = command("-c", machine.config, *words, env=os.environ | variables)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def add_films(machine):
    with s3_of(machine) as s3:
        s3.create_bucket(Bucket="films")
        s3.put_object(Bucket="films", Key="film", Body=os.urandom(6_000_000))


def test_a_left_out_bucket_is_named_everywhere(machine):
    folder, away, second = (machine.usb / name for name in ("one", "away", "two"))
    machine.call("PUT", "cat", b"cat")
    add_films(machine)
    assert "no bucket" in run(machine, "backup", "create", folder, "--leave-out", "x", status=1)
    assert not folder.exists()
    assert "buckets: films" in run(machine, "backup", "schedule", folder, "--leave-out", "films")
    assert re.search(r"In no backup: +films", run(machine, "backup", "run"))
    assert "left out: films" in run(machine, "backup", "list", folder)
    assert re.search(r"films +\w+ \(left out\)", run(machine, "backup", "browse", folder))
    for words in (
        ("backup", "restore-files", folder, "films"),
        ("export", "films", machine.served, "--from-backup", folder),
    ):
        assert "films was left out" in run(machine, *words, status=1)

    folder.rename(away)
    run(machine, "backup", "schedule", second, "--rotate-with", folder)
    status = run(machine, "backup", "run")
    assert "its disk is away" in status and "In no backup" not in status
    assert "not connected" in run(machine, "backup", "run", folder, status=1)
    assert machine.asked("ListClusterTroubles")["troubles"] == []
    away.rename(folder)

    machine.stop()
    assert "left out: films" in run(machine, "backup", "create", folder)
    assert "now empty: films" in run(machine, "backup", "restore", folder, "--into", machine.served)
    assert "left out" not in run(machine, "backup", "create", folder, "--include", "films")


def test_the_space_at_a_friend_and_in_a_bucket_is_planned(host, machine):
    guest = machine
    add_films(guest)
    invited = host.cli("friend", "invite", "anna", "--space", "4MB")
    assert "3.2 times" in invited
    add = ("friend", "add", invited, "--name", "ben")
    assert "no bucket" in run(guest, *add, "--leave-out", "x", status=1)
    assert "too little for the first backup" in run(guest, *add)
    assert "ask your friend for more" in run(guest, "backup", "run", status=1)
    assert host.asked("ListFriends")[0]["here"]["used"] < 500_000
    run(guest, "backup", "schedule", "friend:ben", "--leave-out", "films")
    run(guest, "backup", "run")

    address = f"{host.endpoint}/{BUCKET}/box"
    variables = {
        "BACKUP_ACCESS_KEY_ID": host.key.access_key,
        "BACKUP_SECRET_ACCESS_KEY": host.key.secret_key,
        "BACKUP_REGION": REGION,
        "GARAGE_BACKUP_PASSPHRASE": PASSPHRASE,
    }
    host.cli("bucket", "set-quotas", BUCKET, "--max-size", "4MB")
    assert "are free there" in run(guest, "backup", "schedule", address, "--add", **variables)
    assert "needs at least" in run(guest, "backup", "run", address, status=1)
    host.cli("bucket", "set-quotas", BUCKET, "--max-size", "none")
    with s3_of(host) as s3:
        s3.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
        assert "after 30 days" in run(guest, "backup", "run", address)
        (rule,) = s3.get_bucket_lifecycle_configuration(Bucket=BUCKET)["Rules"]
        rules = {"Rules": [rule | {"Status": "Disabled"}]}
        s3.put_bucket_lifecycle_configuration(Bucket=BUCKET, LifecycleConfiguration=rules)
    assert "<Prefix>box/</Prefix>" in run(guest, "backup", "run", address)
    until(lambda: not guest.asked("GetBackupStatus")["isRunning"])
    assert "<Prefix>box/</Prefix>" in run(guest, "backup", "create", address, **variables)
