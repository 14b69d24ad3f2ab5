"""A new bucket for each test: on a node that a file's tests share, or on a simulated one."""

from contextlib import closing

import pytest

from tests.web.console.dav.client import Space
from tests.web.console.dav.simulated import Box


@pytest.fixture
def space(node):
    with closing(Space(node)) as found:
        yield found


@pytest.fixture
def without_bin(node):
    with closing(Space(node, versions=False)) as found:
        yield found


@pytest.fixture
def box():
    with closing(Box()) as simulated:
        yield simulated
