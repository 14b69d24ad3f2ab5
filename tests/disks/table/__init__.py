"""Each fault of a disk in each of its roles, on simulated and on real devices."""

import pytest

pytest.register_assert_rewrite("tests.disks.table.cells", "tests.disks.table.site")
