"""Every test belongs to exactly one tier or part, `--long` runs all of them, and CI a selection."""

import os
import shutil
import subprocess
import sys
from collections import Counter
from pathlib import Path

import pytest

import bootstrap
import testrun
from tests.release.archives import FORMAT_1_RELEASE, PREVIOUS_RELEASE, RELEASES, releases_with
from tests.support import tiers

ROOT = Path(__file__).parents[2]
PYTEST = (sys.executable, "-m", "pytest", "-p", "no:cacheprovider")


def pytest_output(directory, *arguments):
    command = [*PYTEST, *arguments]
    return subprocess.check_output(command, cwd=directory, text=True, stderr=subprocess.STDOUT)


@pytest.fixture(autouse=True)
def own_times(tmp_path, monkeypatch):
    """Keep these tests from replacing the times of the run that they are part of."""
    monkeypatch.setattr(testrun, "TIMES", tmp_path / "times")


def test_every_rule_names_a_folder_or_a_file():
    absent = [rule for rule in tiers.TIER_OF_RULE if not (ROOT / rule).exists()]
    assert not absent, "renamed or removed: update tests/support/tiers.py"


def test_no_rule_is_listed_twice():
    counts = Counter(rule for rules in tiers.RULES.values() for rule in rules)
    assert [rule for rule, count in counts.items() if count > 1] == []


@pytest.mark.parametrize(
    ("path", "tier"),
    [
        ("tests/test_new.py", "standard"),
        ("tests/cluster/test_new.py", "cluster"),
        ("tests/cluster_new/test_new.py", "standard"),
        ("tests/e2e/test_wizard.py", "standard"),
        ("tests/e2e/test_wizard_ways.py", "browser"),
    ],
)
def test_the_most_specific_rule_decides(path, tier):
    assert tiers.tier_of(path) == tier


def test_every_tier_and_part_has_its_requirements():
    assert set(testrun.REQUIREMENTS) == set(tiers.RULES)


def test_named_tests_get_the_requirements_of_their_parts():
    assert testrun.named_tiers(["-x", "-k", "wizard"]) == set()
    assert testrun.named_tiers(["./tests/e2e/"]) == {"standard", "browser"}
    assert testrun.named_tiers([f"{ROOT}/tests/cluster/test_new.py::test_a"]) == {"cluster"}
    assert testrun.named_tiers(["tests/cli/test_completions.py"]) == {"standard", "applications"}
    assert testrun.named_tiers(["--tier=long"]) == set(tiers.LONG_PARTS)


@pytest.fixture
def small_suite(tmp_path):
    """A suite with the real conftest.py and one test in each tier and part."""
    (tmp_path / "tests").mkdir()
    (tmp_path / "pytest.ini").write_text(
        f"[pytest]\ntestpaths = tests\npythonpath = {ROOT / 'packaging'}\n"
    )
    for name in ("__init__.py", "conftest.py"):
        shutil.copy(ROOT / "tests" / name, tmp_path / "tests")
    without_tests = shutil.ignore_patterns("test_*", "__pycache__")
    shutil.copytree(ROOT / "tests/support", tmp_path / "tests/support", ignore=without_tests)
    shutil.copytree(ROOT / "tests/cluster/delay", tmp_path / "tests/cluster/delay")
    for name in ("__init__.py", "peer_delay.py"):
        shutil.copy(ROOT / "tests/cluster" / name, tmp_path / "tests/cluster")
    cases = (f'pytest.param("{name}", marks=pytest.mark.tier("{name}"))' for name in tiers.RULES)
    (tmp_path / "tests" / "test_all.py").write_text(
        f"import pytest\n@pytest.mark.parametrize('tier', [{', '.join(cases)}])\n"
        "def test_in(tier): pass\n"
    )
    return tmp_path


def tiers_that_ran(suite, *arguments):
    lines = pytest_output(suite, *arguments, "-rp").splitlines()
    return sorted(line.partition("[")[2][:-1] for line in lines if line.startswith("PASSED"))


