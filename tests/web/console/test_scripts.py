"""Checks the import graph of the console's ES modules without a browser.

The modules are served as they are, so no bundler reports a broken import. A browser would report it
only when a user opens the affected panel.
"""

from __future__ import annotations

import gzip
import json
import posixpath
import re
from collections.abc import Iterator, Mapping
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

import garage_lite
from garage_lite.web.console.state.static_files import static_files
from garage_lite.web.i18n import texts

STATIC = Path(garage_lite.__file__).parent / "web" / "console" / "static"

COMMENT = re.compile(r"^[ \t]*(?://[^\n]*|/\*.*?\*/)", re.M | re.S)
"""Only comments that start a line: elsewhere, `//` may be part of a string."""
IMPORT_START = re.compile(
    r"""(?<![\w.$])import\b\s*[\w$({*"']|\bexport\s*(?:\*|\{[^}]*\}\s*from)"""
)
STATIC_IMPORT = re.compile(r'(?:(?:import|export)\s*\{([^}]*)\}\s*from|import)\s*"([^"]+)"')
DYNAMIC_IMPORT = re.compile(r'import\("([^"]+)"\)')
DESTRUCTURING = re.compile(r"\{([^{}]*)\}\s*=\s*await\s+\Z")
EXPORT_DECLARATION = re.compile(r"\bexport\s+(?:async\s+)?(?:function|class|const|let)\s+([\w$]+)")
EXPORT_LIST = re.compile(r"\bexport\s*\{([^}]*)\}")


def identifiers(specifiers: str, position: int) -> set[str]:
    """Return the original (position 0) or local (-1) names in a list such as `a, b as c`."""
    items = (re.findall(r"[\w$]+", item) for item in specifiers.split(","))
    return {words[position] for words in items if words}


def exports(source: str) -> set[str]:
    source = COMMENT.sub("", source)
    listed = identifiers(",".join(EXPORT_LIST.findall(source)), -1)
    return listed | set(EXPORT_DECLARATION.findall(source))


def imports(module: str, source: str) -> Iterator[tuple[str, set[str]]]:
    """Yield the target and the names of each static import, re-export and dynamic import.

    Raises ValueError for any other form of import, so that none goes unchecked.
    """
    source = COMMENT.sub("", source)
    for start in (match.start() for match in IMPORT_START.finditer(source)):
        if match := STATIC_IMPORT.match(source, start):
            names, path = match[1] or "", match[2]
        elif match := DYNAMIC_IMPORT.match(source, start):
            pattern = DESTRUCTURING.search(source, 0, start)
            names, path = pattern[1] if pattern else "", match[1]
        else:
            raise ValueError(f"{module}: unsupported import: {source[start:].splitlines()[0]}")
        if not path.startswith(("./", "../")):
            raise ValueError(f"{module}: unsupported import: {path} is not a relative path")
        target = posixpath.normpath(posixpath.join(posixpath.dirname(module), path))
        yield target, identifiers(names, 0)


def problems(modules: Mapping[str, str]) -> list[str]:
    """Return the missing files, the missing names and one cycle, given each module's source."""
    found = []
    graph: TopologicalSorter[str] = TopologicalSorter()
    for module, source in modules.items():
        for target, names in imports(module, source):
            if target not in modules:
                found.append(f"{module}: {target} does not exist")
                continue
            graph.add(target, module)
            missing = sorted(names - exports(modules[target]))
            found += [f"{module}: {target} does not export {name}" for name in missing]
    try:
        graph.prepare()
    except CycleError as error:
        found.append(f"import cycle: {' -> '.join(error.args[1])}")
    return found


@pytest.fixture(scope="module")
def modules() -> dict[str, str]:
    return {
        path.relative_to(STATIC).as_posix(): path.read_text(encoding="utf-8")
        for path in sorted(STATIC.rglob("*.js"))
    }


def test_imports_resolve_and_have_no_cycle(modules: dict[str, str]) -> None:
    assert problems(modules) == []


