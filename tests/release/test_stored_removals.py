"""The current code continues a release's handover, and keeps its outdated node out of the cluster
(see removals.py)."""

import shutil

import pytest
from botocore.exceptions import ClientError

from tests.cluster.agreement import is_layout_stable
from tests.release.archives import releases_with
from tests.release.removals import (
    KEPT,
    OUTDATED_FILES,
    SURVIVOR_FILES,
    pinned_removal,
    sync_trackers,
)
from tests.release.small_cluster import BUCKET, pinned_cluster, stored_versions, troubles

pytestmark = pytest.mark.tier("cluster")


@pytest.mark.parametrize("release", releases_with("handover"))
def test_the_change_waits_for_one_handover_and_remembers_the_other(release, tmp_path):
    with pinned_cluster(release, "handover", tmp_path) as small:
        cluster, (staying, finished, awaited) = small.cluster, small.nodes
        assert [len(stored_versions(node)) for node in small.nodes] == [len(KEPT)] * 3
        staying.start()
        assert sync_trackers(staying) == {staying.id(): 2, finished.id(): 2, awaited.id(): 1}

        awaited.start()
        cluster.until(lambda: is_layout_stable(staying) and is_layout_stable(awaited))
        # Version 1 has retired without this node. Only its record says that it is not outdated.
        finished.start()
        cluster.until(lambda: is_layout_stable(finished))
        for node in small.nodes:
            assert "node_outdated" not in troubles(node)
            assert small.files(node) == KEPT

        def dropped_partitions(node):
            return node.log.read_text().count("Dropped the rows of partition")

        cluster.until(lambda: dropped_partitions(finished) and dropped_partitions(awaited))


@pytest.fixture(params=releases_with("outdated"))
def removal(request, tmp_path):
    with pinned_removal(request.param, tmp_path) as pinned:
        yield pinned


def check_refusal(removal):
    with pytest.raises(ClientError, match="removed from the cluster"):
        removal.small.files(removal.outdated)
    with pytest.raises(ClientError, match="removed from the cluster"):
        removal.small.put(removal.outdated, {"refused": b"refused"})


def test_the_outdated_node_refuses_clients_and_its_files_can_be_exported(removal, tmp_path):
    small, survivor, outdated = removal
    outdated.start()  # No other node is running that could tell it of its removal.
    assert "node_outdated" in troubles(outdated)
    check_refusal(removal)

    survivor.start()
    removal.cluster.until(lambda: "node_outdated" in troubles(survivor))
    check_refusal(removal)
    assert small.files(survivor) == SURVIVOR_FILES

    outdated.stop()
    folder = tmp_path / "exported"
    outdated.cli("export", BUCKET, str(folder))
    shutil.rmtree(folder / ".garage-lite-export")  # the export's own manifest
    files = [path for path in folder.rglob("*") if path.is_file()]
    assert {str(path.relative_to(folder)): path.read_bytes() for path in files} == OUTDATED_FILES
