"""Run seeds of the story of Undo: python -m tests.sim.folders.undo SEED [COUNT].

Every tenth seed has three nodes. Without COUNT, a failing history is shortened and printed.
"""

from __future__ import annotations

import logging
import sys
import time
from collections import Counter

from tests.sim.folders.undo.histories import Run
from tests.sim.folders.undo.story import Step

_FIXED_WORDS = {"attack": 3, "delete": 2, "go_back": 3, "undo": 3, "undo_alert": 2}
"""The words of these steps that come before their files or options."""


def run_of(seed: int) -> Run:
    return Run(seed, nodes=3 if seed % 10 == 9 else 1)


def failure_of(run: Run) -> Exception | None:
    try:
        run.check()
    except Exception as error:
        return error
    return None


def kind_of(failure: Exception | None) -> str:
    return str(failure).partition(":")[0]


def shortened(run: Run, failure: Exception) -> Exception:
    """Leave out steps, and then files and options, for as long as the same property fails."""
    steps = run.story.played

    def attempt(fewer: list[Step]) -> None:
        nonlocal steps, failure
        found = failure_of(Run(run.seed, run.nodes, fewer))
        if found is not None and kind_of(found) == kind_of(failure):
            steps, failure = fewer, found

    for size in (12, 4, 1, 1):
        for start in reversed(range(0, len(steps) - 1, size)):
            attempt([*steps[:start], *steps[start + size : -1], steps[-1]])
        for at, step in enumerate(steps if size == 1 else ()):
            for word in reversed(range(_FIXED_WORDS.get(step[0], len(step)), len(step))):
                attempt([*steps[:at], steps[at][:word] + steps[at][word + 1 :], *steps[at + 1 :]])
    return failure


def run_many(seeds: range) -> int:
    totals, failures, begin = Counter[str](), Counter[str](), time.process_time()
    for seed in seeds:
        run = run_of(seed)
        if (failure := failure_of(run)) is not None:
            failures[kind_of(failure)] += 1
            sys.stdout.write(f"{seed}: {run.story.played[-1]} {str(failure)!r}\n")
        totals += run.story.totals
    spent = (time.process_time() - begin) / len(seeds)
    sys.stdout.write(f"checked: {dict(sorted(totals.items()))}\nfailures: {dict(failures)}\n")
    sys.stdout.write(f"{failures.total()} of {len(seeds)} failed, {spent:.2f} CPU-s each\n")
    return 1 if failures else 0


def main(arguments: list[str]) -> int:
    if len(arguments) not in (1, 2):
        sys.stderr.write(__doc__)
        return 2
    logging.basicConfig(handlers=[logging.NullHandler()])
    seed = int(arguments[0])
    if len(arguments) == 2:
        return run_many(range(seed, seed + int(arguments[1])))
    run = run_of(seed)
    if (failure := failure_of(run)) is not None:
        raise shortened(run, failure)
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
