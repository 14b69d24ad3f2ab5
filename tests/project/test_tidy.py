"""Rules for the structure of the code, checked on its syntax trees.

Imports follow the layer order and form no cycle, the pure packages do no I/O, and files and
functions stay within their size limits.
"""

from __future__ import annotations

import ast
import functools
import gc
import graphlib
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

import pytest

pytestmark = pytest.mark.timeout(600)
"""The first test parses all files, which is slow on a busy machine."""

ROOT = Path(__file__).parents[2]
PACKAGE = "garage_lite"
FUNCTIONS = (ast.FunctionDef, ast.AsyncFunctionDef)

LAYERS: tuple[tuple[str, ...], ...] = (
    ("core.ids", "core.backoff", "core.errors", "core.limits", "core.text"),
    (
        "core.codec",
        "core.findings",
        "core.hlc",
        "core.home_network",
        "core.lease",
        "core.metrics",
        "core.ports",
        "core.quorum",
        "core.schedule",
    ),
    ("core.migrations",),
    ("core.crdt", "core.paxos", "core.records"),
    ("core.model", "core.layout", "core.lsm", "core.health", "core.wire", "core.tracing"),
    ("core.block",),
    ("core.table",),
    ("core.sync",),
    ("core.optional",),
    ("core.executor", "core.heap", "core.tasks"),
    ("core.disk",),
    ("core.net",),
    ("core.cluster",),
    ("core.store",),
    ("core.workers",),
    ("outgoing",),
    ("updates",),
    ("privileged", "units", "systemd", "console_files"),
    ("logs",),
    ("context",),
    ("web", "config", "system"),
    ("node",),
    ("services",),
    ("server",),
    ("appliance",),
    ("cli",),
    ("__main__",),
)
"""From the bottom up. A package may import itself and the layers below its own."""

IMPURE = (
    "core.optional",
    "core.executor",
    "core.heap",
    "core.tasks",
    "core.disk",
    "core.net",
    "core.cluster",
    "core.store",
    "core.workers",
)
BANNED_IN_PURE = {
    "aiohttp", "asyncio", "concurrent", "logging", "multiprocessing", "os", "pathlib", "random",
    "secrets", "select", "selectors", "shutil", "signal", "socket", "ssl", "subprocess",
    "tempfile", "threading", "time", "uuid",
}  # fmt: skip

IO_MODULES: dict[str, tuple[str, ...]] = {
    "aiohttp": (
        "web",
        "services",
        "node",
        "outgoing",
        "server.discovery",
        "server.https",
        "server.otlp",
    ),
    "fcntl": ("core.disk.fs.lock", "core.disk.fs.files"),
    "mmap": ("core.disk.fs.files", "core.optional"),
    "multiprocessing": (),
    "os": (
        "core.optional",
        "outgoing.trust",
        "server.cached_keys",
        "services.backup.host",
        "services.export.folder",
        "services.export.tree",
        "privileged.commands",
        "privileged.folder_reader",
        "config",
        "core.disk.fs.access",
        "core.disk.fs.attributes",
        "core.disk.fs.causes",
        "core.disk.fs.files",
        "cli",
        "__main__",
        "system",
        "updates",
    ),
    "pathlib": ("config", "cli", "core.disk.fs.lock", "services", "web"),
    "random": (),
    "secrets": (),
    "shutil": ("cli.local.quick_start",),
    "signal": (
        *("server.listeners", "server.main", "updates.launcher", "updates.program"),
        "cli.remote.import_folder",
    ),
    "socket": (
        "core.optional",
        "appliance.main",
        "privileged.folder_reader",
        "services.transfer.importing.folder_source",
        "privileged.server",
        "privileged.web_ports",
        "cli.local.privileged",
        "core.net.rpc.sockets",
        "server.admin_context",
        "server.host_names",
        "server.main",
        "systemd",
        "web.converter",
        "web.http.server",
        "services.alerts.mail",
        "outgoing.client",
        "services.certificates.cname",
        "services.certificates.probe",
    ),
    "ssl": (
        "outgoing",
        "services.alerts.mail",
        "server.discovery",
        "web.http.ciphers",
        "web.http.connection",
        "web.http.tls",
        "services.certificates.probe",
        "services.transfer.client.connection",
    ),
    "subprocess": ("privileged.commands", "updates.program"),
    "tempfile": (),
    "threading": (
        "privileged.folder_reader",
        "privileged.import_disks",
        "cli.shell.connect",
        "appliance.alerts",
        "services.alerts",
        "core.disk.lsm.loop_reads",
        "core.disk.monitor",
        "core.disk.monitored_files",
        *("core.disk.block.blocking_io", "core.disk.block.usage", "core.disk.pack.appender"),
        "core.executor",
        "core.store.objects.hashing",
        "core.store.password_hash",
        "outgoing.trust",
        "privileged.server",
    ),
    "time": ("core.optional", "system"),
    "uuid": (),
}
"""Libraries that do I/O, and the modules that may import each. `core` uses its ports instead."""

