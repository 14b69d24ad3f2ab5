"""The command line: Garage's grammar and output lines, spoken to a node over RPC.

Parses, finds the one function a command means, imports only that. Errors of people and nodes
become one `Error: ...` line on stderr and exit code 1.
"""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from typing import Final

INTERRUPTED: Final = 130
"""What shells call a command that Ctrl-C ended."""
NODES: Final = (("server",), ("appliance",))
"""Commands that a new version of the program may take over."""


def main(arguments: Sequence[str]) -> int:
    """Run one command line; the exit code. Says nothing about Ctrl-C, nor about a reader of the
    output that has left (`| head`)."""
    try:
        status = _main(arguments)
        sys.stdout.flush()
    except BrokenPipeError:
        # What is still buffered has nowhere to go, and the exit would try again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return status


def _main(arguments: Sequence[str]) -> int:
    from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
    from garage_lite.cli.shell.parse import HelpWanted, UsageError, VersionWanted, parse
    from garage_lite.cli.shell.terminal import print_error

    try:
        command, values = parse(arguments, COMMANDS, GLOBAL_OPTIONS)
    except HelpWanted as wanted:
        print(wanted.text, file=sys.stdout if wanted.asked else sys.stderr)
        return 0 if wanted.asked else 1
    except VersionWanted:
        from garage_lite import FEATURES, __version__

        print(f"garage-lite {__version__} [features: {', '.join(FEATURES)}]")
        return 0
    except UsageError as error:
        print_error(str(error))
        return 1
    if command.path in NODES:
        from garage_lite.updates.launcher import launched

        status = launched(arguments, os.environ)
        if status is not None:
            return status
    from garage_lite.cli.shell.run import run

    return run(command.run, values, os.environ)
