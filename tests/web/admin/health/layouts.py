"""Gives a node a layout, for the tests of its health."""

from __future__ import annotations

from tests.web.admin.conftest import HERE


async def lay_out(lone, *zones):
    ids = [HERE.hex(), "ab" * 32, "cd" * 32]
    roles = [{"id": ids[n], "zone": z, "capacity": 10**9, "tags": []} for n, z in enumerate(zones)]
    await lone.do("UpdateClusterLayout", {"roles": roles})
    return await lone.do("ApplyClusterLayout", {"version": 1})
