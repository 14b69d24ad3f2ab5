"""The model of tests/sim/folders, compared with a real node through each of its front ends."""

import asyncio
import itertools
from functools import partial

import pytest

from tests.e2e.conftest import ConsoleNode
from tests.release.archives import PREVIOUS_RELEASE
from tests.release.nodes import program
from tests.release.released_code import shared_tree
from tests.sim.folders.drives import LIMITED, Drive, DriveStory
from tests.sim.folders.model import ADMIN, EDIT, FAMILY, PLAIN, READ, SECRET, WRITE, Place
from tests.sim.folders.real import Real
from tests.sim.folders.story import Story
from tests.support.seeds import SEED_OFFSET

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


def test_a_sequence_with_drives(tmp_path):
    with ConsoleNode(tmp_path).running(stop=False) as node:
        asyncio.run(DriveStory(Real(node), SEED_OFFSET).run(16))


@pytest.fixture
async def drives(tmp_path):
    with ConsoleNode(tmp_path).running(stop=False) as node:
        await (story := DriveStory(Real(node), 0)).connect()
        yield story


def family(name):
    return Place(FAMILY, name)


async def test_each_rule_of_a_drive(drives):
    """A short random sequence meets only some of them."""
    admin, ann, bob, eve = map(Drive, (ADMIN, "ann", "bob", "eve"))
    write, remove, transfer = drives.write, drives.remove, drives.transfer
    for name in ("a/a/1.txt", "a/a/1.txt", "b/2.txt", "ab/3.txt"):
        await drives.put(ADMIN, family(name))
    for member, name, level in (("bob", "", EDIT), ("ann", "a/", WRITE), ("eve", "b/", READ)):
        await drives.give(member, family(name), level)
    for status, step, *arguments in (
        (409, write, LIMITED, family("a/b/1.txt")),
        (201, write, LIMITED, family("a/b/")),
        (201, write, LIMITED, family("a/b/2.txt")),
        (403, write, LIMITED, family("b/2.txt")),
        (403, remove, eve, family("b/")),
        (403, transfer, LIMITED, "copy", family("b/"), family("a/b/")),
        (204, transfer, ann, "move", family("a/a/1.txt"), family("a/b/2.txt")),
        (412, partial(transfer, replace=False), bob, "move", family("a/b/"), family("ab/")),
        (204, transfer, bob, "move", family("a/b/"), family("ab/")),
        (403, transfer, admin, "move", family("b/"), family("ab/")),  # Eve would get its history.
        (201, transfer, bob, "move", family("b/"), family("a/ab/")),
        (201, transfer, admin, "copy", family("a/"), Place(PLAIN, "b/")),
        (201, transfer, admin, "move", family("ab/"), Place(SECRET, "a/")),
        (204, remove, LIMITED, family("a/ab/2.txt")),
        (204, remove, ann, family("a/")),
    ):
        with drives.explained():
            assert await step(*arguments) == status
            await drives.check()


async def test_a_drive_takes_no_history_to_where_its_owner_could_destroy_it(drives):
    for _ in range(2):
        await drives.put(ADMIN, family("a/a/1.txt"))
    await drives.give("ann", family("a/"), EDIT)
    await drives.give("ann", family("b/"), WRITE)
    assert await drives.transfer(Drive("ann"), "move", family("a/a/"), family("b/a/")) == 201
    await drives.check()


@pytest.mark.timeout(600)
@pytest.mark.parametrize(("before", "after"), list(itertools.product(Real.restarts, repeat=2)))
def test_a_stored_index_is_not_believed_if_0_3_0_has_run_since(
    tmp_path, tmp_path_factory, before, after
):
    """The previous release builds the index, and the owner went back from it before the update."""

    def switch(how, tree):
        getattr(node, how)()
        node.tree = tree
        node.cli("doctor", timeout=120)  # Neither version takes index rows for damage.
        real.start_node()

    async def run():
        await story.fill()
        await real.compare_index(story.model, story.survey.folders)
        story.tell(before, "and run 0.3.0 until", after)
        switch(before, shared_tree(WITHOUT_INDEX, tmp_path_factory))
        for step in (story.upload, story.delete, story.upload):
            await step()
        switch(after, None)
        assert not any(real.indexed_buckets())
        real.forget_indexes()
        await story.check()

    node = SwitchedNode(tmp_path)
    node.tree = shared_tree(PREVIOUS_RELEASE, tmp_path_factory)
    with node.running(stop=False):
        story = Story(real := Real(node), SEED_OFFSET)
        with story.explained():
            asyncio.run(run())