CLOCK_CALLS = {
    ("datetime", "now"),
    ("datetime", "utcnow"),
    ("datetime", "today"),
    ("date", "today"),
}

FILE_LINES_MAX = 800
FUNCTION_LINES_MAX = 70


class Module(NamedTuple):
    name: str
    """Dotted name relative to the package; "" is the package itself."""
    path: Path
    tree: ast.Module


@pytest.fixture(scope="module", autouse=True)
def without_garbage_collection() -> Iterator[None]:
    """Keep the cycle collector away from the syntax trees, and free them after the last test.

    Traversing a million nodes again and again costs more than parsing them.
    """
    gc.disable()
    yield
    for cached in (parsed, nodes, imported, summaries):
        cached.cache_clear()
    gc.enable()


def parse_each(directory: str) -> Iterator[tuple[Path, ast.Module]]:
    for path in sorted((ROOT / directory).rglob("*.py")):
        if "node_modules" not in path.parts:
            yield path, ast.parse(path.read_text(), str(path))


@functools.cache
def parsed() -> tuple[tuple[Path, ast.Module], ...]:
    return tuple(parse_each(PACKAGE))


@functools.cache
def nodes(tree: ast.Module) -> tuple[ast.AST, ...]:
    return tuple(ast.walk(tree))


def modules() -> Iterator[Module]:
    for path, tree in parsed():
        dotted = ".".join(path.relative_to(ROOT / PACKAGE).with_suffix("").parts)
        yield Module(dotted.removesuffix("__init__").rstrip("."), path, tree)


@functools.cache
def imported(tree: ast.Module) -> tuple[str, ...]:
    """Return the full name of every imported module, including imports inside functions."""
    return imports_among(nodes(tree))


