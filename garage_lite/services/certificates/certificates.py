"""The stored certificates, and the record of each.

    certificates/NAME.pem       the private key and the chain; `*` is spelled `_`
    certificates/records.json   a CertificateRecord for each name

A pair is one file, so it is replaced atomically. It is written before its record, so a crash in
between only causes an early renewal. A certificate that is no longer needed stays until it expires,
which saves an order if its name comes back.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection
from pathlib import Path
from typing import Final

from garage_lite.core.disk.fs.atomic import replace_whole
from garage_lite.core.errors import ConfigError
from garage_lite.core.ports import Clock, Files
from garage_lite.core.records import pack, unpack
from garage_lite.core.workers.runtime.job_files import JobFiles
from garage_lite.services.certificates.lego import Issued, remove_tree
from garage_lite.services.certificates.names import CERTIFICATES_MAX, wildcard_of
from garage_lite.services.certificates.schedule import CertificateRecord
from garage_lite.web.http.tls import Certificate

log = logging.getLogger(__name__)

RECORDS_NAME: Final = "records"


class CertificateStore:
    """Only one task at a time may call the methods that write."""

    def __init__(self, files: Files, directory: Path, clock: Clock) -> None:
        self._files, self._directory, self._clock = files, directory, clock
        self._job_files = JobFiles(files, str(directory))
        self.records: dict[str, CertificateRecord] = {}
        self._loaded: dict[str, Certificate] = {}

    async def load(self) -> None:
        """Read the files. Whatever is damaged is logged and will be obtained again."""
        try:
            saved = await self._job_files.read(RECORDS_NAME) or {}
            self.records = unpack(dict[str, CertificateRecord], saved)
        except (OSError, ValueError) as error:
            log.error("%s.json can't be read: %s", self._directory / RECORDS_NAME, error)
        for name, record in list(self.records.items()):
            try:
                if record.expires_ms:
                    self._loaded[name] = await asyncio.to_thread(self._read, _file_name(name))
            except ConfigError as error:
                log.error("The certificate for %s is not usable: %s", name, error.message)
                del self.records[name]

    def _read(self, file_name: str) -> Certificate:
        path = str(self._directory / file_name)
        return Certificate(path, path, allow_world_readable=True)  # Its mode is set at startup.

    def record(self, name: str) -> CertificateRecord:
        return self.records.get(name) or CertificateRecord()

    async def pem(self, name: str) -> bytes:
        """Return the key and the chain. If they can't be read, log that and return nothing."""
        try:
            return await asyncio.to_thread((self._directory / _file_name(name)).read_bytes)
        except OSError as error:
            log.error("The certificate for %s can't be read: %s", name, error)
            return b""

    def covers(self, host: str) -> bool:
        """Return whether a valid certificate covers the host."""
        now_ms = self._clock.now_ms()
        return any(self.record(name).is_valid(now_ms) for name in (host, wildcard_of(host)))

    def for_host(self, host: str) -> Certificate | None:
        """Return the newest valid certificate for the host, or else an expired one."""
        names = [name for name in (host, wildcard_of(host)) if name in self._loaded]
        if not names:
            return None
        now_ms = self._clock.now_ms()
        ranks = {n: (self.record(n).is_valid(now_ms), self.record(n).obtained_ms) for n in names}
        return self._loaded[max(names, key=ranks.__getitem__)]

    async def install(self, name: str, issued: Issued, record: CertificateRecord) -> None:
        """Store a new certificate and start using it. The records must have been saved before.
        Raises OSError or ConfigError."""

        def write() -> Certificate:
            draft = f"{_file_name(name)}.draft"
            replace_whole(self._files, str(self._directory), draft, issued.pem)
            certificate = self._read(draft)
            (self._directory / draft).rename(self._directory / _file_name(name))
            return certificate

        self._loaded[name] = await asyncio.to_thread(write)
        self.records[name] = record
        await self.save()

    async def save(self) -> None:
        """Write the records. Raises OSError."""
        records = {name: pack(record) for name, record in self.records.items()}
        await self._job_files.save(RECORDS_NAME, records)

    async def prune(self, needed: Collection[str]) -> None:
        """Delete the unneeded certificates that have expired or are too many. Raises OSError."""
        now_ms = self._clock.now_ms()
        until_ms = {
            name: max(record.expires_ms, record.retry_ms)
            for name, record in self.records.items()
            if name not in needed
        }
        spare = sorted(until_ms, key=until_ms.__getitem__, reverse=True)
        gone = [n for at, n in enumerate(spare) if at >= CERTIFICATES_MAX or until_ms[n] <= now_ms]
        for name in gone:
            del self.records[name]
            self._loaded.pop(name, None)
            await asyncio.to_thread(remove_tree, self._directory / _file_name(name))
        if gone:
            await self.save()

    async def clear(self) -> None:
        """Delete everything. Raises OSError."""
        self.records, self._loaded = {}, {}
        await self._job_files.flush()
        await asyncio.to_thread(remove_tree, self._directory)


def _file_name(name: str) -> str:
    return f"{name.replace('*', '_')}.pem"
