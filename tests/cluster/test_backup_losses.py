"""A member's unaccepted loss reaches the node that backs up the cluster."""

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.losses import record_loss
from garage_lite.core.health.losses import Loss, LossKind
from tests.cluster.processes import process_cluster


def test_backups_are_incomplete_until_another_node_has_its_loss_accepted(tmp_path):
    with process_cluster(tmp_path, 2, 2) as cluster:
        cluster.start()
        first, second = cluster.nodes
        first.cli("backup", "schedule", str(tmp_path / "backup"))

        def error_of_a_run():
            cluster.until(lambda: not first.asked("GetBackupStatus")["isRunning"])
            first.asked("StartBackup", {})
            cluster.until(lambda: not first.asked("GetBackupStatus")["isRunning"])
            return (first.asked("GetBackupStatus")["lastError"] or {}).get("message", "")

        second.stop()
        loss = Loss(LossKind.WRITES_DISCARDED, 1, ("a detail",), is_final=True)
        record_loss(LocalFiles(), str(second.directory / "meta"), loss)
        second.start()
        cluster.until(lambda: f"Node {second.id()[:16]} has a loss" in error_of_a_run())
        second.cli("loss", "accept", "--yes")
        cluster.until(lambda: not error_of_a_run())
