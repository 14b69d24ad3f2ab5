"""Entry point of the `garage-lite` command: runs the CLI and exits with its exit code.

Python 3.6 must be able to run this file, so that it can say how to get the version that is needed.
That is why `main` imports the CLI itself: `lazy import` would be a syntax error there.
"""

import sys

PYTHON_MIN = (3, 15)


def main() -> None:
    if sys.version_info < PYTHON_MIN:
        needed, found = (".".join(map(str, each[:2])) for each in (PYTHON_MIN, sys.version_info))
        sys.exit(
            f"Error: Garage Lite needs Python {needed} or newer, but this is Python {found}.\n"
            "Install uv (https://docs.astral.sh/uv/), which downloads that Python. This command\n"
            "in the source folder then installs `garage-lite`:\n"
            f"    uv tool install --python {needed} .\n"
            "The single file needs no Python: see garage_lite/web/manual/install.md."
        )
    from garage_lite.cli import main as run

    sys.exit(run(sys.argv[1:]))


if __name__ == "__main__":
    main()
