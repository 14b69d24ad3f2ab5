"""Every name that a pinned release offered still exists. Additions pass, removals fail."""

import pytest

from garage_lite import __version__
from garage_lite.updates.manifest import version_key
from tests.release import interface
from tests.release.archives import PINNED, RELEASES, version_of

pytestmark = pytest.mark.parametrize("release", RELEASES)


@pytest.fixture(scope="module")
def node(tmp_path_factory):
    with interface.running_node(tmp_path_factory.mktemp("interface")) as running:
        yield running


def test_the_version_is_above_that_of_the_release(release):
    """The updater refuses an equal version, and takes a lower one for a downgrade."""
    assert version_key(__version__) > version_key(version_of(release))


def removed(release, name, current):
    recorded = (PINNED / release / f"{name}.txt").read_text().splitlines()
    assert recorded
    return sorted(set(recorded) - set(current))


@pytest.fixture(scope="module")
def in_source():
    return interface.names_in_source()


@pytest.mark.parametrize("name", interface.FROM_SOURCE)
def test_the_code_keeps_released_names(release, name, in_source):
    assert removed(release, name, in_source[name]) == []


@pytest.mark.parametrize("name", interface.FROM_NODE)
def test_a_running_node_keeps_released_names(release, name, node):
    assert removed(release, name, interface.FROM_NODE[name](node)) == []
