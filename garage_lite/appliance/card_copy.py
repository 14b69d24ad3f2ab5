"""Keeps a copy of the settings that an appliance has only on its card, for `old_disk.py`.

    <metadata_dir>/card-copy.json    mode 0600: the fields of `CardCopy`

The disk is written to only when a setting has changed or a certificate was renewed, so it can
sleep. The cluster keys are never copied, because they protect a stolen disk only while they are not
on it. Neither is the console's password, which the owner chooses again with a new card.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import re
from collections.abc import AsyncIterator, Callable
from typing import Any, Final, NamedTuple

from garage_lite.core.disk.fs.atomic import read_whole, replace_whole
from garage_lite.core.disk.high_water import is_from_older_release
from garage_lite.core.executor import ThreadPool
from garage_lite.core.limits import KIB, MIB
from garage_lite.core.ports import Files
from garage_lite.core.records import loads
from garage_lite.core.tasks import in_background
from garage_lite.services.backup.sources.settings import CONFIG_NAME
from garage_lite.updates.settings import load_settings
from garage_lite.web.console.auth.second_factor import SecondFactor

log = logging.getLogger(__name__)

COPY_NAME: Final = "card-copy.json"
CHECK_SECONDS: Final = 10.0
RETRY_SECONDS: Final = 3600.0
STOP_SECONDS: Final = 2.0
DOMAIN_FILE: Final = "https/settings.json"
RECORDS_FILE: Final = "https/certificates/records.json"
_HTTPS_FILE: Final = re.compile(
    r"https/(settings\.json|certificates/(records\.json|[\w.-]{1,250}\.pem))", re.ASCII
)
_LASTING_FIELDS: Final = ("obtained_ms", "expires_ms", "directory_url")
_FILE_BYTES_MAX: Final = 128 * KIB
_COPY_BYTES_MAX: Final = 2 * MIB


class CardCopy(NamedTuple):
    config: str
    """The text of garage.toml."""
    hostname: str
    second_factor: SecondFactor | None
    updates: list[Any]
    """The owner's choice about updates, and the offset from UTC that says when it is night."""
    https: dict[str, str]
    """The domain's settings and certificates, by their path in the appliance's directory."""


def read_copy(files: Files, metadata_dir: str) -> CardCopy | None:
    """Return None if there is no copy. This blocks. Raises OSError, or ValueError if it is
    damaged."""
    content = read_whole(files, f"{metadata_dir}/{COPY_NAME}", _COPY_BYTES_MAX)
    if content is None:
        return None
    match json.loads(content):
        case {
            "config": str(config),
            "hostname": str(hostname),
            "second_factor": (None | {"secret": str(), "used": [*_], "recovery": [*_]}) as factor,
            "updates": list(updates),
            "https": dict(https),
        }:
            known = {n: t for n, t in https.items() if _HTTPS_FILE.fullmatch(n) and type(t) is str}
            return CardCopy(config, hostname, factor and dict(factor), updates, known)
    raise ValueError(f"{COPY_NAME} is damaged")


def discard_outdated_copy(files: Files, metadata_dir: str) -> None:
    """Remove the copy if version 0.2.0, which does not renew it, has run since it was made.

    Call this before the node starts, which ends the evidence. This blocks. Raises OSError.
    """
    path = f"{metadata_dir}/{COPY_NAME}"
    if files.exists(path) and is_from_older_release(files, metadata_dir):
        log.warning("%s is not used, because an older version has run since it was made.", path)
        files.remove(path)
        files.sync_directory(metadata_dir)


class CardCopier:
    """Follows the settings in an appliance's `directory` while its node runs."""

    def __init__(
        self,
        files: Files,
        directory: str,
        metadata_dir: str,
        hostname: Callable[[], str],
        second_factor: Callable[[], SecondFactor | None],
    ) -> None:
        self._files, self._directory, self._metadata_dir = files, directory, metadata_dir
        self._hostname, self._second_factor = hostname, second_factor
        self._copied: CardCopy | None = None
        """The result of `_settings` that the disk has."""

    @contextlib.asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        thread = ThreadPool(1, "card-copy")  # The disk may hang.

        async def keep_copying() -> None:
            while True:
                is_copied = await thread.submit(self.update)
                await asyncio.sleep(CHECK_SECONDS if is_copied else RETRY_SECONDS)

        try:
            async with in_background(keep_copying()):
                yield
            await asyncio.wait([thread.submit(self.update)], timeout=STOP_SECONDS)
        finally:
            thread.shutdown(wait=False)

    def update(self) -> bool:
        """Write the copy if it is out of date, and return False if that fails. This blocks."""
        try:
            settings = self._settings()
            if settings.config and settings != self._copied:  # The wizard writes garage.toml last.
                self._write(settings)
                self._copied = settings
        except (OSError, ValueError, TypeError, KeyError, AttributeError) as error:
            log.warning("The card's settings can't be copied to %s: %s", self._metadata_dir, error)
            return False
        return True

    def _settings(self) -> CardCopy:
        """Return the copy without the certificates' files, which change only with their records."""
        https = {}
        if domain := self._read(DOMAIN_FILE):
            records = loads(self._read(RECORDS_FILE) or "{}")
            lasting = {  # The other fields change with every failed attempt.
                name: {key: each[key] for key in _LASTING_FIELDS if key in each}
                for name, each in records.items()
                if each.get("expires_ms")
            }
            https = {DOMAIN_FILE: domain, RECORDS_FILE: json.dumps(lasting)}
        updates = load_settings(self._files, self._directory)
        choice = [updates.mode, updates.utc_offset_minutes]
        config, factor = self._read(CONFIG_NAME), self._second_factor()
        return CardCopy(config, self._hostname(), factor, choice, https)

    def _write(self, settings: CardCopy) -> None:
        names = json.loads(settings.https.get(RECORDS_FILE, "{}"))
        paths = [f"https/certificates/{name.replace('*', '_')}.pem" for name in names]
        copy = settings._replace(https=settings.https | {path: self._read(path) for path in paths})
        content = json.dumps(copy._asdict()).encode()
        with contextlib.suppress(OSError):  # A copy that can't be read is replaced.
            path = f"{self._metadata_dir}/{COPY_NAME}"
            if read_whole(self._files, path, _COPY_BYTES_MAX) == content:
                return
        replace_whole(self._files, self._metadata_dir, COPY_NAME, content)

    def _read(self, name: str) -> str:
        path = f"{self._directory}/{name}"
        return (read_whole(self._files, path, _FILE_BYTES_MAX) or b"").decode()
