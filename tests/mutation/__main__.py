"""Removes each guard of a group's functions in turn, and lists those that no test misses.

A mutant that a test has killed is tried again only if its function has changed.
"""

import argparse
import json
import marshal
import os
import runpy
import sys
import tempfile
from array import array
from pathlib import Path

import pytest

from tests.mutation.group import GROUP_NAMES, PACKAGE, read_group, summarize
from tests.mutation.guards import instrument
from tests.mutation.runner import Runner
from tests.support.tiers import ROOT

STARTUP = Path(__file__).parent / "startup"


class Outcomes:
    """Keeps in a file which test has killed each mutant."""

    def __init__(self, path):
        path.parent.mkdir(parents=True, exist_ok=True)
        self._path = path
        self._kills = json.loads(path.read_text()) if path.exists() else {}

    def is_killed(self, mutant):
        return self._kills.get(mutant.name, {}).get("function") == mutant.function_digest

    def last_killer(self, mutant):
        return self._kills.get(mutant.name, {}).get("test")

    def record_kill(self, mutant, test):
        self._kills[mutant.name] = {"function": mutant.function_digest, "test": test}
        self._save()

    def record_survival(self, mutant, tried, affected):
        details = f"line {mutant.line}; {tried} of {affected} affected tests ran"
        print(f"survives: {json.dumps(mutant.name)}  # {details}", flush=True)
        self._kills.pop(mutant.name, None)
        self._save()

    def _save(self):
        self._path.write_text(json.dumps(self._kills, indent=1))


def parse_options():
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("group", choices=GROUP_NAMES)
    parser.add_argument("tests", nargs="*", help="use these instead of the group's tests")
    parser.add_argument("--only", default="", metavar="TEXT", help="a part of the mutants' names")
    parser.add_argument("--tests-max", type=int, metavar="N", help="tests for one mutant, at most")
    parser.add_argument("--again", action="store_true", help="also try those that were killed")
    parser.add_argument("--list", action="store_true", help="only list what would be tried")
    return parser.parse_args()


def install(code_by_path, mutant_count, folder):
    """Make this process and its children load the code. Return the array that they share."""
    (folder / "code").write_bytes(marshal.dumps(code_by_path))
    (folder / "shared").write_bytes(array("I", [0] * (mutant_count + 1)))
    os.environ["MUTATION_FOLDER"] = str(folder)
    os.environ["PYTHONPATH"] = str(STARTUP)
    return runpy.run_path(STARTUP / "sitecustomize.py")["SHARED"]


def main():
    options = parse_options()
    group = read_group(options.group, "guards")
    code_by_path = {}
    mutants = []
    for file, patterns in group.functions.items():
        code, found = instrument(PACKAGE / file, patterns, first_number=len(mutants) + 1)
        code_by_path[str(PACKAGE / file)] = code
        mutants += found

    outcomes = Outcomes(ROOT / "build" / "mutation" / f"{group.name}.json")
    wanted = [mutant for mutant in mutants if options.only in mutant.name]
    wanted = [mutant for mutant in wanted if mutant.name not in group.survivors]
    if not options.again:
        wanted = [mutant for mutant in wanted if not outcomes.is_killed(mutant)]

    if options.list:
        for mutant in wanted:
            print(f"{json.dumps(mutant.name)}  # line {mutant.line}")
    elif wanted:
        with tempfile.TemporaryDirectory() as folder:
            shared = install(code_by_path, len(mutants), Path(folder))
            runner = Runner(wanted, shared, outcomes, options.tests_max)
            arguments = ["-qq", "--tb=native", f"--basetemp={folder}/tests"]
            arguments += ["-o", "console_output_style=classic", *(options.tests or group.tests)]
            if status := pytest.main(arguments, plugins=[runner]):
                return status
    survivors = [mutant.name for mutant in mutants if not outcomes.is_killed(mutant)]
    return summarize(group, len(mutants), survivors)


if __name__ == "__main__":
    sys.exit(main())
