"""The `export` command. The exit code is 0 only if everything was exported."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import hashlib
import os
import sys
from collections.abc import Mapping, Sequence
from dataclasses import asdict
from enum import Enum, auto
from functools import partial
from typing import Any, Final, TextIO

from garage_lite.cli import INTERRUPTED
from garage_lite.cli.shell.connect import open_client
from garage_lite.cli.shell.context import CommandFailed, Context
from garage_lite.cli.shell.inputs import read_file
from garage_lite.cli.shell.json_output import notice_stream
from garage_lite.cli.shell.progress import ProgressLine
from garage_lite.cli.shell.terminal import print_error
from garage_lite.config import Config
from garage_lite.config.key_path import CLUSTER_KEYS_NAME
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.disk.fs.lock import try_lock
from garage_lite.core.disk.lsm.salvage import ReadableRows
from garage_lite.core.disk.pack.read_only import ReadOnlyBlocks
from garage_lite.core.disk.set_aside import SET_ASIDE
from garage_lite.core.errors import ConfigError, GarageLiteError
from garage_lite.core.model.file_paths import STATE_DIRECTORY
from garage_lite.core.net.rpc.session import RpcClient
from garage_lite.core.store.keyring.key_file import KeyFile, load_cluster_keys
from garage_lite.core.store.keyring.keys import ClusterKeys
from garage_lite.core.store.objects.sse_c import KEY_BYTES, CustomerKey
from garage_lite.core.table.specs import SUFFIX_BYTES
from garage_lite.core.tasks import in_background
from garage_lite.core.text.message import code_of
from garage_lite.core.text.plurals import format_count
from garage_lite.services.export.exporter import Exporter, Totals, in_thread, is_renamed
from garage_lite.services.export.folder import MANIFEST, open_folder
from garage_lite.services.export.manifest import Record, bucket_record
from garage_lite.services.export.offline import BlockReader, OfflineSource
from garage_lite.services.export.online import OnlineSource, read_block
from garage_lite.services.export.source import NOT_SENT, ExportFailed, ExportSource
from garage_lite.system import SystemClock
from garage_lite.units import format_size
lazy from garage_lite.cli.local.backup_location import location_of, time_ms, waiting
lazy from garage_lite.core.store.restore_checks import RestorePoint
lazy from garage_lite.services.backup.errors import VERIFY_ADVICE
lazy from garage_lite.services.backup.files.export_source import backup_source
lazy from garage_lite.services.backup.files.past import generations_around, past_source
lazy from garage_lite.services.backup.generations import choose, format_utc
lazy from garage_lite.services.backup.host import Host
lazy from garage_lite.services.backup.opening.connect import open_repository
lazy from garage_lite.web.admin.protocol.fields import format_date

_RENAMED_SHOWN_MAX: Final = 100
_FAILED_SHOWN_MAX: Final = 100
"""One damaged file of a backup may hold the rows of thousands of objects."""
_PROGRESS_SECONDS: Final = 0.25
_RESUME: Final = "The export is incomplete. Run the same command again to continue."


def export(context: Context) -> int:
    """Export a bucket and return the exit code."""
    if not context.values["bucket"] or not context.values["dir"]:
        raise CommandFailed("BUCKET and DIR must not be empty")
    keys = {key.md5: key for key in map(_customer_key, context.values["sse_c_key_file"] or ())}
    output = _Output()
    try:
        totals = asyncio.run(_export(context, keys, output))
    except KeyboardInterrupt:
        output.clear()
        print_error(f"interrupted. {_RESUME}")
        return INTERRUPTED
    except ExportFailed as error:
        raise CommandFailed(str(error)) from error
    finally:
        output.clear()
    context.json.show(_result(totals, context.values["dir"], output))
    _print_totals(totals, context.values["dir"], output)
    if not totals.complete:
        raise CommandFailed("the export is incomplete. The lines above and the manifest say why.")
    return 0


class _Output:
    """Prints lines above the progress line."""

    def __init__(self) -> None:
        self.progress = ProgressLine()
        self.clear = self.progress.clear
        self._renamed = self.failed_in_backup = self.not_sent = 0
        self.is_backup = False
        self.source: dict[str, str] = {}
        """Where the objects come from, for --json."""
        self.problems: list[Record] = []
        """The first records of damage and of objects that were not exported."""

    def warn(self, text: str) -> None:
        self.line(f"WARNING: {text}", notice_stream())

    def line(self, text: str, stream: TextIO | None = None) -> None:
        """Print one line. Characters that the terminal would act on or cannot show are escaped."""
        shown = "".join(each if each.isprintable() else ascii(each)[1:-1] for each in text)
        encoding = sys.stdout.encoding or "utf-8"
        self.clear()
        print(shown.encode(encoding, "backslashreplace").decode(encoding), file=stream, flush=True)

    def record(self, record: Record) -> None:
        status = record.get("status")
        is_problem = record["type"] == "damage" or (
            status == "failed" and code_of(record["reason"]) != NOT_SENT
        )
        if is_problem and len(self.problems) < _FAILED_SHOWN_MAX:
            self.problems.append(record)
        if record["type"] == "damage":
            self.line(f"Damage: {record['reason']}")
        elif status == "failed" and code_of(record["reason"]) == NOT_SENT:
            self.not_sent += 1
        elif status == "failed":
            self.failed_in_backup += self.is_backup
            if self.failed_in_backup > _FAILED_SHOWN_MAX:
                return
            version = "" if record["current"] else f" (version {record['versionId']})"
            self.line(f"Not exported: {record['key']}{version}: {record['reason']}")
        elif status == "exported" and is_renamed(record):
            self._renamed += 1
            if self._renamed <= _RENAMED_SHOWN_MAX:
                self.line(f"Renamed: {record['key']} -> {record['path']}")


async def _export(context: Context, keys: dict[str, CustomerKey], output: _Output) -> Totals:
    path, all_versions = context.values["dir"], context.values["all_versions"]
    async with contextlib.AsyncExitStack() as stack:
        source = await _open_source(context, stack, output)
        for warning in source.bucket.warnings:
            output.warn(warning)
        kind = {OnlineSource: "node", OfflineSource: "disks"}.get(type(source), "backup")
        header = bucket_record(source.bucket, kind, all_versions, SystemClock().now_ms())
        try:
            folder = await in_thread(stack.enter_context, open_folder(path, source.bucket.id))
        except OSError as error:
            raise CommandFailed(f"cannot write to {path}: {error.strerror}") from error
        exporter = Exporter(
            source,
            folder,
            output.record,
            all_versions=all_versions,
            customer_keys=keys,
            prefetch=getattr(source, "prefetch", None),
        )
        expected = None if all_versions else source.bucket.objects
        await stack.enter_async_context(in_background(_show_progress(exporter, expected, output)))
        try:
            await exporter.run(header)
        except BrokenPipeError:
            raise
        except OSError as error:
            raise CommandFailed(f"cannot write to {path}: {error.strerror}\n{_RESUME}") from error
        except GarageLiteError as error:
            raise CommandFailed(f"{error.message}\n{_RESUME}") from error
        if folder.lacks_dates:
            output.warn(
                f"The dates of the files in {path} could not be set, so they show the time"
                " of the export. The manifest has the objects' dates. On exFAT or FAT, only root"
                " and the user for whom the disk is mounted (uid=) can set dates."
            )
        return exporter.totals


async def _show_progress(exporter: Exporter, expected: int | None, output: _Output) -> None:
    while True:
        done = exporter.totals.exported + exporter.totals.failed
        total = f" of {expected}" if expected is not None and expected >= done else ""
        read = format_size(exporter.bytes_read)
        output.progress.show(f"Exporting: {done}{total} objects, {read} read")
        await asyncio.sleep(_PROGRESS_SECONDS)


class _SourceKind(Enum):
    BACKUP = auto()
    DISKS = auto()
    """The disks of a stopped node, or rows that a node has set aside."""
    REMOTE_NODE = auto()
    LOCAL_NODE = auto()
    """This machine's node if it can be reached, and otherwise its disks."""


