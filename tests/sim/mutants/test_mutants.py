"""Tests that the simulator catches each mutant, trying the run that caught it before first.

After the product has changed, `python -m tests.sim.mutants.runner --save` finds and records new
runs. A run that tests/sim/test_cluster.py checks is not repeated here without the mutant.
"""

from __future__ import annotations

import itertools

import pytest

from garage_lite.core.cluster.sync.digests import RowDigests
from tests.sim.mutants.mutations import MUTANTS
from tests.sim.mutants.patches import setting
from tests.sim.mutants.runner import Mutant, Place, everywhere, find_violation, known, passing_in_ci

SECONDS = 120.0
CAUGHT = known()
PASSING = passing_in_ci()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutant", [pytest.param(one, id=one.name) for one in MUTANTS])
def test_a_mutant_is_caught(mutant: Mutant) -> None:
    first = [CAUGHT[mutant.name]] if mutant.name in CAUGHT else []
    places = itertools.chain(first, everywhere(mutant))
    assert find_violation(mutant, places, SECONDS, PASSING) is not None, "it survived"


def test_every_mutant_has_a_name_of_its_own() -> None:
    assert len({mutant.name for mutant in MUTANTS}) == len(MUTANTS) >= 40


def _failing_digests(error: Exception) -> Mutant:
    """Return a mutant that raises in a background worker, where the node only logs the error."""

    def fail(*_: object) -> None:
        raise error

    return Mutant("broken", ("calm",), setting(RowDigests, "without_reading", fail))


@pytest.mark.parametrize("kind", [AttributeError, NameError, TypeError])
def test_a_patch_that_no_longer_fits_is_an_error(kind: type[Exception]) -> None:
    with pytest.raises(kind, match="stale"):
        find_violation(_failing_digests(kind("stale")), [Place("calm", 1)], SECONDS)


def test_an_exception_that_is_no_violation_catches_no_mutant() -> None:
    assert find_violation(_failing_digests(KeyError()), [Place("calm", 1)], SECONDS) is None
