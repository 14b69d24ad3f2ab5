"""The lock files agree with the requirements that they were made from. `lock/renew` fixes them."""

import json
import tomllib

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from builders import wheels
from environment import LOCK, ROOT

PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text())
WANTED = {
    "run": PROJECT["project"]["dependencies"],
    "test": PROJECT["project"]["optional-dependencies"]["test"],
    "tools": PROJECT["project"]["optional-dependencies"]["build"],
    "editable": PROJECT["build-system"]["requires"],
}


@pytest.mark.parametrize("lock", sorted(path.stem for path in LOCK.glob("*.txt")))
def test_a_lock_satisfies_its_requirements_and_has_hashes(lock):
    source = LOCK / f"{lock}.in"
    lines = source.read_text().splitlines() if source.exists() else []
    wanted = [*WANTED.get(lock, ()), *(line for line in lines if not line.startswith("#"))]
    assert wanted
    versions = wheels.versions(lock)
    for requirement in map(Requirement, wanted):
        assert versions[canonicalize_name(requirement.name)] in requirement.specifier, requirement
    assert all("--hash=sha256:" in entry for entry in wheels.locked(lock).values())


def test_the_tests_run_with_the_versions_of_a_release():
    assert wheels.versions("run").items() <= wheels.versions("test").items()


@pytest.mark.parametrize("name", ["tests/clients/node", "tests/clients/joplin", "tests/javascript"])
def test_an_npm_lock_is_current_and_names_no_registry(name):
    directory = ROOT / name
    wanted = json.loads((directory / "package.json").read_text())["dependencies"]
    packages = json.loads((directory / "package-lock.json").read_text())["packages"]
    assert packages.pop("")["dependencies"] == wanted
    assert all("integrity" in entry and "resolved" not in entry for entry in packages.values())
