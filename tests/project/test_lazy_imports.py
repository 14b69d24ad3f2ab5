"""Rules for `lazy import`, which keeps a module out of memory until its first use."""

import ast
import re

import pytest

from tests.support.tiers import ROOT

IMPORTS = (ast.Import, ast.ImportFrom)
IMPORTS_LATE = {
    "garage_lite/__main__.py": "An older Python must be able to parse it.",
    "garage_lite/core/optional.py": "It catches the ImportError of a module that may be missing.",
}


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
    """The importing module reads the name once, at its first use. It misses the patch if an earlier
    test has used the name, and otherwise keeps it for all later tests. Patch that module."""
    lazy = lazily_imported()
    assert "garage_lite.server.main.run_server" in lazy
    files = (path for path in ROOT.glob("tests/**/*.py") if "node_modules" not in path.parts)
    assert not {path: names for path in files if (names := patched(path.read_text()) & lazy)}


def sources(pattern):
    """Yield the path and the text of each file of the package in which the pattern occurs."""
    for path in sorted((ROOT / "garage_lite").rglob("*.py")):
        if re.search(pattern, text := path.read_text(), re.MULTILINE):
            yield str(path.relative_to(ROOT)), text


def loaded_by_dataclasses(text):
    """Return the lazily imported names that `@dataclass` looks up when it defines a class."""
    tree = ast.parse(text)
    lazy = (each for each in tree.body if isinstance(each, IMPORTS) and each.is_lazy)
    names = {alias.asname or alias.name for each in lazy for alias in each.names}
    classes = (each for each in tree.body if isinstance(each, ast.ClassDef))
    return names & {
        re.match(r"\w*", ast.unparse(field.annotation))[0]
        for each in classes
        if any("dataclass" in ast.unparse(decorator) for decorator in each.decorator_list)
        for field in each.body
        if isinstance(field, ast.AnnAssign)
    }


def test_no_dataclass_loads_a_lazy_import():
    """It looks up the first name in each annotation. An alias made with `type` prevents that."""
    example = "lazy from a import A, B\n@dataclass\nclass C:\n    a: A | None\n    b: list[B]"
    assert loaded_by_dataclasses(example) == {"A"}
    found = {path: loaded_by_dataclasses(text) for path, text in sources(r"^lazy ")}
    assert {path: names for path, names in found.items() if names} == {}


def test_imports_are_at_the_top_of_a_file():
    def imports_late(text):
        tree = ast.parse(text)
        return any(isinstance(each, IMPORTS) and each not in tree.body for each in ast.walk(tree))

    indented = sources(r"^ +(import \w|from \S+ import )")
    assert {path for path, text in indented if imports_late(text)} == IMPORTS_LATE.keys()
