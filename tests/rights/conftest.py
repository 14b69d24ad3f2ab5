"""One node for each module. Each test makes its own bucket and callers in it."""

import pytest_asyncio

from tests.rights.box import METRICS_TOKEN, running_box


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def box(tmp_path_factory):
    async with running_box(tmp_path_factory.mktemp("box"), metrics_token=METRICS_TOKEN) as found:
        yield found
