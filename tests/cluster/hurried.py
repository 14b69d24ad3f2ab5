"""`garage-lite` as a program in which what is rare comes every second.

Threads take turns a hundred times as often, the newest rows are written out and merged all the
time, what is looked at twice a minute is looked at many times a second, and frames are sealed by
threads however few cores there are. The simulator has no threads: it can't show what goes wrong
between them.
"""

import sys

from garage_lite.core import limits


def main() -> None:
    # Before anything else is imported, which takes these for its own.
    vars(limits).update(MEMORY_MEMTABLE=64 * limits.KIB, LOG_FILE_BYTES=2 * limits.MIB)
    from garage_lite import cli
    from garage_lite.server import listeners
    from garage_lite.server import main as server_main
    from garage_lite.web.admin.health.monitor import HealthMonitor

    tune = server_main.tune_interpreter

    def hurry() -> None:
        tune()
        sys.setswitchinterval(sys.getswitchinterval() / 100)

    vars(server_main).update(tune=hurry, CORES_TO_SPARE=1)
    vars(listeners).update(TOLD_SECONDS=0.05, Watcher=lambda context: HealthMonitor(context, 0.02))
    sys.exit(cli.main(sys.argv[1:]))


if __name__ == "__main__":
    main()
