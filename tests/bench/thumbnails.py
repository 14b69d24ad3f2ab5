"""Measures the thumbnail service's command, and a node's memory while 200 thumbnails are made.

    python -m tests.bench.thumbnails DIR

The photo is generated noise of 12 megapixels. The command runs without systemd, under GNU time.
"""

from __future__ import annotations

import statistics
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from garage_lite.web.converter import SCREEN, TILE
from tests import process
from tests.bench.report import Processes
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.thumbnail_service import SOCKET_VARIABLE, run_libvips, stand_in, unit_command

TILES = 200
CONNECTIONS = 6
MAKE_PHOTOS = """
for n in 1 2 3; do vips gaussnoise $n.v 200 150 --sigma 40 --seed $n; done
vips bandjoin "1.v 2.v 3.v" small.v && vips resize small.v large.v 20
vips copy large.v "photo.jpg[Q=97]" --interpretation srgb && vips copy photo.jpg "photo.heic[Q=70]"
rm *.v
"""


def measure_command(photo: Path, pixels: int, quality: int) -> None:
    command = ["/usr/bin/time", "--format=%U %S %M", *unit_command()]
    given = b"%d %d\n" % (pixels, quality) + photo.read_bytes()
    runs = [subprocess.run(command, input=given, capture_output=True, check=True) for _ in range(5)]
    figures = [[float(word) for word in run.stderr.split()[-3:]] for run in runs]
    seconds = statistics.median(user + system for user, system, _ in figures)
    mib = max(kib for *_, kib in figures) / 1024
    sizes = f"{len(given) / 1e6:.1f} MB to {len(runs[0].stdout) / 1e3:.0f} kB"
    print(f"{photo.name} at {pixels} pixels: {seconds:.2f} CPU-s, {mib:.0f} MiB, {sizes}")


def measure_node(directory: Path, photo: bytes) -> None:
    with stand_in() as service:
        service.behave, process.NODE_ENVIRONMENT[SOCKET_VARIABLE] = run_libvips, service.path
        with ConsoleNode(directory).running() as node:
            node.claim()
            at = (client := Client(node)).bucket("photos")
            for number in range(TILES):
                client.call("PUT", f"{at}/content", photo + bytes([number]), key=f"{number}.jpg")
            node.stop()
            node.start()
            client, usage = Client(node), Processes([node.process.pid])
            entries = client.ask("GET", at)["objects"]
            usage.forget_peak()
            before, cpu_seconds = usage.memory_mib("VmRSS"), usage.cpu_seconds()

            def tile(entry: dict[str, str]) -> int:
                query = {name: entry[name] for name in ("key", "content")}
                return client.call("GET", f"{at}/thumbnail", **query).status

            with ThreadPoolExecutor(CONNECTIONS) as pool:
                assert list(pool.map(tile, entries)) == [200] * TILES
            peak, spent = usage.memory_mib("VmHWM"), usage.cpu_seconds() - cpu_seconds
            print(f"node: {before:.0f} MiB before, {peak:.0f} MiB at most, {spent:.1f} CPU-s")


def main() -> None:
    directory = Path(sys.argv[1])
    directory.mkdir(parents=True)
    subprocess.run(["sh", "-ec", MAKE_PHOTOS], cwd=directory, check=True)
    for name, (_, attempts) in (("jpg", TILE), ("heic", TILE), ("heic", SCREEN)):
        measure_command(directory / f"photo.{name}", *attempts[0])
    measure_node(directory, (directory / "photo.jpg").read_bytes())


if __name__ == "__main__":
    main()
