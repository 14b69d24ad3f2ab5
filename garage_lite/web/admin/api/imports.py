"""The types of the Admin API operations on imports."""

from typing import Annotated, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, DateTime, Schema


class ListImportSourceBucketsRequest(TypedDict):
    """Garage Lite: the source to check"""

    url: str
    """Address of the source's S3 API. It may end with a bucket's name"""
    accessKeyId: str
    """Access key ID at the source"""
    secretAccessKey: str
    """Secret access key at the source"""
    sessionToken: NotRequired[str | None]
    """The session token, if the access key is temporary"""
    region: NotRequired[str | None]
    """The source's region, if it is not detected"""
    caCertificate: NotRequired[str | None]
    """A certificate to trust, in PEM format"""
    garageAdminUrl: NotRequired[str | None]
    """Address of Garage's Admin API, to take over keys, aliases, permissions and quotas"""
    garageAdminToken: NotRequired[str | None]
    """Token for Garage's Admin API"""


class ListImportSourceBucketsResponse(TypedDict):
    """Garage Lite: the buckets of a source"""

    url: str
    """The address at which the source responded"""
    buckets: list[str]
    """Bucket names"""


class StartImportRequest(ListImportSourceBucketsRequest):
    """Garage Lite: what to import"""

    buckets: NotRequired[list[str] | None]
    """The buckets to copy; all if empty"""
    versions: NotRequired[bool | None]
    """Copy older versions and delete markers too"""
    overwrite: NotRequired[bool | None]
    """Replace objects that were not imported from this source"""
    ignoreEtags: NotRequired[bool | None]
    """Copy objects whose content does not match their ETag"""
    recheck: NotRequired[bool | None]
    """Compare the tags and locks of unchanged objects"""


class TransferCounts(TypedDict):
    """Garage Lite: keys by outcome; a key counts once, however many versions it has"""

    copied: Count
    """Keys copied"""
    copiedBytes: Count
    """Size of what was copied"""
    unchanged: Count
    """Keys that needed no copy"""
    conflicts: Count
    """Keys not copied because the destination's object must not be replaced"""
    failed: Count
    """Keys that could not be copied"""
    gone: Count
    """Keys that the source deleted after listing them"""
    deleted: Count
    """Keys deleted at the destination; always 0 for an import"""
    done: Count
    """Keys of the source examined so far"""
    doneBytes: Count
    """Their size, plus what has arrived of the keys in progress"""
    total: Count | None
    """Keys in the source, once they have been counted"""
    totalBytes: Count | None
    """Their size"""


class ImportSettingNote(TypedDict):
    """Garage Lite: what happened to a setting or an access key"""

    kind: Annotated[str, Schema(enum=["public", "skipped", "conflict", "warning", "taken"])]
    """Kind of note"""
    message: str
    """The note, in English"""


class ImportBucket(TypedDict):
    """Garage Lite: one bucket of an import"""

    name: str
    """Bucket name"""
    state: Annotated[str, Schema(enum=["waiting", "running", "finished", "failed", "canceled"])]
    """`waiting` if the import has not reached it"""
    error: str | None
    """Why the bucket failed"""
    counts: TransferCounts
    """The bucket's keys"""
    settings: list[ImportSettingNote]
    """Notes about the bucket's settings"""


class ImportFailure(TypedDict):
    """Garage Lite: a key that was not copied"""

    bucket: str
    """Bucket name"""
    key: str
    """Object key"""
    message: str
    """The cause or the note, in English"""


class ImportNote(ImportFailure):
    """Garage Lite: something that was not kept or not verified, with the first key that it applies
    to"""

    count: Count
    """How often it applied"""


