"""Starts the process that reads the folder of `import FOLDER` with this user's rights."""

from __future__ import annotations

import os
import re
import signal
import sys
import unicodedata
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from garage_lite.cli.shell.context import Api, CommandFailed, Context
from garage_lite.cli.shell.inputs import ask
from garage_lite.config.paths import typed_path
from garage_lite.privileged.folder_reader import FolderReader, belongs_to_node
from garage_lite.web.admin.api import ops
lazy from garage_lite.web.admin.api.imports import StartFolderImportRequest

FOR_SERVERS: Final = ("users", "versions", "ignore_etags", "garage_admin", "region", "ca_cert")


def names_folder(context: Context) -> bool:
    """A name such as `minio` can be both a folder and a host. With credentials, it is the host.
    At a terminal they can also be typed, so the user is asked."""
    path = typed_path(context.values["source"])
    is_path = path.startswith(("/", ".", "~"))
    if is_path or context.environ.get("SOURCE_ACCESS_KEY_ID"):
        return is_path
    if not os.path.isdir(path):
        if ":" not in path:
            print(f"There is no folder {path!r}, so it is taken for an S3 server.", file=sys.stderr)
        return False
    if not (sys.stdin.isatty() and re.fullmatch(r"[A-Za-z0-9_.:-]+/?", path)):
        return True
    with suppress(EOFError):
        answer = ask(f"Is {path} the folder, or an S3 server? [F/s] ").strip().lower()
        if answer in ("", "f", "folder", "s", "s3", "server"):
            return not answer.startswith("s")
    raise CommandFailed(f"Write ./{path} for the folder, or the server's whole URL.")


async def require_own_bucket(api: Api, request: StartFolderImportRequest) -> None:
    """A private folder must not land in a shared bucket that happens to have its name."""
    name, reader = request["bucket"], request.get("reader")
    if all(name not in each["globalAliases"] for each in await api.call(ops.ListBuckets({}))):
        return
    for each in await api.call(ops.ListImports()):
        if reader and each["url"] == reader["name"] and not each.get("check"):
            earlier = await api.call(ops.GetImport({"id": each["id"]}))
            if any(bucket["name"] == name for bucket in earlier["buckets"]):
                return
    raise CommandFailed(
        f"The bucket {name} exists, and others may be able to read it. To copy the folder into it,"
        f" add --bucket {name}."
    )


def start_reader(context: Context) -> tuple[StartFolderImportRequest, Callable[[], None]]:
    """Return the request for the node, and a function that ends the reader if that is refused."""
    values = context.values
    for name in filter(values.get, FOR_SERVERS):
        raise CommandFailed(f"--{name.replace('_', '-')} does not apply to a folder.")
    path = Path(os.path.realpath(typed_path(values["source"])))
    shown = os.fsencode(path).decode(errors="backslashreplace")
    bucket, *others = values["bucket"] or [_bucket_name(path.name)]
    if others:
        raise CommandFailed("A folder is copied into one bucket. Give --bucket only once.")
    if any(belongs_to_node(str(each)) for each in (path, *path.parents)):
        raise CommandFailed(f"{shown} is part of a node or of a backup, and can't be imported.")
    try:
        origin = f"{_file_system_id(path)}:{shown}"
        reader = FolderReader(str(path), _node_paths(context))
        with reader.resources:
            if reader.is_empty():
                raise CommandFailed(f"{shown} is empty. If it is a disk's folder, mount the disk.")
            process = _fork(reader)
    except OSError as error:
        raise CommandFailed(f"The folder {shown} can't be read: {error.strerror}.") from error
    request: StartFolderImportRequest = {
        "reader": {"secret": reader.secret, "name": shown, "origin": origin},
        "bucket": bucket,
        "overwrite": values["overwrite"],
        "recheck": values["recheck"],
        "keepBoth": values["keep_both"],
        "check": values["check"],
    }
    return request, partial(os.kill, process, signal.SIGTERM)


def _bucket_name(folder: str) -> str:
    plain = unicodedata.normalize("NFKD", folder).encode("ascii", "ignore").decode()
    name = re.sub("[^a-z0-9]+", "-", plain.lower())[:63].strip("-")
    if len(name) < 3:
        raise CommandFailed("The folder's name can't be that of a bucket. Add --bucket NAME.")
    return name


def _node_paths(context: Context) -> list[str]:
    if context.flags.rpc_host is not None:
        return []
    config = context.config
    paths = (config.source, config.metadata_snapshots_dir, *config.cluster_key_paths)
    return list(filter(None, paths))


def _file_system_id(path: Path) -> str:
    """Another disk at the same mount point must not replace the files of the first."""
    device = path.stat().st_dev
    for link in Path("/dev/disk/by-uuid").glob("*"):
        with suppress(FileNotFoundError):  # That disk was just unplugged.
            if link.stat().st_rdev == device:
                return link.name
    number = os.statvfs(path).f_fsid
    # The FUSE drivers of NTFS and exFAT report 0. Such a disk counts as a new one each time.
    return os.urandom(16).hex() if os.major(device) and not number else str(number)


def _fork(reader: FolderReader) -> int:
    """The child outlives the command and its terminal, as the node's job does."""
    if process := os.fork():
        return process
    try:
        os.setsid()
        os.chdir("/")
        signal.signal(signal.SIGPIPE, signal.SIG_IGN)
        nothing = os.open(os.devnull, os.O_RDWR)
        for descriptor in range(3):
            os.dup2(nothing, descriptor)
        reader.serve()
    finally:
        os._exit(0)  # If this is early, the node reports it.
