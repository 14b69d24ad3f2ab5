"""What a command of the CLI is: words, arguments, options, and the function that runs it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Final

PROGRAM: Final = "garage-lite"


@dataclass(frozen=True)
class Option:
    names: tuple[str, ...]
    about: str
    value: str | None = None
    """What the value is called; None for a flag."""
    many: bool = False
    required: bool = False
    kind: str | None = None
    """As of a Positional."""

    @property
    def field(self) -> str:
        long = [name for name in self.names if name.startswith("--")]
        return (long or list(self.names))[0].lstrip("-").replace("-", "_")


@dataclass(frozen=True)
class Positional:
    name: str
    about: str
    required: bool = True
    many: bool = False
    choices: Mapping[str, str] = field(default_factory=dict)
    """What it must be one of, if anything, with what each means."""
    kind: str | None = None
    """What it names, for completion: bucket, key, node, token, file, ..."""

    @property
    def field(self) -> str:
        return self.name.lower().replace("-", "_")


@dataclass(frozen=True)
class Command:
    path: tuple[str, ...]
    about: str
    positionals: tuple[Positional, ...] = ()
    options: tuple[Option, ...] = ()
    hidden: bool = False
    run: str = field(kw_only=True)
    """`module:function` below the CLI package."""


Commands = Mapping[tuple[str, ...], Command]


def valued(
    name: str, value: str, about: str, short: str | None = None, kind: str | None = None
) -> Option:
    """An option with a value, which the help calls `value`."""
    return Option((short, name) if short else (name,), about, value, kind=kind)


def flag(name: str, about: str, short: str | None = None) -> Option:
    """An option without a value."""
    return Option((short, name) if short else (name,), about)


def command(
    path: str,
    about: str,
    *arguments: Positional | Option,
    run: str,
    hidden: bool = False,
) -> Command:
    """Arguments in the order in which the help shows them."""
    return Command(
        tuple(path.split()),
        about,
        tuple(a for a in arguments if isinstance(a, Positional)),
        tuple(a for a in arguments if isinstance(a, Option)),
        hidden,
        run=run,
    )
