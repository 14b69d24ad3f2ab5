"""Decides where a restore puts the node's directories and each of its settings files.

A configuration file that exists decides the directories and is never changed. Otherwise the one in
the backup is written, with new paths if the node moves. A cluster's backup has the settings of the
member that made it, from which a restore takes all but its place in the cluster. Nothing here
writes.
"""

from __future__ import annotations

import base64
import copy
import json
import re
import shlex
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from garage_lite.config import APPLIANCE_CONFIG_FILE, DEFAULT_CONFIG_FILE, embedded_table
from garage_lite.config.joined import JOINED_NAME
from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.config.paths import typed_path
from garage_lite.config.schema import ROOT_KEYS, parse_config, parse_section
from garage_lite.config.secret_files import RPC_SECRET_BYTES
from garage_lite.console_files import ACCOUNT_NAME, CODE_NAME, SETUP_NAME
from garage_lite.core.block.markers import DataDirectory
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.health.backups import IS_TRIAL, SECRETS_NAME, TRIAL_MARKER
from garage_lite.core.limits import MIB
from garage_lite.core.net.rpc.identity import PUBLIC_NAME, SECRET_NAME, SEED_BYTES, key_from_seed
from garage_lite.core.store.keyring.key_file import decode_key_file
from garage_lite.core.text.message import joined, said
from garage_lite.core.text.normalize import decode_text
from garage_lite.services.backup.host import Host, is_within, parent_of
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.sources.cluster_keys import restored_key_file
from garage_lite.services.backup.sources.settings import (
    CERTIFICATE_SETTINGS,
    CONFIG_NAME,
    CREDENTIALS_NAME,
    SECRET_SETTINGS,
    saved_files,
)

SAVED_CONFIG_NAME: Final = "garage.toml.from-backup"
_BARE_KEY: Final = re.compile(r"[A-Za-z0-9_-]+")
_PEER_SETTINGS: Final = ("bootstrap_peers", "consul_discovery", "kubernetes_discovery")
_MEMBER_SETTINGS: Final = (
    *_PEER_SETTINGS,
    *("rpc_secret", "rpc_secret_file", "rpc_public_addr", "rpc_public_addr_subnet"),
    "data_replication_factor",
)
_FORMER_SECRET: Final = "former rpc_secret"
"""The entry that marks the result of `for_new_cluster`."""
Table = dict[str, Any]


@dataclass(frozen=True, slots=True)
class Destination:
    """Where the user wants the node. All paths are absolute."""

    config_file: str | None = None
    """The node's configuration file, which need not exist."""
    into: str | None = None
    """A directory for the node's `meta` and `data`, instead of their earlier paths."""
    appliance: str | None = None
    """The appliance's own directory, if the node is to run as an appliance."""
    embedded: str | None = None
    """The directory of a node that runs without a configuration file."""
    owner: str | None = None
    """The name of the user who will run the node; see `Host.user_for`."""
    addresses: Mapping[str, str | None] = field(default_factory=dict)
    """Listen addresses that replace the saved ones in a new configuration, by the name of their
    setting. None removes one."""
    may_leave_config: bool = False
    """Whether `into` gets its own configuration if the existing one puts a node elsewhere."""
    is_trial: bool = False
    """Whether the node is only a copy, which must not act in the name of the original."""


@dataclass(slots=True)
class Plan:
    metadata_dir: str
    data_dirs: list[DataDirectory]
    config_file: str | None
    appliance: str | None
    key_file: str
    files: dict[str, bytes | None] = field(default_factory=dict)
    """The files to write, in order, by path. None removes a file."""
    notes: list[str] = field(default_factory=list)
    """What the user should know about the settings."""
    key_ids: frozenset[str] = frozenset()
    """The cluster keys that the backup holds."""

    @property
    def node(self) -> bytes:
        """The id of the restored node."""
        return self.files[f"{self.metadata_dir}/{PUBLIC_NAME}"] or b""

    @property
    def start_command(self) -> str:
        if self.appliance == parent_of(APPLIANCE_CONFIG_FILE):
            return "systemctl start garage-lite"
        if self.appliance is not None:
            return f"garage-lite appliance --directory {shlex.quote(self.appliance)}"
        if self.config_file in (None, DEFAULT_CONFIG_FILE):
            return "garage-lite server"
        return f"garage-lite -c {shlex.quote(self.config_file or '')} server"


