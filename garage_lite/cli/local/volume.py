"""The `server` command with a volume, which accepts MinIO's command line and variables."""

from __future__ import annotations

import logging
import os
from dataclasses import replace
from typing import Any

from garage_lite.cli.shell import container, container_user
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.config import Config, find_config_file, load, with_placeholder_setting
from garage_lite.config.joined import write_joined
from garage_lite.config.minio import MinioVariables
from garage_lite.config.minio_addresses import with_public_addresses
from garage_lite.config.secret_files import RPC_SECRET_BYTES, write_secret
from garage_lite.config.volume import (
    CONFIG_NAME,
    bucket_folders,
    foreign_names,
    holds_node,
    is_empty_folder,
    prepare_volume,
)
from garage_lite.console_files import ACCOUNT_NAME
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import locked
from garage_lite.core.store.catalog.names import weak_key_warning
from garage_lite.core.text.placeholders import is_placeholder
from garage_lite.core.wire.address import TcpAddress, parse_tcp_address, without_scheme
from garage_lite.server.default_bucket import SetUp
from garage_lite.server.first_start import NEW_CLUSTER_MARK, FirstStart
from garage_lite.system import SystemEntropy
lazy from garage_lite.server.volumes import require_metadata

log = logging.getLogger(__name__)


def open_volume(context: Context) -> tuple[Config, SetUp]:
    """Return the node's configuration, and the steps that make a new node usable.

    Arguments and variables are checked before anything is written. Raises CommandFailed,
    ConfigError or DataDirError.
    """
    variables = MinioVariables(context.environ)
    root_key, buckets = variables.root_key(), variables.buckets()
    tls = _certificate(context)
    s3 = tls | variables.s3_settings(has_root_key=root_key is not None)
    s3 |= _address(context, variables, "address", "MINIO_API_PORT_NUMBER")
    console = tls | _address(context, variables, "console_address", "MINIO_CONSOLE_PORT_NUMBER")
    directory = _directory(context, variables)
    if context.in_container:
        container.record_volume(directory)
        # Often only root can read a private key that was mounted for MinIO.
        container.enter_volume(
            context, directory, stay_root=bool(tls) and not holds_node(directory)
        )
    folders, is_new = bucket_folders(directory), not holds_node(directory)
    config = _with_listeners(_configuration(context, directory, folders), s3, console)
    config = with_public_addresses(config, variables)
    is_own = config.source == os.path.join(directory, CONFIG_NAME)
    if is_own:
        buckets = dict.fromkeys(folders, ()) | buckets
    if context.in_container:
        for place in [directory] if is_own else _places(config):
            container.warn_if_temporary(place)
        container_user.warn_if_stop_kills()
    if ignored := [*sorted(set(context.values.get("ignored_options", ()))), *variables.unused()]:
        log.warning("These settings have no effect on Garage Lite: %s", ", ".join(ignored))
    if root_key is None:
        log.log(
            logging.WARNING if is_new and is_own else logging.INFO,
            "MINIO_ROOT_USER is not set. Unlike MinIO, the node has no default access key",
        )
    elif is_placeholder(root_key[1]):
        config = with_placeholder_setting(config, "MINIO_ROOT_PASSWORD")
        root_key = None
    elif warning := weak_key_warning(*root_key):
        log.warning("%s", warning)
    if not os.path.exists(os.path.join(config.metadata_dir, ACCOUNT_NAME)):
        log.info(
            "The console has no password yet. To set one, open it and enter the code that"
            " `garage-lite setup-code` prints"
        )
    single_node = context.values["single_node"] and config.replication_factor is None
    return config, FirstStart(single_node, root_key, buckets).set_up


def _places(config: Config) -> list[str]:
    return [config.metadata_dir, *(each.path for each in config.data_dir)]


def _with_listeners(config: Config, s3: dict[str, Any], console: dict[str, Any]) -> Config:
    s3_api, admin = replace(config.s3_api, **s3), replace(config.admin, **console)
    taken, own = s3.get("api_bind_addr"), admin.api_bind_addr
    if (
        "api_bind_addr" not in console
        and taken
        and isinstance(own, TcpAddress)
        and own.port == taken.port
    ):
        admin = replace(admin, api_bind_addr=TcpAddress(own.host, own.port + 1))
        log.warning("S3 has the console's port, so the console is on %s", admin.api_bind_addr)
    if "tls_key" in s3:  # MinIO accepts a key of any mode
        config = replace(config, tls_keys_of_any_mode=True)
    return replace(config, s3_api=s3_api, admin=admin)


