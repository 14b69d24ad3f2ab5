"""A mirror with --delete keeps the copies of what real nodes may have lost."""

import hashlib
import shutil
import subprocess

import pytest

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.losses import record_loss
from garage_lite.core.health.losses import Loss, LossKind
from tests.cluster.load import BUCKET, ask
from tests.cluster.processes import ProcessCluster
from tests.release.answers import parse_xml
from tests.release.features import REMOTE_KEY, remote_server
from tests.release.nodes import ROOT, TreeNode, program
from tests.release.stored_data import restore_snapshot


@pytest.mark.timeout(600)
@pytest.mark.parametrize("count", [1, 2])
def test_deletions_wait_until_the_loss_is_accepted(tmp_path, count):
    nodes = [TreeNode(tmp_path / f"node{number}", copies=count) for number in range(count)]
    cluster, first, last = ProcessCluster(nodes), nodes[0], nodes[-1]

    def call(method, key=""):
        assert ask(first, cluster.key, method, key).status < 300

    def copies():
        listing = parse_xml(remote.call("GET", "/copy").body)["ListBucketResult"][0]
        return [each["Key"][0] for each in listing["Contents"]]

    def run():
        words = [*program(ROOT), "-c", first.config, "mirror", "run", "m"]
        return subprocess.run(words, capture_output=True, text=True, timeout=120)

    try:
        with remote_server(tmp_path / "remote") as remote:
            cluster.start()
            call("PUT")
            call("PUT", "early")
            first.cli("meta", "snapshot")
            call("PUT", "lost")
            bucket = first.asked(f"GetBucketInfo?globalAlias={BUCKET}")["id"]
            mirror = {"bucketId": bucket, "url": f"{remote.node.endpoint}/copy", "delete": True}
            first.asked("CreateMirror", {**mirror, **REMOTE_KEY, "name": "m"})
            assert run().returncode == 0
            last.stop()
            if last is first:
                restore_snapshot(last.directory / "meta")
            else:
                loss = Loss(LossKind.ROWS_LOST, 1, is_final=True)
                record_loss(LocalFiles(), str(last.directory / "meta"), loss)
            last.start()
            cluster.until_connected()
            call("DELETE", "lost")
            call("PUT", "new")
            done = run()
            assert done.returncode == 1 and "loss accept" in done.stderr, done
            assert "Nothing was deleted" in done.stderr and copies() == ["early", "lost", "new"]
            first.cli("loss", "accept", "--yes")
            cluster.until(lambda: run().returncode == 0, 120)
            assert copies() == ["early", "new"]
    finally:
        cluster.stop()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("later", ["added", "replaced", "nothing"])
def test_a_restored_node_keeps_newer_copies_until_the_owner_confirms(tmp_path, later):
    node = TreeNode(tmp_path / "node", copies=1)
    cluster, folder = ProcessCluster([node]), str(tmp_path / "backup")

    def call(method, key=""):
        assert ask(node, cluster.key, method, key).status < 300

    def run(*words):
        words = [*program(ROOT), "-c", node.config, *words]
        return subprocess.run(words, capture_output=True, text=True, timeout=120)

    def add_mirror():
        bucket = node.asked(f"GetBucketInfo?globalAlias={BUCKET}")["id"]
        url, delete = f"{remote.node.endpoint}/copy", later != "replaced"
        mirror = {"bucketId": bucket, "url": url, "delete": delete, "name": "m", **REMOTE_KEY}
        node.asked("CreateMirror", mirror)
        return run("mirror", "run", "m")

    def is_kept():
        return hashlib.md5(b"newer").hexdigest().encode() in remote.call("GET", "/copy").body

    try:
        with remote_server(tmp_path / "remote") as remote:
            cluster.start()
            for key in ("", "early", "other"):
                call("PUT", key)
            node.cli("backup", "create", folder)
            assert add_mirror().returncode == 0
            node.stop()
            if later != "nothing":
                path = "/copy/new" if later == "added" else "/copy/early"
                assert remote.call("PUT", path, body=b"newer").status == 200
            for name in ("meta", "data"):
                shutil.rmtree(node.directory / name)
            node.cli("backup", "restore", folder)
            node.start()
            done = add_mirror()
            if later == "nothing":
                call("DELETE", "early")
                assert done.returncode == run("mirror", "run", "m").returncode == 0
                assert b"early" not in remote.call("GET", "/copy").body
                return
            assert done.returncode == 1 and "garage-lite import" in done.stderr, done
            assert is_kept()
            node.stop()
            node.start()
            assert run("mirror", "run", "m").returncode == 1 and is_kept()
            assert "--bucket copy" in run("loss", "list").stdout
            node.cli("loss", "accept", "--yes")
            cluster.until(lambda: run("mirror", "run", "m").returncode == 0, 120)
            assert not is_kept()
    finally:
        cluster.stop()
