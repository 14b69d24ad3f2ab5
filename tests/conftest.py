"""Settings for all tests: the choice of a tier, and the Hypothesis profiles.

`pytest` runs the standard tier, `pytest PATH` runs every test under that path, and `--tier=NAMES`
selects tiers or parts in both cases. tests/support/tiers.py has the rules.

The default Hypothesis profile draws the same examples on every run, so that a failure in CI can be
reproduced. SEED_OFFSET draws others (tests/support/seeds.py), and HYPOTHESIS_PROFILE=deep many
more.
"""

from __future__ import annotations

import functools
import gc
import logging
import os
from pathlib import Path

import pytest
from hypothesis import HealthCheck, settings

import testrun
from tests.support import forked_starts, process, tiers, timing
from tests.support.requirements import require_programs
from tests.support.seeds import SEED_OFFSET

pytest_plugins = ["tests.cluster.peer_delay", "tests.support.memory_limit"]

settings.register_profile(
    "ci",
    derandomize=not SEED_OFFSET,
    print_blob=True,
    deadline=None,
    max_examples=60,
    database=None,
    # Timings on a busy two-core machine say nothing about the test.
    suppress_health_check=[HealthCheck.too_slow],
)
settings.register_profile(
    "deep",
    deadline=None,
    max_examples=3000,
    print_blob=True,
    suppress_health_check=[HealthCheck.too_slow],
)
settings.load_profile(os.environ.get("HYPOTHESIS_PROFILE", "ci"))

# No test may reach a real certificate authority. The tests that start pebble name lego themselves.
os.environ["GARAGE_LITE_LEGO"] = "/nonexistent/lego"

# No test may ask this machine's router. Nodes behind tests/cluster/home_router.py turn it on again.
os.environ["GARAGE_LITE_ROUTER"] = "off"

# No test may use a proxy or an authority that is set for this machine's own node.
for _name in [name for name in os.environ if name.startswith("GARAGE_OUTGOING_")]:
    del os.environ[_name]

# Loading the public certificate authorities would be a sixth of each node's start.
process.NODE_ENVIRONMENT["SSL_CERT_FILE"] = os.devnull

_tiers_in_file = functools.cache(tiers.tiers_under)


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption(
        "--tier",
        metavar="NAMES",
        help=f"comma-separated: long, all, {', '.join(tiers.RULES)}",
    )
    parser.addoption(
        "--selection", action="store_true", help="run only the long tests that CI runs"
    )
    parser.addoption(
        "--force-timeout",
        type=int,
        metavar="SECONDS",
        help="like --timeout, but also for tests that set their own",
    )
    parser.addoption(
        "--times", type=Path, metavar="FILE", help="write the time of every test to this file"
    )


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "tier(name): overrides the tier or part of the test's file")
    if path := config.getoption("times"):
        config.pluginmanager.register(timing.Meter(_tier_of))
        if not hasattr(config, "workerinput"):
            config.pluginmanager.register(timing.Recorder(path))


def _selected_tiers(config: pytest.Config) -> list[str]:
    default = "all" if config.args_source is not config.ArgsSource.TESTPATHS else tiers.STANDARD
    paths = (
        os.path.relpath(config.invocation_params.dir / each, tiers.ROOT) for each in config.args
    )
    if tiers.SMALL_BOARD in map(tiers.tier_of, paths):
        default += f",{tiers.SMALL_BOARD}"
    try:
        return tiers.expand(config.getoption("tier") or default)
    except ValueError as error:
        raise pytest.UsageError(str(error)) from None


