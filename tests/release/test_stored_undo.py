"""The current code brings back what was damaged on version 0.5.0, which recorded less."""

from contextlib import closing

import pytest

from tests.release.backups import set_up
from tests.release.nodes import ROOT, TreeNode
from tests.release.released_code import shared_tree
from tests.web.console.dav.client import Space
from tests.web.console.restores import ADDED, ORIGINALS, damaged, files, go_back


@pytest.mark.tier("medium")
@pytest.mark.parametrize("is_undo", [True, False])
def test_damage_from_before_the_update(tmp_path, tmp_path_factory, is_undo):
    expected = ORIGINALS | ADDED | {"same": "s", "new": "n", "final.txt": "d"}
    with TreeNode(tmp_path / "node", copies=1) as node:
        node.tree = shared_tree("036da13a", tmp_path_factory)
        set_up(node)
        with closing(Space(node)) as space:
            to = damaged(space)
            node.stop()
            node.tree = ROOT
            node.start()
            job = go_back(space, to, by=space.key["accessKeyId"] if is_undo else None)
            assert (files(space), job["failed"]) == (expected, 0)
            assert bool(job["unattributed"]["objects"]) == is_undo
