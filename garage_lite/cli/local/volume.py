"""The `server` command with a volume, which accepts MinIO's command line and root credentials."""

from __future__ import annotations

import logging
import os
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.config import Config, find_config_file, load
from garage_lite.config.joined import write_joined
from garage_lite.config.secret_files import RPC_SECRET_BYTES, read_secret, write_secret
from garage_lite.config.volume import CONFIG_NAME, foreign_names, prepare_volume
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.errors import ConfigError, InvalidArgument
from garage_lite.core.store.catalog.names import check_access_key, weak_key_warning
from garage_lite.core.text.normalize import trim
from garage_lite.core.wire.address import TcpAddress, parse_tcp_address, without_scheme
from garage_lite.server.default_bucket import SetUp
from garage_lite.server.first_start import NEW_CLUSTER_MARK, FirstStart
from garage_lite.system import SystemEntropy
from garage_lite.web.console.auth.account import ACCOUNT_NAME

log = logging.getLogger(__name__)

_USER: Final = "MINIO_ROOT_USER"
_PASSWORD: Final = "MINIO_ROOT_PASSWORD"
_KNOWN: Final = frozenset([_USER, f"{_USER}_FILE", _PASSWORD, f"{_PASSWORD}_FILE"])


def open_volume(context: Context) -> tuple[Config, SetUp]:
    """Return the node's configuration, and the steps that make a new node usable.

    Arguments and variables are checked before anything is written. Raises CommandFailed,
    ConfigError or DataDirError.
    """
    s3, console = (_address(context, name) for name in ("--address", "--console-address"))
    root_key = root_credentials(context.environ)
    config = _configuration(context)
    if s3 is not None:
        config = replace(config, s3_api=replace(config.s3_api, api_bind_addr=s3))
    if console is not None:
        config = replace(config, admin=replace(config.admin, api_bind_addr=console))
    ignored = sorted({name for name in context.environ if name.startswith("MINIO_")} - _KNOWN)
    if ignored:
        log.warning("These variables have no effect on Garage Lite: %s", ", ".join(ignored))
    if root_key is not None and (warning := weak_key_warning(*root_key)):
        log.warning("%s", warning)
    if not os.path.exists(os.path.join(config.metadata_dir, ACCOUNT_NAME)):
        log.info(
            "The console has no password yet. To set one, open it and enter the code that"
            " `garage-lite setup-code` prints"
        )
    single_node = context.values["single_node"] and config.replication_factor is None
    return config, FirstStart(single_node, root_key).set_up


def _configuration(context: Context) -> Config:
    """Load the configuration. A node that has no RPC secret begins a cluster of its own."""
    directory = _directory(context)
    own = os.path.join(directory, CONFIG_NAME)
    path = find_config_file(replace(context.flags, volume=directory))
    if path is None or os.path.abspath(path) == own:
        is_new = not os.path.exists(own)
        path = prepare_volume(directory)
        if is_new and (names := foreign_names(directory)):
            log.warning(
                "Files in %s are left as they are, and do not become buckets or objects: %s",
                directory,
                ", ".join(names[:10]),
            )
    elif context.values["volume"]:
        raise CommandFailed(
            f"{path} already sets the data location. Leave out either that file or {directory}."
        )
    config = load(path, context.flags)
    if config.rpc_secret is None and config.replication_factor in (None, 1):
        with locked(config.metadata_dir):
            write_secret(os.path.join(config.metadata_dir, NEW_CLUSTER_MARK), "")
            secret = SystemEntropy().token(RPC_SECRET_BYTES).hex()
            write_joined(config.metadata_dir, secret, "explicit", ())
        config = load(path, context.flags)
    return config


def _directory(context: Context) -> str:
    given, fixed = context.values["volume"], context.flags.volume
    if len(given) > 1 or any("..." in word or "://" in word for word in given):
        raise CommandFailed(
            "A node has one volume. For more disks, list them as data_dir in garage.toml; for more"
            " machines, use `garage-lite node invite`."
        )
    directory = os.path.abspath(str(given[0] if given else fixed))
    if fixed and directory != os.path.abspath(fixed):
        raise CommandFailed(
            f"The volume is {fixed}, not {directory}. Mount it there, or set"
            f" GARAGE_LITE_VOLUME={directory}."
        )
    return directory


def _address(context: Context, option: str) -> TcpAddress | None:
    """Parse an address option. As in MinIO, `:9000` means every address of the machine."""
    text = context.values[option[2:].replace("-", "_")]
    if text is None:
        return None
    try:
        return parse_tcp_address(f"[::]{text}" if text.startswith(":") else without_scheme(text))
    except ValueError as error:
        raise CommandFailed(f"{option}: {error}") from error


def root_credentials(environ: Mapping[str, str]) -> tuple[str, str] | None:
    """Return the id and secret of the first key, if they are set. Raises ConfigError."""
    user, password = _variable(environ, _USER), _variable(environ, _PASSWORD)
    if user is None and password is None:
        return None
    if user is None or password is None:
        raise ConfigError(f"{_USER if user is None else _PASSWORD} is missing: set both or neither")
    try:
        check_access_key(user, password)
    except InvalidArgument as error:
        raise ConfigError(
            f"{_USER} and {_PASSWORD} are not a valid access key. {error.message}"
        ) from error
    return user, password


def _variable(environ: Mapping[str, str], name: str) -> str | None:
    """As in MinIO, the file takes precedence, and a bare file name is one of Docker's secrets."""
    if file := environ.get(f"{name}_FILE"):
        return read_secret(os.path.join("/run/secrets", file), allow_world_readable=True)
    return trim(environ.get(name, "")) or None
