"""`garage-lite` as a program in which what is rare comes every second.

Threads take turns a hundred times as often, the newest rows are written out and merged all the
time, what is looked at twice a minute is looked at many times a second, and frames are sealed by
threads however few cores there are. The simulator has no threads: it can't show what goes wrong
between them.
"""

import sys

from garage_lite.core import limits


def override(module, **values) -> None:
    """Replace names of a module. A name that the module does not have is an error."""
    assert values.keys() <= vars(module).keys(), values.keys() - vars(module).keys()
    vars(module).update(values)


def main() -> None:
    # Set before the other imports, which copy these values.
    override(limits, MEMORY_MEMTABLE=64 * limits.KIB, LOG_FILE_BYTES=2 * limits.MIB)
    from garage_lite import cli
    from garage_lite.server import listeners
    from garage_lite.server import main as server_main
    from garage_lite.web.admin.health.monitor import HealthMonitor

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
