"""The simulator sees: each seeded fault is caught again where it was caught before.

`python -m tests.sim.mutants.runner --save` looks for new places where the product has moved on.
"""

from __future__ import annotations

import itertools

import pytest

from tests.sim.mutants.mutations import MUTANTS
from tests.sim.mutants.runner import Mutant, everywhere, hunt, known

SECONDS = 120.0
CAUGHT = known()


@pytest.mark.timeout(600)
@pytest.mark.parametrize("mutant", [pytest.param(one, id=one.name) for one in MUTANTS])
def test_a_mutant_is_caught(mutant: Mutant) -> None:
    first = [CAUGHT[mutant.name]] if mutant.name in CAUGHT else []
    places = itertools.chain(first, everywhere(mutant))
    assert hunt(mutant, places, SECONDS) is not None, "it survived"


def test_every_mutant_has_a_name_of_its_own() -> None:
    assert len({mutant.name for mutant in MUTANTS}) == len(MUTANTS) >= 40
