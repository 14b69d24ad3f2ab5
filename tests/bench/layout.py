"""Measure how long the partition assignment of a large layout takes.

    python -m tests.bench.layout

Assigns three replicas to forty nodes of unequal capacity in five zones, then adds one node. The
target is 3 s. Reports the fastest of several runs, because slower runs only add waiting time.
"""

from __future__ import annotations

import time

from garage_lite.core.layout.assign import StorageNode, assign
from tests.bench.report import calibrate

NODES, ZONES, COPIES, RUNS = 40, 5, 3, 3


def main() -> None:
    print(f"this machine: {calibrate().python_microseconds:.1f} us a turn")
    nodes = [
        StorageNode(index.to_bytes(32, "big"), f"zone{index % ZONES}", (500 + 97 * index) * 10**9)
        for index in range(NODES + 1)
    ]
    held: list[frozenset[int]] | None = None
    for count in (NODES, NODES + 1):
        spent = []
        for _ in range(RUNS):
            start = time.process_time()
            found = assign(nodes[:count], COPIES, COPIES, held)
            spent.append(time.process_time() - start)
        held = [frozenset(holders) for holders in found.replicas]
        print(f"{count} nodes: {min(spent):.2f} s")


if __name__ == "__main__":
    main()
