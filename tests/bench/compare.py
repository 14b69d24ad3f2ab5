"""Compare the CPU time and memory of Garage Lite with those of Garage and MinIO.

    .venv/bin/python -m tests.bench.compare --garage PROGRAM --minio PROGRAM

Either peer may be left out. In each round, every server starts empty and gets the same loads. The
order of the servers changes from round to round. The tables have the median of the rounds, and the
lowest and the highest value. MinIO runs only as one node. HTTPS is measured on one node, and not
for Garage, which needs a proxy for it.

Run it on an idle machine, with 4 GB of memory and 7 GB of free disk space.
"""

from __future__ import annotations

import argparse
import math
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Sequence
from contextlib import AbstractContextManager
from functools import partial
from pathlib import Path

from tests.bench import servers
from tests.bench.loads import Round
from tests.support.process import PROGRAM

Start = Callable[[Path], AbstractContextManager[servers.Server]]
Results = dict[str, list[dict[str, float]]]
"""For each server, the figures of each round."""
TITLES = {1: "One node", 3: "Three nodes"}


def turns(names: Sequence[str], rounds: int) -> Iterator[tuple[int, str]]:
    """Yield the number of a round with each server's name. Another server begins each round."""
    for number in range(rounds):
        for place in range(len(names)):
            yield number + 1, names[(number + place) % len(names)]


def measure(title: str, starts: dict[str, Start], asked: argparse.Namespace) -> Results:
    results: Results = {name: [] for name in starts}
    for number, name in turns(list(starts), asked.rounds):
        print(f"{title}, round {number} of {asked.rounds}: {name}", file=sys.stderr, flush=True)
        with (
            tempfile.TemporaryDirectory(prefix="compare-", dir=asked.directory) as directory,
            starts[name](Path(directory).absolute()) as server,
        ):
            results[name].append(Round(server, asked.scale).run())
    return results


def median_and_range(values: Sequence[float]) -> str:
    median = statistics.median(values)
    style = ",.1f" if median < 20 else ",.0f"
    return f"{median:{style}} ({min(values):{style}}–{max(values):{style}})"


def table(title: str, results: Results) -> str:
    """Return a Markdown table with one column for each server."""
    lines = [f"| {title} | {' | '.join(results)} |", "|---" * (len(results) + 1) + "|"]
    for figure in next(iter(results.values()))[0]:
        cells = (
            median_and_range([each[figure] for each in runs]) if figure in runs[0] else "–"
            for runs in results.values()
        )
        lines.append(f"| {figure} | {' | '.join(cells)} |")
    return "\n".join(lines)


def program(name: str) -> list[str]:
    if not (path := shutil.which(os.path.expanduser(name))):
        raise argparse.ArgumentTypeError(f"{name} is not an executable program")
    return [path]


def version_of(name: str, command: Sequence[str]) -> str:
    """Exits if the program is not the named server, as when two arguments are swapped."""
    done = subprocess.run([*command, "--version"], capture_output=True, text=True, check=False)
    if name.split()[0].lower() not in done.stdout.lower():
        raise SystemExit(f"{command[0]} is not {name}, judging by the output of --version.")
    return done.stdout.splitlines()[0]


def parse_options(arguments: Sequence[str] | None) -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    add_program = partial(parser.add_argument, type=program, metavar="PROGRAM")
    add_program("--garage", help="Garage, version 2")
    add_program("--minio", help="MinIO's server")
    add_program("--garage-lite", default=PROGRAM, help="a built program [this source tree]")
    parser.add_argument("--rounds", type=int, default=3, help="how often each server runs [3]")
    parser.add_argument("--nodes", type=int, choices=TITLES, help="print only this table")
    parser.add_argument("--scale", type=float, default=1, help="multiplies each load [1]")
    # /tmp is in memory on many systems, where a sync costs nothing.
    parser.add_argument("--directory", default="/var/tmp", help="for the data [/var/tmp]")
    asked = parser.parse_args(arguments)
    if asked.rounds < 1 or not 0 < asked.scale < math.inf:
        parser.error("--rounds and --scale must be above 0")
    if not os.path.isdir(asked.directory) or not os.access(asked.directory, os.W_OK):
        parser.error(f"{asked.directory} is not a directory that you can write to")
    return asked


def main(arguments: Sequence[str] | None = None) -> None:
    asked = parse_options(arguments)
    programs = {"Garage Lite": asked.garage_lite, "Garage": asked.garage, "MinIO": asked.minio}
    for name, command in programs.items():
        if command:
            print(f"{name}: {version_of(name, command)}")
    print(f"Rounds: {asked.rounds}. Each cell is: median (lowest–highest).")
    print("Times are CPU time. MB/s and requests/s are by the clock.")
    for count in [asked.nodes] if asked.nodes else TITLES:
        starts: dict[str, Start] = {
            name: partial(
                servers.garage, programs[name], count, has_tls=name != "Garage" and count == 1
            )
            for name in ("Garage Lite", "Garage")
            if programs[name]
        }
        if asked.minio and count == 1:
            starts["MinIO"] = partial(servers.minio, asked.minio)
        print(f"\n{table(TITLES[count], measure(TITLES[count], starts, asked))}", flush=True)


if __name__ == "__main__":
    main()