def _tier_of(item: pytest.Item) -> str:
    file = item.nodeid.partition("::")[0]
    marked = {marker.args[0] for marker in item.iter_markers("tier")}
    if not marked:
        return tiers.tier_of(file)
    # The run of the marker's tier would not import a file in which it cannot see the marker.
    if len(marked) > 1 or not marked <= _tiers_in_file(file):
        raise pytest.UsageError(
            f'{item.nodeid}: write one pytest.mark.tier("NAME") in its file, '
            f"with one of {', '.join(tiers.RULES)}"
        )
    return marked.pop()


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Skip the import of files that have no test in the selected tiers."""
    if not collection_path.match("test_*.py"):
        return None
    file = collection_path.relative_to(tiers.ROOT).as_posix()
    wanted = set(_selected_tiers(config))
    if config.getoption("selection") and not tiers.selection_in(file):
        wanted &= set(tiers.WHOLE_IN_CI)
    return _tiers_in_file(file).isdisjoint(wanted) or None


def pytest_report_header(config: pytest.Config) -> str:
    return f"tiers: {', '.join(_selected_tiers(config))}; SEED_OFFSET={SEED_OFFSET}"


def _keep_selection(config: pytest.Config, items: list[pytest.Item]) -> None:
    """Deselect what CI does not run. An entry of the selection that names no test is an error."""
    matches = {item: tiers.selection_of(item.nodeid) for item in items}
    files = {item.nodeid.partition("::")[0] for item in items}
    expected = {entry for file in files for entry in tiers.selection_in(file)}
    if stale := expected.difference(*matches.values()):
        raise pytest.UsageError(
            f"renamed or removed: update tests/support/tiers.py: {sorted(stale)}"
        )
    kept = {item for item in items if matches[item] or _tier_of(item) in tiers.WHOLE_IN_CI}
    kept -= {item for item in kept if tiers.is_left_out(item.nodeid)}
    config.hook.pytest_deselected(items=[item for item in items if item not in kept])
    items[:] = [item for item in items if item in kept]


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]):
    """Keep the tests of the selected tiers, in the order of the parts."""
    if config.getoption("selection"):
        _keep_selection(config, items)
    selected = _selected_tiers(config)
    by_tier: dict[str, list[pytest.Item]] = {name: [] for name in tiers.RULES}
    for item in items:
        by_tier[_tier_of(item)].append(item)
    if config.getoption("tier") or selected == [tiers.STANDARD]:
        items[:] = [item for name in selected for item in by_tier.pop(name)]
        config.hook.pytest_deselected(items=[item for rest in by_tier.values() for item in rest])
    # These share what they parse. Idle workers take over tests from the end of the list.
    items.sort(key=lambda item: item.path.name != "test_tidy.py")
    if seconds := config.getoption("force_timeout"):
        for item in items:
            item.add_marker(pytest.mark.timeout(seconds), append=False)
    return (yield)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_call():
    """Treat a test that starts a missing program as if it had called `require_programs`."""
    try:
        return (yield)
    except FileNotFoundError as error:
        if error.filename in testrun.PROGRAMS:
            require_programs(error.filename)
        raise


pytest_runtest_setup = pytest_runtest_call


@pytest.fixture(autouse=True, scope="session")
def _keep_priority():
    """`doctor` lowers the priority of its process, which would starve a worker's later tests."""
    with pytest.MonkeyPatch.context() as patching:
        patching.setattr("garage_lite.cli.local.doctor._NICENESS", 0)
        yield


@pytest.fixture(scope="session")
def fork_server():
    with forked_starts.fork_server(process.NODE_ENVIRONMENT) as execute_child:
        yield execute_child


@pytest.fixture(autouse=True, scope="module")
def _fork_starts(request):
    with pytest.MonkeyPatch.context() as patch:
        if request.config.getoption("selection") and forked_starts.may_fork(request.node.nodeid):
            patch.setattr("subprocess.Popen._execute_child", request.getfixturevalue("fork_server"))
        yield


@pytest.fixture(autouse=True)
def _restore_log_levels():
    """A command that runs in this process sets them, which would change what later tests log."""
    levels = {logger: logger.level for logger in map(logging.getLogger, ("", "garage_lite"))}
    yield
    for logger, level in levels.items():
        if logger.level != level:
            logger.setLevel(level)


@pytest.hookimpl(wrapper=True)
def pytest_collection():
    """Keep the garbage collector from scanning thousands of collected tests again and again."""
    gc.disable()
    try:
        return (yield)
    finally:
        gc.collect()
        gc.freeze()
        gc.enable()
