"""A cluster as the host and as the guest of a friend's backup, with one node down."""

import asyncio
import contextlib
import os
import subprocess

from tests.cluster.load import BUCKET, ask, client_of
from tests.cluster.processes import process_cluster
from tests.services.friends.boxes import PASSPHRASE, wipe
from tests.support.process import PROGRAM

CONTENT = os.urandom(1_500_000)


def test_a_wiped_backup_is_read_from_a_cluster_with_a_node_down(tmp_path):
    """The two roles share one cluster, to save three nodes."""
    with process_cluster(tmp_path) as cluster:
        cluster.start()
        host, guest, other = cluster.nodes
        assert ask(guest, cluster.key, "PUT").status == 200
        with contextlib.closing(client_of(guest, cluster.key)) as client:
            client.put(BUCKET, "cat", CONTENT)
        other.stop()
        invitation = host.asked("InviteFriend", {"name": "anna", "space": 10**8})["code"]
        guest.asked("AddFriend", {"code": invitation, "name": "ben"})
        guest.asked("SetBackupSchedule", {"destination": "friend:ben", "passphrase": PASSPHRASE})
        cluster.until(lambda: guest.asked("GetBackupStatus")["lastGood"], 120)
        assert host.asked("ListFriends")[0]["here"]["used"] > len(CONTENT)
        code = guest.asked("GetFriendRecoveryCode", {"name": "ben"})["recoveryCode"]
        guest.asked("RemoveFriend", {"name": "ben"})
        asyncio.run(wipe(code))
        subprocess.run(
            [*PROGRAM, "export", BUCKET, tmp_path / "out", "--from-backup", code],
            env=os.environ | {"GARAGE_BACKUP_PASSPHRASE": PASSPHRASE},
            check=True,
            timeout=120,
        )
        assert (tmp_path / "out/cat").read_bytes() == CONTENT
