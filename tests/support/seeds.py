"""Moves the random tests to other seeds, as the nightly run does.

With SEED_OFFSET=N, the simulator's workloads, the simulated power cuts, the Paxos model and the
fuzzer begin at seed N, and Hypothesis draws new examples. Each failure names what replays it.
"""

import os

SEED_OFFSET = int(os.environ.get("SEED_OFFSET") or 0)


def seeds(start: int, stop: int) -> range:
    return range(SEED_OFFSET + start, SEED_OFFSET + stop)
