"""Generates the --help text from the table of commands."""

from __future__ import annotations

import textwrap
from collections.abc import Iterable, Sequence
from typing import Final

from garage_lite.cli.shell.command import JSON, PROGRAM, Command, Commands, Option
from garage_lite.cli.shell.contents import ENTRIES, SECTIONS

WIDTH: Final = 80
NAME_WIDTH_MAX: Final = 28
"""A longer name gets a line of its own, so that the descriptions keep their room."""

Row = tuple[str, str]

_HELP: Final = ("-h, --help", "Print this help")
_VERSION: Final = ("-V, --version", "Print the version")
_JSON: Final = (JSON.names[0], "Print JSON, if the command lists or shows something")
_GLOBAL_OPTIONS: Final = f"Run `{PROGRAM} help options` for global options, such as --config."


def help_text(path: tuple[str, ...], commands: Commands) -> str:
    """Return the help of the program, of a group or of a command."""
    if path in commands:
        return _command_help(commands[path])
    return _group_help(path, commands) if path else _program_help()


def options_help(global_options: Sequence[Option]) -> str:
    """Return the help that `help options` prints."""
    about = (
        "Global options go before or after the command. After it, -h alone prints its help, and an"
        " option of the command takes precedence over one of the same name. The brackets name the"
        " environment variable that sets an option, and its default."
    )
    rows = [*_option_rows(global_options), _JSON, ("--help", "Print the help"), _VERSION]
    return _paragraphs(_wrapped(about), _table("Global Options", rows))


def _program_help() -> str:
    width = max(map(len, ENTRIES))
    options = [("-c, --config", "Configuration file [/etc/garage.toml]"), _JSON, _VERSION]
    return _paragraphs(
        [
            f"{PROGRAM}: a self-hosted S3 object store, compatible with Garage",
            f"Usage: {PROGRAM} [OPTIONS] <COMMAND>",
        ],
        *(
            _table(heading, [(name, entry.summary) for name, entry in entries.items()], width)
            for heading, entries in SECTIONS.items()
        ),
        [
            *_table("Options", options, width),
            f"For more, run `{PROGRAM} help <COMMAND>` or `{PROGRAM} help options`.",
        ],
    )


def _group_help(path: tuple[str, ...], commands: Commands) -> str:
    (name,) = path
    rows = [(p[-1], each.about) for p, each in commands.items() if p[0] == name and not each.hidden]
    return _paragraphs(
        [f"Usage: {PROGRAM} [OPTIONS] {name} <COMMAND>"],
        _wrapped(ENTRIES[name].about),
        _table("Commands", rows),
        _examples(path, ENTRIES[name].examples),
        [f"Run `{PROGRAM} {name} <COMMAND> --help` for a command's options."],
    )


def _command_help(command: Command) -> str:
    arguments: list[Row] = []
    for positional in command.positionals:
        arguments.append((f"<{positional.name}>", positional.about))
        arguments += [(f"  {word}", about) for word, about in positional.choices.items()]
    return _paragraphs(
        [*_wrapped(command.about), *_wrapped(command.exit_note)],
        [command.usage_line],
        _table("Arguments", arguments),
        _table("Options", [*_option_rows(command.options), _HELP]),
        _examples(command.path, command.examples),
        [_GLOBAL_OPTIONS],
    )


def _option_rows(options: Iterable[Option]) -> list[Row]:
    return [
        (", ".join(option.names) + (f" <{option.value}>" if option.value else ""), option.about)
        for option in options
    ]


def _examples(path: tuple[str, ...], examples: Sequence[str]) -> list[str]:
    """A long example is continued with a backslash before an option, so that it can be pasted."""
    lines = ["Examples:" if len(examples) > 1 else "Example:"] if examples else []
    for example in examples:
        first, *options = f"  {' '.join((PROGRAM, *path, example))}".rstrip().split(" --")
        lines.append(first)
        for option in options:
            if len(lines[-1]) + len(option) + len(" -- \\") > WIDTH:
                lines[-1] += " \\"
                lines.append("   ")
            lines[-1] += f" --{option}"
    return lines


def _table(heading: str, rows: Sequence[Row], width: int = 0) -> list[str]:
    width = width or max((len(name) for name, _ in rows if len(name) <= NAME_WIDTH_MAX), default=0)
    indent = " " * (width + 4)
    lines = [f"{heading}:"] if rows else []
    for name, about in rows:
        first, *rest = _wrapped(about, WIDTH - len(indent))
        lines += (
            [f"  {name:<{width}}  {first}"] if len(name) <= width else [f"  {name}", indent + first]
        )
        lines += [indent + line for line in rest]
    return lines


def _wrapped(text: str, width: int = WIDTH) -> list[str]:
    return textwrap.wrap(text, width, break_long_words=False, break_on_hyphens=False)


def _paragraphs(*paragraphs: Sequence[str]) -> str:
    return "\n\n".join("\n".join(lines) for lines in paragraphs if lines)