def imports_among(found: Iterable[ast.AST]) -> tuple[str, ...]:
    names: list[str] = []
    for node in found:
        if isinstance(node, ast.Import):
            names += (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            assert node.level == 0, "imports are absolute here"
            module = node.module or ""
            for alias in node.names:
                # `from garage_lite.core import limits` imports the module core.limits.
                path = ROOT.joinpath(*module.split("."), alias.name)
                is_module = path.is_dir() or path.with_suffix(".py").is_file()
                names.append(f"{module}.{alias.name}" if is_module else module)
    return tuple(names)


def own_imports(module: Module) -> Iterator[str]:
    prefix = PACKAGE + "."
    yield from (
        name.removeprefix(prefix) for name in imported(module.tree) if name.startswith(prefix)
    )


def within(name: str, groups: tuple[str, ...]) -> bool:
    return any(name == group or name.startswith(group + ".") for group in groups)


def place(name: str) -> tuple[int, str] | None:
    for rank, groups in enumerate(LAYERS):
        for group in groups:
            if within(name, (group,)):
                return rank, group
    return None


def functions(tree: ast.Module) -> Iterator[ast.FunctionDef | ast.AsyncFunctionDef]:
    yield from (node for node in nodes(tree) if isinstance(node, FUNCTIONS))


def test_every_module_has_its_layer() -> None:
    homeless = [m.name for m in modules() if m.name not in {"", "core"} and place(m.name) is None]
    assert not homeless


def test_imports_point_down() -> None:
    bad = []
    for module in modules():
        here = place(module.name)
        for target in own_imports(module):
            there = place(target)
            if here is None or there is None:
                continue  # the top-level package, imported for its version
            up = there[0] > here[0]
            sideways = there[0] == here[0] and there[1] != here[1]
            if up or sideways:
                bad.append(f"{module.name} imports {target}")
    assert not bad


def test_no_service_imports_the_console_or_the_context_of_the_admin_api() -> None:
    """A service takes a `NodeContext`, through which the console also reaches it."""
    forbidden = ("web.console", "web.admin.protocol.context", "web.admin.operations")
    bad = [
        f"{module.name} imports {target}"
        for module in modules()
        if within(module.name, ("services",))
        for target in own_imports(module)
        if within(target, forbidden)
    ]
    assert not bad


def test_there_are_no_import_cycles() -> None:
    """In each package, the modules and subpackages can be ordered. Imports inside functions and
    imports for type checking count too."""
    packages = {module.name for module in modules() if module.path.name == "__init__.py"}

    def parts(name: str) -> list[str]:
        return [*name.split("."), "__init__"] if name in packages else name.split(".")

    graph: dict[str, set[str]] = defaultdict(set)
    for module in modules():
        for target in own_imports(module):
            here, there = parts(module.name), parts(target)
            depth = next(n for n, (a, b) in enumerate(zip(here, there, strict=False), 1) if a != b)
            graph[".".join(here[:depth])].add(".".join(there[:depth]))
    assert "core.store" in graph["core.workers"]
    graphlib.TopologicalSorter(graph).prepare()  # raises CycleError, which names the cycle


def test_pure_packages_are_pure() -> None:
    bad = [
        f"{module.name} imports {name}"
        for module in modules()
        if within(module.name, ("core",)) and not within(module.name, IMPURE)
        for name in imported(module.tree)
        if name.split(".")[0] in BANNED_IN_PURE
    ]
    assert not bad


def test_only_named_modules_do_io() -> None:
    bad = [
        f"{module.name} imports {name}"
        for module in modules()
        for name in sorted({name.split(".")[0] for name in imported(module.tree)})
        if name in IO_MODULES and not within(module.name, IO_MODULES[name])
    ]
    assert not bad


OWN_CLIENT = re.compile(
    r"\b(ClientSession|TCPConnector|aiohttp\.request|create_default_context)\("
    r"|\b(urllib\.request|http\.client|PROTOCOL_TLS_CLIENT)\b|\bssl\.[\w.]+ = "
)


def test_only_one_package_makes_http_clients_and_their_tls_contexts() -> None:
    """Any other client would ignore the proxy and the private certificate authority."""
    found = {m.name for m in modules() if OWN_CLIENT.search(m.path.read_text())}
    # The last two never complete a connection with their contexts.
    assert found == {
        *("outgoing.client", "outgoing.trust"),
        *("services.certificates.probe", "web.http.tls"),
    }


OPTIONAL_NAMES = re.compile(
    r"""
    os\.(RWF_|POSIX_|MFD_|EFD_|GRND_|SPLICE_|SEEK_(DATA|HOLE)|O_(DIRECT$|TMPFILE|NOATIME|PATH)
        |posix_|sched_|pidfd_|timerfd_|preadv|pwritev|fdatasync|copy_file_range|sendfile|splice
        |memfd_create|eventfd|getrandom|statx|setns|unshare|nice|\w+xattr).*
    | socket\.(TCP_(?!NODELAY)|EAI_(NODATA|ADDRFAMILY)|MSG_(?!PEEK)|UDP_|IPPROTO_MPTCP
        |SO_(?!REUSEADDR|KEEPALIVE|PEERCRED|LINGER|ERROR|TYPE|SNDBUF|RCVBUF)).*
    | time\.CLOCK_.* | mmap\.(MADV_|MAP_(?!SHARED|PRIVATE)).* | select\.(epoll|EPOLL).*
    | fcntl\.(F_(?![GS]ETF[LD])|FICLONE).* | signal\.(pidfd_|SIGRT).* | resource\.prlimit
    | errno\.(EUCLEAN|EREMOTEIO|ENOMEDIUM|EMEDIUMTYPE|ENOKEY|EHWPOISON) | hashlib\.scrypt
    | (bz2|compression|ctypes|curses|dbm|lzma|readline|sqlite3|tkinter|_cffi_backend)(\..*)?
    """,
    re.VERBOSE,
)
"""What depends on the headers and libraries that a Python was built with."""
SYSTEM_MODULES = {"errno", "fcntl", "mmap", "os", "resource", "select", "signal", "socket", "time"}


def optional_names(tree: ast.Module) -> set[str]:
    """Return the optional names and modules that code uses, and its own checks for any.

    A lazy import does not count, because annotations need it and never load it.
    """
    found: set[str] = set()
    for node in nodes(tree):
        match node:
            case ast.Import(is_lazy=0):
                found.update(alias.name for alias in node.names)
            case ast.ImportFrom(is_lazy=0):
                found.update(f"{node.module}.{alias.name}" for alias in node.names)
            case ast.Attribute(ast.Name(module)) if module in {"hashlib", *SYSTEM_MODULES}:
                found.add(f"{module}.{node.attr}")
            case ast.Call(ast.Name("getattr" | "hasattr"), [ast.Name(module), *_]) if (
                module in SYSTEM_MODULES
            ):
                found.add(f"?{module}")
    return {name for name in found if name.startswith("?") or OPTIONAL_NAMES.fullmatch(name)}


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("os.preadv(file, buffers, 0, os.RWF_NOWAIT)", {"os.preadv", "os.RWF_NOWAIT"}),
        ("from socket import TCP_NODELAY, TCP_CORK", {"socket.TCP_CORK"}),
        ("import ctypes.util, errno", {"ctypes.util"}),
        ("hasattr(socket, name)", {"?socket"}),
        ("lazy import sqlite3", set()),
        ("os.open(path, os.O_DIRECTORY)", set()),
    ],
)
def test_optional_names_are_recognized(code: str, expected: set[str]) -> None:
    assert optional_names(ast.parse(code)) == expected


