"""The types of the Admin API operations on objects, and on restoring or purging them."""

from typing import Annotated, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, DateTime, Schema


class UndoOptions(TypedDict):
    """Garage Lite: what turns a restore into an Undo"""

    by: NotRequired[str | None]
    """Undo only what this author has deleted or overwritten since `to`, in any folder: the ID of an
    access key, a slash and that of an account, or `anonymous`. `prefix` then applies only to
    changes whose author was not recorded"""
    includeSuspect: NotRequired[bool | None]
    """True to let an Undo restore what was written during another alert or an earlier Undo"""
    utcOffsetMinutes: NotRequired[int | None]
    """The time zone of an Undo's `days`"""


class RestoreBucketRequest(UndoOptions):
    """Garage Lite: the keys to restore and the time to restore them to"""

    bucketId: str
    """Bucket ID"""
    to: DateTime
    """The time to restore to"""
    prefix: NotRequired[str | None]
    """Only keys that start with this"""
    confirm: NotRequired[bool | None]
    """True to restore; otherwise the job is a preview"""
    keepNew: NotRequired[bool | None]
    """True to keep the objects that were added since, which is the default of an Undo"""
    originals: NotRequired[bool | None]
    """True to give files the paths and dates that they had, using up to twice a quota"""


class BucketRestoreWarning(TypedDict):
    """Garage Lite: a reason why versions from that time may be gone"""

    code: str
    """`lifecycle`, `removed`, `versioning`, `history`, `clock`, `rename`, `later` or another"""
    message: str
    """The reason in English"""


class BucketRestoreTally(TypedDict):
    """Garage Lite: the objects that receive one action"""

    objects: Count
    """Number of objects"""
    bytes: Count
    """Their total size"""
    examples: list[str]
    """Up to 10 of their keys"""


class BucketRestoreFailure(TypedDict):
    """Garage Lite: a key that cannot be restored or purged"""

    key: str
    """Object key"""
    reason: str
    """The reason in English"""


class BucketJobStatus(TypedDict):
    """Garage Lite: what every job on a bucket's objects reports"""

    id: str
    """Job ID"""
    bucketId: str
    """Bucket ID"""
    startedAt: DateTime
    """When the job started"""
    state: Annotated[str, Schema(enum=["running", "finished", "canceled", "failed"])]
    """`finished` means that every key was examined; see also `failed`"""
    error: str | None
    """Why the job failed"""
    examined: Count
    """Keys examined so far; for a purge, versions and delete markers"""
    failed: Count
    """Keys that could not be restored; for a purge, versions that stay because they are locked or
    dated in the future"""
    failures: list[BucketRestoreFailure]
    """Up to 100 of those"""
    warnings: list[BucketRestoreWarning]
    """Reasons why versions may be gone. A restore from a backup has the code `incomplete` if the
    generation lacks data, and `damaged` for a key range that can't be read"""


class UndoDay(TypedDict):
    """Garage Lite: one author's changes of one day whose files are not back"""

    date: str
    """The day, as YYYY-MM-DD"""
    since: DateTime
    """The `to` of an Undo that includes them all"""
    deleted: Count
    """Deletions"""
    replaced: Count
    """Overwrites"""
    undecided: Count
    """Those before `to` that the owner has neither undone nor accepted"""


class RestoreDetails(TypedDict, total=False):
    """Garage Lite: what restores from versions and from backups both report"""

    by: str | None
    """The author of an Undo's changes"""
    beside: BucketRestoreTally
    """Those of `restored` that get a numbered name, because other content stays"""
    unattributed: BucketRestoreTally
    """Those of `restored` that an Undo has chosen by folder and time, for lack of an author"""
    elsewhere: BucketRestoreTally
    """Objects that do not come back, because they had a path that this restore does not cover"""
    suspect: BucketRestoreTally
    """Objects that do not come back, because they may be damaged; see `includeSuspect`"""
    gone: BucketRestoreTally
    """Deleted objects of which no version is left"""
    days: list[UndoDay]
    """For an Undo, all days of the history, oldest first"""
    earlier: Count
    """The sum of their `undecided`"""
    phase: Annotated[str, Schema(enum=["folder", "bucket", "removing", "backup"])]
    """`bucket` reads the keys outside the prefix, and `removing` adds delete markers"""
    scanned: Count
    """Keys read so far"""
    expected: Count
    """A rough total for `scanned`, or 0"""


