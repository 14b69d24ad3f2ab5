"""The `server` and `node id` commands, which need no running node."""

from __future__ import annotations

import importlib
import sys

from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.config import Config, embedded, find_config_file, with_placeholder_setting
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.errors import GarageLiteError, StartupError
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.text.normalize import trim
from garage_lite.core.text.placeholders import is_placeholder
from garage_lite.core.wire.address import TcpAddress
from garage_lite.system import SystemEntropy, is_journal
lazy from garage_lite import logs
lazy from garage_lite.cli.local.volume import open_volume
lazy from garage_lite.cli.shell.container import start_advice
lazy from garage_lite.server.main import run_server


def server(context: Context) -> int:
    """Run the node until it is stopped. Without a configuration file, run a single node with
    defaults."""
    prepare_process(context)
    if not context.in_container:
        return _serve(context)
    try:
        status = _serve(context)
    except GarageLiteError as error:
        advice = start_advice(context, error)
        raise CommandFailed(f"{error.message}\n{advice}".rstrip()) from error
    if status and (advice := start_advice(context, None)):
        print(advice, file=sys.stderr)
    return status


@explaining()
def _serve(context: Context) -> int:
    single_node = context.values["single_node"]
    default_key, default_bucket = _defaults(context)
    set_up = None
    if context.values["volume"] or context.flags.volume:
        config, set_up = open_volume(context)
        single_node = single_node and config.replication_factor is not None
    elif any(
        map(context.values.get, ("address", "console_address", "certs_dir", "ignored_options"))
    ):
        raise CommandFailed(
            "--address and MinIO's other options need a volume, as in `garage-lite server /data`."
            " Otherwise use garage.toml."
        )
    elif find_config_file(context.flags) is None:
        config = embedded(context.environ, context.flags, SystemEntropy())
        single_node = True
    else:
        config = context.config
    if default_key is not None and is_placeholder(default_key[1]):
        config = with_placeholder_setting(config, "GARAGE_DEFAULT_SECRET_KEY")
        default_key = None
    return run_server(
        config,
        single_node=single_node,
        default_bucket=default_bucket,
        default_access_key=default_key,
        set_up=set_up,
    )


def prepare_process(context: Context) -> None:
    """Do what must precede the import of the node's modules. Raises StartupError."""
    check_runtime(__debug__)
    logs.set_up(context.environ, is_journal=is_journal(context.environ))


def check_runtime(with_assertions: bool) -> None:
    """Raise StartupError if assertions are disabled or libsodium is missing. Data safety depends on
    both.

    aiohttp's C parser is checked when a listener opens.
    """
    if not with_assertions:
        raise StartupError(
            "Python runs without assertions, which guard the stored data: start garage-lite"
            " without -O and PYTHONOPTIMIZE"
        )
    try:
        importlib.import_module("nacl._sodium")
    except ImportError as error:
        raise StartupError(f"libsodium can't be loaded, reinstall PyNaCl: {error}") from error


def _defaults(context: Context) -> tuple[tuple[str, str] | None, str | None]:
    """Return the key (id, secret) and the bucket to create at startup.

    They come from the environment, as with Garage's --default-access-key and --default-bucket.
    """
    bucket = key = None
    if context.values["default_bucket"]:
        bucket = _variable(context, "GARAGE_DEFAULT_BUCKET", "--default-bucket")
    if context.values["default_access_key"] or bucket is not None:
        wanted = "--default-access-key" if bucket is None else "--default-bucket"
        key = (
            _variable(context, "GARAGE_DEFAULT_ACCESS_KEY", wanted),
            _variable(context, "GARAGE_DEFAULT_SECRET_KEY", wanted),
        )
    return key, bucket


def _variable(context: Context, name: str, wanted_by: str) -> str:
    value = trim(context.environ.get(name, ""))
    if not value:
        raise CommandFailed(f"{wanted_by} needs the environment variable {name}")
    return value


def node_id(context: Context) -> None:
    """Print the node's id and public address on one line of stdout, and instructions on stderr."""
    config = context.config
    files = LocalFiles()
    key = load_or_create_node_key(files, config.metadata_dir, SystemEntropy())
    name = key.node.hex()
    address = None if config.rpc_public_addr is None else str(config.rpc_public_addr)
    context.json.show({"id": name, "addr": address})
    if address is not None:
        name += f"@{address}"
    print(name)
    if not context.values["quiet"]:
        sys.stdout.flush()
        _print_instructions(config, name)


def _print_instructions(config: Config, name: str) -> None:
    lines = []
    if config.rpc_public_addr is None:
        bound = config.rpc_bind_addr
        port = bound.port if isinstance(bound, TcpAddress) else 3901
        name += f"@127.0.0.1:{port}"
        lines += [
            "rpc_public_addr is not set, so this node's public address is unknown. Replace "
            f"127.0.0.1:{port} below with that address.",
        ]
    config_option = "" if config.source is None else f"-c {config.source} "
    lines += [
        "",
        "To connect another node to this one, run there:",
        f"    garage-lite node connect {name}",
        "or here:",
        f"    garage-lite {config_option}-h <id>@<host>:<port> node connect {name}",
        "",
        "or add this node to the other node's configuration:",
        f'    bootstrap_peers = [ "{name}" ]',
        "",
        "Anyone who knows the rpc_secret and a node's id can control the cluster: keep both "
        "private.",
    ]
    print("\n".join(lines), file=sys.stderr)
