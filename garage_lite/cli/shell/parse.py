"""Parses a command line against a table of commands, the way clap parses Garage's.

Options may follow positional arguments, short flags may be combined (`-be`), values may be attached
(`--zone=dc1`, `-zdc1`), and `--` ends the options. Global options may come before or after the
command, unless it has an option of the same name. As in Garage, `-h` means the host before the
command, and help after the command's first word. There it means the host too if `ID@HOST` follows.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from typing import Any
lazy import difflib

from garage_lite.cli.shell.command import JSON, PROGRAM, Command, Commands, Option, Positional
from garage_lite.core.text.normalize import DASHES, SPACES, plain
lazy from garage_lite.cli.shell.usage import help_text, options_help

Values = dict[str, Any]
Parser = Callable[[Sequence[str]], tuple[Command, Values]]
"""`parse` with the program's commands and options."""


class UsageError(Exception):
    """The command line is invalid. The message gives the reason."""


class HelpRequested(Exception):
    """Carries the help `text` for --help, or for an incomplete command if `explicit` is false."""

    def __init__(self, text: str, explicit: bool = True) -> None:
        super().__init__(text)
        self.text = text
        self.explicit = explicit


class VersionRequested(Exception):
    """Raised for --version."""


def parse(
    arguments: Sequence[str], commands: Commands, global_options: Sequence[Option]
) -> tuple[Command, Values]:
    """Return the command and the values of its arguments, including global options, by field name.

    Flags are booleans, and options are strings, lists or None. Raises UsageError, HelpRequested or
    VersionRequested.
    """
    reader = _Reader(arguments, commands, global_options)
    path: tuple[str, ...] = ()
    while path not in commands:
        path = _extend_path(path, reader.word(path), commands)
    command = commands[path]
    reader.read_command(command)
    return command, reader.values


def _extend_path(path: tuple[str, ...], word: str, commands: Commands) -> tuple[str, ...]:
    if not any(known[: len(path) + 1] == (*path, word) for known in commands):
        raise UsageError(_no_command(path, word, commands))
    return (*path, word)


