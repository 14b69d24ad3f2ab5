"""Which tests run in the standard tier, and which in each part of the long tier.

A rule is a folder, a file, a test function or one parametrized case, written as pytest prints it.
The most specific rule that matches a test decides. A test that no rule matches is standard, so a
new file belongs to the tier of its folder.

The standard tier should take about 700 s, summed over all tests. Move a test to the long tier if it
takes more than a few seconds, or if it needs a program that the standard tier does not install
(see `REQUIREMENTS` in packaging/testrun.py).

tests/conftest.py applies these rules. packaging/testrun.py reads them before anything is
installed, so this module imports only the standard library.
"""

from __future__ import annotations

import re
from typing import Final

STANDARD: Final = "standard"

RULES: Final[dict[str, tuple[str, ...]]] = {
    # Exceptions to the folders and files that are listed below.
    STANDARD: (
        "tests/clients/test_boto3.py",
        "tests/cluster/test_websites.py",
        "tests/e2e/test_wizard.py",
    ),
    # The long tier. Parts run in this order, which puts the longest files first.
    "mutants": ("tests/sim/mutants",),
    "simulator": ("tests/sim/test_cluster.py",),
    "cluster": ("tests/cluster",),
    "power-cuts": ("tests/durability",),
    "browser": ("tests/e2e", "tests/clients/test_browser.py"),
    "applications": ("tests/clients",),
    "packages": ("tests/packaging/test_bootstrap.py", "tests/packaging/test_repository.py"),
    "slow": ("tests/updates/test_update.py",),
}

LONG_PARTS: Final = tuple(name for name in RULES if name != STANDARD)

CPU_BOUND_PARTS: Final = ("mutants", "simulator")
"""These run at low priority beside the other parts. Their tests must not depend on real time."""

TIER_OF_RULE: Final = {rule: name for name, rules in RULES.items() for rule in rules}


def deciding_rule(test_id: str) -> str | None:
    """The most specific rule that matches a test, a file or a folder, if any."""
    boundaries = [match.start() for match in re.finditer(r"/|::|\[|$", test_id)]
    prefixes = (test_id[:end] for end in reversed(boundaries))
    return next((prefix for prefix in prefixes if prefix in TIER_OF_RULE), None)


def tier_of(test_id: str) -> str:
    """STANDARD, or the part of the long tier that the test belongs to."""
    rule = deciding_rule(test_id)
    return STANDARD if rule is None else TIER_OF_RULE[rule]


def tiers_under(path: str) -> set[str]:
    """Every tier or part that may have a test in this folder, file or test function."""
    starts = tuple(path + separator for separator in ("/", "::", "["))
    return {tier_of(path)} | {
        name for rule, name in TIER_OF_RULE.items() if rule.startswith(starts)
    }


def expand(names: str) -> list[str]:
    """Split a comma-separated list of tiers and parts, and expand "long" and "all".

    Raises ValueError for an unknown name.
    """
    known = {"all": tuple(RULES), "long": LONG_PARTS, **{name: (name,) for name in RULES}}
    chosen: set[str] = set()
    for name in names.split(","):
        if name not in known:
            raise ValueError(f"unknown tier or part {name!r}; choose from {', '.join(known)}")
        chosen.update(known[name])
    return [name for name in RULES if name in chosen]
