"""A running single node of version 0.1.0 as a source, for a command that was updated before it.

Such a node serves the files of its snapshot instead of rows, and one block for each request. The
files are copied to a temporary directory and read there.
"""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from typing import Any

from garage_lite.core.block.format import StoredBlock
from garage_lite.core.cluster.table.node_state import state_row
from garage_lite.core.disk.lsm.recovery import remove_snapshot
from garage_lite.core.health.backups import GoodBackup
from garage_lite.core.ids import BlockHash
from garage_lite.core.ports import OpenMode
from garage_lite.services.backup.history import NodeHistory, Saved
from garage_lite.services.backup.host import Host, InThread
from garage_lite.services.backup.left_out import BucketChanges, from_older_node
from garage_lite.services.backup.location import Claimant, Seen
from garage_lite.services.backup.opening.format1 import METADATA_FILE, write_at
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.repository.root import Summary
from garage_lite.services.backup.sources.source import Metadata, Origin, SnapshotRows


class OlderNodeSource(SnapshotRows):
    """See `BackupSource`."""

    def __init__(
        self,
        host: Host,
        call: Callable[..., Awaitable[Any]],
        claimant: Claimant,
        run: InThread,
        stack: contextlib.ExitStack,
    ) -> None:
        """`run` must use a single thread. Closing `stack` removes the temporary files."""
        self.claimant = claimant
        self._host, self._call, self._run, self._stack = host, call, run, stack
        self._saved: Saved | None = None

    async def left_out(
        self, address: str, last: Collection[bytes], changes: BucketChanges
    ) -> dict[bytes, str]:
        return from_older_node(changes)

    async def compare(self, address: str, saved: Saved) -> bool:
        """This node can't record a loss, so `begin` refuses a backup that is ahead of it."""
        self._saved = saved
        return False

    async def begin(self, address: str, mount: str | None) -> None:
        contents = await self._call("begin", address, mount or "/")
        metadata, summary = await self._fetch(contents["files"]), Summary(**contents["summary"])
        rows = metadata.rows
        past = NodeHistory(lambda name: rows.get(state_row(name)), lambda: rows.sequence, tuple)
        if self._saved is not None and await self._run(past.is_behind, address, self._saved):
            raise BackupFailed(
                f"{address} holds a newer state than the node has, and was left unchanged. Restore"
                " what you need from it, or choose another destination."
            )
        history, _ = await self._run(past.describe, rows.sequence, ())
        made = summary.made_ms, summary.hostname, summary.version, summary.run
        problems = contents["damage"] or metadata.damage
        self._begun = metadata, Origin(*made, contents["settings"], history, problems)

    async def _fetch(self, sizes: Mapping[str, int]) -> Metadata:
        host, run, parent = self._host, self._run, self._host.temporary_directory()
        directory = f"{parent}/garage-lite-backup-{host.entropy.token(8).hex()}"
        try:
            await run(host.files.make_directory, directory)
            self._stack.callback(remove_snapshot, host.files, directory)
            for name, size in sizes.items():
                if not METADATA_FILE.fullmatch(name):
                    raise BackupFailed("The node's snapshot has a file with an invalid name.")
                await self._fetch_file(name, size, f"{directory}/{name}")
            return await run(Metadata, host, directory, self._stack)
        except OSError as error:
            raise BackupFailed(
                "The running node is an older version. Backing it up needs a copy of its metadata"
                f" in {parent}, which failed: {error.strerror}. Set TMPDIR to another folder, or"
                " restart the node with this version."
            ) from error

    async def _fetch_file(self, name: str, size: int, path: str) -> None:
        files, offset = self._host.files, 0
        await self._run(lambda: files.open(path, OpenMode.CREATE).close())
        while offset < size:
            _, content = await self._call("read", name, offset)
            if not content:
                raise BackupFailed("The node sent an incomplete response.")
            await self._run(write_at, files, path, offset, content)
            offset += len(content)

    async def blocks(self, blocks: Sequence[BlockHash]) -> list[StoredBlock | None]:
        responses = [await self._call("block", block) for block in blocks]
        return [each and StoredBlock(each[0], [each[1]]) for each in responses]

    async def release(self, position: bytes) -> None:
        """This node holds its blocks until the end."""

    async def committed(self, address: str, seen: Seen) -> None:
        """This node keeps no record of roots. A rollback is noticed once it has been updated."""

    async def succeeded(self, backup: GoodBackup) -> None:
        await self._call("succeeded", list(backup[:4]))
