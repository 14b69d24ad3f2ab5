"""Mutants that leave a box in a dead end, or let a box that joins again lose or revive files."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from garage_lite.core.cluster.layout.state import ClusterLayout
from garage_lite.core.disk.set_aside import SetAsideRows
from garage_lite.core.layout import membership
from garage_lite.core.workers.membership import joining
from garage_lite.core.workers.membership.service import NodeMembership
from tests.sim.mutants.patches import nothing, setting
from tests.sim.mutants.runner import Mutant

_JOINS: Final = ("the majority joins one box", "any button")


async def _no(*_):
    return False


MEMBERSHIP: Final[Sequence[Mutant]] = (
    Mutant(
        "a minority stops a majority",
        ("one box declares the others gone",),
        setting(ClusterLayout, "_has_majority", False),
    ),
    Mutant(
        "a removed box has no choices",
        ("an unplugged box is declared gone",),
        setting(membership, "OWNER_CHOICES", ()),
    ),
    Mutant(
        "a role brings no box back",
        ("a removed box gets a role",),
        setting(NodeMembership, "_follow_role", nothing),
    ),
    Mutant("set-aside rows hold no blocks", _JOINS, setting(SetAsideRows, "refers_to", _no)),
    Mutant("a joining box keeps its rows", _JOINS, setting(joining, "_drop_rows", nothing)),
    Mutant("a joining box keeps its cascades", _JOINS, setting(joining, "QUEUED_WORK", ())),
)