def test_optional_names_are_looked_up_in_one_module() -> None:
    used = {module.name: optional_names(module.tree) for module in modules()}
    assert used.pop("core.optional")
    assert not {name: found for name, found in used.items() if found}


def test_time_comes_in_through_the_clock() -> None:
    bad = [
        f"{module.name}:{node.lineno}"
        for module in modules()
        for node in nodes(module.tree)
        if isinstance(node, ast.Call)
        and isinstance(node.func, ast.Attribute)
        and isinstance(node.func.value, ast.Name)
        and (node.func.value.id, node.func.attr) in CLOCK_CALLS
    ]
    assert not bad


def test_loggers_have_the_name_of_their_module() -> None:
    assert not [m.name for m in modules() if 'getLogger("' in m.path.read_text()]


class Summary(NamedTuple):
    """What the rules need to know about a file. The trees of all tests are too large to keep."""

    path: str
    lines: int
    lacks_docstring: bool
    imports: tuple[str, ...]
    function_lines: list[tuple[str, int]]
    top_level_functions: set[str]
    polling_lines: list[int]
    skips: bool


def summarize(path: Path, tree: ast.Module, is_product: bool) -> Summary:
    found = nodes(tree) if is_product else tuple(ast.walk(tree))
    statements = [node for node in found if isinstance(node, ast.stmt)]
    return Summary(
        str(path.relative_to(ROOT)),
        len(path.read_text().splitlines()),
        not ast.get_docstring(tree) and (is_product or bool(tree.body)),
        imports_among(statements),
        [(f.name, f.end_lineno - f.lineno + 1) for f in statements if isinstance(f, FUNCTIONS)],
        {node.name for node in tree.body if isinstance(node, FUNCTIONS)},
        [node.lineno for node in statements if is_polling_loop(node)],
        any(map(is_skip, found)),
    )


@functools.cache
def summaries(directory: str) -> list[Summary]:
    is_product = directory == PACKAGE
    trees = parsed() if is_product else parse_each(directory)
    return [summarize(path, tree, is_product) for path, tree in trees]


def all_summaries() -> list[Summary]:
    return [*summaries(PACKAGE), *summaries("tests"), *summaries("packaging")]


def test_files_and_functions_are_within_their_limits() -> None:
    bad = [f"{f.path}: {f.lines} lines" for f in all_summaries() if f.lines > FILE_LINES_MAX]
    bad += [
        f"{file.path}: {name}: {lines} lines"
        for file in all_summaries()
        for name, lines in file.function_lines
        if lines > FUNCTION_LINES_MAX
    ]
    assert not bad


def test_no_test_file_is_imported() -> None:
    """What test files share belongs in a support module or in conftest.py."""
    bad = [
        f"{file.path} imports {name}"
        for file in summaries("tests")
        for name in file.imports
        if re.fullmatch(r"tests\.(\w+\.)*test_\w+", name)
    ]
    assert not bad


