"""Tests repeated power failures under mixed load on a real file system.

No acknowledged write may be lost, and no deleted object may come back.
"""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.durability.crashes import survive
from tests.durability.power import cut_power, disk
from tests.support.process import NodeProcess

DISK_MIB = 2000


@pytest.mark.timeout(600)
def test_twenty_power_cuts_lose_nothing_acknowledged(tmp_path: Path) -> None:
    with disk(tmp_path / "disk.img", tmp_path / "disk", DISK_MIB) as power:
        node = NodeProcess(power.directory)
        node.log = tmp_path / "log"
        os.sync()  # the node does not write the config file, so sync it here
        with node:
            survive(node, 20, lambda: cut_power(node, power), (0.05, 1))
