"""The `quick-start` command: a node on loopback with a key and a bucket, and how to use them."""

from __future__ import annotations

import os
import re
import shlex
import shutil
import sys
from functools import partial
from typing import Final

from garage_lite.cli.local.server import prepare_process
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.config import (
    Config,
    embedded,
    embedded_directory,
    embedded_table,
    find_config_file,
    from_table,
)
from garage_lite.config.secret_files import read_secret, write_secret
from garage_lite.core.disk.fs.causes import explaining
from garage_lite.core.errors import ConfigError
from garage_lite.core.net.rpc.sockets import listening_socket
from garage_lite.system import SystemEntropy
from garage_lite.updates.program import InstallKind, installed_as, program_path
lazy from garage_lite.console_files import CODE_NAME
lazy from garage_lite.node import Node
lazy from garage_lite.server.main import run_server

BUCKET: Final = "first-bucket"
_REMEDY: Final = "Remove that file and run this command again to get a new key. The data is kept."


@explaining()
def quick_start(context: Context) -> int:
    """Run a node with the built-in configuration until it is stopped.

    A later run has the same key and data. Nothing is created if a port is in use.
    """
    file = find_config_file(context.flags)
    if other := file or context.flags.volume:
        words = ["-c", file, "server"] if file else ["server"]
        raise CommandFailed(
            f"quick-start is for a machine without a configuration, but this one uses {other}."
            f" If that node is not running yet, start it with: garage-lite {shlex.join(words)}"
        )
    prepare_process(context)
    directory = embedded_directory(context.environ)
    _require_free_ports(from_table(embedded_table(directory), None, context.flags))
    config = embedded(context.environ, context.flags, SystemEntropy())
    path = os.path.join(directory, "credentials")
    key = _load_or_create_key(path, config)
    return run_server(
        config,
        single_node=True,
        default_bucket=BUCKET,
        default_access_key=key,
        set_up=partial(_require_valid_key, key, path),
        on_ready=lambda: print(_welcome(context, config, key, path), flush=True),
    )


def _require_free_ports(config: Config) -> None:
    for address in (config.s3_api.api_bind_addr, config.rpc_bind_addr, config.admin.api_bind_addr):
        assert address is not None
        listening_socket(address).close()


def _load_or_create_key(path: str, config: Config) -> tuple[str, str]:
    """Return the key's id and secret from a file that a shell can read too."""
    if not os.path.exists(path):
        entropy = SystemEntropy()
        write_secret(
            path,
            f"export AWS_ACCESS_KEY_ID=GK{entropy.token(12).hex()}\n"
            f"export AWS_SECRET_ACCESS_KEY={entropy.token(32).hex()}\n"
            f"export AWS_DEFAULT_REGION={config.s3_api.s3_region}\n"
            f"export AWS_ENDPOINT_URL=http://{config.s3_api.api_bind_addr}",
        )
    text = read_secret(path, allow_world_readable=True)
    values = dict(re.findall(r"""(?m)^\s*(?:export\s+)?(\w+)=["']?([^\s"']+)""", text))
    try:
        return values["AWS_ACCESS_KEY_ID"], values["AWS_SECRET_ACCESS_KEY"]
    except KeyError as error:
        raise CommandFailed(f"{error.args[0]} is missing in {path}. {_REMEDY}") from None


async def _require_valid_key(key: tuple[str, str], path: str, node: Node) -> None:
    """Raise ConfigError if the node would refuse the key that is about to be printed."""
    key_id, secret = key
    await node.catalog.fetch_latest()
    if not node.catalog.has_had_key(key_id):
        return
    stored = node.catalog.key(key_id)
    if stored is None or stored.secret != secret or stored.expired(node.platform.clock.now_ms()):
        raise ConfigError(f"The key in {path} was deleted or changed, or has expired. {_REMEDY}")


def _own_command(context: Context) -> str:
    """Return what a user types to run this program."""
    frozen = installed_as() is not InstallKind.PYTHON
    program = program_path(context.environ) if frozen else os.path.abspath(sys.argv[0])
    if program.endswith("__main__.py"):
        return shlex.join([sys.executable, "-m", "garage_lite"])
    found = shutil.which("garage-lite")
    is_on_path = found is not None and os.path.realpath(found) == os.path.realpath(program)
    return "garage-lite" if is_on_path else shlex.quote(program)


def _welcome(context: Context, config: Config, key: tuple[str, str], path: str) -> str:
    """Return the instructions. They show the secret key only on a terminal, never in a log."""
    endpoint, region = f"http://{config.s3_api.api_bind_addr}", config.s3_api.s3_region
    # S3 requires the header, and Debian 12's curl does not add it.
    curl = (
        f"curl -fsS --aws-sigv4 aws:amz:{region}:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD"
        ' --user "$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY"'
    )
    url = f"{endpoint}/{BUCKET}/hello.txt"
    password = ""
    if os.path.exists(os.path.join(config.metadata_dir, CODE_NAME)):
        password = (
            "\nThe console's first password needs a code, which this prints:\n"
            f"  {_own_command(context)} setup-code\n"
        )
    return f"""
Garage Lite is ready.
  Endpoint:    {endpoint}
  Region:      {region}
  Bucket:      {BUCKET}
  Access key:  {key[0]}
  Secret key:  {key[1] if sys.stdout.isatty() else f"in {path}"}
  Status page: http://{config.admin.api_bind_addr}/status
  Console:     http://{config.admin.api_bind_addr}/
{password}
Store a file and read it back{"" if shutil.which("curl") else ", after installing curl"}:
  . {shlex.quote(path)}
  echo Hello | {curl} -X PUT -H content-type:text/plain --data-binary @- {url}
  {curl} {url}

Ctrl-C stops the node; its data stays in {os.path.dirname(path)}
"""
