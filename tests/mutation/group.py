"""Reads the files in groups/, each of which describes the mutation tests of one area."""

import json
import tomllib
from fnmatch import fnmatchcase
from pathlib import Path
from typing import NamedTuple

from tests.support.tiers import ROOT

PACKAGE = ROOT / "garage_lite"
FOLDER = Path(__file__).parent / "groups"
GROUP_NAMES = sorted(path.stem for path in FOLDER.glob("*.toml"))


class Group(NamedTuple):
    name: str
    tests: list[str]
    """Arguments for pytest."""
    functions: dict[str, list[str]]
    """For each source file, patterns such as `*` or `Rights.may_*`. A leading `!` excludes."""
    survivors: dict[str, str]
    """For each mutant that needs no test, the reason."""


def read_group(name, section):
    """`section` is "guards" or "mutmut"."""
    settings = tomllib.loads((FOLDER / f"{name}.toml").read_text())[section]
    return Group(name, settings["tests"], settings["functions"], settings.get("survivors", {}))


def summarize(group, mutant_count, survivors):
    """Print the totals, and return the exit status: 0 if exactly the accepted mutants survive."""
    unexplained = [name for name in survivors if name not in group.survivors]
    outdated = group.survivors.keys() - set(survivors)
    for name in sorted(outdated):
        print(f"no longer a survivor: {json.dumps(name)}")
    print(
        f"{group.name}: {mutant_count} mutants, {mutant_count - len(survivors)} killed, "
        f"{len(survivors) - len(unexplained)} accepted, {len(unexplained)} left"
    )
    return 1 if unexplained or outdated else 0


def is_chosen(function_name, patterns):
    is_included = any(fnmatchcase(function_name, pattern) for pattern in patterns)
    exclusions = [pattern.removeprefix("!") for pattern in patterns if pattern.startswith("!")]
    is_excluded = any(fnmatchcase(function_name, pattern) for pattern in exclusions)
    return is_included and not is_excluded
