"""The whole table, on simulated disks."""

import contextlib

import pytest

from tests.disks.table.cells import CELLS, check_cell
from tests.disks.table.simulated import SimulatedMachine

pytestmark = pytest.mark.tier("simulated-disks")


@pytest.mark.parametrize(("role", "fault"), CELLS)
def test_a_cell(tmp_path, role, fault):
    with contextlib.ExitStack() as stack:
        check_cell(stack, SimulatedMachine(stack, tmp_path), tmp_path, role, fault)
