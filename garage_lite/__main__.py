"""Entry point of the `garage-lite` command: runs the CLI and exits with its exit code."""

from __future__ import annotations

import sys

from garage_lite.cli import main as run


def main() -> None:
    sys.exit(run(sys.argv[1:]))


if __name__ == "__main__":
    main()