@pytest.mark.tier("medium")
def test_the_commands_of_both_tiers_together_run_every_test_once(small_suite):
    ran = tiers_that_ran(small_suite, "-n1")
    assert ran == ["standard"]
    own, arguments = bootstrap.parse_arguments(["test", "--long"])
    for command in testrun.long_tier_commands(own.long, arguments).values():
        ran += tiers_that_ran(small_suite, *command[command.index("auto") + 1 :], "-n1")
    assert sorted(ran) == sorted(set(tiers.RULES) - {tiers.SMALL_BOARD})


@pytest.mark.tier("medium")
@pytest.mark.parametrize("name", ['"typo"', '"sl" + "ow"'])
def test_a_marker_that_no_run_would_select_is_refused(small_suite, name):
    (small_suite / "tests" / "test_lost.py").write_text(
        f"import pytest\n@pytest.mark.tier({name})\ndef test_lost(): pass\n"
    )
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        pytest_output(small_suite)
    assert "test_lost: write one pytest.mark.tier" in refusal.value.output


@pytest.mark.tier("medium")
def test_a_long_run_ends_with_the_times_and_the_failures(small_suite, monkeypatch, capfd):
    (small_suite / "tests" / "cluster" / "test_fails.py").write_text(
        "def test_fails():\n    raise OSError('the\\ncause')\n"
    )
    monkeypatch.setattr(testrun, "ROOT", small_suite)
    monkeypatch.setattr(testrun, "_pytest", lambda *more: [*PYTEST, "-n1", *more])
    monkeypatch.setattr(testrun, "_install", lambda *_, **__: None)
    assert testrun._run_long_tier(["simulator", "cluster"], []) == 1
    _, cluster, simulator, _, failure, verdict = capfd.readouterr().err.splitlines()[-6:]
    assert cluster.split()[:2] == ["cluster", "2"]
    assert simulator.split()[:2] == ["simulator", "1"] and int(simulator.split()[-1]) > 10
    file = "tests/cluster/test_fails.py"
    assert failure == f"FAILED {file}::test_fails - {file}:2: OSError: the cause"
    assert verdict == "FAILED: pytest (foreground, status 1)"


@pytest.mark.tier("medium")
def test_the_small_board_runs_only_when_named(small_suite):
    (small_suite / "tests" / "board").mkdir()
    (small_suite / "tests" / "board" / "test_it.py").write_text("def test_minutes(): pass\n")
    assert "test_minutes" not in pytest_output(small_suite, "--collect-only", "tests")
    assert "test_minutes" in pytest_output(small_suite, "--collect-only", "tests/board")


@pytest.mark.parametrize("named", [{}, {"TESTED_PROGRAM": "/given"}])
def test_the_small_board_builds_a_program_unless_one_is_named(named, monkeypatch, capfd):
    builds = []
    monkeypatch.setattr(os, "environ", dict(named))
    monkeypatch.setattr(testrun.environment, "ensure_venv", lambda for_tests: None)
    monkeypatch.setattr(testrun.environment, "run", builds.append)
    monkeypatch.setattr(testrun, "_install", lambda *_, **__: None)
    monkeypatch.setattr(testrun, "_pytest", lambda *words: ["echo", *words])
    assert testrun.run(testrun.parse_long_parts("small-board"), []) == 0
    assert "--tier=small-board" in capfd.readouterr().out
    assert len(builds) == (0 if named else 1)
    assert os.environ["TESTED_PROGRAM"].endswith("/given" if named else "-amd64")


@pytest.mark.tier("medium")
def test_a_named_file_runs_completely(small_suite):
    assert tiers_that_ran(small_suite, "tests/test_all.py", "-n1") == sorted(tiers.RULES)