def _check_backup_options(values: Mapping[str, Any]) -> None:
    """Raise CommandFailed if an option for reading a backup lacks another that it needs."""
    if values["bandwidth"] is not None and values["from_backup"] is None:
        raise CommandFailed("--bandwidth needs --from-backup")
    if values["history"] and (values["to"] is None or values["all_versions"]):
        raise CommandFailed("--history needs --to, and cannot be combined with --all-versions")
    if values["to"] is not None and values["from_backup"] is None:
        raise CommandFailed("--to needs --from-backup")


def _source_kind(context: Context) -> _SourceKind:
    """Return what the options ask to read. Raises CommandFailed if they contradict each other."""
    values = context.values
    _check_backup_options(values)
    if values["from_backup"] is not None:
        return _SourceKind.BACKUP
    reads_disks = (
        values["offline"]
        or values["metadata_dir"] is not None
        or values["data_dir"]
        or values["cluster_key_file"] is not None
    )
    if reads_disks:
        # Only the option is a contradiction. A host in the environment is ignored.
        if values["rpc_host"] is not None:
            raise CommandFailed("--rpc-host cannot be combined with options that read the disks")
        return _SourceKind.DISKS
    return _SourceKind.LOCAL_NODE if context.flags.rpc_host is None else _SourceKind.REMOTE_NODE