def for_new_cluster(host: Host, settings: Mapping[str, Any]) -> dict[str, Any]:
    """Return a cluster member's settings with a new key and secret, and without its peers.

    The old members may still exist. They must neither find nor accept the restored node, whose
    rows are out of date. Raises BackupFailed.
    """
    saved = saved_files(settings)
    joined = _parse(saved.pop(JOINED_NAME, b""), "The saved joined.toml")
    former = saved.get("rpc_secret_file", b"").decode().strip()
    saved[SECRET_NAME] = key_from_seed(host.entropy.token(SEED_BYTES)).secret
    saved["rpc_secret_file"] = f"{host.entropy.token(RPC_SECRET_BYTES).hex()}\n".encode()
    if CONFIG_NAME in saved:
        before = _parse(saved[CONFIG_NAME], "The saved configuration")
        table = {name: value for name, value in before.items() if name not in _MEMBER_SETTINGS}
        table["replication_factor"] = "auto"
        if (joined | before).get("rpc_admission", "secret") != "secret":
            table["rpc_admission"] = "explicit"
        saved[CONFIG_NAME] = _toml(table)
    files = {name: base64.b64encode(content).decode() for name, content in saved.items()}
    return {**settings, "files": files, _FORMER_SECRET: former}


def plan_restore(host: Host, settings: Mapping[str, Any], wanted: Destination) -> Plan:
    """Return the plan for a backup with these settings. This blocks. Raises GarageLiteError."""
    saved = saved_files(settings)
    config_file, appliance = _locate(host, settings, wanted)
    is_new = _FORMER_SECRET in settings
    if config_file is None:
        assert wanted.embedded is not None
        plan = _directories(host, embedded_table(wanted.embedded), None, None)
        plan.files[f"{wanted.embedded}/rpc_secret"] = saved.get("rpc_secret_file")
        if CREDENTIALS_NAME in saved:
            plan.files[f"{wanted.embedded}/{CREDENTIALS_NAME}"] = saved[CREDENTIALS_NAME]
        _add_tokens(plan, {}, saved)
    elif (text := read_whole(host.files, config_file, MIB)) is not None:
        plan = _with_existing_config(host, text, config_file, appliance, saved)
        if wanted.into is not None and not is_within(plan.metadata_dir, host.resolve(wanted.into)):
            beside = f"{wanted.into}/{CONFIG_NAME}"
            if not wanted.may_leave_config or wanted.appliance or config_file == beside:
                raise BackupFailed(
                    f"{config_file} exists and puts the node in {plan.metadata_dir}. Leave out"
                    " --into, or move that file away."
                )
            # As a plain node, so that the copy takes none of an appliance's own files.
            kind = "file" if settings["kind"] == "appliance" else settings["kind"]
            plan = plan_restore(
                host, {**settings, "kind": kind}, replace(wanted, config_file=beside)
            )
            same = "addresses" if is_new else "id and addresses"
            plan.notes.append(
                f"{config_file} and its node are unchanged. This copy has the same {same}, so do"
                " not run both."
                + " With --trial, a copy can't harm your backups."
                * (not wanted.is_trial)
            )
            return plan
        if is_new:
            _refuse_peers(host, _parse(text, config_file), config_file, settings[_FORMER_SECRET])
    else:
        plan = _with_new_config(host, settings, config_file, appliance, wanted)
    own = _own_files(plan, saved)
    if CLUSTER_KEYS_NAME in saved:
        own[plan.key_file] = restored_key_file(host, plan.key_file, saved[CLUSTER_KEYS_NAME])
        plan.key_ids = decode_key_file(saved[CLUSTER_KEYS_NAME], plan.key_file).keys.ids()
        plan.notes.append(f"The cluster key is in {plan.key_file}.")
    plan.files = own | plan.files
    plan.files[f"{plan.metadata_dir}/{TRIAL_MARKER}"] = b"" if wanted.is_trial else None
    if wanted.is_trial:
        plan.notes.append(IS_TRIAL)
    if is_new:
        plan.notes.append(
            "This is the first node of a new cluster, with a new id and a new RPC secret. It holds"
            " the only copy of the data until you add nodes. Those must start empty. Unless it is a"
            " trial, it takes over the old cluster's backups."
        )
    return plan


