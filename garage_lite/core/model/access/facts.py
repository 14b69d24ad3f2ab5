"""What an operation does to one target, as the table of implied actions and a policy see it.

Operations have their S3 names, whichever front end asks for them. Some values become known only
while an operation runs: the stored object, the tags in a body, and the source of a copy. Until
then, a condition on them gets None, which refuses nothing. The code that learns such a value sets
it here, and authorizes the operation again.
"""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Sequence
from typing import Final, Self

from garage_lite.core.model.access import conditions
from garage_lite.core.model.buckets import Bucket
from garage_lite.core.model.objects import ObjectVersion
from garage_lite.core.model.tags import Tags, from_attributes

CREATES: Final = frozenset(["PutObject", "PostObject", "CopyObject", "CreateMultipartUpload"])
_COMMITS: Final = CREATES - {"CreateMultipartUpload"} | {"CompleteMultipartUpload"}
_CONTINUES_UPLOAD: Final = frozenset(["UploadPart", "UploadPartCopy", "CompleteMultipartUpload"])
"""The options and tags of these operations' object were checked in CreateMultipartUpload."""
_COPIES: Final = frozenset(["CopyObject", "UploadPartCopy"])
_OPTION_KEYS: Final = conditions.LOCK_KEYS | conditions.UPLOAD_HEADER_KEYS
ACL: Final = "s3:x-amz-acl"


class OperationFacts(ABC):
    """The `Facts` of an operation on one target. A value is computed only when it is asked for.

    A front end provides what its client sent by overriding the methods at the end.
    """

    operation: str
    bucket: Bucket
    key: bytes
    version_id: str | None
    source: Self | None = None
    """The source of a copy, once it has been resolved."""
    is_source = False
    version: ObjectVersion | None = None
    """The stored object, or None if it is missing or not loaded."""
    is_loaded = False
    needs_version = False
    """Whether a decision asked about the stored object before it was loaded."""
    prefix: str | None = None
    """Replaces the client's own `s3:prefix`."""

    def load(self, version: ObjectVersion | None) -> Self:
        """Set the stored object, which is None if it is missing, and return these facts."""
        self.version, self.is_loaded, self.needs_version = version, True, False
        return self

    def get(self, key: str) -> Sequence[str] | None:
        if key.startswith("aws:"):
            return self.sent(key)
        if key == conditions.PREFIX and self.prefix is not None:
            return (self.prefix,)
        if key == conditions.OPERATION:
            return (self.operation,)
        if key == conditions.CREATES_OBJECT:
            return ("true" if self.operation in _COMMITS else "false",)
        if key == "s3:versionid":
            return () if self.version_id is None else (self.version_id,)
        if key == conditions.COPY_SOURCE:
            return self._source_names()
        if key.startswith(conditions.EXISTING_TAG):
            return _tag_value(self.stored_tags(), key.removeprefix(conditions.EXISTING_TAG))
        is_tag = key == conditions.REQUEST_TAG_KEYS or key.startswith(conditions.REQUEST_TAG)
        return self._of_new_object(key) if is_tag or key in _OPTION_KEYS else self.sent(key)

    def _source_names(self) -> Sequence[str] | None:
        """Return every spelling of a copy's source: by each alias, with and without its version."""
        if self.operation not in _COPIES:
            return ()
        source = self if self.is_source else self.source
        if source is None:
            return None
        buckets = [name for name, _ in source.bucket.aliases.items()]
        buckets += self.local_names(source.bucket)
        names = [f"{bucket}/{source.key.decode()}" for bucket in buckets]
        if source.version_id is None:
            return names
        return names + [f"{name}?versionId={source.version_id}" for name in names]

    def _of_new_object(self, key: str) -> Sequence[str] | None:
        if self.operation in _CONTINUES_UPLOAD and not self.is_source:
            return None
        if key in _OPTION_KEYS:
            return self.sent(key)
        tags = self.request_tags()
        if key == conditions.REQUEST_TAG_KEYS:
            return None if tags is None else [tag.key for tag in tags]
        return _tag_value(tags, key.removeprefix(conditions.REQUEST_TAG))

    def stored_tags(self) -> Tags | None:
        """Return the tags of the stored object, or None if it is not loaded."""
        if not self.is_loaded:
            self.needs_version = True
            return None
        return from_attributes(self.version.attributes) if self.version else ()

    def request_tags(self) -> Tags | None:
        """Return the tags that the operation sets, or None if they are not known yet."""
        if not self.copies_tags:
            return self.sent_tags()
        source = self if self.is_source else self.source
        return None if source is None else source.stored_tags()

    @property
    def copies_tags(self) -> bool:
        """Whether the operation is a copy that takes the tags of its source."""
        return self.operation == "CopyObject" and not self.replaces_tags()

    @property
    def keeps_tags(self) -> bool:
        """Whether the operation copies the current version onto itself, and changes no tag."""
        source = self.source
        return (
            source is not None
            and self.copies_tags
            and (source.bucket.id, source.key, source.version_id)
            == (self.bucket.id, self.key, None)
        )

    @property
    def drops_tags(self) -> bool:
        """Whether the operation copies a tagged object onto itself without any tag."""
        source = self.source
        return (
            source is not None
            and self.operation == "CopyObject"
            and (source.bucket.id, source.key) == (self.bucket.id, self.key)
            and not self.copies_tags
            and not self.request_tags()
            and bool(source.stored_tags())
        )

    def etag_conditions(self) -> list[str]:
        """Return the values of the write's conditions on the current ETag."""
        keys = (conditions.IF_MATCH, conditions.IF_NONE_MATCH)
        return [value for key in keys for value in self.sent(key) or ()]

    # --- what the client sent

    @abstractmethod
    def sent(self, key: str) -> Sequence[str] | None:
        """Return the values of a condition key that describes the client or one of its options."""

    def sent_tags(self) -> Tags | None:
        """Return the tags that the client sent, or None if they are not known yet."""
        return ()

    def replaces_tags(self) -> bool:
        """Return whether a copy gets `sent_tags` instead of the tags of its source."""
        return False

    def sends_acl(self) -> bool:
        return bool(self.sent(ACL))

    def sends_retention(self) -> bool:
        return False

    def sends_legal_hold(self) -> bool:
        return False

    def local_names(self, bucket: Bucket) -> list[str]:
        """Return the names that a bucket has only for this client."""
        return []


def _tag_value(tags: Tags | None, name: str) -> Sequence[str] | None:
    return None if tags is None else [tag.value for tag in tags if tag.key == name]