@pytest.mark.parametrize(
    ("words", "parts", "arguments"),
    [
        ("", [], []),
        ("--lf -x", [], ["--lf", "-x"]),
        ("--long -x", list(tiers.LONG_PARTS), ["-x"]),
        ("--long browser,cluster -k a", ["cluster", "browser"], ["-k", "a"]),
    ],
)
def test_arguments_of_the_test_command(words, parts, arguments):
    own, rest = bootstrap.parse_arguments(["test", *words.split()])
    assert (own.verb, own.long, rest) == ("test", parts, arguments)


def test_the_selection_is_an_option_of_the_long_tier():
    own, _ = bootstrap.parse_arguments(["test", "--long", "--selection"])
    commands = testrun.long_tier_commands(own.long, [], selection=own.selection)
    assert all("--selection" in command for command in commands.values())
    with pytest.raises(SystemExit):
        bootstrap.parse_arguments(["test", "--selection"])


def test_the_selection_has_tests_of_every_part():
    files = [entry.partition("::")[0] for entry in tiers.SELECTION]
    assert [file for file in files if not (ROOT / file).exists()] == []
    assert {*tiers.WHOLE_IN_CI, *map(tiers.tier_of, files)} >= set(tiers.LONG_PARTS)


def test_the_selection_has_the_pinned_releases_the_mutants_and_the_package():
    assert {"mutants", "packages"} <= set(tiers.WHOLE_IN_CI)
    assert "tests/release" in tiers.SELECTION
    assert tiers.selection_of("tests/release/test_stored_data.py::test_any[ee5fa55e]")
    assert tiers.selection_of("tests/release/test_rolling_upgrade.py::test_any")
    upgrade = "tests/release/test_cold_upgrade.py::test_any"
    selected = {release for release in RELEASES if tiers.selection_of(f"{upgrade}[{release}]")}
    assert selected == {FORMAT_1_RELEASE, PREVIOUS_RELEASE}
    last_cluster = "tests/release/test_stored_data.py::test_cluster_reads_everything[e1a6caac]"
    assert tiers.selection_of(last_cluster)
    for test in (
        "test_stored_data.py::test_single_node_reads_everything_back",
        "test_stored_features.py::test_the_released_backup_is_verified_restored_and_updated",
    ):
        for release in releases_with("single"):
            assert tiers.selection_of(f"tests/release/{test}[{release}]")


@pytest.mark.tier("medium")
def test_only_the_selection_runs_and_a_stale_entry_is_refused(small_suite):
    def select(*entries):
        with (small_suite / "tests/support/tiers.py").open("a") as file:
            file.write(f"SELECTION = {entries!r}\n")
        return tiers_that_ran(small_suite, "--tier=long", "--selection", "-n1")

    assert select("tests/test_all.py::test_in") == sorted(tiers.LONG_PARTS)
    assert select("tests/test_all.py::test_in[slow]") == sorted(["slow", *tiers.WHOLE_IN_CI])
    with pytest.raises(subprocess.CalledProcessError) as refusal:
        select("tests/test_all.py::test_in", "tests/test_all.py::test_i")
    assert "update tests/support/tiers.py: ['tests/test_all.py::test_i']" in refusal.value.output


@pytest.mark.tier("medium")
@pytest.mark.parametrize(("ci", "outcome"), [("", "2 skipped"), ("true", "2 failed, 1 error")])
def test_a_missing_program_skips_a_test_except_in_ci(small_suite, ci, outcome):
    (small_suite / "tests" / "test_all.py").write_text(
        "import subprocess, pytest\nfrom tests.support.requirements import require_programs\n"
        "@pytest.fixture\ndef key(): subprocess.run(['openssl'])\n"
        "def test_by_a_fixture(key): pass\n"
        "def test_by_name(): require_programs('openssl')\n"
        "def test_of_an_unknown_program(): subprocess.run(['misspelled'])\n"
    )
    settings = os.environ | {"CI": ci, "PATH": "/nonexistent"}
    done = subprocess.run(
        [*PYTEST, "-rs"], cwd=small_suite, env=settings, capture_output=True, text=True
    )
    assert outcome in done.stdout.splitlines()[-1] and "not installed: openssl" in done.stdout
    assert "No such file or directory: 'misspelled'" in done.stdout