async def _open_source(
    context: Context, stack: contextlib.AsyncExitStack, output: _Output
) -> ExportSource:
    """Open the bucket where the options say. A node's disks are read only while it is stopped."""
    values = context.values
    kind = _source_kind(context)
    if kind is _SourceKind.BACKUP:
        return await _open_backup(context, stack, output)
    if kind is _SourceKind.REMOTE_NODE:
        client, node = await stack.enter_async_context(open_client(context))
        return await _open_running_node(client, node, values["bucket"], output)
    if values["metadata_dir"] is not None:
        node_dir = _node_of(values["metadata_dir"])
        if node_dir is not None:
            return await _open_set_aside(context, stack, output, node_dir)

    metadata_dir, data_dirs = _node_directories(context)
    await in_thread(_check_outside, values["dir"], [metadata_dir, *data_dirs])
    advice = "Stop it first, or omit the options that read the disks."
    if kind is _SourceKind.LOCAL_NODE:
        try:
            client, node = await stack.enter_async_context(open_client(context))
        except (CommandFailed, GarageLiteError) as error:
            advice = f"It cannot be reached: {error}"
        else:
            return await _open_running_node(client, node, values["bucket"], output)
    if not await in_thread(_lock_metadata, metadata_dir, stack):
        raise CommandFailed(f"a node is running on {metadata_dir}. {advice}")
    return await _open_disks(context, stack, output, metadata_dir, data_dirs)


async def _open_running_node(
    client: RpcClient, node: str, name: str, output: _Output
) -> ExportSource:
    source = await OnlineSource.open(client, name)
    output.source = {"kind": "node", "node": node}
    output.line(f"Exporting {name} through the running node {node[:16]}.")
    return source


async def _open_disks(
    context: Context,
    stack: contextlib.AsyncExitStack,
    output: _Output,
    metadata_dir: str,
    data_dirs: Sequence[str],
) -> ExportSource:
    """Read the directories of a stopped node. The caller holds the lock of its metadata."""
    name = context.values["bucket"]
    output.source = {"kind": "disks", "metadataDir": metadata_dir}
    output.line(f"Exporting {name} from the disks of the stopped node in {metadata_dir}.")
    output.progress.show("Reading the metadata")
    files = LocalFiles()
    rows = await in_thread(ReadableRows, files, f"{metadata_dir}/metalog", SUFFIX_BYTES)
    stack.callback(rows.close)
    blocks = await in_thread(ReadOnlyBlocks, files, data_dirs, rows.get)
    keys = await in_thread(_cluster_keys, context, metadata_dir)
    offline = await in_thread(OfflineSource, rows, blocks, name, keys.keys)
    if keys.problem:
        offline.bucket.warnings.append(keys.problem)
    return offline


def _node_of(folder: str) -> str | None:
    """Return the metadata directory of the node that has set this folder aside, if one has."""
    node_dir, parent = os.path.split(os.path.dirname(os.path.abspath(folder)))
    return node_dir if parent == SET_ASIDE else None