def test_every_test_and_support_module_is_in_a_folder() -> None:
    assert {path.name for path in (ROOT / "tests").glob("*.py")} == {"__init__.py", "conftest.py"}


SHARED_NAMES = {"node", "bucket", "make_bucket", "put", "get", "fill"}
SHARED_NAMES |= {"upload", "begin_upload", "put_part"}
MAY_DEFINE_SHARED_NAMES = {
    "tests/support/objects.py": {"put", "get", "begin_upload", "put_part"},
    "tests/sim/cases/scripted.py": {"put", "get"},
    "tests/web/s3/handlers/multipart.py": {"put_part"},
    "tests/cli/conftest.py": {"node"},
    "tests/clients/conftest.py": {"bucket"},
    "tests/e2e/conftest.py": {"node"},
    "tests/core/layout/build.py": {"node"},
    # Hypothesis draws its examples from the source text of the tests that call these two.
    "tests/core/table/sample_versions.py": {"put"},
    "tests/core/table/test_version_history.py": {"put"},
}


def test_tests_have_no_copies_of_the_shared_helpers() -> None:
    """Use those in docs/testing.md. Name a function that does something else after that."""
    found = {
        file.path: names
        for file in summaries("tests")
        if not file.path.startswith("tests/release/")
        if (names := file.top_level_functions & SHARED_NAMES)
    }
    assert found == MAY_DEFINE_SHARED_NAMES


def test_cluster_tests_read_blocks_only_at_rest() -> None:
    """The methods of `ClusterNode` suspend a running node before they read its files."""
    bad = [
        file.path
        for file in summaries("tests")
        if Path(file.path).match("cluster/test_*")
        if any(name.startswith("tests.support.stored_blocks") for name in file.imports)
    ]
    assert not bad


def is_polling_loop(node: ast.AST) -> bool:
    """Return whether `node` is a loop that asserts a deadline, or that only sleeps and asserts."""
    if not isinstance(node, ast.While):
        return False
    asserts = [ast.unparse(each.test) for each in ast.walk(node) if isinstance(each, ast.Assert)]
    if any("monotonic()" in condition for condition in asserts):
        return True
    rest = [ast.unparse(each) for each in node.body if not isinstance(each, ast.Assert)]
    return len(rest) == 1 and bool(re.match(r"(await )?[\w.]*(sleep|wait_for_timeout)\(", rest[0]))


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("while not ready(): await asyncio.sleep(0.1)", True),
        ("while not ready(): assert alive(); time.sleep(1)", True),
        ("while True: retry(); assert time.monotonic() < deadline", True),
        ("while True: write(); await asyncio.sleep(0.1)", False),
    ],
)
def test_polling_loops_are_recognized(code: str, expected: bool) -> None:
    assert is_polling_loop(ast.parse(code).body[0]) is expected


def test_tests_have_no_polling_loops_of_their_own() -> None:
    """They use `until` and `until_async` from tests/support/waiting.py."""
    assert not [f"{file.path}:{line}" for file in summaries("tests") for line in file.polling_lines]


MAY_SKIP_IN_CI = {
    "tests/support/requirements.py",
    "tests/core/net/mesh/test_mesh_failures.py",  # without IPv6
    "tests/core/test_paxos_model.py",  # by BALLOT_SEED
    "tests/server/test_system.py",  # without glibc
}


def is_skip(node: ast.AST) -> bool:
    return (
        isinstance(node, ast.Attribute)
        and node.attr in ("skip", "skipif", "importorskip")
        and ast.unparse(node.value) in ("pytest", "pytest.mark")
    )


def test_tests_are_skipped_only_outside_ci() -> None:
    """A test that lacks a program or a privilege uses tests/support/requirements.py."""
    assert {file.path for file in summaries("tests") if file.skips} == MAY_SKIP_IN_CI


