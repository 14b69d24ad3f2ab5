"""Tests that every invariant and every known fault names its tests, and that those tests exist."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from functools import cache
from pathlib import Path

import pytest

from tests.support.invariants import INVARIANTS, SEEDS, Promise
from tests.support.known_faults import KNOWN_FAULTS

ROOT = Path(__file__).parents[2]
PROMISES = (*INVARIANTS, *KNOWN_FAULTS)


@cache
def names_in(path: str) -> frozenset[str]:
    """Return the names of a file's top-level test functions, whether sync or async."""
    return frozenset(
        node.name
        for node in ast.parse((ROOT / path).read_text()).body
        if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)
        and node.name.startswith("test_")
    )


@cache
def workloads() -> frozenset[str]:
    places = (
        ("tests/sim/workloads/general.py", "WORKLOADS"),
        ("tests/sim/workloads/scenarios.py", "SCENARIOS"),
    )
    return frozenset(
        name
        for path, table in places
        for name in _keys_of(ast.parse((ROOT / path).read_text()), table)
    )


def _keys_of(tree: ast.Module, name: str) -> Iterator[str]:
    for node in tree.body:
        if (
            isinstance(node, ast.AnnAssign)
            and isinstance(node.target, ast.Name)
            and node.target.id == name
            and isinstance(node.value, ast.Dict)
        ):
            for key in node.value.keys:
                if isinstance(key, ast.Constant) and isinstance(key.value, str):
                    yield key.value


def faults_of(promise: Promise) -> list[str]:
    """Return a message for each problem with one entry."""
    wrong = []
    for test in promise.tests:
        path, _, name = test.partition("::")
        if not (ROOT / path).is_file() or name not in names_in(path):
            wrong.append(f"there is no test {test}")
    wrong += [f"no workload {name!r}" for name in promise.workloads if name not in workloads()]
    if bool(promise.workloads) != (SEEDS in promise.tests):
        wrong.append("workloads are run by the simulator's test, and that runs workloads")
    if not promise.tests:
        wrong.append("it has no test")
    return wrong


def test_invariants_are_numbered_without_gaps() -> None:
    assert [row.name for row in INVARIANTS] == [f"I{n + 1}" for n in range(len(INVARIANTS))]


def test_known_faults_have_different_names() -> None:
    assert len({row.name for row in KNOWN_FAULTS}) == len(KNOWN_FAULTS)


@pytest.mark.parametrize("promise", PROMISES, ids=[row.name for row in PROMISES])
def test_the_tests_of_a_row_are_there(promise: Promise) -> None:
    assert promise.says.endswith(".")
    assert not faults_of(promise)


@pytest.mark.parametrize(
    "row",
    [
        Promise("a", "A.", ("tests/support/test_promises.py::test_nothing",)),
        Promise("a", "A.", ("tests/no_such_file.py::test_nothing",)),
        Promise("a", "A.", (SEEDS,), ("no such workload",)),
        Promise("a", "A.", (SEEDS,)),
        Promise("a", "A.", ()),
    ],
)
def test_a_wrong_row_is_seen(row: Promise) -> None:
    assert faults_of(row)
