"""The current code finishes a release's collection of tombstones (see tombstones.py)."""

import pytest

from tests.cluster.processes import start_together
from tests.release.archives import releases_with
from tests.release.nodes import wait_until_healthy
from tests.release.small_cluster import pinned_cluster, stored_versions
from tests.release.tombstones import KEPT, LEFT_OVER, MARKED, contents

pytestmark = pytest.mark.tier("cluster")
SHORT_WAITS = """
from garage_lite.core.table import tombstones, write_batch
write_batch.TOMBSTONE_DELAY_MS = tombstones.STAGGER_US = tombstones.MARKED_WAIT_US = 1000
tombstones.RETRY_US = 200_000
from garage_lite.core.workers.table import tombstone_gc
tombstone_gc.POLL_SECONDS = 0.2
"""
"""Anti-entropy can bring back a tombstone while it is being dropped, which is then queued anew."""


def marks(node, folder):
    return [version.aborted for version in stored_versions(node, folder) if version.is_tombstone]


@pytest.mark.parametrize("release", releases_with("tombstones"))
def test_marked_tombstones_are_dropped_and_delete_no_later_file(release, tmp_path):
    with pinned_cluster(release, "tombstones", tmp_path) as small:
        cluster, (first, second, last) = small.cluster, small.nodes
        assert [marks(node, "marked/") for node in small.nodes] == [[True] * len(MARKED)] * 3
        left_over = [marks(node, "left over/") for node in small.nodes]
        assert left_over == [[], [], [True] * len(LEFT_OVER)]

        for node in small.nodes:
            node.preamble = SHORT_WAITS
        start_together([first, second])
        cluster.until(lambda: first.connections() == 1)
        assert small.files(second) == KEPT
        # These nodes know no row of the keys, so they order the writes below the tombstones.
        written = contents(LEFT_OVER, "new")
        small.put(second, written, IfNoneMatch="*")

        last.start()
        wait_until_healthy(cluster)

        def has_dropped(node):
            with node.files_at_rest():
                return not marks(node, "marked/")

        cluster.until(lambda: all(map(has_dropped, small.nodes)))
        first.stop()  # Every read quorum now includes the node that kept the tombstones.
        assert small.files(last) == small.files(second) == KEPT | written