def _refuse_peers(host: Host, table: Table, config_file: str, former_secret: str) -> None:
    """Raise BackupFailed if a configuration would connect the node to an existing cluster."""
    secret = table.get("rpc_secret", "")
    if path := table.get("rpc_secret_file"):
        secret = decode_text(read_whole(host.files, typed_path(path), MIB) or b"", errors="replace")
    found = [name for name in _PEER_SETTINGS if table.get(name)]
    if former_secret and secret.strip().lower() == former_secret:
        found.insert(0, "the old cluster's rpc_secret")
    if found:
        raise BackupFailed(
            said(
                t"A cluster's backup is restored as a new cluster of one node, but {config_file}"
                t" has {joined(found, ' and ')}. Change that file, or move it away. Nothing"
                t" was changed."
            )
        )


def _locate(
    host: Host, settings: Mapping[str, Any], wanted: Destination
) -> tuple[str | None, str | None]:
    """Return the node's configuration file and the appliance's directory, if it will have them."""
    exists, kind = host.files.exists, settings["kind"]
    if wanted.appliance is not None:
        return f"{wanted.appliance}/{CONFIG_NAME}", wanted.appliance
    path = wanted.config_file
    if path is not None:
        directory = parent_of(path)
        was_appliance = kind == "appliance" and not exists(path)
        is_appliance = was_appliance or exists(f"{directory}/{SETUP_NAME}")
        return path, directory if is_appliance and path.endswith(f"/{CONFIG_NAME}") else None
    if kind == "appliance":
        directory = parent_of(APPLIANCE_CONFIG_FILE)
        directory = directory if exists(directory) else parent_of(settings["config_file"])
        return f"{directory}/{CONFIG_NAME}", directory
    if wanted.into is not None:
        return f"{wanted.into}/{CONFIG_NAME}", None
    return settings["config_file"], None


def _parse(text: bytes, where: str) -> Table:
    try:
        return parse_config(text)
    except ValueError as error:
        raise BackupFailed(f"{where} is not valid TOML: {error}") from error


def _directories(host: Host, table: Table, config_file: str | None, appliance: str | None) -> Plan:
    values = parse_section(table, "", ROOT_KEYS, config_file or "the configuration")
    data_dirs = [
        DataDirectory(**{**entry, "path": host.resolve(entry["path"])})
        for entry in values["data_dir"]
    ]
    metadata_dir = host.resolve(values["metadata_dir"])
    # The wizard restores into a configuration file of another name, and names no appliance.
    beside = parent_of(config_file or metadata_dir)
    is_wizard = (config_file or "").startswith(f"{beside}/{CONFIG_NAME}.")
    own = beside if is_wizard and host.files.exists(f"{beside}/{SETUP_NAME}") else appliance
    key_file = values.get("cluster_key_file", f"{own or metadata_dir}/{CLUSTER_KEYS_NAME}")
    return Plan(metadata_dir, data_dirs, config_file, appliance, host.resolve(key_file))


def _with_existing_config(
    host: Host, text: bytes, config_file: str, appliance: str | None, saved: Mapping[str, bytes]
) -> Plan:
    table = _parse(text, config_file)
    plan = _directories(host, table, config_file, appliance)
    _add_named_files(host, plan, table, saved)
    _add_tokens(plan, table, saved)
    if saved.get(CONFIG_NAME, text) != text:
        path = f"{plan.metadata_dir}/{SAVED_CONFIG_NAME}"
        plan.files[path] = saved[CONFIG_NAME]
        plan.notes.append(f"{config_file} is unchanged. The backup's own settings are in {path}.")
    return plan


