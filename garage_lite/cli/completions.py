"""Shell completion: the `completions` command prints a script that calls this program for
candidates.

The candidates are computed here for all shells. They come from the grammar, or, for buckets, keys,
nodes and similar names, from the node that the command line selects.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shlex
from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Final

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.cli.shell.command import Command, Option
from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.parse import Values
from garage_lite.cli.shell.run import with_node
from garage_lite.core.errors import GarageLiteError
from garage_lite.web.admin.api import ops
lazy from garage_lite.services.operations import OPERATIONS

NODE_SECONDS: Final = 3.0
"""Maximum time to wait for candidates from a node."""

_BASH: Final = """\
_garage_lite() {
    local IFS=$'\\n'
    COMPREPLY=($("${COMP_WORDS[0]}" completion-words -- "${COMP_LINE:0:COMP_POINT}" 2>/dev/null))
}
complete -o default -F _garage_lite garage-lite
"""
_ZSH: Final = """\
#compdef garage-lite
_garage_lite() {
    local -a found
    found=("${(@f)$("${words[1]}" completion-words -- "$LBUFFER" 2>/dev/null)}")
    found=("${(@)found:#}")
    if (( $#found )); then compadd -a found; else _files; fi
}
if [ "$funcstack[1]" = "_garage_lite" ]; then
    _garage_lite "$@"
else
    (( $+functions[compdef] )) || { autoload -Uz compinit && compinit; }
    compdef _garage_lite garage-lite
fi
"""
_FISH: Final = """\
function __garage_lite
    set -l found (garage-lite completion-words -- (commandline -cp | string collect) 2>/dev/null)
    if test (count $found) -gt 0
        printf '%s\\n' $found
    else
        __fish_complete_path (commandline -ct)
    end
end
complete -c garage-lite -f -a '(__garage_lite)'
"""
_SCRIPTS: Final = {"bash": _BASH, "zsh": _ZSH, "fish": _FISH}


def completions(context: Context) -> None:
    """Print the completion script for a shell."""
    print(_SCRIPTS[context.values["shell"]], end="")


def words(context: Context) -> None:
    """Print the candidates for the last word, one per line. Print nothing if a file name is
    expected."""
    line = _parse_line(context.values["line"])
    found = line.words if line.kind is None else _fetch_names(line, context)
    for word in found:
        if word.startswith(line.last):
            print(word)


@dataclass
class _Line:
    """A partially typed command line and its completion candidates."""

    last: str
    """The partial word to complete."""
    values: Values
    """Values of the options that select the node."""
    words: list[str] = field(default_factory=list)
    kind: str | None = None
    """The kind of name that comes next, if the candidates must be fetched from a node."""


def _parse_line(text: str) -> _Line:
    typed = _split(text)[1:]
    last = typed.pop() if typed else ""
    line = _Line(last, {each.field: None for each in GLOBAL_OPTIONS})
    path: tuple[str, ...] = ()
    placed = 0
    waiting: Option | None = None
    for word in typed:
        if waiting is not None:
            line.values[waiting.field] = word
            waiting = None
        elif word.startswith("-"):
            name, attached, value = word.partition("=")
            option = _options(path).get(name)
            if option is not None and option.value is not None:
                waiting = None if attached else option
                line.values[option.field] = value
        elif path in COMMANDS:
            placed += 1
        else:
            path = (*path, word)
    if waiting is not None:
        line.kind = waiting.kind
    elif last.startswith("-"):
        line.words = [name for name in (*_options(path), "--help") if name.startswith("--")]
    elif path in COMMANDS:
        _complete_positional(line, COMMANDS[path], placed)
    else:
        following = [
            p[len(path)] for p, c in COMMANDS.items() if p[: len(path)] == path and not c.hidden
        ]
        line.words = list(dict.fromkeys([*following, "help"]))
    return line


def _split(text: str) -> list[str]:
    """Split a line into words. The last word is empty if the line ends between two words."""
    for closing in ("", "'", '"'):
        with contextlib.suppress(ValueError):
            found = shlex.split(text + closing)
            return [*found, ""] if text[-1:].isspace() and not closing else found
    return []


def _options(path: tuple[str, ...]) -> dict[str, Option]:
    command = COMMANDS.get(path)
    known = {n: o for o in GLOBAL_OPTIONS for n in o.names if not path or n != "-h"}
    return known | {n: o for o in (command.options if command else ()) for n in o.names}


def _complete_positional(line: _Line, command: Command, placed: int) -> None:
    """Set the candidates for the next positional argument."""
    if command.positionals:
        last = command.positionals[-1]
        if placed < len(command.positionals):
            last = command.positionals[placed]
        elif not last.many:
            return
        line.kind = last.kind
        line.words = list(last.choices)


def _fetch_names(line: _Line, context: Context) -> Sequence[str]:
    """Fetch the names of the expected kind from the node. Return none if it does not respond
    quickly."""
    if line.kind == "endpoint":
        return sorted(OPERATIONS)
    fetch = _SOURCES.get(line.kind or "")
    if fetch is None:
        return ()
    fixed = {option.field: line.values[option.field] for option in GLOBAL_OPTIONS}
    if fixed["config"]:
        fixed["config"] = os.path.expanduser(fixed["config"])

    async def limited(inner: Context, api: Api) -> Sequence[str]:
        return await asyncio.wait_for(fetch(api), NODE_SECONDS)

    with contextlib.suppress(CommandFailed, GarageLiteError, OSError, TimeoutError):
        found: Sequence[str] = asyncio.run(with_node(limited, Context(fixed, context.environ)))
        return found
    return ()


async def _buckets(api: Api) -> list[str]:
    return [
        name
        for bucket in await api.list_all(ops.ListBuckets)
        for name in bucket["globalAliases"] or [bucket["id"][:16]]
    ]


async def _keys(api: Api) -> list[str]:
    keys = await api.list_all(ops.ListKeys)
    return [word for key in keys for word in (key["id"], key["name"]) if " " not in word]


async def _nodes(api: Api) -> list[str]:
    return [node["id"][:16] for node in (await api.call(ops.GetClusterStatus({})))["nodes"]]


async def _tokens(api: Api) -> list[str]:
    tokens = await api.call(ops.ListAdminTokens())
    return [token["name"] for token in tokens if " " not in token["name"]]


async def _variables(api: Api) -> list[str]:
    variables = await api.on_node(ops.GetWorkerVariable({"variable": None}))
    return sorted(variables)


async def _workers(api: Api) -> list[str]:
    return [str(worker["id"]) for worker in await api.on_node(ops.ListWorkers({}))]


_SOURCES: Final[dict[str, Callable[[Api], Awaitable[Sequence[str]]]]] = {
    "bucket": _buckets,
    "key": _keys,
    "node": _nodes,
    "token": _tokens,
    "variable": _variables,
    "worker": _workers,
}
