"""Resolves secrets from flags, the environment and the configuration, and handles 0600 secret
files.

Error messages never contain a secret's value.
"""

from __future__ import annotations

import codecs
import contextlib
import os
import stat
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from garage_lite.config.paths import typed_path
from garage_lite.config.schema import parse_flag
from garage_lite.core.disk.fs.atomic import NO_LINK_ERRNOS
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import wait_for_lock
from garage_lite.core.errors import ConfigError
from garage_lite.core.text.normalize import BOM, TextError, decode_text, unquote

RPC_SECRET_BYTES: Final = 32
_SECRET_FILE_BYTES_MAX: Final = 64 * 1024
OWN_SECRET_NAMES: Final = frozenset(
    {"rpc_secret", "admin_token", "metrics_token", "admin.admin_token", "admin.metrics_token"}
    | {f"{section}.tls_key" for section in ("s3_api", "k2v_api", "s3_web", "admin", "console")}
    | {"consul_discovery.client_key"}
)
"""The files that the wizard or a restore writes into `metadata_dir`, and that a setting names."""


@dataclass(frozen=True)
class GlobalFlags:
    """The global command-line options. A field is None if its option was not given."""

    config_file: str | None = None
    rpc_host: str | None = None
    rpc_secret: str | None = field(default=None, repr=False)
    rpc_secret_file: str | None = None
    admin_token: str | None = field(default=None, repr=False)
    admin_token_file: str | None = None
    metrics_token: str | None = field(default=None, repr=False)
    metrics_token_file: str | None = None
    allow_world_readable_secrets: bool | None = None
    volume: str | None = None
    """The directory that holds the whole node. Only the environment sets it."""

    def with_environment(self, environ: Mapping[str, str]) -> GlobalFlags:
        """Return a copy with unset fields filled in from the GARAGE_* variables.

        A secret given on the command line, as a value or as a file, overrides both environment
        variables for that secret. Raises ConfigError for an invalid boolean.
        """

        def env(name: str) -> str | None:
            value = environ.get(f"GARAGE_{name}")
            is_path = name.endswith(("_FILE", "_VOLUME"))
            return (typed_path(value) if is_path else value) if value else None

        found: dict[str, Any] = {
            "config_file": self.config_file or env("CONFIG_FILE"),
            "rpc_host": self.rpc_host or env("RPC_HOST"),
            "volume": env("LITE_VOLUME"),
        }
        for name in ("rpc_secret", "admin_token", "metrics_token"):
            given = getattr(self, name), getattr(self, f"{name}_file")
            if given == (None, None):
                given = env(name.upper()), env(f"{name.upper()}_FILE")
            found[name], found[f"{name}_file"] = given
        allow = self.allow_world_readable_secrets
        variable = "ALLOW_WORLD_READABLE_SECRETS"
        if allow is None and (text := env(variable)) is not None:
            try:
                allow = parse_flag(text)
            except ValueError as error:
                raise ConfigError(f"GARAGE_{variable}: {error}") from error
        return GlobalFlags(**found, allow_world_readable_secrets=allow)


def parse_rpc_secret(text: str) -> bytes:
    """Parse the network key from 64 hex digits. Raises a ConfigError that does not show the
    input."""
    text = unquote(text)
    try:
        secret = bytes.fromhex(text)
    except ValueError:
        secret = b""
    if len(secret) != RPC_SECRET_BYTES or len(text) != 2 * RPC_SECRET_BYTES:
        found = "other characters" if len(text) == 64 else f"{len(text)} characters"
        raise ConfigError(
            f"rpc_secret must be 64 hexadecimal digits, but it has {found}"
            " (generate one with: openssl rand -hex 32)"
        )
    return secret


def choose_secret(
    values: Mapping[str, Any],
    name: str,
    shown: str,
    flags: GlobalFlags,
    allow: bool,
    where: str,
    metadata_dir: str | None = None,
) -> str | None:
    """Return a secret from the flags (including the environment), or else from the configuration.

    Setting both a value and a file at the same level is an error.
    """
    levels = (
        (getattr(flags, name), getattr(flags, f"{name}_file"), "the command line or environment"),
        (values.get(name), values.get(f"{name}_file"), where),
    )
    for value, file, level in levels:
        if value is not None and file is not None:
            raise ConfigError(f"{level}: only one of {shown} and {shown}_file can be set")
        if file is not None:
            is_own = metadata_dir is not None and is_own_secret(file, metadata_dir)
            return read_secret(file, allow or is_own, keep_bom=name.endswith("_token"))
        if value is not None:
            return str(value)
    return None


