"""Collects everything that makes up a node besides its metadata store and its blocks.

The result is stored in a generation's manifest:

    kind           "appliance", "file" (it has a garage.toml) or "embedded" (it has none)
    config_file    the absolute path of garage.toml, or null
    paths          absolute paths, by the name of their setting; `data_dir` is a list
    files          base64 contents: by file name, and by the name of the setting that names the file

Secrets are stored as they are in effect, under the name of their `*_file` setting, whether they
came from the configuration, a file, a flag or the environment.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping
from typing import Any, Final

from garage_lite.config import Config
from garage_lite.config.joined import JOINED_NAME
from garage_lite.console_files import ACCOUNT_NAME, SETUP_NAME
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.health.backups import SECRETS_NAME
from garage_lite.core.limits import KIB
from garage_lite.core.net.rpc.identity import SECRET_NAME, NodeKey
from garage_lite.core.text.message import said
from garage_lite.services.backup.host import Host, parent_of
from garage_lite.services.backup.repository.backend import BackupFailed

CONFIG_NAME: Final = "garage.toml"
CREDENTIALS_NAME: Final = "credentials"
"""The file in which `packaging/bootstrap.py run` keeps its access key."""
SECRET_SETTINGS: Final = ("rpc_secret_file", "admin.admin_token_file", "admin.metrics_token_file")
CERTIFICATE_SETTINGS: Final = (
    *(
        f"{section}.{key}"
        for section in ("s3_api", "k2v_api", "s3_web", "admin", "console")
        for key in ("tls_certificate", "tls_key")
    ),
    *(f"consul_discovery.{key}" for key in ("ca_cert", "client_cert", "client_key")),
)
_FILE_BYTES_MAX: Final = 512 * KIB


def collect(host: Host, config: Config, key: NodeKey, console_directory: str) -> dict[str, Any]:
    """Return the node's settings. This blocks. Raises BackupFailed."""
    paths: dict[str, Any] = {
        "metadata_dir": config.metadata_dir,
        "data_dir": [directory.path for directory in config.data_dir],
    }
    source = None if config.source is None else host.resolve(config.source)
    contents = {
        SECRET_NAME: key.secret,
        JOINED_NAME: _read(host, f"{config.metadata_dir}/{JOINED_NAME}"),
        SECRETS_NAME: _read(host, f"{config.metadata_dir}/{SECRETS_NAME}"),
        ACCOUNT_NAME: _without_sessions(_read(host, f"{console_directory}/{ACCOUNT_NAME}")),
        SETUP_NAME: _read(host, f"{console_directory}/{SETUP_NAME}"),
    }
    if source is None:
        credentials = f"{parent_of(config.metadata_dir)}/{CREDENTIALS_NAME}"
        contents[CREDENTIALS_NAME] = _read(host, credentials)
    else:
        # While the wizard's node runs for the first time, it has read a draft of its file.
        final = source.removesuffix(".draft")
        source = final if host.files.exists(final) else source
        contents[CONFIG_NAME] = _read(host, source, required=True)
    rpc_secret = None if config.rpc_secret is None else config.rpc_secret.hex()
    secrets = (rpc_secret, config.admin.admin_token, config.admin.metrics_token)
    for setting, secret in zip(SECRET_SETTINGS, secrets, strict=True):
        contents[setting] = None if secret is None else f"{secret}\n".encode()
    for setting in CERTIFICATE_SETTINGS:
        section, _, name = setting.partition(".")
        path = getattr(getattr(config, section), name, None)
        if path is not None:
            contents[setting] = _read(host, path, required=True)
    kind = "appliance" if contents[SETUP_NAME] is not None else "file"
    return {
        "kind": "embedded" if source is None else kind,
        "config_file": source,
        "paths": paths,
        "files": {
            name: base64.b64encode(content).decode()
            for name, content in contents.items()
            if content is not None
        },
    }


def saved_files(settings: Mapping[str, Any]) -> dict[str, bytes]:
    return {name: base64.b64decode(text) for name, text in settings["files"].items()}


def _read(host: Host, path: str, *, required: bool = False) -> bytes | None:
    try:
        content = read_whole(host.files, path, _FILE_BYTES_MAX + 1)
    except OSError as error:
        raise BackupFailed(
            said(t"The node can't read {path}: {error.strerror:message}.")
        ) from error
    if content is None and required:
        raise BackupFailed(said(t"{path} belongs to the node's settings, but it no longer exists."))
    if content is not None and len(content) > _FILE_BYTES_MAX:
        raise BackupFailed(said(t"{path} is larger than the {_FILE_BYTES_MAX // KIB} KiB allowed."))
    return content


def _without_sessions(account: bytes | None) -> bytes | None:
    """Return the console's account without its sessions, which a restore must not revive."""
    if account is None:
        return None
    try:
        kept = {**json.loads(account), "sessions": []}
        kept.pop("remembered", None)
        return json.dumps(kept).encode()
    except (ValueError, TypeError) as error:
        raise BackupFailed(
            said(t"The console's {ACCOUNT_NAME} is damaged: {error:message}.")
        ) from error
