"""Checks at every start of the directories that a node is given, and of their file systems."""

from __future__ import annotations

import logging
import re
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from itertools import chain
from typing import Final

from garage_lite.config import Config
from garage_lite.config.secret_files import OWN_SECRET_NAMES, make_private
from garage_lite.core.block.markers import DataDirectory, marker_id, missing_metadata
from garage_lite.core.block.pack_format import FOLDER
from garage_lite.core.disk.block.directories import read_marker
from garage_lite.core.disk.block.survey import DirectorySurvey
from garage_lite.core.disk.fs.access import ANY_NAME, denied_paths
from garage_lite.core.disk.fs.atomic import read_whole
from garage_lite.core.disk.fs.attributes import may_write
from garage_lite.core.disk.fs.causes import check_directory, describe_denied, why_unwritable
from garage_lite.core.disk.fs.files import can_sync_directory, real_path
from garage_lite.core.disk.fs.foreign import own_names
from garage_lite.core.disk.fs.mounts import drives_holding, file_system_of, lacks_flushes, model
from garage_lite.core.disk.lsm.recovery import (
    MANIFEST,
    MANIFEST_COPY,
    SNAPSHOTS,
    has_store_files,
    snapshot_folders,
)
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX, SPARE_PREFIX
from garage_lite.core.disk.moved_metadata import refuse_moved_metadata
from garage_lite.core.errors import DataDirError
from garage_lite.core.health.file_systems import FileSystemWarning, Risk, display_name, risk_of
from garage_lite.core.migrations.backups import UNNUMBERED_SNAPSHOT
from garage_lite.core.ports import Files
from garage_lite.node import METALOG, refuse_unfinished_restore
from garage_lite.web.admin.handlers.durability import file_system_json, file_system_text

log = logging.getLogger(__name__)

SECRET_FILES: Final = (
    *sorted(OWN_SECRET_NAMES),
    *("node_key", "cluster_keys", "joined.toml", "backup-secrets.json", "garage.toml.from-backup"),
    *("console.json", "sessions.json", "setup-code", "reset-admin", "setup.json", "audit.json"),
    *("alert-channels.json", "alert-queue.json", "card-copy.json", "garage.toml.from-old-card"),
)
"""The files with secrets that a node writes into `metadata_dir`, or an appliance into its own."""
_SETTINGS_FOLDERS: Final = ("https", "imports", "mirrors", "dynamic-dns")
_STORE_FOLDERS: Final = (METALOG, UNNUMBERED_SNAPSHOT)
"""Their rows include the access keys. The mode of the folder protects their many files."""
_OWN_CONFIG: Final = (
    b"# Written at the first start.",
    b"# Written by the setup wizard.",
    b"# Written by `garage-lite backup restore`.",
)
_NAMED_MAX: Final = 3
_STORE_FILE: Final = re.compile(rf"{MANIFEST}|{MANIFEST_COPY}|[a-z]+-[0-9a-f]{{16}}")
_PACK: Final = re.compile(r"[0-9a-f]{16}\.pack")
_HASH_FOLDER: Final = re.compile("[0-9a-f]{2}")
_BLOCK_FILE: Final = re.compile(r"[0-9a-f]{64}(\.zst)?")
_WRITTEN: Final = re.compile(rf"({LOG_PREFIX}|{SPARE_PREFIX}).*|.*\.pack")
"""The files that the node changes in place."""


def require_metadata(files: Files, config: Config) -> None:
    """Raise DataDirError if a data directory is in use, but there is no metadata for it.

    Call this before anything is written, because `metadata_dir` may be an empty mount point.
    Raises OSError if a directory can't be read.
    """
    check_directory(config.metadata_dir)
    refuse_moved_metadata(files, config.metadata_dir)
    if has_metadata(files, config):
        return
    refuse_unfinished_restore(files, config.metadata_dir)
    for path in (each.path for each in config.data_dir):
        check_directory(path)
        if (marker := read_marker(files, path).marker or "").strip():
            marker_id(path, marker)  # A damaged marker or a newer format has its own error.
            raise missing_metadata(config.metadata_dir, path)


def has_metadata(files: Files, config: Config) -> bool:
    return files.exists(f"{config.metadata_dir}/{METALOG}")


def require_access(
    metadata_dir: str, data_dirs: Sequence[DataDirectory], *, to_write: bool, all_blocks: bool
) -> None:
    """Raise DataDirError if this user may not open a file of the metadata store, or a pack.

    Blocks in single files can be millions, so without `all_blocks` only their first level of
    folders is examined.
    """
    store = f"{metadata_dir}/{METALOG}"
    written = _WRITTEN if to_write else None
    found = {metadata_dir: denied_paths(store, [_STORE_FILE], written)}
    single_files = [_HASH_FOLDER, _HASH_FOLDER, _BLOCK_FILE] if all_blocks else [_HASH_FOLDER]
    for each in data_dirs:
        found[each.path] = chain(
            found.get(each.path, ()),
            denied_paths(f"{each.path}/{FOLDER}", [_PACK], None if each.read_only else written),
            denied_paths(each.path, single_files),
        )
    if text := _describe(found):
        raise DataDirError(text)


def _describe(found: Mapping[str, Iterator[str]]) -> str | None:
    """`found` has the denied paths of each directory."""
    first = {directory: path for directory in found if (path := next(found[directory], None))}
    count = len(first) + sum(1 for paths in found.values() for _ in paths)
    return describe_denied(next(iter(first.values())), count, first) if first else None


