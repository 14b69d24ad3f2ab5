"""No test patches a module's name that another module takes with `lazy from`.

The other module reads that name once, at its first use. It misses the patch if an earlier test has
used the name, and otherwise keeps the patch for all later tests. Patch the importing module.
"""

import ast
import re

import pytest

from tests.support.tiers import ROOT


def lazily_imported() -> set[str]:
    """The full names of what the program and its build scripts take with `lazy from`."""
    names = set()
    for path in (*ROOT.glob("garage_lite/**/*.py"), *ROOT.glob("packaging/**/*.py")):
        for statement in re.findall(
            r"(?m)^lazy from \S+ import (?:\([^)]*\)|.*)", path.read_text()
        ):
            (node,) = ast.parse(statement).body
            names |= {f"{node.module}.{alias.name}" for alias in node.names}
    return names


def patched(text: str) -> set[str]:
    """The full names that a file passes literally to `setattr` or `patch`."""
    call = r"\b(?:setattr|patch|patch\.object)\(\s*"
    names = set(re.findall(rf'{call}"([\w.]+)"', text))
    owners = re.findall(rf'{call}(\w+)([\w.]*),\s*"(\w+)"', text)
    imported = {}
    for statement in re.findall(r"(?m)^from \S+ import (?:\([^)]*\)|.*)", text) if owners else ():
        (node,) = ast.parse(statement).body
        imported |= {each.asname or each.name: f"{node.module}.{each.name}" for each in node.names}
    return names | {f"{imported.get(first, first)}{rest}.{name}" for first, rest, name in owners}


@pytest.mark.parametrize(
    "code",
    [
        'monkeypatch.setattr("a.b.c", 1)',
        'from a import b\nmonkeypatch.setattr(b, "c", 1)',
        'from a import (\n    b as other,\n)\npatch.object(\n    other, "c", 1)',
        'import a.b\nmonkeypatch.setattr(a.b, "c", 1)',
    ],
)
def test_patches_are_recognized(code):
    assert patched(code) == {"a.b.c"}


def test_no_test_patches_the_origin_of_a_lazy_import():
    lazy = lazily_imported()
    assert "garage_lite.server.main.run_server" in lazy
    files = (path for path in ROOT.glob("tests/**/*.py") if "node_modules" not in path.parts)
    assert not {path: names for path in files if (names := patched(path.read_text()) & lazy)}