def _configuration(context: Context, directory: str, folders: list[str]) -> Config:
    """Load the configuration. A node that has no RPC secret begins a cluster of its own."""
    own = os.path.join(directory, CONFIG_NAME)
    path = find_config_file(replace(context.flags, volume=directory))
    if path is None or os.path.abspath(path) == own:
        is_new = not os.path.exists(own)
        path = prepare_volume(directory)
        empty = {name for name in folders if is_empty_folder(os.path.join(directory, name))}
        if is_new and (names := sorted(set(foreign_names(directory)) - empty)):
            log.warning(
                "Files in %s are left as they are, and do not become objects: %s",
                directory,
                ", ".join(names[:10]),
            )
    elif context.values["volume"]:
        raise CommandFailed(
            f"{path} already sets the data location. Leave out either that file or {directory}."
        )
    config = load(path, context.flags)
    if (
        path == own
        and os.path.exists(os.path.join(directory, "meta", "node_key"))
        and not os.path.exists(config.metadata_dir)
    ):
        raise CommandFailed(
            f"{own} has metadata_dir = {config.metadata_dir}, but the node's files are in"
            f" {directory}. Mount the volume where it was, or change metadata_dir and data_dir."
        )
    if config.rpc_secret is None and config.replication_factor in (None, 1):
        require_metadata(LocalFiles(), config)
        with locked(config.metadata_dir):
            write_secret(os.path.join(config.metadata_dir, NEW_CLUSTER_MARK), "")
            secret = SystemEntropy().token(RPC_SECRET_BYTES).hex()
            write_joined(config.metadata_dir, secret, "explicit", ())
        config = load(path, context.flags)
    return config


def _directory(context: Context, variables: MinioVariables) -> str:
    given, fixed = context.values["volume"], context.flags.volume
    if not given and not holds_node(str(fixed)):
        given = variables.get("MINIO_VOLUMES", "MINIO_DATA_DIR").split()
        if not given and context.in_container:
            given = [container.default_volume(str(fixed))]
    if len(given) > 1 or any("..." in word or "://" in word for word in given):
        raise CommandFailed(
            "A node has one volume. For more disks, list them as data_dir in garage.toml; for more"
            " machines, use `garage-lite node invite`."
        )
    directory = os.path.abspath(str(given[0] if given else fixed))
    if fixed and holds_node(fixed) and not holds_node(directory):
        raise CommandFailed(
            f"The volume is {fixed}, not {directory}. To start another, empty node, set"
            f" GARAGE_LITE_VOLUME={directory}."
        )
    return directory


def _address(context: Context, variables: MinioVariables, field: str, port: str) -> dict[str, Any]:
    """Return the setting for an address option or its variables. As in MinIO, `:9000` means every
    address of the machine."""
    source, text = f"--{field.replace('_', '-')}", context.values[field]
    if not text:
        source = f"MINIO_{field.upper()}"
        text = variables.get(source)
    if not text and (number := variables.get(port)):
        source, text = port, f":{number}"
    if not text:
        return {}
    try:
        text = f"[::]{text}" if text.startswith(":") else without_scheme(text)
        return {"api_bind_addr": parse_tcp_address(text)}
    except ValueError as error:
        raise CommandFailed(f"{source}: {error}") from error


def _certificate(context: Context) -> dict[str, Any]:
    """Return the TLS settings for MinIO's certificate directory, if it has a certificate."""
    given = context.values["certs_dir"]
    if not given and not context.in_container:
        return {}
    directory = os.path.abspath(given or os.path.expanduser("~/.minio/certs"))
    files = {"tls_certificate": f"{directory}/public.crt", "tls_key": f"{directory}/private.key"}
    if any(map(os.path.lexists, files.values())):
        return files
    if given:
        log.warning("--certs-dir has no effect: no public.crt was found in %s", directory)
    return {}
