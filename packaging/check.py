#!/usr/bin/env python3
"""Run one of the checks of built programs, packages and images in packaging/checks/.

python3 packaging/check.py installtest dist/garage-lite_0.7.0_amd64.deb
python3 packaging/check.py installtest --help
"""

from __future__ import annotations

import argparse
import importlib
import sys

import release

CHECKS = (
    "armtest",
    "boardtest",
    "boottest",
    "imagetest",
    "installtest",
    "repeattest",
    "smallboard",
    "updatetest",
    "upgradetest",
)
NEED_DEPENDENCIES = ("boottest", "imagetest", "installtest", "updatetest", "upgradetest")
"""These checks sign updates, for which they import Garage Lite and its dependencies."""


def main() -> None:
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    parser.add_argument("check", choices=CHECKS)
    name = parser.parse_args(sys.argv[1:2]).check
    if name in NEED_DEPENDENCIES:
        # This may restart the program in .venv, so it needs the complete command line.
        release.with_packages()
    sys.argv = [f"{sys.argv[0]} {name}", *sys.argv[2:]]
    importlib.import_module(f"checks.{name}").main()


if __name__ == "__main__":
    main()
