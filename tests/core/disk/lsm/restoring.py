"""Restores a metadata snapshot under a new store id, so that a test can open and compare it."""

from __future__ import annotations

from dataclasses import replace

from garage_lite.core.disk.fs.atomic import read_file
from garage_lite.core.disk.lsm.recovery import MANIFEST
from garage_lite.core.disk.lsm.snapshot import WalPart, take_snapshot
from garage_lite.core.disk.lsm.wal_writer import LOG_PREFIX, parse_file_number
from garage_lite.core.lsm.manifest import decode_manifest
from garage_lite.core.ports import Files


def restore_snapshot(files: Files, snapshot: str, directory: str, new_id: bytes) -> None:
    manifest = decode_manifest(read_file(files, f"{snapshot}/{MANIFEST}"))
    files.make_directory(directory)
    assert not files.names(directory)
    numbers = [parse_file_number(name, LOG_PREFIX) for name in files.names(snapshot)]
    log = [WalPart(number, None) for number in numbers if number is not None]
    take_snapshot(files, snapshot, directory, replace(manifest, store_id=new_id), log)
