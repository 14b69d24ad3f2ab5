"""The pytest option `--delay-peers`, which delays the messages between all real nodes.

The nodes inherit the settings in their environment, and `delay/sitecustomize.py` applies them.
"""

from __future__ import annotations

import os
import random
from pathlib import Path

import pytest

from tests.cluster.delay.sitecustomize import SETTINGS


def delay_environment(milliseconds: int, seed: int) -> dict[str, str]:
    """Return the variables with which a node delays each message by up to `milliseconds`."""
    paths = [str(Path(__file__).with_name("delay")), os.environ.get("PYTHONPATH")]
    return {SETTINGS: f"{milliseconds} {seed}", "PYTHONPATH": os.pathsep.join(filter(None, paths))}


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--delay-peers",
        type=int,
        default=0,
        metavar="MS",
        help="delay each message between real nodes by up to this many milliseconds",
    )
    parser.addoption(
        "--delay-seed", type=int, metavar="N", help="the seed of those delays (default: a new one)"
    )


def pytest_configure(config: pytest.Config) -> None:
    milliseconds, seed = config.getoption("delay_peers"), config.getoption("delay_seed")
    if milliseconds < 0:
        raise pytest.UsageError("--delay-peers must not be negative")
    if not milliseconds or hasattr(config, "workerinput"):  # A worker inherits the variables.
        return
    if "TESTED_PROGRAM" in os.environ or "TESTED_UPDATE" in os.environ:
        raise pytest.UsageError("--delay-peers has no effect on a built program")
    seed = random.randrange(1_000_000) if seed is None else seed
    os.environ.update(delay_environment(milliseconds, seed))


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter) -> None:
    if SETTINGS in os.environ:
        milliseconds, seed = os.environ[SETTINGS].split()
        terminalreporter.write_line(f"ran with --delay-peers={milliseconds} --delay-seed={seed}")
