"""The few files that run with another Python than ours stay valid for it.

pyproject.toml names them and their versions. The standard tier reads them, and the part "packages"
runs them with the real interpreters.
"""

import ast
import re
import subprocess
import tomllib
from pathlib import Path

import pytest

import bootstrap
import environment
from garage_lite import __main__ as entry_point
from image import activate, system
from tests.support.requirements import unavailable
from tests.support.tiers import ROOT

BOX_PYTHON = "3.13"
"""Debian 13's, which the disk images have."""
BOARD_PYTHON = "3.11"
"""Debian 12's, which runs the self-test on the emulated boards."""


def target_versions() -> dict[str, tuple[int, int]]:
    """The files that pyproject.toml keeps valid for an older Python, and that version."""
    settings = tomllib.loads((ROOT / "pyproject.toml").read_text())
    versions = {}
    for pattern, target in settings["tool"]["ruff"]["per-file-target-version"].items():
        start, *rest = re.split("[{}]", pattern)
        for glob in [start + name + rest[1] for name in rest[0].split(",")] if rest else [start]:
            paths = [str(path.relative_to(ROOT)) for path in ROOT.glob(glob)]
            assert paths, glob
            versions |= dict.fromkeys(paths, (3, int(target.removeprefix("py3"))))
    return versions


VERSIONS = target_versions()


def run_with(version: str, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
    """Run that Python without any installed package."""
    python = environment.find_python(version)
    if python is None:
        unavailable(f"neither python{version} nor micromamba is installed")
    command = [python, "-B", "-E", "-S", *arguments]
    return subprocess.run(command, cwd=ROOT, capture_output=True, text=True, timeout=120)


def test_every_file_requires_the_same_python():
    version = (ROOT / ".python-version").read_text().strip()
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())["project"]
    assert project["requires-python"] == f">={version}"
    assert bootstrap.PYTHON_MIN == entry_point.PYTHON_MIN == tuple(map(int, version.split(".")))


@pytest.mark.parametrize("path", sorted(VERSIONS))
def test_a_file_has_only_the_syntax_of_its_python(path):
    tree = ast.parse((ROOT / path).read_text(), path, feature_version=VERSIONS[path])
    # The parser accepts `lazy` for every version.
    assert not [node.lineno for node in ast.walk(tree) if getattr(node, "is_lazy", False)]


def python_files(folder: Path) -> list[Path]:
    """The modules in a folder, and the scripts that name Python in their first line."""
    return [
        path
        for path in folder.rglob("*")
        if path.is_file() and (path.suffix == ".py" or re.match(rb"#!.*python", path.read_bytes()))
    ]


def test_the_list_has_exactly_what_the_package_gives_a_box(tmp_path):
    version = tuple(map(int, BOX_PYTHON.split(".")))
    system.package_files(tmp_path)
    copied = {path.read_bytes(): path.name for path in python_files(tmp_path)}
    listed = [ROOT / path for path in VERSIONS if VERSIONS[path] == version]
    # ruff does not format the scripts of the tree, whose names don't end with .py.
    scripts = [path for path in python_files(system.HERE / "tree") if path.suffix != ".py"]
    for script in scripts:
        ast.parse(script.read_bytes(), script, feature_version=version)
    known = {path.read_bytes(): path.name for path in (*listed, *scripts)}
    assert [name for source, name in copied.items() if source not in known] == []
    assert [name for source, name in known.items() if source not in copied] == []


@pytest.mark.tier("packages")
@pytest.mark.parametrize("version", ["3.6", BOARD_PYTHON, BOX_PYTHON, "3.14"])
@pytest.mark.parametrize(
    ("command", "advice"),
    [
        ("packaging/bootstrap.py run", "--no-project --python 3.15 packaging/bootstrap.py run"),
        ("packaging/bootstrap.py test", "--no-project --python 3.15 packaging/bootstrap.py test"),
        ("-m garage_lite", "uv tool install --python 3.15 ."),
    ],
    ids=["run", "test", "module"],
)
def test_an_old_python_says_how_to_get_on(version, command, advice):
    done = run_with(version, *command.split())
    first, *rest = done.stderr.splitlines()
    assert done.returncode == 1 and "needs Python 3.15" in first and first.endswith(f" {version}.")
    assert any(line.endswith(advice) for line in rest) and "single file" in rest[-1]
    assert len(rest) <= 4


@pytest.mark.tier("packages")
def test_the_scripts_of_a_box_load_with_its_python(tmp_path):
    system.package_files(tmp_path)
    local = tmp_path / "tree/usr/local"
    boot = local / "lib" / activate.BOOT
    settings = local / "lib/garage-lite-settings"
    scripts = [tmp_path / "activate.py", settings / "settings.py", local / "sbin/garage-lite-log"]
    scripts += sorted(boot.rglob("*.py"))
    # With -P, this tree is not on the path, and a script finds only what the package has.
    load = (
        "import runpy, sys\n"
        f"sys.path += {[str(boot), str(settings)]}\n"
        "for script in sys.argv[1:]: runpy.run_path(script); print(script)"
    )
    done = run_with(BOX_PYTHON, "-P", "-c", load, *scripts)
    assert done.stdout.splitlines() == [str(script) for script in scripts], done.stderr


@pytest.mark.tier("packages")
def test_the_self_test_loads_with_the_python_of_a_board():
    done = run_with(BOARD_PYTHON, "packaging/selftest.py", "--help")
    assert done.returncode == 0 and done.stdout.startswith("usage:"), done.stderr
