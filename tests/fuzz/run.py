"""Fuzz the parsers, each in a process of its own.

    python -m tests.fuzz.run --seconds 600 [TARGET ...]

The corpus and the inputs that fail are kept in `--directory`, and a later run continues from them.
`--runs` and `--seed` with a new directory make a run repeatable, if PYTHONHASHSEED is set and
`setarch -R` fixes the memory addresses. `--replay FILE TARGET` checks one input.

atheris has no build for Python 3.15. The search therefore runs in an environment with Python 3.14,
on a copy of the source without the keyword `lazy` and with a substitute for `frozendict`. A replay
uses this Python and the real source.
"""

from __future__ import annotations

import argparse
import re
import subprocess
import sys
import tempfile
from pathlib import Path

from tests.fuzz.search import TARGETS
from tests.support.tiers import ROOT

sys.path.append(str(ROOT / "packaging"))
import environment

PYTHON = "3.14"
"""packaging/lock/renew names this version too."""
VENV = ROOT / ".venv-fuzzing"
REPEATABLE = ["-use_cmp=0", "-use_memmem=0", "-entropic=0", "-rss_limit_mb=0", "-cross_over=0"]
"""Turns off the parts of libFuzzer that depend on timing or on the contents of unrelated memory."""
FROZENDICT = """
import builtins, types
builtins.frozendict = lambda *items, **named: types.MappingProxyType(dict(*items, **named))
"""


def ensure_atheris() -> Path:
    """Return an interpreter that has atheris and a node's packages, or exit with the reason."""
    base = environment.find_python(PYTHON)
    if base is None:
        raise SystemExit(
            f"atheris needs Python {PYTHON}, but PATH has neither python{PYTHON} nor micromamba."
            f" Install one of them, for example with `uv python install {PYTHON}`."
        )
    environment.ensure_listed(VENV, environment.LOCK / "fuzzing.txt", base)
    return VENV / "bin" / "python"


def copy_for_older_python(target: Path) -> None:
    """Copy the modules of the program and of the tests. Every line keeps its number."""
    for package in ("garage_lite", "tests"):
        for module in (ROOT / package).rglob("*.py"):
            if "node_modules" in module.parts:
                continue
            copy = target / module.relative_to(ROOT)
            copy.parent.mkdir(parents=True, exist_ok=True)
            copy.write_bytes(re.sub(rb"(?m)^lazy (?=import |from )", b"", module.read_bytes()))
    with (target / "garage_lite" / "__init__.py").open("a") as first_module:
        first_module.write(FROZENDICT)


def search(names: list[str], directory: Path, flags: list[str]) -> int:
    """Fuzz these targets with libFuzzer's `flags`, and return the exit status."""
    python = ensure_atheris()
    with tempfile.TemporaryDirectory(prefix="garage-lite-fuzz-") as source:
        copy_for_older_python(Path(source))
        command = [python, "-m", "tests.fuzz.search", directory.resolve(), ",".join(names), *flags]
        return subprocess.run(command, cwd=source).returncode


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=", ".join(TARGETS))
    length = parser.add_mutually_exclusive_group(required=True)
    length.add_argument("--seconds", type=int, help="time for each target")
    length.add_argument("--runs", type=int, help="number of inputs for each target")
    length.add_argument("--replay", type=Path, metavar="FILE", help="check this input only")
    parser.add_argument("--seed", type=int, default=0, help="0, the default, picks one at random")
    parser.add_argument("--directory", type=Path, default=Path("build/fuzz"))
    arguments = parser.parse_args()
    if unknown := set(arguments.targets) - set(TARGETS):
        parser.error(f"unknown targets: {', '.join(sorted(unknown))}")
    names = arguments.targets or list(TARGETS)
    if arguments.replay:
        for name in names:
            is_accepted = TARGETS[name].check(arguments.replay.read_bytes())
            sys.stdout.write(f"{name}: {'accepted' if is_accepted else 'rejected'}\n")
        return 0
    seconds = arguments.seconds
    limit = f"-runs={arguments.runs}" if seconds is None else f"-max_total_time={seconds}"
    flags = [limit, f"-seed={arguments.seed}"]
    if arguments.seed:
        flags += REPEATABLE
    return search(names, arguments.directory, flags)


if __name__ == "__main__":
    sys.exit(main())