def test_background_deletions_use_confirmed_settings() -> None:
    """A module that deletes or replaces objects gets its buckets from `confirmed_bucket`."""
    writes = re.compile(r"objects\.(put|delete\w*|remove_expired)$|uploads\.(abort|complete)$")
    found = {}
    for module in modules():
        if within(module.name, ("core.workers", "core.store.versions.emptying", "services")):
            used = [ast.unparse(n) for n in nodes(module.tree) if isinstance(n, ast.Attribute)]
            names = [each.rpartition(".")[2] for each in used]
            cached = sum(name in ("bucket_by_id", "resolve") for name in names)
            if any(map(writes.search, used)) and (cached or "confirmed_bucket" not in names):
                found[module.name] = cached
    assert found == {
        "services.friends.hosting": 2,  # It also serves reads.
        # `LocalDestination` confirms for these two.
        "services.transfer.importing.file_destination": 0,
        "services.transfer.importing.writer": 0,
    }


def test_every_deletion_of_a_block_asks_the_set_aside_rows() -> None:
    deleting = {
        module.name
        for module in modules()
        if within(module.name, ("core.workers", "core.cluster", "web.admin"))
        for node in nodes(module.tree)
        if isinstance(node, ast.Attribute) and ast.unparse(node).endswith("files.delete")
    }
    assert deleting == {"core.cluster.block.local"}


def test_every_module_says_what_it_is() -> None:
    assert not [file.path for file in all_summaries() if file.lacks_docstring]


def test_names_say_what_a_thing_does() -> None:
    vague = re.compile(r"(Manager|Helper|Util|Utils|Base)$|^(Manager|Helper|Base)[A-Z]")
    bad = [
        f"{module.name}: {node.name}"
        for module in modules()
        for node in nodes(module.tree)
        if isinstance(node, ast.ClassDef) and vague.search(node.name)
    ]
    bad += [m.name for m in modules() if {"util", "utils", "helpers"} & set(m.name.split("."))]
    assert not bad


def test_no_file_names_the_machine_it_was_written_on() -> None:
    places = re.compile(rb"(?<![\w./{}$-])/(work|root|home/\w+)/[\w.]")
    top = [path for path in ROOT.iterdir() if path.is_file() and path.name != ".git"]
    trees = [
        path
        for directory in (PACKAGE, "tests", "packaging", ".ci")
        for path in (ROOT / directory).rglob("*")
        if path.is_file() and not {"node_modules", "__pycache__"} & set(path.parts)
    ]
    bad = [str(path.relative_to(ROOT)) for path in top + trees if places.search(path.read_bytes())]
    assert not bad


ROW_KEY_NAME = re.compile(r"(\w+_)?(key|prefix)|cause|reference|register|stem|todo")
"""The names that variables and attributes holding a row key have."""


def takes_key_apart(node: ast.AST) -> bool:
    """Return whether `node` indexes a row key by a number or a `*_BYTES` length, or slices anything
    at the offsets of the bucket id or of the id after it."""
    if isinstance(node, ast.Call) and ast.unparse(node.func) == "slice":
        return bool(re.search(r"\b(34|50)\b", ast.unparse(node)))
    if not isinstance(node, ast.Subscript):
        return False
    position = ast.unparse(node.slice)
    if isinstance(node.slice, ast.Slice) and re.search(r"\b34\b|TIMESTAMP_BYTES", position):
        return True
    name = ast.unparse(node.value).rpartition(".")[2]
    return bool(ROW_KEY_NAME.fullmatch(name) and re.search(r"\b\d+\b|_BYTES\b", position))


@pytest.mark.parametrize(
    ("code", "expected"),
    [
        ("keys[-1][2:34]", True),
        ("row[:-TIMESTAMP_BYTES]", True),
        ("change.key[0]", True),
        ("page_key[-VERSION_ID_BYTES:]", True),
        ("slice(34, 50)", True),
        ("key[TABLE_AT]", False),
        ("keys[0]", False),
        ("key[len(prefix) :]", False),
    ],
)
def test_raw_key_positions_are_recognized(code: str, expected: bool) -> None:
    assert takes_key_apart(ast.parse(code, mode="eval").body) is expected


def test_only_rowkeys_takes_row_keys_apart() -> None:
    """The LSM tree is exempt: it lies below the model, and only knows the first byte of a key."""
    exempt = ("core.model.rowkeys", "core.lsm", "core.disk.lsm")
    users = ("core.block", "core.table", "core.sync", "core.cluster", "core.store", "core.workers")
    bad = [
        f"{module.name}:{node.lineno}: {ast.unparse(node)}"
        for module in modules()
        if not within(module.name, exempt)
        and (within(module.name, users) or "core.model.rowkeys" in own_imports(module))
        for node in nodes(module.tree)
        if isinstance(node, ast.expr) and takes_key_apart(node)
    ]
    assert not bad


