"""Finds out whether an S3 destination keeps old versions, and has them expire if it may.

A bucket with versioning keeps every file that a run deletes or replaces, so pruning frees nothing
without a lifecycle rule. Of several rules for one object, the shortest wins. A rule is therefore
only added where it can't shorten one of the owner's.
"""

from __future__ import annotations

import contextlib
import re
from typing import Final, NamedTuple

from blake3 import blake3

from garage_lite.core.health.backups import OldVersions
from garage_lite.core.ports import Clock
from garage_lite.core.text.message import said
from garage_lite.services.backup.backends.folder import DAMAGE_FOUND
from garage_lite.services.backup.backends.lease import LOCK
from garage_lite.services.backup.backends.s3 import open_s3
from garage_lite.services.backup.location import Location, split_s3_address
from garage_lite.services.backup.repository.backend import ROOT, BackupFailed
from garage_lite.services.backup.repository.pack import name_in
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.documents import document
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.web.s3.protocol import xml
from garage_lite.web.s3.protocol.xml import Element, MalformedXml

_REFUSALS: Final = (errors.Denied, errors.Unsupported, errors.RequestRejected, errors.NotS3)
_SIZE_HEADER: Final = "x-amz-transition-default-minimum-object-size"
"""A part of AWS's lifecycle configuration, which a request without it would reset."""
_PAGES_MAX: Final = 16
DAYS: Final = 30
"""As long as a friend's box keeps deleted files, in which time an intruder's work can be undone."""
_ROOT: Final = "LifecycleConfiguration"
_RULE_END: Final = re.compile(rb"</Rule\s*>")


class Verdict(NamedTuple):
    """What the existing rules do. If both fields are None, a rule may be added."""

    days: int | None = None
    """After how long they remove all old versions of the backup's files."""
    conflict: str | None = None
    """The id of a rule of the owner's that a new one would override."""


def rules_in(configuration: bytes) -> list[Element]:
    """Raises MalformedXml, also for Google's rules, which have a form of their own."""
    rules = list(document(configuration, _ROOT).all("Rule")) if configuration else []
    if any(rule.child("Status") is None for rule in rules):
        raise MalformedXml("a rule has no status")
    return rules


def rule_id(prefix: str) -> str:
    return f"garage-lite-backup-{blake3(prefix.encode()).hexdigest()[:8]}"


def _number(parent: Element | None, name: str) -> int:
    text = ((parent and parent.value(name)) or "").strip()
    return int(text) if re.fullmatch("[0-9]{1,9}", text) else 0


def _scope(rule: Element) -> tuple[str, bool]:
    """Return a rule's prefix, and whether it applies to every object there."""
    holder = rule.child("Filter")
    if holder is None:
        return rule.value("Prefix") or "", True
    holder = holder.child("And") or holder
    others = [each for each in holder.children if each.name != "Prefix"]
    prefix = holder.value("Prefix") or rule.value("Prefix") or ""
    return prefix, not any(each.children or each.text.strip() for each in others)


def judge(rules: list[Element], prefix: str, days: int) -> Verdict:
    """`days` is the period of the rule that would be added. A disabled rule is a choice too."""
    periods, conflicts = [], []
    for rule in rules:
        start, is_whole = _scope(rule)
        name = rule.value("ID") or start
        expiry = rule.child("NoncurrentVersionExpiration")
        is_about_versions = expiry or rule.child("NoncurrentVersionTransition")
        overlaps = prefix.startswith(start) or start.startswith(prefix)
        if name != rule_id(prefix) and not (is_about_versions and overlaps):
            continue
        period = _number(expiry, "NoncurrentDays")
        # A deleted pack has a single old version, so keeping the newest ones keeps all packs.
        expires = period > 0 and not _number(expiry, "NewerNoncurrentVersions")
        expires &= (rule.value("Status") or "").strip() == "Enabled"
        if expires and is_whole and prefix.startswith(start):
            periods.append(period)
        elif not expires or period > days or name == rule_id(prefix):
            conflicts.append(name)
    return Verdict(min(periods)) if periods else Verdict(None, next(iter(conflicts), None))


def locked_days(configuration: bytes | None) -> int:
    """Return the default retention of an object lock configuration, or 0. Raises MalformedXml."""
    rule = configuration and document(configuration, "ObjectLockConfiguration").child("Rule")
    retention = rule.child("DefaultRetention") if rule else None
    return _number(retention, "Days") + 366 * _number(retention, "Years")


