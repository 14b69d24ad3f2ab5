"""Checks a transcript of commands and their expected output against a real node.

The transcript looks like a shell session. `$ words` runs a command line. The lines that follow are
its output, up to an empty line and the next `$`. A suffix such as `[1]` on a `$` line is the exit
code, if it is not 0. Lines on stderr begin with `! `.

The expected output can contain placeholders:

- `<name>` captures a word at its first use and must match the same word afterwards. It can also be
  used in later command lines. `<name:16>` stands for the first 16 characters of the word.
- `<date>`, `<day>`, `<size>`, `<n>` and `<...>` match any value of their kind and capture nothing.
- A line `...` matches any number of lines.

All runs of two or more spaces are equivalent, because column widths depend on unpredictable values.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Final

Run = Callable[[list[str]], tuple[int, str, str]]
"""Runs a command line and returns its exit code, stdout and stderr."""

_KINDS: Final = {
    "date": r"\d{4}-\d\d-\d\d \d\d:\d\d:\d\d(?:\.\d{3})? (?:[+-]\d\d:\d\d|UTC)",
    "day": r"\d{4}-\d\d-\d\d",
    "size": r"\d+(?:\.\d)? (?:[kKMGTP]i?)?B",
    "n": r"\d+",
    "...": r".*",
}
_PLACE: Final = re.compile(r"<([a-z0-9.-]+)(?::(\d+))?>")


@dataclass(frozen=True)
class Step:
    line: str
    code: int
    expected: str


def steps(text: str) -> Iterator[Step]:
    """Yield the commands of a transcript in order. Text before the first command is a comment."""
    for chunk in re.split(r"^\$ ", text, flags=re.M)[1:]:
        line, _, expected = chunk.partition("\n")
        line, code = re.fullmatch(r"(.*?)(?: \[(\d+)\])?", line).groups()  # type: ignore[union-attr]
        yield Step(line, int(code or 0), expected.strip("\n"))


class Session:
    """Runs steps and remembers the words that placeholders have captured."""

    def __init__(self, run: Run) -> None:
        self._run = run
        self.words: dict[str, str] = {}

    def do(self, step: Step) -> None:
        """Run one step. Raises AssertionError if the output or exit code differs."""
        words = [self._filled(word) for word in shlex.split(step.line)]
        code, out, err = self._run(words)
        told = out + "".join(f"! {line}\n" for line in err.splitlines())
        told = "".join(_single(line) + "\n" for line in told.strip("\n").splitlines())
        pattern = self._pattern(step.expected)
        match = re.fullmatch(pattern, told)
        assert match is not None, f"$ {step.line}\n{told}\n--- but expected:\n{step.expected}"
        assert code == step.code, f"$ {step.line}\nexit code {code}\n{told}"
        self.words |= {_name(group): word for group, word in match.groupdict().items()}

    def _filled(self, word: str) -> str:
        def known(match: re.Match[str]) -> str:
            return self.words[match[1]][: int(match[2]) if match[2] else None]

        return _PLACE.sub(known, word)

    def _pattern(self, expected: str) -> str:
        seen: set[str] = set()
        lines = [
            r"(?:.*\n)*?" if line == "..." else self._line(line, seen) + "\n"
            for line in expected.splitlines()
        ]
        return "".join(lines)

    def _line(self, line: str, seen: set[str]) -> str:
        parts = []
        at = 0
        line = _single(line)
        for match in _PLACE.finditer(line):
            parts.append(re.escape(line[at : match.start()]))
            parts.append(self._place(match[1], match[2], seen))
            at = match.end()
        return "".join([*parts, re.escape(line[at:])])

    def _place(self, name: str, length: str | None, seen: set[str]) -> str:
        if name in _KINDS:
            return _KINDS[name]
        if name in self.words:
            return re.escape(self.words[name][: int(length) if length else None])
        group = name.replace("-", "_")
        if group in seen:
            return f"(?P={group})"
        seen.add(group)
        return rf"(?P<{group}>\S+)"


def _single(line: str) -> str:
    return re.sub(" {2,}", "  ", line).rstrip()


def _name(group: str) -> str:
    return group.replace("_", "-")
