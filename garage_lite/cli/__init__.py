"""The command-line interface, with Garage's commands and output. It controls a node over RPC.

`main` parses the arguments and imports only the function that implements the command. User errors
and node errors become one `Error: ...` line on stderr and exit code 1.

    grammar/       the table of all commands, arguments and options
    completions    shell completion
    shell/         argument parsing, help, dispatch and terminal output
    remote/        commands that call a running node's Admin API
    local/         commands that run a node or work on local files
"""

from __future__ import annotations

import errno
import os
import sys
from collections.abc import Sequence
from functools import partial
from typing import Final

lazy from garage_lite import FEATURES, __version__
lazy from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
lazy from garage_lite.cli.shell.minio_line import translate
lazy from garage_lite.cli.shell.parse import HelpRequested, UsageError, VersionRequested, parse
lazy from garage_lite.cli.shell.run import expand_paths, run
lazy from garage_lite.cli.shell.terminal import print_error
lazy from garage_lite.updates.launcher import launch_new_version

INTERRUPTED: Final = 130
"""The exit code that shells use for a command interrupted by Ctrl-C."""
SERVER_COMMANDS: Final = (("server",), ("quick-start",), ("appliance",))
"""Commands that run a node, and that are therefore handed to a pending new version of the
program."""
LINUX_COMMANDS: Final = (
    *SERVER_COMMANDS,
    ("caretaker",),
    ("doctor",),
    ("export",),
    *(("backup", verb) for verb in ("create", "list", "verify", "restore")),
)
"""Commands that run a node or its storage code, whose durability depends on Linux."""


def main(arguments: Sequence[str]) -> int:
    """Run one command line and return the exit code.

    Ctrl-C and a closed output pipe (`| head`) end the command without a message.
    """
    try:
        status = _main(arguments)
        sys.stdout.flush()
    except OSError as error:
        if error.errno not in (errno.EPIPE, errno.ENOSPC):
            raise
        if error.errno == errno.ENOSPC:
            print(f"Error: {error.strerror}", file=sys.stderr)
        # Discard the buffered output, which the interpreter would otherwise try to flush again at
        # exit.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        return 1
    except KeyboardInterrupt:
        return INTERRUPTED
    return status


def runs_on(platform: str, command: tuple[str, ...]) -> bool:
    """Return whether a command works on a `sys.platform`. macOS and BSD can control a remote node,
    but Windows lacks modules that every command imports."""
    if platform.startswith(("linux", "android")):
        return True
    return platform != "win32" and command not in LINUX_COMMANDS


def _main(arguments: Sequence[str]) -> int:
    parser = partial(parse, commands=COMMANDS, global_options=GLOBAL_OPTIONS)
    try:
        try:
            command, values = parser(arguments)
        except UsageError:
            translated, ignored = translate(arguments)
            command, values = parser(translated)
            values["ignored_options"] = ignored
    except HelpRequested as wanted:
        print(wanted.text, file=sys.stdout if wanted.explicit else sys.stderr)
        return 0 if wanted.explicit else 1
    except VersionRequested:
        print(f"garage-lite {__version__} [features: {', '.join(FEATURES)}]")
        return 0
    except UsageError as error:
        print_error(str(error))
        return 1
    if not runs_on(sys.platform, command.path):
        print_error(
            f"`garage-lite {' '.join(command.path)}` needs Linux, so on this system run it in the"
            " container, as garage_lite/web/manual/container.md describes."
        )
        return 1
    if command.path in SERVER_COMMANDS:
        status = launch_new_version(arguments, os.environ)
        if status is not None:
            return status
    expand_paths(values, (*GLOBAL_OPTIONS, *command.options, *command.positionals))
    return run(command.run, values, os.environ, parser)
