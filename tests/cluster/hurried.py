"""Runs `garage-lite` with settings that make rare events happen every second.

Threads switch a hundred times as often. Memtables are flushed and compacted constantly. Checks that
normally run twice a minute run many times per second. Frames are encrypted in threads regardless of
the number of cores. The simulator has no threads, so it cannot find races between them.
"""

import sys

from garage_lite.core import limits


def override(module, **values) -> None:
    """Replace attributes of a module. Each attribute must already exist."""
    assert values.keys() <= vars(module).keys(), values.keys() - vars(module).keys()
    vars(module).update(values)


def main() -> None:
    # Set before the other imports, which copy these values.
    override(limits, MEMORY_MEMTABLE=64 * limits.KIB, LOG_FILE_BYTES=2 * limits.MIB)
    from garage_lite import cli
    from garage_lite.server import listeners
    from garage_lite.server import main as server_main
    from garage_lite.services.alerts.monitor import HealthMonitor

    tune = server_main.tune_interpreter

    def hurry() -> None:
        tune()
        sys.setswitchinterval(sys.getswitchinterval() / 100)

    override(server_main, tune_interpreter=hurry, THREADED_CIPHER_CORES_MIN=1)
    override(
        listeners,
        STATUS_REFRESH_SECONDS=0.05,
        HealthMonitor=lambda context: HealthMonitor(context, 0.02),
    )
    sys.exit(cli.main(sys.argv[1:]))


if __name__ == "__main__":
    main()
