"""Runs the doctor on a metadata directory, and copies or truncates its files."""

from __future__ import annotations

import random

from garage_lite.core.disk.lsm.doctor import ExaminedStore, examine
from garage_lite.core.findings import Findings
from garage_lite.core.ports import OpenMode
from tests.core.disk.lsm.metadata_world import DIRECTORY, SMALL, Model
from tests.sim.harness.files import SimFiles

NEW_ID = b"n" * 16


def look(files: SimFiles, directory: str = DIRECTORY) -> tuple[ExaminedStore, Findings]:
    findings = Findings()
    return examine(files, directory, SMALL.suffix_bytes, NEW_ID, findings), findings


def rows_of(found: ExaminedStore) -> Model:
    rows: Model = {}
    for keys, values in found.scan(b"", None):
        assert keys == sorted(keys)
        rows.update(zip(keys, values, strict=True))
    return rows


def copied(files: SimFiles) -> SimFiles:
    return files.crash(random.Random(0), 1.0)


def truncate(files: SimFiles, path: str, size: int) -> None:
    file = files.open(path, OpenMode.UPDATE)
    file.truncate(size)
    file.sync()
    file.close()


SEGMENT = "/segment-"
LOG = "/log-"
