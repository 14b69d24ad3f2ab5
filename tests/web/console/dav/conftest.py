"""One node for all tests of a file, and a new bucket for each test."""

from contextlib import closing

import pytest

from tests.web.console.dav.client import Space


@pytest.fixture
def space(node):
    with closing(Space(node)) as found:
        yield found


@pytest.fixture
def without_bin(node):
    with closing(Space(node, versions=False)) as found:
        yield found
