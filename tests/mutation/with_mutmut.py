"""Runs mutmut on a group's pure decisions, and lists the mutants that their tests don't notice.

mutmut changes operators, limits and constants. It sees only code that runs in pytest's own process.
"""

import argparse
import ast
import contextlib
import json
import subprocess
import sys
import tempfile
from fnmatch import fnmatchcase
from pathlib import Path

from mutmut.mutation.diff_apply import get_diff_for_mutant
from mutmut.mutation.trampoline_templates import mangle_function_name
from mutmut.stats import status_by_exit_code
from mutmut.utils.format_utils import get_mutant_name

from tests.mutation.group import GROUP_NAMES, PACKAGE, is_chosen, read_group, summarize
from tests.mutation.guards import functions_of
from tests.support.tiers import ROOT

_DISABLED = ["string.wrap", "string.lower", "string.upper", "argument", "assignment"]
"""These change the wording of a message, or put None where mypy would mostly refuse it."""


def _prepare(group):
    """Set up the current folder as a project for mutmut."""
    for name in ("garage_lite", "packaging", "tests"):
        Path(name).symlink_to(ROOT / name)
    settings = {
        "source_paths": ["garage_lite"],
        "also_copy": ["packaging"],
        "only_mutate": [f"garage_lite/{file}" for file in group.functions],
        "pytest_add_cli_args_test_selection": group.tests,
        # mutmut starts pytest several times in one process. If pytest rewrites assertions, it then
        # warns that its plugins are already imported, and our settings make that an error.
        "pytest_add_cli_args": ["--tb=native", "--assert=plain"],
        "disable_mutation_types": _DISABLED,
        "use_git_change_detection": False,
    }
    lines = [(ROOT / "pyproject.toml").read_text(), "[tool.mutmut]"]
    lines += [f"{name} = {json.dumps(value)}" for name, value in settings.items()]
    Path("pyproject.toml").write_text("\n".join(lines))


def _chosen_functions(group):
    """Yield the file and the name of each function, and the pattern of its mutants' names."""
    for file, patterns in group.functions.items():
        path = Path("garage_lite", file)
        for name, _ in functions_of(ast.parse((PACKAGE / file).read_text())):
            if is_chosen(name, patterns):
                class_name, _, own_name = name.rpartition(".")
                mangled = mangle_function_name(name=own_name, class_name=class_name or None)
                yield path, name, get_mutant_name(path, f"{mangled}__mutmut_*")


def _changed_code(mutant, path):
    """Return the new lines of a mutant, or else the ones that it removes."""
    lines = get_diff_for_mutant(mutant, path=path).splitlines()[2:]
    added = [line for line in lines if line.startswith("+")]
    removed = [line for line in lines if line.startswith("-")]
    return " ".join(" ".join(added or removed).split())


def _report(group, functions):
    mutant_count = 0
    survivors = []
    for path, function, pattern in functions:
        results = json.loads(Path("mutants", f"{path}.meta").read_text())
        for mutant, exit_code in results["exit_code_by_key"].items():
            if not fnmatchcase(mutant, pattern):
                continue
            mutant_count += 1
            status = status_by_exit_code[exit_code]
            if status in ("killed", "timeout"):
                continue
            name = f"{path.stem}.{function}: {_changed_code(mutant, path)}"
            survivors.append(name)
            if name not in group.survivors:
                print(f"{status}: {json.dumps(name)}")
    return summarize(group, mutant_count, survivors)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("group", choices=GROUP_NAMES)
    group = read_group(parser.parse_args().group, "mutmut")
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        _prepare(group)
        functions = list(_chosen_functions(group))
        command = [sys.executable, "-m", "mutmut", "run", "--max-children", "1"]
        command += [pattern for _, _, pattern in functions]
        run = subprocess.run(command, capture_output=True, text=True, check=False)
        if run.returncode != 0:
            return run.stdout[-3000:] + run.stderr
        return _report(group, functions)


if __name__ == "__main__":
    sys.exit(main())
