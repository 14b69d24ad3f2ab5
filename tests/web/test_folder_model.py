"""The model of tests/sim/folders, compared with a real node through the console, S3 and links."""

import asyncio

import pytest

from tests.e2e.conftest import ConsoleNode
from tests.seeds import SEED_OFFSET
from tests.sim.folders.real import Real
from tests.sim.folders.story import Story

pytestmark = pytest.mark.tier("slow")


@pytest.mark.timeout(600)
def test_a_short_sequence(tmp_path):
    with ConsoleNode(tmp_path).running(stop=False) as node:
        asyncio.run(Story(Real(node), SEED_OFFSET).run(12))
