"""Runs `garage-lite` as on a Python that lacks every optional name and module.

The names are those that builds from conda-forge or pyenv, or for other systems, can lack.
"""

import importlib
import os
import runpy
import sys

TCP_NOTSENT_LOWAT = 25
"""For tests that read the option, which conda-forge's Python does not know."""

OPTIONAL_NAMES = {
    "errno": "EUCLEAN",
    "os": "O_DIRECT POSIX_FADV_DONTNEED RWF_NOWAIT copy_file_range fdatasync nice pidfd_open"
    " posix_fadvise posix_fallocate preadv pwritev sched_getaffinity",
    "socket": "EAI_ADDRFAMILY EAI_NODATA SO_REUSEPORT TCP_KEEPCNT TCP_KEEPIDLE TCP_KEEPINTVL"
    " TCP_NOTSENT_LOWAT",
    "time": "CLOCK_BOOTTIME",
}
OPTIONAL_MODULES = ("bz2", "ctypes", "curses", "dbm", "lzma", "readline", "sqlite3", "tkinter")


def remove_optional_parts() -> None:
    for module, names in OPTIONAL_NAMES.items():
        for name in names.split():
            vars(importlib.import_module(module)).pop(name, None)
    os.process_cpu_count = os.cpu_count  # as `os` defines it without sched_getaffinity
    sys.modules.update(dict.fromkeys(OPTIONAL_MODULES))  # None makes an import fail


if __name__ == "__main__":
    remove_optional_parts()
    runpy.run_module("garage_lite", run_name="__main__")
