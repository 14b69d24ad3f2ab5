"""The definition of a CLI command: its name, arguments, options and implementing function."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

PROGRAM: Final = "garage-lite"


class Option(NamedTuple):
    names: tuple[str, ...]
    about: str
    value: str | None = None
    """The value's placeholder in the help text. None for a flag."""
    many: bool = False
    required: bool = False
    kind: str | None = None
    """See `Positional.kind`."""
    stored_as: str | None = None
    """Its `field`, if an argument has the same name."""

    @property
    def field(self) -> str:
        if self.stored_as:
            return self.stored_as
        long = [name for name in self.names if name.startswith("--")]
        return (long or list(self.names))[0].lstrip("-").replace("-", "_")


class Positional(NamedTuple):
    name: str
    about: str
    required: bool = True
    many: bool = False
    choices: Mapping[str, str] = frozendict()
    """The allowed values with their descriptions. If it is empty, any value is allowed."""
    kind: str | None = None
    """The kind of name, for shell completion: bucket, key, node, token, file, ..."""

    @property
    def field(self) -> str:
        return self.name.lower().replace("-", "_")


class Command(NamedTuple):
    path: tuple[str, ...]
    about: str
    positionals: tuple[Positional, ...]
    options: tuple[Option, ...]
    hidden: bool
    run: str
    """The implementing function, as `module:function` relative to the `cli` package."""
    exit_note: str = ""
    examples: tuple[str, ...] = ()

    @property
    def usage_line(self) -> str:
        words = ["Usage:", PROGRAM, *self.path, *(["[OPTIONS]"] if self.options else [])]
        for each in self.positionals:
            name = f"<{each.name}>" if each.required else f"[{each.name}]"
            words.append(name + "..." * each.many)
        return " ".join(words)


Commands = Mapping[tuple[str, ...], Command]

JSON: Final = Option(("--json",), "Print the result as JSON", stored_as="prints_json")


def value_option(
    name: str, value: str, about: str, short: str | None = None, kind: str | None = None
) -> Option:
    """Define an option that has a value. `value` is its placeholder in the help text. The
    placeholder FILE implies the kind `file`."""
    kind = "file" if value == "FILE" else kind
    return Option((short, name) if short else (name,), about, value, kind=kind)


def flag(name: str, about: str, short: str | None = None) -> Option:
    """Define an option without a value."""
    return Option((short, name) if short else (name,), about)


def command(
    path: str,
    about: str,
    *arguments: Positional | Option,
    run: str,
    hidden: bool = False,
    fails_if: str = "",
    shows: bool = False,
    examples: tuple[str, ...] = (),
) -> Command:
    """Define a command. The help text lists the arguments in the order given.

    A command that lists or `shows` something takes `--json`; see json_output.py. Each of the
    `examples` is what follows the command's name.
    """
    if shows:
        arguments = (*arguments, JSON)
    return Command(
        tuple(path.split()),
        about,
        tuple(a for a in arguments if isinstance(a, Positional)),
        tuple(a for a in arguments if isinstance(a, Option)),
        hidden,
        run,
        fails_if and f"The exit code is 1 if {fails_if}.",
        examples,
    )