class _Reader:
    """Consumes the arguments from left to right."""

    def __init__(
        self, arguments: Sequence[str], commands: Commands, global_options: Sequence[Option]
    ) -> None:
        self._commands = commands
        self._path: tuple[str, ...] = ()
        self._arguments = list(arguments)
        self._at = 0
        self._globals = global_options
        self._known = {name: each for each in (*global_options, JSON) for name in each.names}
        self.values: Values = {}
        self._set_defaults((*global_options, JSON))

    @property
    def _done(self) -> bool:
        return self._at >= len(self._arguments)

    def word(self, path: tuple[str, ...]) -> str:
        """Return the next word of the command's name, consuming any global options before it."""
        while not self._done:
            argument = self._take_word(self._known)
            if argument == "help":
                raise self._help_on_next_words(path)
            if argument == "--help" or (path and self._is_short_help(argument)):
                raise self._help(path)
            if argument in ("--version", "-V"):
                raise VersionRequested
            if not argument.startswith("-") or argument == "-":
                # A no-break space in a pasted command does not separate words in the shell.
                first, *rest = re.split(f"[{SPACES}]+", argument.strip(SPACES))
                self._arguments[self._at : self._at] = rest
                return plain(first)
            self._option(argument, self._known)
        raise self._help(path, explicit=False)

    def _is_short_help(self, argument: str) -> bool:
        following = "" if self._done else self._arguments[self._at]
        return argument == "-h" and not re.match(r"[0-9a-fA-F]+@", following)

    def _help(self, path: tuple[str, ...], explicit: bool = True) -> HelpRequested:
        return HelpRequested(help_text(path, self._commands), explicit)

    def _help_on_next_words(self, path: tuple[str, ...]) -> HelpRequested:
        """Return the help that the words after `help` ask for."""
        if self._arguments[self._at :] in (["options"], ["flags"]):
            return HelpRequested(options_help(self._globals))
        for word in self._arguments[self._at :]:
            if path in self._commands or word.startswith("-"):
                break
            path = _extend_path(path, word, self._commands)
        return self._help(path)

    def read_command(self, command: Command) -> None:
        self._path = command.path
        self._set_defaults([option for option in command.options if option is not JSON])
        known = self._known | {name: option for option in command.options for name in option.names}
        words: list[str] = []
        while not self._done:
            argument = self._take_word(known)
            if argument == "--":
                words += self._arguments[self._at :]
                break
            if argument == "--help" or self._is_short_help(argument):
                raise self._help(command.path)
            if argument in ("--version", "-V") and argument not in known:
                raise VersionRequested
            if argument.startswith("-") and argument != "-":
                option = self._option(argument, known)
                if option.many and words:
                    self._read_more_values(option)
            else:
                words.append(argument)
        if self.values[JSON.field] and JSON not in command.options:
            raise UsageError(
                f"`{' '.join(command.path)}` has no --json, which is for the commands that list or"
                " show something"
            )
        self._assign_positionals(command, words)
        for option in command.options:
            if option.required and self.values[option.field] is None:
                raise UsageError(
                    f"{option.names[-1]} <{option.value}> is missing\n\n{command.usage_line}"
                )

    def _set_defaults(self, options: Sequence[Option]) -> None:
        for option in options:
            empty: Any = False if option.value is None else [] if option.many else None
            self.values[option.field] = empty

    def _take(self) -> str:
        self._at += 1
        return self._arguments[self._at - 1]

    def _take_word(self, known: Mapping[str, Option]) -> str:
        """Take an argument, and restore the hyphens of an option that a word processor changed."""
        argument = self._take()
        match = re.fullmatch(rf"[-{DASHES}]{{1,2}}([-\w{DASHES}]+)(=.*)?", argument, re.DOTALL)
        if match is None or argument.isascii():
            return argument
        name = plain(match[1])
        name = f"-{name}" if len(name) == 1 else f"--{name}"
        return name + (match[2] or "") if name in known or name == "--help" else argument

    def _read_more_values(self, option: Option) -> None:
        """Consume further values of a multi-valued option (`assign NODE -t a b`).

        Before the first positional argument such an option gets only one value, so that it does not
        consume that argument.
        """
        while not self._done and not self._arguments[self._at].startswith("-"):
            self.values[option.field].append(self._take())

    def _option(self, argument: str, known: Mapping[str, Option]) -> Option:
        """Consume an option and its value, and return the option. For combined flags, return the
        last one."""
        if argument.startswith("--"):
            name, equals, attached = argument.partition("=")
            option = self._find(name, known)
            if option.value is None and equals:
                raise UsageError(f"{name} takes no value")
            self._set(name, option, attached if equals else None)
            return option
        letters = argument[1:]
        while letters:
            name, letters = f"-{letters[0]}", letters[1:]
            option = self._find(name, known)
            self._set(name, option, letters.removeprefix("=") if letters else None)
            if option.value is not None:
                break
        return option

    def _find(self, name: str, known: Mapping[str, Option]) -> Option:
        option = known.get(name)
        if option is None:
            raise UsageError(f"unknown option {name}{_suggest(name, known, self._path)}")
        return option

    def _set(self, name: str, option: Option, value: str | None) -> None:
        if option.value is None:
            self.values[option.field] = True
            return
        if value is None:
            if self._done:
                hint = " (for help: --help)" if name == "-h" else ""
                raise UsageError(f"{name} needs a value: {name} <{option.value}>{hint}")
            value = self._take()
        if option.many:
            self.values[option.field].append(value)
        elif self.values[option.field] is not None:
            raise UsageError(f"{name} was given twice")
        else:
            self.values[option.field] = value

    def _assign_positionals(self, command: Command, words: list[str]) -> None:
        for positional in command.positionals:
            if positional.many:
                self.values[positional.field], words = words, []
            else:
                self.values[positional.field] = words.pop(0) if words else None
            if positional.required and not self.values[positional.field]:
                raise UsageError(f"<{positional.name}> is missing\n\n{command.usage_line}")
            _check_choice(positional, self.values[positional.field])
        if words:
            raise UsageError(f"unexpected argument {words[0]!r}\n\n{command.usage_line}")


def _check_choice(positional: Positional, word: str | None) -> None:
    if positional.choices and word is not None and word not in positional.choices:
        expected = ", ".join(positional.choices)
        raise UsageError(f"<{positional.name}> can't be {word!r}; expected one of {expected}")


def _suggest(word: str, known: Mapping[str, Any] | Sequence[str], path: tuple[str, ...]) -> str:
    close = difflib.get_close_matches(word, list(known), n=1, cutoff=0.6)
    return (
        f" (did you mean {close[0]}?)" if close else f" (see {' '.join((PROGRAM, *path))} --help)"
    )


def _no_command(path: tuple[str, ...], word: str, commands: Commands) -> str:
    known = {c[len(path)] for c in commands if c[: len(path)] == path and len(c) > len(path)}
    return f"unknown command {' '.join((*path, word))!r}{_suggest(word, sorted(known), path)}"
