"""Finds out whether an S3 destination keeps old versions, and has them expire if it may."""

from __future__ import annotations

import contextlib
from typing import Final

from garage_lite.core.health.backups import OldVersions
from garage_lite.core.ports import Clock
from garage_lite.services.backup.backends import lifecycle
from garage_lite.services.backup.backends.folder import DAMAGE_FOUND
from garage_lite.services.backup.backends.lease import LOCK
from garage_lite.services.backup.backends.s3 import open_s3
from garage_lite.services.backup.location import Location, split_s3_address
from garage_lite.services.backup.repository.backend import ROOT, BackupFailed
from garage_lite.services.backup.repository.pack import name_in
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.documents import document
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.web.s3.protocol.xml import MalformedXml

_REFUSALS: Final = (errors.Denied, errors.Unsupported, errors.RequestRejected, errors.NotS3)
_SIZE_HEADER: Final = "x-amz-transition-default-minimum-object-size"
"""A part of AWS's lifecycle configuration, which a request without it would reset."""
_PAGES_MAX: Final = 16


async def expire_old_versions(location: Location, clock: Clock) -> OldVersions | None:
    """Add the lifecycle rule that an S3 destination lacks. Return None without versioning.

    The destination must be known to hold the caller's backup. Raises BackupFailed if the server
    fails, which says nothing about its versions.
    """
    async with open_s3(location, clock) as backend:
        bucket = _Bucket(backend.client, location.address)
        try:
            return await bucket.expire() if await bucket.has_versions() else None
        except errors.RemoteError as error:
            raise BackupFailed(
                f"The versioning of {location.address} can't be checked: {error.message}"
            ) from error


class _Bucket:
    """Every method may raise RemoteError."""

    def __init__(self, client: S3Client, address: str) -> None:
        self._client = client
        _, self._name, self._prefix = split_s3_address(address)

    async def has_versions(self) -> bool:
        """A bucket whose versioning is suspended still keeps the files from before."""
        with contextlib.suppress(*_REFUSALS, MalformedXml):
            if found := await self._client.get_subresource(self._name, "versioning"):
                status = document(found, "VersioningConfiguration").value("Status") or ""
                return status.strip() in ("Enabled", "Suspended")
        head = await self._client.head(self._name, self._prefix + ROOT)
        return head.headers.get("x-amz-version-id", "null") != "null"

    async def expire(self) -> OldVersions:
        client, prefix, days = self._client, self._prefix, lifecycle.DAYS
        markers = not client.endpoint.regions.provider.removes_markers
        # No rule removes a locked version, so an unknown lock is safe.
        with contextlib.suppress(*_REFUSALS, MalformedXml):
            lock = await client.get_subresource(self._name, "object-lock")
            days = max(days, lifecycle.locked_days(lock))
        rule = lifecycle.new_rule([], prefix, days, markers=markers)
        try:
            headers, old = await client.subresource_reply(self._name, "lifecycle")
            rules = lifecycle.rules_in(old)
            rule = lifecycle.new_rule(rules, prefix, days, markers=markers)
            verdict = lifecycle.judge(rules, prefix, days)
            if verdict.days is not None:
                return OldVersions(verdict.days)
            if (problem := await self._obstacle(verdict)) is not None:
                return OldVersions(days, problem, rule)
            kept = {name: value for name, value in headers.items() if name == _SIZE_HEADER}
            try:
                await self._put(lifecycle.with_rule(old, rule), kept)
            except errors.RequestRejected:  # B2 under another name, for example
                if not markers:
                    raise
                shorter = lifecycle.new_rule(rules, prefix, days, markers=False)
                await self._put(lifecycle.with_rule(old, shorter), kept)
        except _REFUSALS as error:
            return OldVersions(days, error.message, rule)
        except MalformedXml:
            return OldVersions(days, "The bucket's lifecycle rules have an unknown form.", rule)
        return OldVersions(days)

    async def _put(self, configuration: bytes, headers: dict[str, str]) -> None:
        await self._client.put_subresource(self._name, "lifecycle", configuration, headers)

    async def _obstacle(self, verdict: lifecycle.Verdict) -> str | None:
        """Return what the rule could remove against the owner's will."""
        if verdict.conflict is not None:
            return f'It would override the bucket\'s rule "{errors.quoted(verdict.conflict)}".'
        after = ""
        for _ in range(_PAGES_MAX):
            listing = self._client.list_versions(self._name, self._prefix, after)
            async with contextlib.aclosing(listing) as pages:
                page = await anext(pages, None)
            if not page:
                return None
            names = [each.key.removeprefix(self._prefix) for each in page]
            if foreign := [name for name in names if not _is_own(name)]:
                return (
                    "It would also remove old versions of objects that are not part of the backup,"
                    f" such as {errors.quoted(self._prefix + foreign[0])}."
                )
            # The names of packs are hexadecimal, so this skips the rest of their directory.
            directory, slash, _name = max(names).partition("/")
            after = self._prefix + (f"{directory}/g" if slash else directory)
        return "The server's list of versions does not end."


def _is_own(name: str) -> bool:
    is_file = name in ("", LOCK, DAMAGE_FOUND) or (name.startswith(ROOT) and "/" not in name)
    return is_file or name_in(name) is not None
