"""A cluster of any release is killed during writes and a layout change, and updated together.

It must then have every acknowledged file and no deleted one, and must end the layout change by
itself. The release never runs beside this tree.

A node that was away or removed is updated before it returns. Otherwise a release up to 0.3.0 can
bring back deleted files, and one up to 0.4.0 can erase the node's data. No update undoes either.
"""

import pytest

from tests.release.archives import RELEASES, releases_from
from tests.release.cold_upgrade import DELETED, ColdUpgrade
from tests.release.expected_files import BUCKET
from tests.release.released_code import shared_tree
from tests.release.small_cluster import troubles

pytestmark = [pytest.mark.tier("cluster"), pytest.mark.parametrize("release", RELEASES)]


@pytest.fixture
def upgrade(release, tmp_path, tmp_path_factory):
    upgrade = ColdUpgrade(tmp_path, shared_tree(release, tmp_path_factory))
    yield upgrade
    upgrade.cluster.stop()


def check_update(upgrade, nodes, layout_version):
    """Start `nodes` with this tree. Each must serve every file, and the layout change must end."""
    upgrade.start_updated(nodes)
    upgrade.until_served(*reversed(nodes))
    upgrade.until_layout_is(layout_version, nodes)
    upgrade.cluster.settle()
    upgrade.finish_interrupted_writes(nodes[-1])


def check_without_first_node(upgrade):
    """Quorums now need the nodes that are new or were away."""
    upgrade.until_served(upgrade.first)
    upgrade.first.stop()
    upgrade.until_served(*upgrade.running())


def test_all_nodes_were_running(upgrade):
    upgrade.fill(a_month_ago=False)
    upgrade.change_files()
    version = upgrade.kill_during_writes_and_layout_change()
    check_update(upgrade, upgrade.cluster.nodes, version)
    check_without_first_node(upgrade)


def test_a_node_was_away_for_a_month(upgrade, release):
    """Releases up to 0.3.0 collect the tombstones without that node, and later ones keep them."""
    absent = upgrade.third
    upgrade.fill(a_month_ago=True)
    absent.stop()
    upgrade.change_files()
    upgrade.pass_a_month()
    if release in releases_from("0.4.0"):
        assert upgrade.rows_of_deleted_files(upgrade.running()) == [True] * 2 * len(DELETED)
    else:
        upgrade.until_collected()
    version = upgrade.kill_during_writes_and_layout_change()
    assert upgrade.rows_of_deleted_files([absent]) == [False] * len(DELETED)
    check_update(upgrade, upgrade.cluster.nodes, version)
    check_without_first_node(upgrade)


def test_a_node_that_was_removed_while_it_was_off_returns_later(upgrade):
    """It has the deleted files, whose tombstones the cluster has collected."""
    removed = upgrade.third
    upgrade.fill(a_month_ago=True)
    removed.stop()
    upgrade.change_files()
    upgrade.replace(removed)
    upgrade.pass_a_month()
    upgrade.until_collected()
    version = upgrade.kill_during_writes_and_layout_change()
    members = [node for node in upgrade.cluster.nodes if node is not removed]
    check_update(upgrade, members, version)

    upgrade.start_updated([removed])
    with upgrade.client(removed) as client:

        def knows_of_its_removal():
            reply = client.call("GET", BUCKET, DELETED[0])
            assert reply.status == 503, reply
            return b"removed from the cluster" in reply.body

        upgrade.until(knows_of_its_removal)
    upgrade.until(lambda: "node_outdated" in troubles(upgrade.first))
    assert upgrade.rows_of_deleted_files([removed]) == [False] * len(DELETED)

    # A role makes it join again. It restarts for that, and its handover ends the change.
    version = upgrade.give_role(removed)
    upgrade.until_layout_is(version, members)
    check_without_first_node(upgrade)