@pytest.mark.parametrize("part", ["typo", "standard", "slow,small-board"])
def test_an_unknown_part_is_refused(part):
    with pytest.raises(SystemExit):
        bootstrap.parse_arguments(["test", "--long", part])


@pytest.mark.parametrize("failing", [None, "packages", *testrun.LONG_RUNS])
def test_the_long_tier_runs_everything_and_fails_if_anything_does(failing, monkeypatch, capfd):
    def command(name):
        return ["sh", "-c", f"echo {name}; exit {int(name == failing)}"]

    def check_packages():
        os.write(1, b"packages\n")
        if failing == "packages":
            raise SystemExit("failed")

    commands = {run: command(run) for run in testrun.LONG_RUNS}
    monkeypatch.setattr(testrun, "long_tier_commands", lambda *_, selection: commands)
    monkeypatch.setattr(testrun, "_check_packages", check_packages)
    monkeypatch.setattr(testrun, "_install", lambda *_, **__: None)
    assert testrun._run_long_tier(tiers.LONG_PARTS, []) == (1 if failing else 0)
    assert capfd.readouterr().out.split() == ["packages", *testrun.LONG_RUNS]


@pytest.mark.parametrize("failing", [None, "ruff", "javascript", "mypy", "pytest"])
def test_the_standard_tier_fails_if_any_check_does(failing, tmp_path, monkeypatch, capfd):
    (tmp_path / "bin").mkdir()
    for tool in ("ruff", "javascript", "mypy", "pytest"):
        (tmp_path / "bin" / tool).write_text(f"#!/bin/sh\necho {tool}; exit {int(tool == failing)}")
        (tmp_path / "bin" / tool).chmod(0o755)
    monkeypatch.setattr(testrun, "VENV", tmp_path)
    monkeypatch.setattr(testrun.environment, "ensure_venv", lambda for_tests: None)
    monkeypatch.setattr(testrun, "_install", lambda *_: None)
    javascript = [tmp_path / "bin" / "javascript"]
    monkeypatch.setattr(testrun.javascript, "check", lambda: testrun.environment.run(javascript))
    monkeypatch.setattr(os, "environ", dict(os.environ))
    if failing in ("ruff", "javascript", "mypy"):
        with pytest.raises(SystemExit, match=failing):
            testrun.run([], [])
        assert failing in capfd.readouterr().err.splitlines()
    else:
        assert testrun.run([], []) == (1 if failing else 0)
        assert capfd.readouterr().out == "pytest\n"


@pytest.mark.parametrize(
    ("status", "runs"), [(0, ["test", "test --long --selection"]), (1, ["test"])]
)
def test_ci_runs_the_standard_tier_and_then_the_selection(status, runs):
    fake_python = f'python3() {{ echo "CI=$CI $*"; return {status}; }}; . "$0"'
    done = subprocess.run(
        ["bash", "-c", fake_python, ROOT / ".ci" / "run"],
        env={"PATH": os.environ["PATH"]},
        capture_output=True,
        text=True,
    )
    assert done.stdout.splitlines() == [f"CI=true packaging/bootstrap.py {run}" for run in runs]
    assert done.returncode == status


def test_a_python_without_a_module_that_the_tests_need_is_told_the_remedy(monkeypatch):
    monkeypatch.setitem(sys.modules, "_lzma", None)
    monkeypatch.setattr(testrun.environment, "ensure_venv", lambda **_: pytest.fail("too late"))
    monkeypatch.setattr(os, "environ", dict(os.environ))
    with pytest.raises(SystemExit, match=r"without \(lzma\): install liblzma-dev and build"):
        testrun.run([], [])
