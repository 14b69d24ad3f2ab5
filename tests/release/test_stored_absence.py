"""A node returns that has missed a month in a cluster of a pinned release (see absence.py)."""

import pytest

from tests.cluster.processes import start_together
from tests.release.absence import pinned_absence
from tests.release.archives import releases_with
from tests.release.expected_files import BUCKET
from tests.release.nodes import ROOT, wait_until_healthy
from tests.release.released_code import shared_tree

pytestmark = pytest.mark.tier("cluster")
SHORT_WAIT_FOR_HANDOVER = """
from garage_lite.core.workers.table import dead_nodes
dead_nodes.HANDOVER_SECONDS = dead_nodes.WATCH_SECONDS
"""
"""The release has not skipped a removed node's handover, for which this tree waits five minutes."""


@pytest.fixture(params=releases_with("absence"))
def release(request):
    return request.param


@pytest.fixture
def absence(release, tmp_path):
    with pinned_absence(release, tmp_path) as pinned:
        yield pinned


def check_return(absence):
    """Every node serves the right files, and the one that was absent becomes a full copy."""
    cluster, (first, second) = absence.cluster, absence.intact
    absence.until_served(*cluster.nodes)
    wait_until_healthy(cluster)
    cluster.settle()
    absence.until_served(*cluster.nodes)
    first.stop()
    absence.until_served(second, absence.absent)


def test_all_nodes_start_and_no_deleted_file_comes_back(absence):
    start_together(absence.cluster.nodes)
    check_return(absence)


def test_the_node_returns_after_the_others_were_updated(absence):
    start_together(absence.intact)
    absence.until_served(*absence.intact)
    absence.absent.start()
    check_return(absence)


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("release", ["b6d50217"])
def test_the_update_ends_the_wait_for_a_dead_node(absence, release, is_removed, tmp_path_factory):
    """With one intact node dead, the release serves nothing, even after that node's removal."""
    (survivor, dead), absent, cluster = absence.intact, absence.absent, absence.cluster
    for node in (survivor, absent):
        node.tree = shared_tree(release, tmp_path_factory)
        node.configure(copies='"auto"')
    start_together([survivor, absent])
    cluster.until(lambda: "offline for too long" in absent.log.read_text())
    if is_removed:
        verdict = survivor.asked("PreviewLostNodeRemoval")["verdict"]
        survivor.asked("RemoveLostNodes", {"nodes": [dead.id()], "verdict": verdict})
    with survivor.s3_client(absence.key) as client:
        assert client.call("GET", BUCKET, "kept/00").status == 503
    for node in (survivor, absent):
        node.stop()
        node.tree, node.preamble = ROOT, SHORT_WAIT_FOR_HANDOVER
    start_together([survivor, absent])
    absence.until_served(survivor, absent)
    if is_removed:
        cluster.until(lambda: survivor.asked("GetClusterHealth")["status"] == "healthy")
        assert not survivor.asked("ListClusterTroubles")["troubles"]
        absence.until_served(survivor, absent)
