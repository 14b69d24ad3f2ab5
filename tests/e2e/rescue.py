"""Nodes for the browser tests of repairs."""

from __future__ import annotations

from contextlib import ExitStack

import pytest

from tests.e2e.browser import NARROW, WIDE, check_accessible, check_fits, picture
from tests.e2e.conftest import ConsoleNode

NAME = '<b>"lost"</b>-' + "x" * 60


@pytest.fixture
def make_node(tmp_path):
    with ExitStack() as stack:

        def make(name):
            (tmp_path / name).mkdir()
            found = ConsoleNode(tmp_path / name)
            stack.callback(found.kill)
            return found

        yield make


def look(page, name):
    check_accessible(page)
    picture(page, name)
    page.set_viewport_size(NARROW)
    check_fits(page)
    picture(page, f"{name}-narrow")
    page.set_viewport_size(WIDE)
