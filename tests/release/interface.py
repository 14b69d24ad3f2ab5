"""Lists the names that this tree offers to users, scripts and other nodes.

The same functions record a release and describe the current code, so the two can be compared.
"""

import ast
import contextlib
import functools
import gc
import importlib
import itertools
import json
import re

from garage_lite.cli.grammar import COMMANDS, GLOBAL_OPTIONS
from garage_lite.config.kubernetes import kubernetes_api
from garage_lite.config.schema import ROOT_KEYS, SECTIONS
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.errors import STATED_CODES, GarageLiteError
from tests.release.nodes import ROOT, TreeNode, request
from tests.support.process import ADMIN_TOKEN

PACKAGE = ROOT / "garage_lite"

_VARIABLE = re.compile(
    r"(GARAGE|MINIO|BACKUP|MIRROR|SOURCE|LISTEN|WATCHDOG|XDG)_[A-Z_]*[A-Z]"
    r"|RUST_LOG|NO_COLOR|NOTIFY_SOCKET|HOME|TERM"
)
_ENDPOINT = re.compile(r"(?!application/|text/|blocks/)[a-z0-9]+(/[a-z_]+)+|json-api")
_PUBLIC_PATHS = "/health /check /metrics /status /manual/ /v2/openapi.json /garage-admin-v2.json"
_LEGACY_PATHS = (
    "status health connect layout layout/apply layout/revert key key?id=x key?search=x key/import"
    " bucket bucket?id=x bucket?globalAlias=x bucket/allow bucket/deny bucket/alias/global"
    " bucket/alias/local"
)


def _modules():
    """Return the file of every module, by its name below the package."""
    return {
        ".".join(path.relative_to(PACKAGE).with_suffix("").parts).removesuffix(".__init__"): path
        for path in sorted(PACKAGE.rglob("*.py"))
        if "node_modules" not in path.parts
    }


@functools.cache
def _names_in_source():
    """Return the variables' and the endpoints' names. All syntax trees would take 230 MiB."""
    variables, endpoints = set(), set()
    for path in _modules().values():
        tree = ast.parse(path.read_text())
        variables |= _strings(ast.walk(tree), _VARIABLE)
        values = [node.value for node in tree.body if isinstance(node, ast.Assign | ast.AnnAssign)]
        endpoints |= _strings(values, _ENDPOINT)
    return variables, endpoints


def _import_all():
    names = _modules().keys() - {"__init__"}
    return [importlib.import_module(f"{PACKAGE.name}.{name}") for name in names]


def _strings(nodes, pattern):
    constants = (node.value for node in nodes if isinstance(node, ast.Constant))
    return {value for value in constants if isinstance(value, str) and pattern.fullmatch(value)}


def commands():
    """List each command, and each fixed word that it takes as an argument."""
    for path, command in COMMANDS.items():
        yield " ".join(path)
        for positional in command.positionals:
            yield from (" ".join((*path, choice)) for choice in positional.choices)


def flags():
    """List each spelling of each option, after the command that takes it."""
    groups = {(): GLOBAL_OPTIONS} | {path: command.options for path, command in COMMANDS.items()}
    for path, options in groups.items():
        for option in options:
            suffix = "=VALUE" if option.value else ""
            yield from (" ".join((*path, name + suffix)) for name in option.names)


def configuration_keys():
    yield from ROOT_KEYS
    yield from (f"{section}.{key}" for section, keys in SECTIONS.items() for key in keys)


class _RecordingEnvironment(dict):
    """An empty environment that remembers which variables were looked up."""

    def get(self, name, default=None):
        self[name] = None
        return default


def environment_variables():
    """List the names in string literals, and those that two functions build at run time."""
    environment = _RecordingEnvironment()
    GlobalFlags().with_environment(environment)
    with contextlib.suppress(GarageLiteError):
        kubernetes_api(environment)
    yield from environment
    variables, _ = _names_in_source()
    yield from variables


def rpc_endpoints():
    """List the module-level constants that have the form of an endpoint name."""
    _, endpoints = _names_in_source()
    return endpoints


def error_classes():
    """List the error codes that the receiver of a response acts on."""
    _import_all()
    return list(STATED_CODES)


def admin_api(node):
    """List the methods and paths that a running node routes. No operation is executed."""
    port = node.admin_port
    for path in _PUBLIC_PATHS.split():
        if b"NoSuchEndpoint" not in request(port, "GET", path).body[:200]:
            yield f"GET {path}"
    admin = {"authorization": f"Bearer {ADMIN_TOKEN}"}
    for path in json.loads(request(port, "GET", "/v2/openapi.json").body)["paths"]:
        if path.startswith("/v2/"):
            # No operation takes PATCH, so the node refuses it and names the right method.
            allowed = request(port, "PATCH", path, admin).headers.get("allow", "").split(",")
            yield from (f"{method} {path}" for method in allowed if method not in ("", "OPTIONS"))


def legacy_admin_api(node):
    """List the v0 and v1 requests that a running node routes, each with its v2 operation."""
    fields = json.dumps({"name": "no rights", "scope": [], "neverExpires": True})
    token = json.loads(node.cli("json-api", "CreateAdminToken", fields))["secretToken"]
    for version, path, method in itertools.product(
        ("v0", "v1"), _LEGACY_PATHS.split(), ("GET", "POST", "PUT", "DELETE")
    ):
        target = f"/{version}/{path}"
        reply = request(node.admin_port, method, target, {"authorization": f"Bearer {token}"})
        if reply.status == 403:
            # The refusal names the operation that is outside the token's scope.
            (operation,) = re.findall(r"\b(?:[A-Z][a-z]+){2,}", json.loads(reply.body)["message"])
            yield f"{method} {target} {operation}"


def metrics(node):
    """List the name and type of each metric that a running node exports."""
    page = request(node.admin_port, "GET", "/metrics").body.decode()
    return re.findall(r"^# TYPE (.+)$", page, re.MULTILINE)


FROM_SOURCE = {
    "commands": commands,
    "flags": flags,
    "configuration-keys": configuration_keys,
    "environment-variables": environment_variables,
    "rpc-endpoints": rpc_endpoints,
    "error-classes": error_classes,
}
FROM_NODE = {"admin-api": admin_api, "legacy-admin-api": legacy_admin_api, "metrics": metrics}


@contextlib.contextmanager
def running_node(directory):
    """Run a single node that has every listener open."""
    node = TreeNode(directory, copies=1)
    try:
        node.start()
        node.lay_out()
        yield node
    finally:
        node.kill()


def names_in_source():
    """Return every list of FROM_SOURCE. The syntax trees would slow each garbage collection."""
    gc.disable()
    try:
        return {name: set(names()) for name, names in FROM_SOURCE.items()}
    finally:
        gc.enable()