def test_every_text_that_a_script_names_exists(modules: dict[str, str]) -> None:
    known = {re.sub(r"\.other$", "", key) for key in texts("en")}
    own = [source for name, source in modules.items() if not name.startswith("vendor/")]
    named = {key for source in own for key in re.findall(r'\bt\("([^"]+)"[,)]', source)}
    assert len(named) > 1000 and named - known == set()


def test_the_files_and_the_wizard_use_no_deferred_text(modules: dict[str, str]) -> None:
    waiting = ["panels/buckets.js", "panels/bucket/bucket.js", "panels/bucket/files.js"]
    waiting += ["panels/bucket/browser/grid.js"]
    waiting += (name for name in modules if "loadTexts(" in modules[name])
    loaded = set()
    while waiting:
        if (module := waiting.pop()) not in loaded:
            loaded.add(module)
            for _, path in STATIC_IMPORT.findall(modules[module]):
                waiting.append(posixpath.normpath(posixpath.join(posixpath.dirname(module), path)))
    keys = {key for name in loaded for key in re.findall(r'["`](\w+\.[\w.]*)', modules[name])}
    assert len(keys) > 50
    deferred = json.loads(gzip.decompress(static_files()["texts/en-panels.json"].compressed))
    assert "health.good" in deferred
    assert [key for key in deferred if key.startswith(tuple(keys))] == []


@pytest.mark.parametrize(
    ("loader", "name"), [("panels.js", "Panel"), ("panels/bucket/bucket.js", "Tab")]
)
def test_lazily_loaded_modules_export_their_component(
    modules: dict[str, str], loader: str, name: str
) -> None:
    paths = DYNAMIC_IMPORT.findall(modules[loader])
    assert paths
    for path in paths:
        target = posixpath.normpath(posixpath.join(posixpath.dirname(loader), path))
        assert name in exports(modules[target]), target


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ('import { a, c as d } from "../a.js";', []),
        ('// import { gone } from "./gone.js";\nconst url = import.meta.url;', []),
        ('import { a } from "./a.js";', ["lib/b.js: lib/a.js does not exist"]),
        ('const load = () => import("./gone.js");', ["lib/b.js: lib/gone.js does not exist"]),
        ('import {\n  a,\n  b,\n} from "../a.js";', ["lib/b.js: a.js does not export b"]),
        ('export { b } from "../a.js";', ["lib/b.js: a.js does not export b"]),
        ('const { a, b } = await import("../a.js");', ["lib/b.js: a.js does not export b"]),
    ],
)
def test_missing_files_and_names_are_reported(source: str, expected: list[str]) -> None:
    library = "export const a = 1;\nconst b = 2;\nexport { b as c };"
    assert problems({"a.js": library, "lib/b.js": source}) == expected


@pytest.mark.parametrize(
    "back", ['import "./a.js";', 'export {} from "./a.js";', 'const load = () => import("./a.js");']
)
def test_a_cycle_is_reported(back: str) -> None:
    found = problems({"a.js": 'import "./b.js";', "b.js": 'import "./c.js";', "c.js": back})
    assert found == ["import cycle: b.js -> c.js -> a.js -> b.js"]


@pytest.mark.parametrize(
    "source",
    [
        'import a from "./a.js";',
        'import * as a from "./a.js";',
        'export * from "./a.js";',
        'import { h } from "preact";',
        "import(`./${name}.js`);",
    ],
)
def test_imports_that_cannot_be_checked_are_rejected(source: str) -> None:
    with pytest.raises(ValueError, match="unsupported import"):
        problems({"a.js": "", "b.js": source})


def test_the_console_and_upload_links_leave_out_the_same_files(modules: dict[str, str]) -> None:
    """The page of a link can't import the console's modules."""
    link = (STATIC / "../../s3/links/static/upload.js").read_text(encoding="utf-8")
    (rule,) = re.findall(r"const SYSTEM_FILE =\s+(.*)", modules["photos/kinds.js"])
    assert rule in link
