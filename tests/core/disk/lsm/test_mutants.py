"""Mutation tests: the crash test must detect each bug that is injected into the engine."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import pytest

from garage_lite.core.disk.lsm import live_files, recovery, wal_writer
from garage_lite.core.errors import NodeError
from garage_lite.core.lsm import wal
from garage_lite.core.lsm.manifest import LsmManifest
from garage_lite.core.ports import Buffer
from tests.core.disk.lsm.crash_workloads import crash_states
from tests.sim.harness.files import SimFile, SimFiles


def sync_nothing_of(prefix: str, monkeypatch: pytest.MonkeyPatch) -> None:
    whole = SimFile.sync

    def sync(self: SimFile) -> None:
        if f"/{prefix}" not in self._path:
            whole(self)

    monkeypatch.setattr(SimFile, "sync", sync)


def mutate_journal(monkeypatch: pytest.MonkeyPatch) -> None:
    """WAL records are written but not synced."""
    whole = wal_writer.WalWriter.__init__

    def careless(self: wal_writer.WalWriter, *args: Any, **options: Any) -> None:
        whole(self, *args, **{**options, "durable": False})

    monkeypatch.setattr(wal_writer.WalWriter, "__init__", careless)


def mutate_segments(monkeypatch: pytest.MonkeyPatch) -> None:
    """SSTables are not synced before the manifest refers to them."""
    sync_nothing_of("segment-", monkeypatch)


def mutate_manifest(monkeypatch: pytest.MonkeyPatch) -> None:
    """The manifest is renamed into place before its content is durable."""
    sync_nothing_of("manifest", monkeypatch)


def mutate_parity(monkeypatch: pytest.MonkeyPatch) -> None:
    """A parity file is renamed into place before its content is durable."""
    sync_nothing_of("parity-", monkeypatch)


def mutate_manifest_copy(monkeypatch: pytest.MonkeyPatch) -> None:
    """So is the manifest's copy."""
    sync_nothing_of("manifest.copy", monkeypatch)


def mutate_directories(monkeypatch: pytest.MonkeyPatch) -> None:
    """Directory entries are never synced."""
    monkeypatch.setattr(SimFiles, "sync_directory", lambda self, path: None)


def mutate_recycling(monkeypatch: pytest.MonkeyPatch) -> None:
    """WAL files are recycled before the manifest is durable."""

    def write(self: live_files.LiveFiles, manifest: LsmManifest, then: Callable[[], None]) -> None:
        then()
        recovery.write_manifest(self.files, self.directory, manifest)

    monkeypatch.setattr(live_files.LiveFiles, "_write", write)


def mutate_use(monkeypatch: pytest.MonkeyPatch) -> None:
    """Stale records in a recycled WAL file are accepted as current."""
    whole = wal.read_record

    def read_any(data: Buffer, offset: int, use: int) -> wal.WalRecord | None:
        if offset + wal.HEADER_BYTES > len(data):
            return None
        return whole(
            data, offset, int.from_bytes(memoryview(data)[offset + 8 : offset + 16], "little")
        )

    monkeypatch.setattr(wal, "read_record", read_any)


def mutate_drops(monkeypatch: pytest.MonkeyPatch) -> None:
    """A range drop that is replayed from the WAL is not applied to the SSTables."""
    monkeypatch.setattr(recovery, "with_drop", lambda segments, dropped: segments)


@pytest.mark.parametrize(
    "mutate",
    [
        mutate_journal,
        mutate_segments,
        mutate_manifest,
        mutate_parity,
        mutate_manifest_copy,
        mutate_directories,
        mutate_recycling,
        mutate_use,
        mutate_drops,
    ],
)
def test_a_seeded_fault_is_seen(
    mutate: Callable[[pytest.MonkeyPatch], None], monkeypatch: pytest.MonkeyPatch
) -> None:
    mutate(monkeypatch)
    with pytest.raises((AssertionError, NodeError, OSError)):
        for seed in range(3):
            crash_states(seed, 120, 2)
