"""Run heavy work on a small board: a large rclone upload, its download, a scrub and a rebalance.

    TESTED_PROGRAM="python3 packaging/check.py smallboard dist/garage-lite-0.4.0-amd64" \
        python -m tests.bench.small_board [--gigabytes 5]

The program is limited to 160 MiB of memory and a quarter of one core. For each step, this prints
the duration and the node's peak memory so far.
"""

from __future__ import annotations

import argparse
import contextlib
import hashlib
import os
import re
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from tests.bench.report import Processes
from tests.process import REGION, NodeProcess, client_environment
from tests.waiting import until

GB = 10**9
PIECE_BYTES = 10**6
WORK_SECONDS_MAX = 3600
LOOK_SECONDS = 2.0
REMOTE = "gl:big/file"


@contextlib.contextmanager
def told(what: str, node: NodeProcess) -> Iterator[None]:
    started = time.monotonic()
    yield
    assert node.process is not None
    peak = Processes([node.process.pid]).memory_mib("VmHWM")
    print(f"{what}: {time.monotonic() - started:.0f} s, at most {peak:.0f} MiB", flush=True)


def random_file(path: Path, gigabytes: float) -> str:
    """Write a file of random bytes and return its SHA-256."""
    digest = hashlib.sha256()
    with path.open("wb") as file:
        for _ in range(int(gigabytes * GB / PIECE_BYTES)):
            piece = os.urandom(PIECE_BYTES)
            digest.update(piece)
            file.write(piece)
    return digest.hexdigest()


def await_log(node: NodeProcess, pattern: str) -> str:
    """Wait until `pattern` appears in the node's log, and return the matching text."""
    return until(
        lambda: re.search(pattern, node.log.read_text()),
        WORK_SECONDS_MAX,
        pause=LOOK_SECONDS,
        log=node.log_tail,
    )[0]


def run(directory: Path, gigabytes: float) -> None:
    with NodeProcess(directory).running() as node:
        key = node.create_key("small-board")
        file = directory / "file"
        digest = random_file(file, gigabytes)
        environment = client_environment(directory, node.endpoint, key) | {
            "RCLONE_CONFIG": "/dev/null",
            "RCLONE_CONFIG_GL_TYPE": "s3",
            "RCLONE_CONFIG_GL_PROVIDER": "Other",
            "RCLONE_CONFIG_GL_ENV_AUTH": "true",
            "RCLONE_CONFIG_GL_REGION": REGION,
            "RCLONE_CONFIG_GL_ENDPOINT": node.endpoint,
        }

        def rclone(*words: str) -> subprocess.CompletedProcess[bytes]:
            return subprocess.run(["rclone", *words], env=environment, check=True)

        with told(f"upload of {gigabytes:g} GB", node):
            rclone("copyto", str(file), REMOTE)
        file.unlink()
        with told("download", node):
            rclone("copyto", REMOTE, str(file))
        with file.open("rb") as stream:
            assert hashlib.file_digest(stream, "sha256").hexdigest() == digest, "it has changed"
        file.unlink()
        node.cli("worker", "set", "scrub-tranquility", "0")
        with told("scrub", node):
            node.cli("repair", "--yes", "scrub", "start")
            print(await_log(node, r"scrub ended.*"))
        node.stop()
        two = ", ".join(f'{{path = "{directory}/{n}", capacity = "1T"}}' for n in ("data", "more"))
        settings = node.config.read_text()
        node.config.write_text(re.sub(r"(?m)^data_dir = .*$", f"data_dir = [{two}]", settings))
        node.start()
        with told("rebalance to a second disk", node):
            node.cli("repair", "--yes", "rebalance")
            print(await_log(node, r"rebalance finished.*"))


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--gigabytes", type=float, default=5)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory(dir="/var/tmp") as directory:
        run(Path(directory), options.gigabytes)


if __name__ == "__main__":
    main()