async def _open_set_aside(
    context: Context, stack: contextlib.AsyncExitStack, output: _Output, node_dir: str
) -> ExportSource:
    """Read set-aside rows, whose blocks and cluster keys are still those of their node.

    The rows never change, so the node may be running. Without it, a block that was moved after the
    rows were set aside is found by a search of the packs.
    """
    values, files = context.values, LocalFiles()
    name, folder = values["bucket"], values["metadata_dir"]
    data_dirs, key_paths = list(values["data_dir"] or ()), [f"{node_dir}/{CLUSTER_KEYS_NAME}"]
    config = await in_thread(_config_of, context, node_dir)
    if config is not None:
        data_dirs = data_dirs or [each.path for each in config.data_dir]
        key_paths = list(config.cluster_key_paths)
    if not data_dirs:
        raise CommandFailed(
            f"the configuration is not that of the node in {node_dir}. Name that node's"
            " configuration with -c, or its data directories with --data-dir."
        )
    await in_thread(_check_outside, values["dir"], [node_dir, *data_dirs])
    from_node = None
    if config is not None and not values["offline"]:
        from_node = await _blocks_of_node(context, stack)
    output.source = {"kind": "disks", "metadataDir": folder}
    where = "the disks" if from_node is None else "the running node"
    output.line(f"Exporting {name} from the rows set aside in {folder}, with blocks from {where}.")
    output.progress.show("Reading the metadata")
    rows = await in_thread(ReadableRows, files, f"{folder}/metalog", SUFFIX_BYTES)
    stack.callback(rows.close)
    rows.notes = []  # They only say that a snapshot may be older than its node.
    blocks = await in_thread(ReadOnlyBlocks, files, [] if from_node else data_dirs, rows.get)
    keys = await in_thread(_load_keys, context, key_paths)
    source = await in_thread(OfflineSource, rows, blocks, name, keys.keys, from_node)
    if keys.problem:
        source.bucket.warnings.append(keys.problem)
    return source


def _config_of(context: Context, node_dir: str) -> Config | None:
    """Return the configuration if it is that node's. With --data-dir, it may also be unusable."""
    try:
        config = context.config
    except ConfigError as error:
        if not context.values["data_dir"]:
            advice = "Without a configuration, name the data directories with --data-dir."
            raise CommandFailed(f"{error.message}\n{advice}") from error
        return None
    return config if os.path.realpath(config.metadata_dir) == os.path.realpath(node_dir) else None


async def _blocks_of_node(context: Context, stack: contextlib.AsyncExitStack) -> BlockReader | None:
    """Return None if the node can't be reached, which is normal when it is stopped."""
    try:
        client, _ = await stack.enter_async_context(open_client(context))
    except CommandFailed, GarageLiteError:
        return None
    return partial(read_block, client)


async def _open_backup(
    context: Context, stack: contextlib.AsyncExitStack, output: _Output
) -> ExportSource:
    host, values, name = Host(), context.values, context.values["bucket"]
    others = (values["rpc_host"], values["metadata_dir"], values["data_dir"] or None)
    if values["offline"] or any(each is not None for each in others):
        raise CommandFailed("--from-backup cannot be combined with options that name a node")
    at_ms, given = time_ms(values["to"]), values["cluster_key_file"]
    keys = ClusterKeys() if given is None else (await in_thread(_named_keys, given)).keys
    location = waiting(await location_of(context, host, values["from_backup"]))
    output.is_backup = True
    if location.is_folder:
        await in_thread(_check_outside, values["dir"], [location.address], "the backup")
    repository = await stack.enter_async_context(open_repository(host, location))
    if at_ms is None or not values["history"]:
        generation = choose(repository.root, at_ms=at_ms, partial=True)
        at_ms = generation.summary.made_ms
    made, made_at = format_utc(at_ms), format_date(at_ms)
    output.source = {"kind": "backup", "destination": location.address, "madeAt": made_at}
    output.line(f"Exporting {name} from the backup in {location.address}, as of {made}.")
    output.progress.show("Reading the metadata")
    read = partial(backup_source, repository, name=name, keys=keys)
    if not values["history"]:
        return await stack.enter_async_context(read(generation))
    around, point = (
        generations_around(repository.root, at_ms, name),
        RestorePoint(b"", at_ms, originals=True),
    )
    source = await stack.enter_async_context(past_source(read, around, point))
    await source.load_data()
    source.bucket.warnings += source.doubts.values()
    return source


def _named_keys(path: str) -> KeyFile:
    """Load the file of --cluster-key-file. This blocks."""
    named = load_cluster_keys(LocalFiles(), [path])
    if not named.keys.ids():
        raise CommandFailed(named.problem or f"{path} does not exist or holds no cluster key")
    return named


