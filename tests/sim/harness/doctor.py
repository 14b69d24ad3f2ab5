"""Runs the equivalent of `doctor --repair --blocks` on the disk of a stopped simulated machine."""

from __future__ import annotations

from typing import Final

from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.findings import Findings, Severity
from garage_lite.server.doctor import OfflineNode, examine_node
from garage_lite.system import SystemClock, SystemEntropy
from tests.sim.harness.files import SimFiles

MENDED: Final = frozenset({"log", "segment", "manifest", "counter", "row"})
"""Checks that must find no damage after a repair. The node fetches other lost data from peers."""


def treat(files: SimFiles) -> Findings:
    """Repair a node's disk, and return the findings from before the repair.

    Asserts that the repair succeeds and makes nothing worse.
    """
    data = [DataDirectory("/node/data")]
    patient = OfflineNode(files, SystemClock(), SystemEntropy(), "/node/meta", data, verify=True)
    before, _, after = (examine_node(patient, mend) for mend in (False, True, False))
    rows = after.facts["rows"]
    assert all(rows[table] >= count for table, count in before.facts["rows"].items())
    for (check, gravity), count in after.findings.counts.items():
        if gravity == Severity.DAMAGE.value:
            most = 0 if check in MENDED else before.findings.counts[check, gravity]
            assert count <= most, after.findings.reported
    return before.findings
