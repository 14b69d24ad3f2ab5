"""A node dies while it takes over from a retiring one."""

import pytest

from garage_lite.web.admin.protocol.errors import AdminError
from tests.sim.cases.removals import FILES, NEW, OLD, history, play, slowed, store, troubles
from tests.sim.harness.loop import fast_forward
from tests.sim.workloads.directed import change
from tests.sim.workloads.layout_changes import acknowledged
from tests.sim.workloads.operator import Operator
from tests.support.objects import get_or_none, put


async def lose_the_successor(run, chosen, upload=None):
    """Retire node 0 in favor of the `chosen` nodes. The last of them is new, and dies."""
    await store(run)
    with slowed(run, 0):
        await change(run, chosen)
        await acknowledged(run)
        if upload is not None:
            await run.cluster.nodes[0].run(put, run.bucket, upload, NEW)
        run.cluster.nodes[chosen[-1]].kill(power=True)
    await fast_forward(400)


@pytest.mark.parametrize(
    ("upload", "verdict", "reported"),
    [(None, "recent_writes", []), ("during the change", "unsure", ["blocks_missing"])],
)
def test_the_only_box_gets_its_role_back(upload, verdict, reported):
    """The content of a file that is uploaded during the change goes only to the new node."""

    async def drive(run):
        old, new = run.cluster.nodes
        operator, role = Operator(run), history(old).current.roles[old.id]
        await lose_the_successor(run, (1,), upload)
        preview = await operator.ask(0, "PreviewLostNodeRemoval")
        assert (preview["verdict"], preview["copiesAfter"]) == (verdict, 0)
        assert [each["id"] for each in preview["replacements"]] == [old.id.hex()]
        request = {"nodes": [new.id.hex()], "verdict": "safe", "replacement": old.id.hex()}
        with pytest.raises(AdminError, match="does not match"):
            await operator.ask(0, "RemoveLostNodes", request)
        await operator.remove_lost(0)
        await run.cluster.until(lambda: history(old).nodes() == (old.id,))
        assert history(old).current.roles == {old.id: role}
        await old.run(put, run.bucket, "later", b"later" * 2000)
        await fast_forward(4000)
        for key in FILES:
            assert await old.run(get_or_none, run.bucket, key) == OLD
        assert [kind for kind, _ in await troubles(operator, 0)] == reported

    play(drive, copies=1)


def test_a_retiring_box_is_no_replacement_while_the_others_suffice():
    async def drive(run):
        old, *_, new = run.cluster.nodes
        operator = Operator(run)
        await lose_the_successor(run, (1, 2, 3))
        assert old.id in history(old).nodes()
        preview = await operator.ask(1, "PreviewLostNodeRemoval")
        assert (preview["replacements"], preview["copiesAfter"]) == ([], 2)
        request = {"nodes": [new.id.hex()], "verdict": "unsure", "replacement": old.id.hex()}
        with pytest.raises(AdminError, match="does not match"):
            await operator.ask(1, "RemoveLostNodes", request)

    play(drive)