def new_rule(rules: list[Element], prefix: str, days: int, *, markers: bool) -> str:
    """Return the rule in XML. With `markers`, it also removes expired delete markers."""
    scope = f"<Prefix>{xml.escape(prefix)}</Prefix>"
    # AWS refuses a configuration that mixes the old form of a prefix with filters.
    if not rules or any(rule.child("Filter") or not rule.child("Prefix") for rule in rules):
        scope = f"<Filter>{scope}</Filter>"
    cleanup = "<Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>"
    return (
        f"<Rule><ID>{rule_id(prefix)}</ID>{scope}<Status>Enabled</Status>{cleanup * markers}"
        f"<NoncurrentVersionExpiration><NoncurrentDays>{days}</NoncurrentDays>"
        "</NoncurrentVersionExpiration></Rule>"
    )


def with_rule(configuration: bytes, rule: str) -> bytes:
    """Append a rule, and leave the bytes of the others as they are. Raises MalformedXml."""
    if not rules_in(configuration):
        return xml.document(_ROOT, rule)
    ends = [found.end() for found in _RULE_END.finditer(configuration)]
    if not ends:
        raise MalformedXml("the rules have a namespace prefix")
    return configuration[: ends[-1]] + rule.encode() + configuration[ends[-1] :]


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
                said(
                    t"The versioning of {location.address} can't be checked:"
                    t" {error.message:message}"
                )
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
        client, prefix, days = self._client, self._prefix, DAYS
        markers = not client.endpoint.regions.provider.removes_markers
        # No rule removes a locked version, so an unknown lock is safe.
        with contextlib.suppress(*_REFUSALS, MalformedXml):
            lock = await client.get_subresource(self._name, "object-lock")
            days = max(days, locked_days(lock))
        rule = new_rule([], prefix, days, markers=markers)
        try:
            headers, old = await client.subresource_reply(self._name, "lifecycle")
            rules = rules_in(old)
            rule = new_rule(rules, prefix, days, markers=markers)
            verdict = judge(rules, prefix, days)
            if verdict.days is not None:
                return OldVersions(verdict.days)
            if (problem := await self._obstacle(verdict)) is not None:
                return OldVersions(days, problem, rule)
            kept = {name: value for name, value in headers.items() if name == _SIZE_HEADER}
            try:
                await self._put(with_rule(old, rule), kept)
            except errors.RequestRejected:  # B2 under another name, for example
                if not markers:
                    raise
                shorter = new_rule(rules, prefix, days, markers=False)
                await self._put(with_rule(old, shorter), kept)
        except _REFUSALS as error:
            return OldVersions(days, error.message, rule)
        except MalformedXml:
            return OldVersions(days, "The bucket's lifecycle rules have an unknown form.", rule)
        return OldVersions(days)

    async def _put(self, configuration: bytes, headers: dict[str, str]) -> None:
        await self._client.put_subresource(self._name, "lifecycle", configuration, headers)

    async def _obstacle(self, verdict: Verdict) -> str | None:
        """Return what the rule could remove against the owner's will."""
        if verdict.conflict is not None:
            return said(
                t'It would override the bucket\'s rule "{errors.quoted(verdict.conflict)}".'
            )
        after = ""
        for _ in range(_PAGES_MAX):
            listing = self._client.list_versions(self._name, self._prefix, after)
            async with contextlib.aclosing(listing) as pages:
                page = await anext(pages, None)
            if not page:
                return None
            names = [each.key.removeprefix(self._prefix) for each in page]
            if foreign := [name for name in names if not _is_own(name)]:
                return said(
                    t"It would also remove old versions of objects that are not part of the"
                    t" backup, such as {errors.quoted(self._prefix + foreign[0])}."
                )
            # The names of packs are hexadecimal, so this skips the rest of their directory.
            directory, slash, _name = max(names).partition("/")
            after = self._prefix + (f"{directory}/g" if slash else directory)
        return "The server's list of versions does not end."


def _is_own(name: str) -> bool:
    is_file = name in ("", LOCK, DAMAGE_FOUND) or (name.startswith(ROOT) and "/" not in name)
    return is_file or name_in(name) is not None
