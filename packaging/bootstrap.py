#!/usr/bin/env python3
"""Run a node, or test the tree, from a fresh checkout.

    python3 packaging/bootstrap.py run
    python3 packaging/bootstrap.py test [--long [PART,...] [--selection]] [arguments for pytest]

`run` calls `garage-lite quick-start`, which runs a node on loopback in the foreground. `test`
runs the standard tier of the tests, or with `--long` the long tier; see `testrun.py`. Both first
install what they need (see `environment.py`), so this script imports only the standard library.
Python 3.6 can still run it far enough to say how to get the version that is needed.
"""

import argparse
import os
import shlex
import sys

PYTHON_MIN = (3, 15)


def main() -> None:
    refusal = unsupported(sys.platform, sys.version_info[:2], sys.argv)
    if refusal:
        sys.exit(refusal)
    arguments, pytest_arguments = parse_arguments(sys.argv[1:])
    if arguments.verb == "run":
        quick_start()
    import testrun  # imports from tests/, which `run` must work without

    sys.exit(testrun.run(arguments.long, pytest_arguments, selection=arguments.selection))


def unsupported(platform: str, version: "tuple[int, int]", command: "list[str]") -> str:
    """Why this system or Python can't run `command` and what to do instead, or "" if it can."""
    if platform != "linux":
        return (
            "Garage Lite runs only on Linux, so use its container on this system:"
            " see garage_lite/web/manual/container.md."
        )
    if version < PYTHON_MIN:
        needed, found = (".".join(map(str, each)) for each in (PYTHON_MIN, version))
        words = " ".join(map(shlex.quote, command))
        return (
            f"Garage Lite needs Python {needed} or newer, but {sys.executable} is {found}.\n"
            "Install uv (https://docs.astral.sh/uv/), which downloads that Python, and run:\n"
            f"    uv run --no-project --python {needed} {words}\n"
            "The single file runs a node without Python: see garage_lite/web/manual/install.md."
        )
    return ""


def parse_arguments(words: "list[str]") -> "tuple[argparse.Namespace, list[str]]":
    """This script's own arguments, and those for pytest."""
    parser = argparse.ArgumentParser(description=(__doc__ or "").split("\n", 1)[0])
    verbs = parser.add_subparsers(dest="verb", required=True)
    verbs.add_parser("run", help="start a node")
    test = verbs.add_parser(
        "test",
        help="check format, lint and types, and run the standard tier of the tests",
        epilog="Other arguments go to pytest. A named file or folder runs whatever its tier.",
        allow_abbrev=False,
    )
    test.add_argument(
        "--long",
        nargs="?",
        const="long",
        default=[],
        type=_long_parts,
        metavar="PART,...",
        help="run the long tier instead, or only these parts of it (see docs/testing.md)",
    )
    test.add_argument(
        "--selection",
        action="store_true",
        help="with --long: run only the tests that CI runs for every change",
    )
    arguments, rest = parser.parse_known_args(words)
    if rest and arguments.verb == "run":
        parser.error(f"unknown arguments: {' '.join(rest)}")
    if arguments.verb == "test" and arguments.selection and not arguments.long:
        parser.error("--selection needs --long")
    return arguments, rest


def _long_parts(names: str) -> "list[str]":
    import testrun

    try:
        return testrun.parse_long_parts(names)
    except ValueError as error:
        raise argparse.ArgumentTypeError(str(error)) from None


def quick_start() -> None:
    """Install the program into the checkout, and replace this process with it."""
    import environment

    program = str(environment.ensure_venv().with_name("garage-lite"))
    os.execv(program, [program, "quick-start"])


if __name__ == "__main__":
    main()