def _cluster_keys(context: Context, metadata_dir: str) -> KeyFile:
    """Load the keys of the stopped node, like `_load_keys`."""
    paths = [f"{metadata_dir}/{CLUSTER_KEYS_NAME}"]
    if context.values["metadata_dir"] is None:
        paths = list(context.config.cluster_key_paths)
    return _load_keys(context, paths)


def _load_keys(context: Context, paths: list[str]) -> KeyFile:
    """Load the keys of these files, and those of --cluster-key-file. This blocks."""
    if (given := context.values["cluster_key_file"]) is not None:
        _named_keys(given)
        paths = [*paths, given]
    return load_cluster_keys(LocalFiles(), paths)


def _node_directories(context: Context) -> tuple[str, list[str]]:
    metadata_dir, data_dirs = context.values["metadata_dir"], context.values["data_dir"]
    if metadata_dir is not None and data_dirs:
        return metadata_dir, list(data_dirs)
    if metadata_dir is not None or data_dirs:
        raise CommandFailed("--metadata-dir and --data-dir must be given together")
    return context.config.metadata_dir, [each.path for each in context.config.data_dir]


def _check_outside(
    path: str, directories: Sequence[str], what: str = "the node's directory"
) -> None:
    for directory in directories:
        real = os.path.realpath(directory)
        if os.path.commonpath([real, os.path.realpath(path)]) == real:
            raise CommandFailed(f"{path} is inside {what} {directory}. Choose another directory.")


def _lock_metadata(directory: str, stack: contextlib.AsyncExitStack) -> bool:
    """Keep a node from starting, without writing anything. Return False if one is running."""
    try:
        descriptor = os.open(f"{directory}/lock", os.O_RDONLY)
    except FileNotFoundError:
        return True
    except OSError as error:
        raise CommandFailed(f"cannot read {directory}: {error.strerror}") from error
    stack.callback(os.close, descriptor)
    return try_lock(descriptor, shared=True)


def _customer_key(path: str) -> CustomerKey:
    """Read an SSE-C key from a file that holds its 32 bytes, raw or as base64 or hex."""
    key = read_file(path, 1024, "cannot read")
    if len(key) != KEY_BYTES:
        key = key.strip()
    with contextlib.suppress(ValueError):  # The length check below reports it.
        if len(key) == 2 * KEY_BYTES:
            key = bytes.fromhex(key)
        elif len(key) != KEY_BYTES:
            key = base64.b64decode(key, validate=True)
    if len(key) != KEY_BYTES:
        raise CommandFailed(f"{path} does not hold an SSE-C key: 32 bytes, raw, base64 or hex")
    digest = hashlib.md5(key, usedforsecurity=False).digest()
    return CustomerKey(key, base64.b64encode(digest).decode())


def _result(totals: Totals, path: str, output: _Output) -> dict[str, object]:
    """Return the result for --json. The manifest has a record of every object."""
    return {
        "source": output.source,
        "directory": path,
        "manifest": os.path.join(path, STATE_DIRECTORY, MANIFEST),
        "isComplete": totals.complete,
        **asdict(totals),
        "notSent": output.not_sent,
        "problems": output.problems,
    }


def _print_totals(totals: Totals, path: str, output: _Output) -> None:
    objects = format_count(totals.exported, "object")
    output.line(f"Exported {objects} ({format_size(totals.bytes)}) to {path}.")
    for count, text in (
        (totals.unchanged, "Already written by an earlier run"),
        (totals.renamed, "Written under a name other than the key (see the manifest)"),
        (totals.omitted, "Older versions left out (--all-versions exports them)"),
        (totals.deleted, "Deleted from the bucket during the export"),
        (totals.kept, "Files of an earlier run that are not part of this export and were kept"),
        (totals.uncertain, "Exported, but damage may hide a newer version or a deletion"),
        (output.not_sent, "Not sent yet by the first backup (see the manifest)"),
        (totals.failed - output.not_sent, "Not exported"),
        (
            max(0, output.failed_in_backup - _FAILED_SHOWN_MAX),
            "Of these, named only in the manifest",
        ),
    ):
        if count:
            output.line(f"{text}: {count}")
    if output.is_backup and (totals.uncertain or totals.failed > output.not_sent):
        output.line(VERIFY_ADVICE)
    output.line(f"Manifest: {os.path.join(path, STATE_DIRECTORY, MANIFEST)}")
