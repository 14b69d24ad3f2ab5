"""Takes over a bucket's settings, in an order that is safe at every step.

Before the copy come the settings that decide how objects are stored. After it come restrictions,
and only then what grants access. Lifecycle rules and the default retention could delete or lock
imported objects, so they wait for a copy without failures. Quotas and outdated lifecycle rules from
an earlier import are off during the copy. Every step can be repeated after a restart.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any, Final

from garage_lite.core.errors import GarageLiteError, MalformedPolicy
from garage_lite.core.ids import BucketId
from garage_lite.core.model import compatibility, website
from garage_lite.core.model.access.actions import GET_OBJECT
from garage_lite.core.model.access.settings import (
    Block,
    Ownership,
    blocks,
    policy_of,
    public_access,
)
from garage_lite.core.model.buckets import Bucket, Versioning
from garage_lite.core.model.website import WebsiteDocument
from garage_lite.core.store import bucket_settings as settings
from garage_lite.core.store.bucket_config import BucketConfig
from garage_lite.core.text.message import as_message, from_template, joined, said
from garage_lite.services.transfer.client import errors
from garage_lite.services.transfer.client.s3 import S3Client
from garage_lite.services.transfer.takeover import implicit
from garage_lite.services.transfer.takeover.documents import SUBRESOURCES, SourceSettings, convert
from garage_lite.services.transfer.takeover.garage import GarageTakeover
from garage_lite.services.transfer.takeover.garage_api import BucketInfo
from garage_lite.services.transfer.takeover.notes import Kind, Note, Notes
from garage_lite.services.transfer.takeover.policy import named_keys, usable_policy
from garage_lite.services.transfer.takeover.writer import (
    LOCK_SWITCH,
    PERMISSIONS,
    RETENTION,
    Item,
    SettingsWriter,
    digest,
    permissions_of,
    record_of,
)
from garage_lite.web.http.middleware import SERVER

_HARMLESS: Final = (
    settings.VERSIONING,
    settings.ENCRYPTION,
    settings.CORS,
    settings.TAGS,
    settings.IGNORE_LEADING_SLASH,
)
"""The settings that can neither expose, delete nor lock the objects that a bucket already has."""
_IN_OWN_STEP: Final = (
    *(settings.ENCRYPTION, settings.OBJECT_LOCK, settings.MAX_RETENTION, settings.LIFECYCLE),
    *(
        settings.PUBLIC_ACCESS_BLOCK,
        settings.POLICY,
        settings.ANONYMOUS_POLICY,
        settings.ACL,
        settings.WEBSITE,
        settings.QUOTAS,
    ),
)
"""The settings whose place in the order matters. All others are taken first after the copy."""
_OWN_OBJECTS: Final = "The bucket already had objects of its own, to which it would also apply"
_UNRESTRICTED: Final = (
    "Without the source's policy and public access block, it could allow more than the source does"
)
_INCOMPLETE: Final = (
    "It waits for an import of this bucket that copies every object. If some cannot be copied,"
    " set it yourself"
)
_REFUSAL_OF_GARAGE: Final = "Unimplemented action: GetBucketPolicy"
_HIDDEN_OBJECTS: Final = (
    "MinIO does not list an object such as a/b while the object a exists, so such hidden objects"
    " were not copied. If your application uses such names, see Hidden objects in the manual's"
    " page on importing."
)
_OPEN_CORS: Final = "The CORS rules allow every origin, as the source does without any rule."
_UNKNOWN_ORIGINS: Final = (
    "MinIO allows only some origins, and does not tell which. Add those of"
    " MINIO_API_CORS_ALLOW_ORIGIN to the bucket's CORS rules"
)
_BINDS_KEYS: Final = (
    "Unlike at the source, the policy also applies to access keys, so a Deny statement can lock"
    " an application out."
)
_PUBLIC_WAYS: Final = {
    "read": "Anyone may read {}.",
    "list": "Anyone may list {}.",
    "write": "Anyone may write or delete {}.",
}


async def read_settings(client: S3Client, bucket: str) -> SourceSettings:
    """Raises RemoteError, unless the error concerns only one setting."""
    headers = await client.server_headers(bucket, implicit.ORIGIN)
    found = SourceSettings(
        is_minio=implicit.is_minio(headers), open_cors=implicit.open_cors(headers)
    )
    if found.is_minio:
        found.ignores_leading_slash = found.has_anonymous_policy = True
    elif headers.get("server") == SERVER or compatibility.HEADER in headers:
        switches = headers.get(compatibility.HEADER, "").split(",")
        found.is_garage = True
        found.ignores_leading_slash = compatibility.IGNORE_LEADING_SLASH in switches
        found.has_anonymous_policy = compatibility.ANONYMOUS_POLICY in switches
    for name in SUBRESOURCES:
        try:
            if body := await client.get_subresource(bucket, name):
                found.bodies[name] = body
        except errors.Unsupported as error:
            found.is_garage |= name == "policy"
            if _REFUSAL_OF_GARAGE in error.message:
                found.ignores_leading_slash = True
        except errors.BadCredentials:
            raise
        except errors.Denied:
            found.refused[name] = "The source denies access. Use a key that owns the bucket."
        except (errors.RequestRejected, errors.ResponseTooLarge, errors.NotS3) as error:
            found.refused[name] = error.message
    return found


class BucketTakeover:
    """The takeover of one bucket. Its methods raise NoSuchBucket and Unavailable, which includes
    RemoteError."""

    def __init__(
        self,
        config: BucketConfig,
        client: S3Client,
        garage: GarageTakeover | None,
        name: str,
        bucket_id: BucketId,
    ) -> None:
        self._config = config
        self._client = client
        self._garage = garage
        self._name = name
        self._notes = Notes()
        self._writer = SettingsWriter(config, bucket_id, client.endpoint.url, self._notes)
        self._source = SourceSettings()
        self._wanted: dict[Item, Any] = {}
        self._is_imported = False
        """Whether the bucket was empty when an import from this source first used it."""
        self._withdrawn: list[Item] = []
        self._has_unusable_policy = False
        """If so, what earlier imports granted may now allow more than the source does."""

    def notes(self) -> list[Note]:
        """Return the report. Call this last."""
        for name in (item.title for item in self._withdrawn):
            if self._writer.recorded.get(name) == digest(None):
                self._notes.add(
                    Kind.WARNING, said(t"Removed what an earlier import set: {name:message}.")
                )
        return self._notes.summary()

    async def before_copy(self, *, versions: bool) -> None:
        bucket = self._writer.bucket
        self._is_imported = (
            self._is_imported
            or record_of(bucket, self._client.endpoint.url) is not None
            or await self._is_empty(bucket)
        )
        await self._read()
        await self._save()
        if await self._take(settings.ENCRYPTION) and self._wanted[settings.ENCRYPTION]:
            self._notes.add(
                Kind.WARNING,
                "The objects are encrypted here too, and cannot be read without the cluster key."
                " If no recovery kit holds that key yet, run `garage-lite recovery-kit create`.",
            )
        if versions and self._wanted.get(settings.VERSIONING):
            self._wanted[settings.VERSIONING] = int(Versioning.ENABLED)
        await self._take(settings.VERSIONING)
        await self._take(LOCK_SWITCH)
        obstacles = [] if self._garage is None else [settings.QUOTAS]
        if not self._writer.has(settings.LIFECYCLE, self._wanted.get(settings.LIFECYCLE)):
            obstacles.append(settings.LIFECYCLE)
        self._withdrawn = [item for item in obstacles if await self._writer.withdraw(item)]
        await self._save()

    async def after_copy(self, *, complete: bool) -> None:
        """`complete` says that every object of the source is here."""
        await self._read()  # The copy may have taken days.
        if self._source.ignores_leading_slash is None:
            await self._want_leading_slash()
        try:
            await self._take_remaining(complete)
            self._note_implicit()
        finally:
            if text := _public_note(self._writer.bucket):
                self._notes.add(Kind.PUBLIC, text)
        await self._save()

    async def _want_leading_slash(self) -> None:
        is_garage = self._garage is not None and not self._garage.admin.has_policies
        if is_garage or await implicit.ignores_leading_slash(self._client, self._name):
            self._wanted[settings.IGNORE_LEADING_SLASH] = True

    def _note_implicit(self) -> None:
        source = self._source
        if source.open_cors and self._writer.has(settings.CORS, source.open_cors):
            self._notes.add(Kind.TAKEN, _OPEN_CORS)
        if source.is_minio:
            self._notes.add(Kind.WARNING, _HIDDEN_OBJECTS)
            if not source.open_cors and self._writer.has(settings.CORS, None):
                self._notes.skip(settings.CORS.title, _UNKNOWN_ORIGINS)

    async def _take_remaining(self, complete: bool) -> None:
        permissions = await self._take_from_garage()
        for setting in settings.SETTINGS:
            if setting not in _IN_OWN_STEP:
                await self._take(setting)
        restricted = await self._take_restrictions()
        await self._grant(settings.ACL, None if restricted else _UNRESTRICTED)
        await self._grant(
            settings.WEBSITE, self._website_refusal() if restricted else _UNRESTRICTED
        )
        for item in permissions:
            await self._grant(item, None if restricted else _UNRESTRICTED)
        await self._save()
        await self._take(settings.QUOTAS)
        waits = None if complete else _INCOMPLETE
        # The default retention must stay within the maximum at each step.
        limit = settings.MAX_RETENTION.value(self._writer.bucket)
        rises = limit is not None and (self._wanted.get(settings.MAX_RETENTION) or limit) >= limit
        if rises:
            await self._take(settings.MAX_RETENTION)
        if self._writer.has(LOCK_SWITCH, True):
            await self._take(RETENTION, waits)
        if not rises:
            await self._take(settings.MAX_RETENTION)
        versioning = self._wanted.get(settings.VERSIONING)
        if settings.VERSIONING not in self._wanted or (
            versioning and not self._writer.has(settings.VERSIONING, versioning)
        ):
            waits = "Without the source's versioning, they could delete what the source keeps"
        await self._take(settings.LIFECYCLE, waits)

    async def _is_empty(self, bucket: Bucket) -> bool:
        counters = await self._config.buckets.counters(bucket.id)
        return not counters.objects and not counters.total_bytes

    async def _read(self) -> None:
        self._source = await read_settings(self._client, self._name)
        self._wanted = convert(self._source, self._notes)

    async def _save(self) -> None:
        if self._is_imported:
            await self._writer.save_record()

    async def _take(self, item: Item, refusal: str | None = None) -> bool:
        """Take a setting over, or report why not. Return whether the source's value is in force."""
        if item not in self._wanted:
            return False
        wanted = self._wanted[item]
        if not self._is_imported and item not in _HARMLESS:
            refusal = _OWN_OBJECTS
        if refusal and wanted is not None and not self._writer.has(item, wanted):
            self._notes.skip(item.title, refusal)
            return False
        return await self._writer.take(item, wanted) or wanted is None

    async def _grant(self, item: Item, refusal: str | None) -> None:
        """Take over a setting that grants access."""
        if refusal and self._has_unusable_policy and await self._writer.withdraw(item):
            self._withdrawn.append(item)
        await self._take(item, refusal)

    async def _take_restrictions(self) -> bool:
        """Take the public access block and the policy. Return whether all that they forbid at the
        source is forbidden here."""
        is_known = settings.PUBLIC_ACCESS_BLOCK in self._wanted and settings.POLICY in self._wanted
        if not is_known and self._garage is not None and not self._garage.admin.has_policies:
            return True
        if not await self._take(settings.PUBLIC_ACCESS_BLOCK):
            if self._wanted.get(settings.POLICY):
                self._notes.skip(
                    settings.POLICY.title, "The source's public access block is not in force"
                )
            return False
        body = self._wanted.get(settings.POLICY)
        if body is None:
            return await self._take_policy()
        catalog, bucket = self._config.catalog, self._writer.bucket
        aliases = [name for name, _ in bucket.aliases.items()]
        aliases += [name.partition(":")[2] for name, _ in bucket.local_aliases.items()]
        await catalog.fetch_latest()
        try:
            policy = usable_policy(
                body, aliases, self._is_source_key, is_minio=self._source.is_minio
            )
        except MalformedPolicy as error:
            self._notes.skip(settings.POLICY.title, error.message)
            self._has_unusable_policy = True
            earlier = policy_of(bucket)
            if earlier is not None and not any(each.deny for each in earlier.statements):
                await self._writer.take(settings.POLICY, None)
            return False
        for number, reason in policy.left_out:
            self._notes.skip(said(t"statement {number} of the policy, which allows access"), reason)
        for number in policy.ineffective:
            self._notes.skip(
                said(t"statement {number} of the policy"),
                "MinIO ignores statements that name users",
            )
        self._wanted[settings.POLICY] = policy.text
        return await self._take_policy() or not policy.denies

    async def _take_policy(self) -> bool:
        """Take the policy with its meaning. A policy that was written here keeps its own."""
        if not await self._take(settings.POLICY):
            return False
        text = self._wanted[settings.POLICY]
        if self._writer.has(settings.POLICY, text):
            is_anonymous = text is not None and self._source.has_anonymous_policy
            self._wanted[settings.ANONYMOUS_POLICY] = is_anonymous or None
            if not await self._take(settings.ANONYMOUS_POLICY):
                self._notes.add(Kind.WARNING, _BINDS_KEYS)
            if text is not None and not is_anonymous:
                return self._writer.has(settings.ANONYMOUS_POLICY, None)
        return True

    def _is_source_key(self, key_id: str) -> bool:
        conflicts = self._garage is not None and self._garage.is_refused(key_id)
        return self._config.catalog.key(key_id) is not None and not conflicts

    def _website_refusal(self) -> str | None:
        """A website here serves every object. At most sources it serves only the public ones."""
        policy = policy_of(self._writer.bucket)
        if policy is not None and any(
            not (each.deny or each.conditions or each.not_resource)
            and each.everyone
            and GET_OBJECT in each.actions
            and "*" in each.objects.texts
            for each in policy.statements
        ):
            return None
        has_acls = self._wanted.get(settings.OWNERSHIP) in (Ownership.WRITER, Ownership.PREFERRED)
        if self._source.is_garage and not has_acls:
            return None
        return "A website here serves every object, and the source's may serve only some"

    async def _take_from_garage(self) -> list[Item]:
        """Add keys and aliases, and return the permissions to take over."""
        garage = self._garage
        source = None if garage is None else garage.bucket_named(self._name)
        if garage is None or source is None:
            return []
        info = await garage.admin.bucket(source.id)
        self._source.is_garage = True
        self._wanted[settings.QUOTAS] = info.quotas
        self._wanted[settings.MAX_RETENTION] = info.max_retention_days
        self._wanted[settings.WEBSITE_CACHE] = info.website_cache_seconds
        if settings.WEBSITE not in self._wanted:
            self._want_website(info)
        permissions: dict[str, int | None] = dict.fromkeys(
            name.removeprefix(PERMISSIONS)
            for name in self._writer.recorded
            if name.startswith(PERMISSIONS)
        )
        for key_id, bits in info.permissions.items():
            if await garage.take_key(key_id):
                permissions[key_id] = bits or None
        for key_id in named_keys(self._wanted.get(settings.POLICY)):
            await garage.take_key(key_id)
        if self._is_imported:
            await garage.take_aliases(source, self._writer.bucket.id, self._notes)
        elif len(source.global_aliases) + len(source.local_aliases) > 1:
            self._notes.skip("other names of the bucket", _OWN_OBJECTS)
        if self._name not in source.global_aliases:
            self._notes.add(
                Kind.WARNING, said(t"{self._name} is a local name there, and global here.")
            )
        wanted: dict[Item, Any] = {permissions_of(key): bits for key, bits in permissions.items()}
        self._wanted |= wanted
        return list(wanted)

    def _want_website(self, info: BucketInfo) -> None:
        document = None
        if info.website is not None:
            index, error_document = info.website
            document = WebsiteDocument(index_document=index, error_document=error_document)
            try:
                website.check(document)
            except GarageLiteError as error:
                self._notes.skip(settings.WEBSITE.title, error.message)
                return
        self._wanted[settings.WEBSITE] = document


def _public_note(bucket: Bucket) -> str | None:
    ways = [
        from_template(_PUBLIC_WAYS[kind], _named_objects(patterns))
        for kind, patterns in public_access(bucket).items()
        if patterns
    ]
    if bucket.website.value is not None and not blocks(bucket, Block.POLICY):
        ways.append("Anyone may read it as a website.")
    return joined(["The bucket is public.", *ways]) if ways else None


def _named_objects(patterns: Sequence[str]) -> str:
    if "*" in patterns:
        return as_message("all objects")
    first = ", ".join(f"'{pattern}'" for pattern in patterns[:3])
    return said(t"{first} and others") if patterns[3:] else first
