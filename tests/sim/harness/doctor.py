"""The doctor at the disk of a simulated machine that is off, as `doctor --repair --blocks`."""

from __future__ import annotations

from typing import Final

from garage_lite.cli.local.doctor import OfflineNode, examine_node
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.findings import Findings, Severity
from garage_lite.system import SystemClock, SystemEntropy
from tests.sim.harness.files import SimFiles

MENDED: Final = frozenset({"log", "segment", "manifest", "counter", "row"})
"""Checks that find nothing after a repair. What else is lost, the node fetches from others."""


def treat(files: SimFiles) -> Findings:
    """Repair a node's disk, which always succeeds and leaves nothing worse; what was found."""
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
