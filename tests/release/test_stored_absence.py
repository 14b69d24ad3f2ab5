"""A node returns that has missed a tombstone collection of a pinned release (see absence.py)."""

import pytest

from tests.release.absence import pinned_absence
from tests.release.archives import releases_with
from tests.release.nodes import wait_until_healthy
from tests.release.released_code import shared_tree

pytestmark = pytest.mark.tier("cluster")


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
    absence.start(*absence.cluster.nodes)
    check_return(absence)


def test_the_node_returns_with_the_release_after_the_others_were_updated(
    absence, release, tmp_path_factory
):
    absence.start(*absence.intact)
    absence.until_served(*absence.intact)
    absence.start(absence.absent, tree=shared_tree(release, tmp_path_factory))
    check_return(absence)