class ImportSummary(TypedDict):
    """Garage Lite: an import and its progress"""

    id: str
    """Import ID"""
    url: str
    """Address of the source's S3 API, or the name of the folder or the disk"""
    garageAdminUrl: str | None
    """Address of Garage's Admin API"""
    allBuckets: bool
    """Whether the request named no buckets"""
    versions: bool
    """Copy older versions and delete markers too"""
    overwrite: bool
    """Replace objects that were not imported from this source"""
    ignoreEtags: bool
    """Copy objects whose content does not match their ETag"""
    recheck: bool
    """Compare the tags and locks of unchanged objects"""
    check: NotRequired[bool]
    """Whether it only compares. A file that is missing or differs counts as failed"""
    state: Annotated[str, Schema(enum=["running", "finished", "failed", "canceled"])]
    """`finished` means that every key was examined; see also `complete`"""
    complete: bool
    """Whether the import has finished with every object here"""
    error: str | None
    """Why the import failed"""
    retryable: NotRequired[bool]
    """Whether the import was canceled or had a failure that may be temporary."""
    retrying: str | None
    """The temporary error that the import is waiting out"""
    startedAt: DateTime
    """When the import started"""
    endedAt: DateTime | None
    """When it ended"""
    bytesPerSecond: Count | None
    """Speed over the last minute, while it runs"""
    secondsLeft: Count | None
    """Estimate, once the source has been counted"""
    counts: TransferCounts
    """Sum over all buckets"""


class ImportReport(ImportSummary):
    """Garage Lite: an import and its report"""

    buckets: list[ImportBucket]
    """The buckets, in the order of the import"""
    keys: list[ImportSettingNote]
    """Notes about Garage's access keys"""
    failures: list[ImportFailure]
    """Up to 100 failures and conflicts"""
    notes: list[ImportNote]
    """Up to 100 notes about objects"""
    causes: NotRequired[list[ImportNote]]
    """Failures and changes, counted by message and by key, `FOLDER/` or tree (`FOLDER/...`)"""
    advice: NotRequired[str | None]
    """Whether the folder or the disk can be erased"""
    listText: NotRequired[str]
    """With `listOffset`: lines of the full list, each with a path, a tab and a message"""
    listNext: NotRequired[Count | None]
    """The next `listOffset`, or null at the end"""


class GetImportParameters(TypedDict):
    """The query of GetImport."""

    id: str
    """Import ID"""
    listOffset: NotRequired[Count]
    """Also return a part of the full list, which starts at 0"""


class CancelImportRequest(TypedDict):
    """Garage Lite: the import to stop"""

    id: str
    """Import ID"""


class ImportDisk(TypedDict):
    """Garage Lite: a file system on a USB disk that the machine does not use"""

    id: str
    """Its ID, which is the same on every machine"""
    name: str
    """Its label and the disk's model"""
    size: Count
    """Size in bytes"""
    fileSystem: str
    """Such as ext4, ntfs or exfat"""


class ListImportDisksResponse(TypedDict):
    """Garage Lite: the disks that can be imported"""

    disks: list[ImportDisk] | None
    """Null if the node has no privileged service to mount them"""


class ImportReader(TypedDict):
    """Garage Lite: the process that `garage-lite import FOLDER` starts on the node's machine"""

    secret: str
    """The secret with which the node reaches it"""
    name: str
    """The source's name in the report. The node never opens it"""
    origin: str
    """Identifies the source. An import replaces only files that came from the same one"""


class StartFolderImportRequest(TypedDict):
    """Garage Lite: what to import; either `disk` or `reader`"""

    bucket: str
    """The destination, as `BUCKET` or `BUCKET/FOLDER`. A missing bucket is created"""
    disk: NotRequired[str | None]
    """An ID from ListImportDisks"""
    reader: NotRequired[ImportReader | None]
    """The process that reads a folder"""
    overwrite: NotRequired[bool | None]
    """Replace objects that were not imported from this source"""
    recheck: NotRequired[bool | None]
    """Compare the content of files whose size and date are unchanged"""
    keepBoth: NotRequired[bool | None]
    """Give a number to a file whose name a different file has here"""
    check: NotRequired[bool | None]
    """Only compare the content of all files, and change nothing"""


class StartSetAsideImportRequest(TypedDict):
    """Garage Lite: the set-aside rows whose files to import"""

    name: str
    """A name from `setAside` of GetNodeMembership"""
    separate: NotRequired[bool | None]
    """Copy all files that the cluster lacks into a private bucket, and none into their own"""