def _with_new_config(
    host: Host,
    settings: Mapping[str, Any],
    config_file: str,
    appliance: str | None,
    wanted: Destination,
) -> Plan:
    """Return the plan for a node that has no configuration file yet, and gets the backup's."""
    saved = saved_files(settings)
    paths = settings["paths"]
    text = saved.get(CONFIG_NAME)
    if text is None:  # The node ran without a configuration file.
        original = embedded_table(parent_of(paths["metadata_dir"]))
    else:
        original = _parse(text, "The saved configuration")

    table = copy.deepcopy(original)
    if wanted.into is None:
        _keep_directories(table, paths)
    else:
        _move_directories(table, wanted.into)
    for setting in (*SECRET_SETTINGS, *CERTIFICATE_SETTINGS):
        if _needs_new_path(table, setting, saved, node_moves=wanted.into is not None):
            _point_into_metadata_dir(table, setting)
    _set_addresses(table, wanted.addresses)
    if wanted.is_trial and wanted.into is not None:
        _move_sockets(table, wanted.into)

    plan = _directories(host, table, config_file, appliance)
    _add_named_files(host, plan, table, saved)
    if _FORMER_SECRET in settings:  # An old member may have left its secret there.
        plan.files[host.resolve(table["rpc_secret_file"])] = saved["rpc_secret_file"]
    if text is None or table != original:  # Otherwise the file keeps its comments.
        text = _toml(table)
    plan.files[config_file] = text
    plan.notes.append(f"The node's settings are in {config_file}.")
    return plan


def _keep_directories(table: Table, paths: Mapping[str, Any]) -> None:
    """Set the directories to the absolute paths that they had when the backup was made."""
    table["metadata_dir"] = paths["metadata_dir"]
    if isinstance(table.get("data_dir"), list):
        for entry, path in zip(table["data_dir"], paths["data_dir"], strict=False):
            entry["path"] = path
    else:
        table["data_dir"] = paths["data_dir"][0]
    if "cluster_key_file" in table and not str(table["cluster_key_file"]).startswith("/"):
        del table["cluster_key_file"]  # The directory that it was relative to is unknown.


def _move_directories(table: Table, into: str) -> None:
    """Put the directories below `into`, and the snapshots and cluster key in the default places."""
    table["metadata_dir"] = f"{into}/meta"
    table["data_dir"] = f"{into}/data"
    table.pop("metadata_snapshots_dir", None)
    table.pop("cluster_key_file", None)


def _needs_new_path(
    table: Table, setting: str, saved: Collection[str], *, node_moves: bool
) -> bool:
    """Return whether a saved secret or certificate has no usable place in the configuration."""
    if setting not in saved:
        return False
    section, name = _setting(table, setting)
    path = section.get(name)
    if path is not None:
        is_relative = not str(path).startswith("/")  # Its base directory is unknown.
        return node_moves or is_relative
    is_inline = name.removesuffix("_file") in section
    is_in_joined_file = setting == "rpc_secret_file" and JOINED_NAME in saved
    return not (is_inline or is_in_joined_file)


def _point_into_metadata_dir(table: Table, setting: str) -> None:
    section_name, _, name = setting.rpartition(".")
    section = table.setdefault(section_name, {}) if section_name else table
    section[name] = f"{table['metadata_dir']}/{setting.removesuffix('_file')}"


def _set_addresses(table: Table, addresses: Mapping[str, str | None]) -> None:
    for setting, address in addresses.items():
        section, _, name = setting.rpartition(".")
        if address is None:
            _setting(table, setting)[0].pop(name, None)
        else:
            (table.setdefault(section, {}) if section else table)[name] = address


def _move_sockets(table: Table, directory: str, prefix: str = "") -> None:
    """A node replaces a Unix socket that exists, even if the original is listening on it."""
    for name, value in table.items():
        if isinstance(value, dict):
            _move_sockets(value, directory, f"{name}-")
        elif name.endswith("bind_addr") and "/" in str(value):
            table[name] = f"{value[: value.index('/')]}{directory}/{prefix}{name}.sock"