TASK_STARTERS = {"create_task", "ensure_future", "run_coroutine_threadsafe", "spawn"}
MAY_START_TASKS = {
    "it serves one connection, link or session, and ends with it": """
        web.http.connection:_serve_directly web.http.limits:connection_made
        services.friends.service:open_link services.friends.service:_start
        services.backup.api.remote:_open""",
    "it is one of a job's concurrent steps, and the job waits for it": """
        services.backup.host:run services.backup.repository.blobs:results
        services.backup.repository.blobs:_start services.export.exporter:_start
        services.transfer.engine.run:_dispatch appliance.backup_restore:report""",
    "it waits for a disk that may hang, so that its caller need not": """
        server.smart:step server.smart:_read_if_due appliance.remounts:_spawn
        services.alerts.monitor:result services.backup.service:result
        services.backup.schedule.runner:look web.admin.handlers.health:any
        context.last_results:get""",
    "it writes out a buffer, which no request may wait for or interrupt": """
        web.console.auth.account:_store_own_session web.console.auth.account:_store_later
        web.console.auth.audit:record server.otlp:start""",
    "it serves one request, but must wait for a process that it can't stop": """
        web.converter:_in_turn""",
}
"""By reason, the functions above `core` that start a task which is not a `Job`."""


def bare_tasks(tree: ast.Module) -> list[str]:
    """Return the function around each use of a task starter, or "" outside any.

    A task does not count if its function keeps it in a local variable, and ends it with
    `cancel_and_wait` in a `finally`. Neither do `in_background` and `gather_or_cancel`.
    """
    found = []
    for node in nodes(tree):
        match node:
            case ast.Attribute(attr=name) | ast.Name(name) if name in TASK_STARTERS:
                pass
            case ast.Call(ast.Attribute(ast.Name("asyncio"), "Task") | ast.Name("Task")):
                pass
            case ast.alias(name, str()) if name in TASK_STARTERS:
                pass
            case _:
                continue
        around = [f for f in functions(tree) if f.lineno <= node.lineno <= (f.end_lineno or 0)]
        if not around or not ends_task(around[-1], node):
            found.append(around[-1].name if around else "")
    return found


def ends_task(function: ast.AST, starter: ast.AST) -> bool:
    holders, cleanup = set(), []
    for node in ast.walk(function):
        match node:
            case ast.Assign([ast.Name(name)]) | ast.Call(ast.Attribute(ast.Name(name), "append")):
                holders.update([name] * (starter in ast.walk(node)))
            case ast.Try(finalbody=body):
                cleanup += [text for text in map(ast.unparse, body) if "cancel_and_wait(" in text]
    return not holders.isdisjoint(re.findall(r"\w+", " ".join(cleanup)))


ENDED = "\n try: await work()\n finally: await cancel_and_wait(task)"


@pytest.mark.parametrize(
    ("code", "is_bare"),
    [
        ("asyncio.create_task(work())", True),
        ("self.task = create_task(work())", True),
        ("asyncio.ensure_future(work())", True),
        ("asyncio.get_running_loop().create_task(work())", True),
        ("loop.call_soon(loop.create_task, work())", True),
        ("asyncio.Task(work())", True),
        ("from asyncio import create_task as start", True),
        ("self.tasks.spawn(work())", True),
        ("other = asyncio.create_task(work())" + ENDED, True),
        ("task = asyncio.create_task(work())" + ENDED, False),
        ("task: asyncio.Task[None] | None = None", False),
        ("async with in_background(tick()): await work()", False),
        ("runner.start_job(Job(name, work, finish))", False),
    ],
)
def test_bare_tasks_are_recognized(code: str, is_bare: bool) -> None:
    assert bare_tasks(ast.parse(f"async def f():\n {code}")) == ["f"] * is_bare


def test_background_work_is_a_job() -> None:
    """A `Job` can be canceled, stops with its runner, and reports an unexpected exception."""
    found = [
        f"{module.name}:{function}"
        for module in modules()
        if not within(module.name, ("core",))
        for function in bare_tasks(module.tree)
    ]
    assert sorted(found) == sorted(" ".join(MAY_START_TASKS.values()).split())
