"""Tests of the wording of the messages in the whole package."""

from __future__ import annotations

import ast
import re
from pathlib import Path

import pytest

import garage_lite
from garage_lite.cli.grammar import COMMANDS
from garage_lite.core.text.plurals import format_count

PACKAGE = Path(garage_lite.__file__).parent
VERBS = "|".join(sorted({re.escape(path[0]) for path in COMMANDS}))
GARAGE_COMMAND = re.compile(rf"(?<![\w./-])garage (?:{VERBS})\b")


def strings_matching(pattern):
    """Return (file, match) for the package's string literals, docstrings included."""
    found = []
    for path in sorted(PACKAGE.rglob("*.py")):
        source = path.read_text()
        if not pattern.search(source):
            continue
        for node in ast.walk(ast.parse(source)):
            if isinstance(node, ast.Constant) and isinstance(node.value, str):
                name = path.relative_to(PACKAGE).as_posix()
                found += [(name, match) for match in pattern.findall(node.value)]
    return found


@pytest.mark.tier("medium")
def test_hints_name_garage_lite():
    # Scripts written for Garage read this one line. A terminal gets `garage-lite` there too.
    assert strings_matching(GARAGE_COMMAND) == [("cli/remote/layout.py", "garage layout")]
    for path in (PACKAGE / "web" / "locales").rglob("*.json"):
        assert not GARAGE_COMMAND.findall(path.read_text()), path


def test_no_count_has_an_optional_plural():
    # The policy error is AWS's own sentence.
    found = strings_matching(re.compile(r"(?<= )[a-z]{3,}\(s\)"))
    assert found == [("core/model/access/parser.py", "resource(s)")]


@pytest.mark.parametrize(
    ("count", "text"), [(0, "0 blocks"), (1, "1 block"), (2, "2 blocks"), (1001, "1001 blocks")]
)
def test_a_count_agrees_with_its_noun(count, text):
    assert format_count(count, "block") == text
