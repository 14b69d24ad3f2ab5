"""Status reports while a measurement waits for a disk."""

import asyncio

from garage_lite.context.last_results import LastResults
from garage_lite.core.disk.monitor import Disks
from garage_lite.core.health.disks import DiskRole
from tests.sim.harness.files import SimFiles
from tests.sim.harness.loop import SimClock, run


def test_only_a_slow_disk_makes_a_report_use_the_last_result():
    async def scenario():
        disks, results, begun = Disks(SimFiles(), SimClock()), LastResults(), []
        disk = disks.add(DiskRole.DATA, "/data", "data")

        async def measure():
            begun.append(number := len(begun) + 1)
            await asyncio.sleep(60)
            return number

        async def report():
            return await results.get(disks, "name", measure, 0)

        assert await report() == 1
        disk.operations[0] = disks.clock.monotonic_us()
        started = asyncio.get_running_loop().time()
        assert [await report() for _ in range(5)] == [1] * 5
        assert asyncio.get_running_loop().time() - started < 2
        assert begun == [1, 2]
        disk.operations.clear()
        assert await report() == 3

    run(scenario(), 0)
