"""Every name that the previous release offered still exists. A removal must be declared."""

import pytest

from garage_lite import __version__
from garage_lite.core.wire.hello import PREVIOUS_VERSION
from garage_lite.updates.manifest import version_key
from tests.release import interface
from tests.release.archives import PINNED, PREVIOUS_RELEASE, RELEASES, version_of

REMOVED: dict[str, set[str]] = {
    # Only a failed trial goes back, and a new data format needs no confirmation.
    "flags": {"auto-update install --no-way-back", "update --downgrade", "update --no-way-back"},
    # 0.6.0 serves it for the blind writes of 0.1.0, and never calls it.
    "rpc-endpoints": {"rows/first"},
}
"""The names that go on purpose, by list. Those that users see have a step in the changelog."""

COMPARED_ERRORS = {
    # A replica's rejection, which the coordinator raises again.
    *("NoSuchBucket", "NoSuchUpload", "OperationAborted", "Fenced", "GivenUp"),
    *("VersioningChanged", "InvalidArgument", "InvalidToken", "EntityTooLarge"),
    # The state of a peer, of its disks or of its layout.
    *("Unavailable", "Undecided", "BucketClosing", "StaleLayout", "Recovering", "TooBusy"),
    *("NotConnected", "NodeOutdated", "LayoutFork", "StorageFailed", "DamagedRow"),
    *("BlockMissing", "BlockCorrupt", "DiskFull", "DiskIoFailed", "DiskNotResponding"),
    *("DiskSlow", "DiskUnavailable"),
    # Joining a cluster, and the backup on a friend's box.
    *("InvitationExpired", "InvitationUsed", "Removed"),
    *("QuotaExceeded", "ClusterKeyUnavailable", "ContentGone"),
}
"""The error codes that 0.6.0 acts on. Its pinned list has the name of every error class."""


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with interface.running_node(tmp_path_factory.mktemp("interface")) as running:
        yield running


def test_the_version_is_above_that_of_the_previous_release():
    """The updater refuses any other version."""
    assert version_key(__version__) > version_key(version_of(PREVIOUS_RELEASE))


def test_the_source_states_the_newest_pinned_release_as_the_previous_one():
    """Releases are signed with it as the oldest version that they work beside."""
    newest = max(map(version_of, RELEASES), key=version_key)
    assert PREVIOUS_VERSION == version_of(PREVIOUS_RELEASE) == newest


def removed(name, current):
    recorded = (PINNED / PREVIOUS_RELEASE / f"{name}.txt").read_text().splitlines()
    if name == "error-classes":
        assert COMPARED_ERRORS.issubset(recorded)
        recorded = COMPARED_ERRORS
    assert recorded
    return sorted(set(recorded) - set(current) - REMOVED.get(name, set()))


@pytest.fixture(scope="module")
def in_source():
    return interface.names_in_source()


@pytest.mark.parametrize("name", interface.FROM_SOURCE)
def test_the_code_keeps_released_names(name, in_source):
    assert removed(name, in_source[name]) == []


@pytest.mark.parametrize("name", interface.FROM_NODE)
def test_a_running_node_keeps_released_names(name, node):
    assert removed(name, interface.FROM_NODE[name](node)) == []