def _setting(table: Table, setting: str) -> tuple[Table, str]:
    """Return the section that holds a setting, and the setting's key in it."""
    section, _, name = setting.rpartition(".")
    found = table.get(section) if section else table
    return found if isinstance(found, dict) else {}, name


def _add_named_files(host: Host, plan: Plan, table: Table, saved: Mapping[str, bytes]) -> None:
    """Add the secrets and certificates that the configuration names but that do not exist."""
    for setting in (*SECRET_SETTINGS, *CERTIFICATE_SETTINGS):
        section, name = _setting(table, setting)
        path = section.get(name)
        if isinstance(path, str) and setting in saved and not host.files.exists(typed_path(path)):
            plan.files[host.resolve(typed_path(path))] = saved[setting]
    if not {"rpc_secret", "rpc_secret_file"} & table.keys() and "rpc_secret_file" in saved:
        secret = saved["rpc_secret_file"].decode().strip()
        joined = saved.get(JOINED_NAME, f'rpc_secret = "{secret}"\n'.encode())
        plan.files[f"{plan.metadata_dir}/{JOINED_NAME}"] = joined


def _add_tokens(plan: Plan, table: Table, saved: Mapping[str, bytes]) -> None:
    """Add the tokens for which a configuration that must not change has no setting."""
    for setting in SECRET_SETTINGS[1:]:
        section, name = _setting(table, setting)
        token = name.removesuffix("_file")
        if setting in saved and not {name, token} & section.keys():
            path = f"{plan.metadata_dir}/{token}"
            plan.files[path] = saved[setting]
            plan.notes.append(
                f"The configuration sets no {token}. To use the earlier one, start the node with"
                f" GARAGE_{name.upper()}={shlex.quote(path)}."
            )


def _own_files(plan: Plan, saved: Mapping[str, bytes]) -> dict[str, bytes | None]:
    """Return the files that a node and its console keep beside the metadata store."""
    files: dict[str, bytes | None] = {
        f"{plan.metadata_dir}/{SECRET_NAME}": saved[SECRET_NAME],
        f"{plan.metadata_dir}/{PUBLIC_NAME}": saved[SECRET_NAME][SEED_BYTES:],
        f"{plan.metadata_dir}/{JOINED_NAME}": saved.get(JOINED_NAME),
    }
    if SECRETS_NAME in saved:
        files[f"{plan.metadata_dir}/{SECRETS_NAME}"] = saved[SECRETS_NAME]
    console = plan.appliance or plan.metadata_dir
    if ACCOUNT_NAME in saved:
        files[f"{console}/{ACCOUNT_NAME}"] = saved[ACCOUNT_NAME]
        files[f"{console}/{CODE_NAME}"] = None
    if plan.appliance is not None:
        done = json.dumps({"state": "done", "drafts": {}}).encode()
        files[f"{console}/{SETUP_NAME}"] = saved.get(SETUP_NAME, done)
    return files


def _toml(table: Table) -> bytes:
    sections = {name: value for name, value in table.items() if isinstance(value, dict)}
    lines = ["# Written by `garage-lite backup restore`."]
    lines += [_pair(name, value) for name, value in table.items() if name not in sections]
    for name, section in sections.items():
        lines += ["", f"[{_key(name)}]", *(_pair(*each) for each in section.items())]
    return "\n".join([*lines, ""]).encode()


def _key(name: str) -> str:
    return name if _BARE_KEY.fullmatch(name) else _value(name)


def _pair(name: str, value: Any) -> str:
    return f"{_key(name)} = {_value(value)}"


def _value(value: Any) -> str:
    if isinstance(value, dict):
        return "{ " + ", ".join(_pair(*each) for each in value.items()) + " }"
    if isinstance(value, list):
        return "[" + ", ".join(map(_value, value)) + "]"
    if isinstance(value, str | bool):
        return json.dumps(value, ensure_ascii=False).replace("\x7f", "\\u007f")
    return str(value)