def secret_origin(values: Mapping[str, Any], name: str, flags: GlobalFlags) -> str:
    """Name the place from which `choose_secret` takes a secret, for the owner to correct."""
    if getattr(flags, name) is not None:
        return variable_and_option(name)
    return str(getattr(flags, f"{name}_file") or values.get(f"{name}_file") or name)


def variable_and_option(name: str) -> str:
    """Name both ways to give a secret of `GlobalFlags`, which does not record the one used."""
    return f"GARAGE_{name.upper()} (--{name.replace('_', '-')})"


def is_own_secret(path: str, metadata_dir: str) -> bool:
    """Return whether a file is one of the node's own, whose mode it restores when it starts."""
    directory, name = os.path.split(os.path.abspath(path))
    return directory == metadata_dir and name in OWN_SECRET_NAMES


def require_private(path: str, status: os.stat_result) -> None:
    """Raise ConfigError if other users have access to a secret file that the operator supplied."""
    if status.st_mode & 0o077:
        is_owner = os.geteuid() in (0, status.st_uid)
        raise ConfigError(
            f"the secret file {path} is readable by others (mode 0{status.st_mode & 0o7777:o},"
            f" expected 0600): {'' if is_owner else f'give it to user {os.geteuid()} and '}run"
            " chmod 600 on it. If its mode can't be changed or does not last, set"
            " GARAGE_ALLOW_WORLD_READABLE_SECRETS=true in the environment, or"
            " allow_world_readable_secrets = true in the configuration"
        )


def make_private(path: str) -> bool | None:
    """Take away the access of the group and of others to a file or directory.

    Return whether that worked, or None if there is nothing to do. The target of a link is left as
    it is, because the node creates no links.
    """
    try:
        status = os.lstat(path)
        if stat.S_ISLNK(status.st_mode) or not status.st_mode & 0o077:
            return None
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK)
        try:
            kept = 0o7700 if stat.S_ISDIR(status.st_mode) else 0o600
            os.fchmod(descriptor, status.st_mode & kept)
            # ntfs-3g and exfat-fuse report success and change nothing.
            return not os.fstat(descriptor).st_mode & 0o077
        finally:
            os.close(descriptor)
    except FileNotFoundError:
        return None
    except OSError:
        return False


def read_secret(path: str, allow_world_readable: bool, *, keep_bom: bool = False) -> str:
    """Return a secret file's text without trailing whitespace. Other users must not have access to
    the file.

    `keep_bom` keeps a UTF-8 byte order mark. Clients that read the same file send it as part of a
    token, so the Admin API accepts the token with and without it.
    """
    try:
        with open(path, "rb") as file:
            if not allow_world_readable:
                require_private(path, os.fstat(file.fileno()))
            content = file.read(_SECRET_FILE_BYTES_MAX)
        bom = BOM if keep_bom and content.startswith(codecs.BOM_UTF8) else ""
        return bom + decode_text(content).rstrip()
    except OSError as error:
        raise ConfigError(f"can't read the secret file {path}: {error.strerror}") from error
    except TextError as error:
        raise ConfigError(f"can't read the secret file {path}: {error}") from error


def write_secret(path: str, text: str) -> None:
    """Create a file with mode 0600 atomically. If another process creates it first, keep that
    file."""
    directory, temporary = os.path.dirname(path), f"{path}.{os.getpid()}.new"
    try:
        os.makedirs(directory, mode=0o700, exist_ok=True)
        try:
            descriptor = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
            with open(descriptor, "w", encoding="utf-8") as file:
                file.write(text + "\n")
                file.flush()
                os.fsync(descriptor)
            _name_unless_taken(temporary, path)
        except OSError as error:
            error.filename = path
            raise
        finally:
            with contextlib.suppress(OSError):  # It was renamed, or never created.
                os.unlink(temporary)
        LocalFiles().sync_directory(directory)
    except OSError as error:
        raise ConfigError(f"can't write the secret file {path}: {error.strerror}") from error


def _name_unless_taken(temporary: str, path: str) -> None:
    try:
        os.link(temporary, path)
    except FileExistsError:
        pass
    except OSError as error:
        if error.errno not in NO_LINK_ERRNOS:
            raise
        # A rename would replace the file of another process, so they take turns.
        directory = os.open(os.path.dirname(path), os.O_RDONLY | os.O_DIRECTORY)
        try:
            wait_for_lock(directory)
            if not os.path.lexists(path):
                os.rename(temporary, path)
        finally:
            os.close(directory)