class BucketRestore(BucketJobStatus, RestoreDetails):
    """Garage Lite: a restore or a preview, and its progress"""

    prefix: str
    """The prefix of the keys"""
    to: DateTime
    """The time to restore to"""
    preview: bool
    """Whether the job only counts what a restore would change"""
    unchanged: Count
    """Objects that need no change"""
    restored: BucketRestoreTally
    """Objects that get a copy of their earlier version"""
    replaced: NotRequired[BucketRestoreTally]
    """Those of `restored` that existed with other content"""
    deleted: BucketRestoreTally
    """Objects that get a delete marker"""


class ListBucketRestoresParameters(TypedDict):
    """The query of ListBucketRestores."""

    bucketId: str
    """Bucket ID"""


class CancelBucketRestoreRequest(TypedDict):
    """Garage Lite: the job to stop"""

    bucketId: str
    """Bucket ID"""
    id: str
    """Job ID"""


class PurgeBucketWritesRequest(TypedDict):
    """Garage Lite: the writes to remove. A purge needs either `accessKeyId` or `allKeys`; a preview
    needs neither"""

    bucketId: str
    """Bucket ID"""
    after: DateTime
    """Writes after this time are removed"""
    before: NotRequired[DateTime | None]
    """Writes after this time are kept"""
    accessKeyId: NotRequired[str | None]
    """Only the writes of this key, which may be deleted"""
    allKeys: NotRequired[bool | None]
    """True for all writes, including those with no recorded key"""


class BucketPurgeWriter(TypedDict):
    """Garage Lite: what one access key wrote in the period"""

    accessKeyId: str | None
    """Null for the writes with no recorded key"""
    name: str | None
    """The key's name, or null if it is deleted"""
    writes: Count
    """Versions, delete markers and unfinished uploads"""
    bytes: Count
    """Their total size"""


class BucketPurge(BucketJobStatus):
    """Garage Lite: a purge or its preview, and its progress"""

    after: DateTime
    """Writes after this time are removed"""
    before: DateTime | None
    """Writes after this time are kept"""
    accessKeyId: str | None
    """The key whose writes are removed, or null for all writes"""
    preview: bool
    """Whether the job only counts what a purge would remove"""
    versions: BucketRestoreTally
    """Versions that are removed"""
    deleteMarkers: BucketRestoreTally
    """Delete markers that are removed"""
    uploads: BucketRestoreTally
    """Unfinished uploads that are aborted"""
    writers: list[BucketPurgeWriter]
    """Up to 50 keys that wrote in the period, whether or not their writes are removed"""


class ListBucketPurgesParameters(TypedDict):
    """The query of ListBucketPurges."""

    bucketId: str
    """Bucket ID"""


class InspectObjectParameters(TypedDict):
    """The query of InspectObject."""

    bucketId: str
    """Bucket ID"""
    key: str
    """Object key"""


class InspectObjectBlock(TypedDict):
    """A data block of an object."""

    partNumber: Count
    """Part number; 1 if the object is not multipart"""
    offset: Count
    """Offset of the block in bytes"""
    hash: str
    """Block hash"""
    size: Count
    """Size in bytes"""


class InspectObjectVersion(TypedDict):
    """An object version or an unfinished upload."""

    uuid: str
    """Version ID"""
    timestamp: DateTime
    """Time of the write"""
    encrypted: bool
    """Whether it is encrypted, with SSE-S3 or SSE-C"""
    uploading: bool
    """Whether the upload is in progress"""
    aborted: bool
    """Whether the upload was aborted"""
    deleteMarker: bool
    """Whether it is a delete marker"""
    inline: bool
    """Whether the data is stored in the metadata, without blocks"""
    size: NotRequired[Count | None]
    """Size in bytes"""
    etag: NotRequired[str | None]
    """ETag"""
    headers: NotRequired[list[list[str]]]
    """Stored headers, as pairs of name and value"""
    blocks: NotRequired[list[InspectObjectBlock]]
    """Data blocks"""


class InspectObjectResponse(TypedDict):
    """How an object is stored."""

    bucketId: str
    """Bucket ID"""
    key: str
    """Object key"""
    versions: list[InspectObjectVersion]
    """The object's versions and unfinished uploads"""