def _warn_of_access(config: Config) -> None:
    """Name what the node can start without: its other files, and the folder for snapshots."""
    directory = config.metadata_dir
    others = chain(
        denied_paths(directory, [ANY_NAME]),
        *(denied_paths(f"{directory}/{name}", [ANY_NAME]) for name in _SETTINGS_FOLDERS),
    )
    if text := _describe({directory: iter(dict.fromkeys(others))}):
        log.warning("Some settings or state may be unavailable: %s", text)
    snapshots = config.metadata_snapshots_dir or f"{directory}/{METALOG}/{SNAPSHOTS}"
    if text := why_unwritable(snapshots):
        log.warning("Metadata snapshots will fail: %s", text)


async def usable_directories(config: Config, survey: DirectorySurvey) -> Config:
    """Return the configuration without the data directories that the checks below must skip.

    Those are the ones that hang, and among several also those that can't be read. The block store
    decides whether the node starts without them.
    """

    def is_usable(path: str) -> bool:
        try:
            check_directory(path)
        except OSError:
            return len(config.data_dir) == 1
        can_sync_directory(path)  # Unlike a lookup, this is not answered from the cache.
        return True

    found = await survey.run((each.path for each in config.data_dir), is_usable)
    return replace(config, data_dir=tuple(d for d in config.data_dir if found.get(d.path)))


def check_directories(files: Files, config: Config) -> None:
    """Check that the node can use its files, and restore the modes of its secrets.

    Raises OSError or DataDirError.
    """
    directories = [config.metadata_dir, *(each.path for each in config.data_dir)]
    for directory in directories:
        check_directory(directory)
    check = partial(require_access, config.metadata_dir, to_write=True, all_blocks=False)
    try:
        check(config.data_dir)
    except DataDirError as error:
        try:
            check([replace(each, read_only=True) for each in config.data_dir])
        except DataDirError:
            raise error from None
        log.warning("Some blocks can only be read: %s", error.message)
    _warn_of_access(config)
    if not config.allow_world_readable_secrets:
        protect([*secret_paths(files, config.metadata_dir), *_other_secret_paths(files, config)])


def secret_paths(files: Files, directory: str) -> list[str]:
    """Return the existing files and folders in `directory` that hold secrets of the node."""
    paths = [f"{directory}/{name}" for name in (*SECRET_FILES, *_STORE_FOLDERS)]
    for folder in (f"{directory}/{name}" for name in _SETTINGS_FOLDERS):
        paths.append(folder)
        with suppress(OSError):  # It is missing, or the service that reads it reports the error.
            paths += [f"{folder}/{name.removesuffix('/')}" for name in own_names(files, folder)]
    return list(filter(files.exists, paths))


def _other_secret_paths(files: Files, config: Config) -> list[str]:
    paths = [config.cluster_key_paths[0]]
    if config.metadata_snapshots_dir is not None:
        with suppress(OSError):  # It is missing, or the next snapshot reports the error.
            folders = snapshot_folders(files, config.metadata_snapshots_dir)
            paths += [path for path, names in folders if has_store_files(names)]
    if config.source is None:
        parent = config.metadata_dir.rpartition("/")[0]
        paths += [f"{parent}/rpc_secret", f"{parent}/credentials"]
    elif (read_whole(files, config.source, 64) or b"").startswith(_OWN_CONFIG):
        paths.append(config.source)
    return list(filter(files.exists, paths))


def protect(paths: Iterable[str]) -> None:
    """Take other users' access to these files away, and log one warning for those that keep it."""
    outcomes = {path: make_private(path) for path in paths}
    if restored := [path for path, outcome in outcomes.items() if outcome is True]:
        log.info("Other users had access to %s. The modes are private again", _some(restored))
    if remaining := [path for path, outcome in outcomes.items() if outcome is False]:
        log.warning(
            "Other users may be able to read the secrets in %s, and the node can't change that:"
            " the files belong to another user, or their file system has fixed modes. Give them to"
            " the node's user, or mount the disk for that user only (uid=, umask=077). To accept"
            " it, set GARAGE_ALLOW_WORLD_READABLE_SECRETS=true",
            _some(remaining),
        )


def _some(paths: Sequence[str]) -> str:
    more = len(paths) - _NAMED_MAX
    return ", ".join(paths[:_NAMED_MAX]) + (f" and {more} more" if more > 0 else "")


def file_system_warnings(files: Files, directories: Iterable[str]) -> list[FileSystemWarning]:
    """Return one warning for each kind of unsafe file system that holds some of the directories."""
    found: dict[tuple[str, Risk], list[str]] = {}
    for directory in dict.fromkeys(directories):
        kind, options = file_system_of(files, path := real_path(directory))
        risk = risk_of(kind, options, syncs_directories=can_sync_directory(directory))
        if risk is not None:
            found.setdefault((display_name(kind, options), risk), []).append(directory)
        for drive in drives_holding(files, path):
            if lacks_flushes(files, drive):
                name = f"{display_name(kind, ())} (USB {model(files, drive)}, /dev/{drive})"
                found.setdefault((name, Risk.NO_FLUSH), []).append(directory)
    return [FileSystemWarning(tuple(paths), *key) for key, paths in found.items()]


def key_directories(key_paths: Sequence[str]) -> list[str]:
    """Return the directory of the cluster key file, unless the node can't write keys to it."""
    directories = [path.rpartition("/")[0] or "/" for path in key_paths[:1]]
    return list(filter(may_write, directories))


def warn_of_file_systems(files: Files, config: Config) -> tuple[FileSystemWarning, ...]:
    """Log and return the warnings about the directories that the node writes to."""
    written = [each.path for each in config.data_dir if not each.read_only]
    written += key_directories(config.cluster_key_paths)
    warnings = file_system_warnings(files, [config.metadata_dir, *written])
    for warning in warnings:
        log.warning("%s", file_system_text(file_system_json(warning)))
    return tuple(warnings)
