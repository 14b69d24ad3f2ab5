"""The model of tests/sim/folders, compared with a real node through the console, S3 and links."""

import asyncio
import itertools

import pytest

from tests.e2e.conftest import ConsoleNode
from tests.release.nodes import program
from tests.release.released_code import shared_tree
from tests.seeds import SEED_OFFSET
from tests.sim.folders.real import Real
from tests.sim.folders.story import Story

pytestmark = pytest.mark.tier("slow")
WITHOUT_INDEX = "b6d50217"


class SwitchedNode(ConsoleNode):
    tree = None
    """The release that it runs at its next start, instead of this code."""

    def _command(self):
        return [*program(self.tree), "-c", str(self.config)] if self.tree else super()._command()


@pytest.mark.timeout(600)
def test_a_short_sequence(tmp_path):
    with ConsoleNode(tmp_path).running(stop=False) as node:
        asyncio.run(Story(Real(node), SEED_OFFSET).run(12))


@pytest.mark.timeout(600)
def test_an_index_is_not_believed_after_an_older_release_has_run(tmp_path, tmp_path_factory):
    older = shared_tree(WITHOUT_INDEX, tmp_path_factory)

    def switch(how, tree):
        getattr(node, how)()
        node.tree = tree
        node.cli("doctor", timeout=120)  # Neither version takes index rows for damage.
        real.start_node()

    async def run():
        await story.fill()
        for before, after in itertools.product(real.restarts, repeat=2):
            story.tell(before, "and run the older release until", after)
            switch(before, older)
            for step in (story.upload, story.delete, story.upload):
                await step()
            switch(after, None)
            assert not any(real.indexed_buckets())
            real.forget_indexes()
            await real.compare_index(story.model, story.survey.folders)
        await story.check()

    with SwitchedNode(tmp_path).running(stop=False) as node:
        story = Story(real := Real(node), SEED_OFFSET)
        with story.explained():
            asyncio.run(run())
