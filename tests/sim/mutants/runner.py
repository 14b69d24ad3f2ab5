"""Runs the protocol mutants, each of which a workload must catch.

    python -m tests.sim.mutants.runner [--afresh] [--save] [NAME ...]

This runs all mutants, or those whose name contains a NAME, and exits with 1 if any survives. The
workload and seed that last caught a mutant (caught.json in this directory) are tried first, unless
`--afresh` is given. `--save` records the ones that caught it in this run.

A mutant is a temporary patch of one rule. If it survives, the simulator cannot detect a violation
of that rule. The mutants are listed in tests/sim/mutants/mutations.py.
"""

from __future__ import annotations

import functools
import itertools
import json
import logging
import sys
import time
from collections.abc import Callable, Container, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from tests.sim.harness.loop import Stuck
from tests.sim.harness.simulation import Violation, simulate
from tests.sim.workloads.scenarios import EVERY_WORKLOAD
from tests.sim.workloads.seeds import seed_count

Patch = Callable[[pytest.MonkeyPatch], None]

CAUGHT: Final = Path(__file__).with_name("caught.json")
SECONDS: Final = 40.0
"""CPU time limit per mutant, chosen so that all mutants take less than half an hour."""
TURNS_MAX: Final = 500_000
"""Reduced limit on event loop iterations, so that a mutant that never finishes is caught sooner."""


@dataclass(frozen=True)
class Mutant:
    name: str
    workloads: tuple[str, ...]
    """Workloads that should each catch the mutant, the most likely first."""
    patch: Patch


class Place(NamedTuple):
    workload: str
    seed: int


@dataclass(frozen=True)
class Caught:
    at: Place
    by: str


def known() -> dict[str, Place]:
    """Return the workload and seed that last caught each mutant."""
    return {name: Place(*place) for name, place in json.loads(CAUGHT.read_text()).items()}


def passing_in_ci() -> frozenset[Place]:
    """Return the places that tests/sim/test_cluster.py runs without a mutant."""
    return frozenset(
        Place(name, seed) for name in EVERY_WORKLOAD for seed in range(seed_count(name))
    )


def find_violation(
    mutant: Mutant, places: Iterable[Place], seconds: float, passing: Container[Place] = ()
) -> Caught | None:
    """Run places until one has a violation that it does not have without the mutant.

    Places in `passing` are known to have no violation, so they do not run again without the mutant.

    Return None if the mutant survives all places, or for `seconds` of CPU time. Raises TypeError,
    AttributeError or NameError if the patch no longer fits the code.
    """
    until = time.process_time() + seconds
    for place in places:
        with pytest.MonkeyPatch.context() as patching:
            mutant.patch(patching)
            error = _failure(place)
        # `passing` says nothing about Stuck, because TURNS_MAX is lower here.
        is_known = isinstance(error, Violation) and place in passing
        if is_known or (isinstance(error, Violation | Stuck) and _passes_unpatched(place)):
            return Caught(place, f"{type(error).__name__}: {error}".splitlines()[0])
        if time.process_time() > until:
            break
    return None


def everywhere(mutant: Mutant) -> Iterable[Place]:
    """Yield each of the mutant's workloads with seed 0, then with seed 1, and so on."""
    return (Place(name, seed) for seed in itertools.count() for name in mutant.workloads)


@functools.cache
def _passes_unpatched(place: Place) -> bool:
    return _failure(place) is None


def _failure(place: Place) -> Exception | None:
    with pytest.MonkeyPatch.context() as patching:
        patching.setattr("tests.sim.harness.loop.TURNS_MAX", TURNS_MAX)
        try:
            simulate(EVERY_WORKLOAD[place.workload], place.seed)
        except TypeError, AttributeError, NameError:
            raise  # the mutant itself is broken
        except Exception as error:
            return error
    return None


def main(arguments: list[str]) -> int:
    from tests.sim.mutants.mutations import MUTANTS

    # Do not disable logging: the simulator finds unexpected exceptions in the nodes' logs.
    logging.basicConfig(level=logging.ERROR, handlers=[logging.NullHandler()])
    names = [argument for argument in arguments if not argument.startswith("--")]
    places = known() if CAUGHT.exists() else {}
    survived = []
    for mutant in MUTANTS:
        if names and not any(name in mutant.name for name in names):
            continue
        began = time.process_time()
        first = (
            [] if "--afresh" in arguments else [places[n] for n in (mutant.name,) if n in places]
        )
        try:
            caught = find_violation(mutant, itertools.chain(first, everywhere(mutant)), SECONDS)
            how = (
                f"{caught.at.workload} {caught.at.seed}: {caught.by[:80]}" if caught else "SURVIVED"
            )
        except Exception as error:
            caught, how = None, f"DOES NOT FIT: {error!r}"
        spent = time.process_time() - began
        sys.stdout.write(f"{mutant.name:<48} {spent:6.1f} CPU-s  {how}\n")
        sys.stdout.flush()
        if caught is None:
            survived.append(mutant.name)
        elif "--save" in arguments:
            places[mutant.name] = caught.at
            CAUGHT.write_text(json.dumps(places, indent=1, sort_keys=True) + "\n")
    sys.stdout.write(f"{len(survived)} survived {survived or ''}\n")
    return 1 if survived else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
