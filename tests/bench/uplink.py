"""Measure uploads to three homes that each have one slow uplink. Requires root.

    python -m tests.bench.uplink
    python -m tests.bench.uplink --program /usr/bin/garage --round-trips-ms 200 --loads small

The client is on the first home's LAN. `--program` names any server with Garage's configuration file
and version 2 of its Admin API. The columns are:

    sent       bytes that left each home per byte uploaded, with packet headers
    share      the client's throughput as a part of the uplink's rate; headers take 4.4 %
    last copy  time from the last response until each data directory has grown by the upload
    peak       the largest resident size of each node so far

A proxy in front of each node's RPC port adds the round trip, so TCP itself does not see it.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import shlex
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from tests.bench.loads import send, signed
from tests.bench.servers import ProgramNode, Server, running_nodes
from tests.bench.usage import Processes
from tests.cluster.slow_links import start_proxy
from tests.cluster.uplinks import Home, homes_with_uplinks
from tests.support.process import PROGRAM, free_ports
from tests.support.waiting import until

LAST_COPY_SECONDS_MAX = 600
QUIET_SECONDS = 3
QUIET_BYTES = 30_000
"""A load has ended when no home sends this much in QUIET_SECONDS."""


class Load(NamedTuple):
    size: int
    connections: int


def loads(total: int) -> dict[str, Load]:
    return {
        "large": Load(total, 1),
        "photos": Load(4_000_000, 1),
        "photos4": Load(4_000_000, 4),
        "small": Load(200_000, 8),
    }


def data_bytes(node: ProgramNode) -> int:
    total = 0
    for folder, _, names in os.walk(node.directory / "data"):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                status = Path(folder, name).stat()
                total += min(status.st_size, status.st_blocks * 512)
    return total


@contextlib.contextmanager
def nodes_in(
    directory: Path, homes: Sequence[Home], asked: argparse.Namespace, round_trip_ms: float
) -> Iterator[list[ProgramNode]]:
    """Configure one node in each home, and run the proxies that delay their links."""
    with contextlib.ExitStack() as undo:
        nodes = []
        for number, home in enumerate(homes):
            node = ProgramNode(asked.program, directory / str(number), home.machine, 3)
            nodes.append(node)
            home.use_congestion_control(asked.congestion)
            if not round_trip_ms:
                home.serve_peers(node)
                continue
            public, target = f"{home.public_host}:{free_ports(1)[0]}", f"127.0.0.1:{node.rpc_port}"
            node.configure(bind="127.0.0.1", public=public)
            # The proxy's own limit must let both peers send at their full rate.
            proxy = start_proxy(home.machine, public, target, round_trip_ms / 2, 2 * asked.mbps, 0)
            undo.callback(proxy.wait)
            undo.callback(proxy.kill)
        yield nodes


def sent_when_quiet(homes: Sequence[Home]) -> list[int]:
    """Wait until the uplinks are idle, and return what each has sent."""
    sent = [home.sent_bytes() for home in homes]
    while True:
        time.sleep(QUIET_SECONDS)
        earlier, sent = sent, [home.sent_bytes() for home in homes]
        if all(now - then < QUIET_BYTES for now, then in zip(sent, earlier, strict=True)):
            return sent


def measure(
    server: Server,
    nodes: Sequence[ProgramNode],
    homes: Sequence[Home],
    name: str,
    asked: argparse.Namespace,
) -> str:
    """Run one load, and return its figures as a line."""
    load = loads(asked.megabytes * 10**6)[name]
    count = max(asked.megabytes * 10**6 // load.size, load.connections)
    total = count * load.size
    requests = [signed(server.client, "PUT", f"{name}/{n}", load.size) for n in range(count)]
    before = [home.sent_bytes() for home in homes]
    goals = {node: data_bytes(node) + total for node in nodes}
    began = time.perf_counter()
    send(server.client, load.connections, requests)
    answered = time.perf_counter()
    until(
        lambda: all(data_bytes(node) >= goal for node, goal in goals.items()),
        LAST_COPY_SECONDS_MAX,
        pause=0.1,
    )
    last_copy = time.perf_counter() - answered
    sent = [now - then for now, then in zip(sent_when_quiet(homes), before, strict=True)]
    share = total * 8 / (answered - began) / (asked.mbps * 1e6)
    peaks = [Processes([node.process.pid]).memory_mib("VmHWM") for node in nodes]
    return (
        f"{count:>4} x {load.size / 1e6:>5g} MB, {load.connections} at once:"
        f"  sent {' '.join(f'{each / total:.2f}' for each in sent)}  share {share:4.0%}"
        f"  last copy {last_copy:4.1f} s  peak {' '.join(f'{each:.0f}' for each in peaks)} MiB"
    )


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--program", type=shlex.split, default=PROGRAM)
    parser.add_argument("--mbps", type=float, default=10, help="of each uplink")
    parser.add_argument("--congestion", default="cubic", help="TCP's congestion control")
    parser.add_argument("--round-trips-ms", type=float, nargs="+", default=[0, 200])
    parser.add_argument("--megabytes", type=int, default=32, help="of each load")
    parser.add_argument("--loads", nargs="+", choices=loads(0), default=list(loads(0)))
    asked = parser.parse_args()
    for round_trip_ms in asked.round_trips_ms:
        print(f"uplinks of {asked.mbps:g} Mbps, round trip of {round_trip_ms:g} ms", flush=True)
        with (
            tempfile.TemporaryDirectory() as directory,
            homes_with_uplinks(3, asked.mbps) as homes,
            nodes_in(Path(directory), homes, asked, round_trip_ms) as nodes,
            running_nodes(nodes) as server,
        ):
            sent_when_quiet(homes)
            for name in asked.loads:
                print(measure(server, nodes, homes, name, asked), flush=True)


if __name__ == "__main__":
    main()
