"""CPU time per small GET with the HTTP fast path, and with aiohttp's plain handler.

    python -m tests.bench.fast_path [--repeat 5]

Two nodes run side by side, one of them forced onto the fallback. They take turns serving signed
GETs of 1 KB objects on keep-alive connections. The figure is the user and system time of the node's
process divided by the number of requests, in the best round.
"""

from __future__ import annotations

import argparse
import contextlib
import sys
import tempfile
from pathlib import Path

from tests.bench.report import Processes
from tests.bench.wire import Request, drive, request
from tests.process import NodeProcess
from tests.sigv4 import UNSIGNED

OBJECTS = 50
REQUESTS = 5_000
CONNECTIONS = (1, 64)
FORCE_FALLBACK = (
    "from garage_lite.web.http import internals; internals.are_usable = lambda: False;"
    " from garage_lite.__main__ import main; main()"
)


class FallbackNode(NodeProcess):
    def _command(self) -> list[str]:
        return [sys.executable, "-c", FORCE_FALLBACK, "-c", str(self.config)]


def prepare(node: NodeProcess) -> list[Request]:
    """Store the objects, and return the requests of one round."""
    node.lay_out()
    key = node.create_key("bench")
    client = node.s3_client(key)
    client.make_bucket("bench")
    gets = []
    for number in range(OBJECTS):
        client.put("bench", str(number), bytes(1000))
        path = f"/bench/{number}"
        gets.append(request("GET", path, client.signer.sign("GET", path, "", UNSIGNED)))
    return [Request(gets[number % OBJECTS]) for number in range(REQUESTS)]


def cpu_us_per_request(node: NodeProcess, connections: int, requests: list[Request]) -> float:
    assert node.process is not None
    process = Processes([node.process.pid])
    before = process.cpu_seconds()
    drive(("127.0.0.1", node.s3_port), connections, requests)
    return (process.cpu_seconds() - before) / len(requests) * 1e6


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("--repeat", type=int, default=5, help="number of rounds")
    options = parser.parse_args()
    with contextlib.ExitStack() as stack:
        nodes = {}
        for name, kind in (("fast path", NodeProcess), ("fallback", FallbackNode)):
            node = kind(Path(stack.enter_context(tempfile.TemporaryDirectory())))
            stack.callback(node.kill)
            node.start()
            nodes[name] = node, prepare(node)
        for connections in CONNECTIONS:
            rounds: dict[str, list[float]] = {name: [] for name in nodes}
            for _ in range(options.repeat):
                for name, (node, requests) in nodes.items():
                    rounds[name].append(cpu_us_per_request(node, connections, requests))
            for name, times in rounds.items():
                print(f"{name} x{connections}: best {min(times):.0f} us, worst {max(times):.0f} us")


if __name__ == "__main__":
    main()
