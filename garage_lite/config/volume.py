"""Prepares a volume: one directory that holds a node's configuration, metadata and data.

The container image runs its node in a volume, and so does `garage-lite server DIRECTORY`.
"""

from __future__ import annotations

import contextlib
import glob
import json
import os
from typing import Final

from garage_lite.config.secret_files import write_secret
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.foreign import is_system_entry
from garage_lite.core.disk.fs.mount_points import require_mounted
from garage_lite.core.errors import DataDirError, InvalidName
from garage_lite.core.store.catalog.names import check_bucket_name

CONFIG_NAME: Final = "garage.toml"
_MINIO_MARK: Final = ".minio.sys"
_OWN_NAMES: Final = (CONFIG_NAME, "meta", "data")
_CONFIG: Final = """\
# Written at the first start. You may change it; it is read when the node starts.
metadata_dir = {metadata_dir}
data_dir = {data_dir}
replication_factor = "auto"
rpc_bind_addr = "[::]:3901"

[s3_api]
s3_region = "us-east-1"
api_bind_addr = "[::]:9000"

[s3_web]
bind_addr = "[::]:3902"

[admin]
api_bind_addr = "[::]:9001"\
"""
"""The ports of S3 and of the console, and the region, are those that MinIO's clients expect."""


def prepare_volume(directory: str) -> str:
    """Return the volume's configuration file, which is written if there is none.

    Raises DataDirError, before anything is written, if the volume holds MinIO's data or this user
    cannot write to it. Raises ConfigError if the write fails.
    """
    _refuse_minio_data(directory)
    if "data" in bucket_folders(directory):
        # An entry point may have made it as root. If it can't be removed, the next check says why.
        with contextlib.suppress(OSError):
            os.rmdir(os.path.join(directory, "data"))
    _require_access(directory)
    path = os.path.join(directory, CONFIG_NAME)
    if not os.path.exists(path):
        require_mounted(LocalFiles(), directory)
        metadata_dir, data_dir = (
            json.dumps(os.path.join(directory, name), ensure_ascii=False) for name in _OWN_NAMES[1:]
        )
        write_secret(path, _CONFIG.format(metadata_dir=metadata_dir, data_dir=data_dir))
    return path


def holds_node(directory: str) -> bool:
    return os.path.exists(os.path.join(directory, CONFIG_NAME))


def bucket_folders(directory: str) -> list[str]:
    """Return the folders that ask for a bucket, as `mkdir /data/NAME` does of MinIO.

    After the first start only empty ones do, because the owner may keep other things there.
    """
    names = foreign_names(directory)
    if not holds_node(directory) and not os.path.exists(os.path.join(directory, "meta")):
        names.append("data")
    return [name for name in names if _asks_for_bucket(directory, name)]


def _asks_for_bucket(directory: str, name: str) -> bool:
    path = os.path.join(directory, name)
    if os.path.ismount(path) or os.path.islink(path):
        return False
    try:
        check_bucket_name(name)
    except InvalidName:
        return False
    is_first_start = name not in _OWN_NAMES and not holds_node(directory)
    return os.path.isdir(path) if is_first_start else is_empty_folder(path)


def is_empty_folder(path: str) -> bool:
    try:
        with os.scandir(path) as entries:
            return all(is_system_entry(entry.name) for entry in entries)
    except OSError:
        return False


def foreign_names(directory: str) -> list[str]:
    """Return the visible entries of a volume that do not belong to a node."""
    names = glob.glob("*", root_dir=directory)
    return sorted(name for name in names if name not in _OWN_NAMES and not is_system_entry(name))


def _refuse_minio_data(directory: str) -> None:
    places = ("", *_OWN_NAMES, *foreign_names(directory))
    if any(os.path.lexists(os.path.join(directory, place, _MINIO_MARK)) for place in places):
        raise DataDirError(
            f"{directory} holds MinIO's data ({_MINIO_MARK}), which Garage Lite cannot read."
            " Nothing was changed. Keep MinIO running on that directory, give Garage Lite an empty"
            " one, and copy the buckets with `garage-lite import`"
        )


def _require_access(directory: str) -> None:
    if not os.path.exists(directory):
        return
    if not os.path.isdir(directory):
        raise DataDirError(f"{directory} is not a directory")
    if os.statvfs(directory).f_flag & os.ST_RDONLY:
        if holds_node(directory):
            return  # It starts for reading.
        raise DataDirError(f"{directory} is read-only: mount a writable volume there")
    needs = {directory: os.R_OK | os.W_OK | os.X_OK}
    for name in _OWN_NAMES:
        needs[os.path.join(directory, name)] = os.R_OK if name == CONFIG_NAME else needs[directory]
    for path, mode in needs.items():
        if os.path.exists(path) and not os.access(path, mode):
            found, user = os.stat(path), f"{os.getuid()}:{os.getgid()}"
            raise DataDirError(
                f"the node runs as user {user} and lacks permission for {path} (owner"
                f" {found.st_uid}:{found.st_gid}, mode {found.st_mode & 0o777:o}). Run `chown -R"
                f" {user}` on the volume's directory, or run the node as its owner (Docker's"
                " --user). With SELinux, add :Z to the mount"
            )
