"""Entry point of the `garage-lite` command: runs the CLI and exits with its exit code.

An old Python 3 must be able to run this file, so that it can say which version is needed.
"""

import sys

PYTHON_MIN = (3, 15)


def main() -> None:
    if sys.version_info < PYTHON_MIN:
        needed, found = (".".join(map(str, each[:2])) for each in (PYTHON_MIN, sys.version_info))
        sys.exit(f"Error: Garage Lite needs Python {needed} or newer, but this is Python {found}.")
    from garage_lite.cli import main as run

    sys.exit(run(sys.argv[1:]))


if __name__ == "__main__":
    main()
