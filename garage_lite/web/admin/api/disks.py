"""The types of the Admin API operations on a node's disks."""

from typing import Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, DateTime


class LocalRemoveDiskRequest(TypedDict):
    """The disk to empty."""

    disk: str
    """ID or path of the disk, or a folder above that path"""
    target: NotRequired[str | None]
    """The disk to fill first"""
    gone: NotRequired[bool]
    """Confirms that the disk is gone for good, so that nothing more is read from it"""


class DiskJobStillUsedInner(TypedDict):
    """Something that the node still keeps on an emptied disk."""

    role: str
    """`metadata`, `data`, `backup`, or `config` for another file that it has open"""
    path: str
    """Its path"""


class DiskJobErrorText(TypedDict, total=False):
    """The error as a code and values, for its translation."""

    messageCode: str
    """Code of the message"""
    values: dict[str, str | int]
    """Values of its placeholders"""


class DiskJob(TypedDict):
    """Garage Lite: a job that empties a data directory."""

    disk: str
    """ID of the disk"""
    path: str
    """Its data directory"""
    target: str | None
    """ID of the disk that is filled first"""
    gone: bool
    """Whether the data on the disk was given up"""
    state: str
    """`running`, `waiting`, `finished`, `failed` or `canceled`"""
    phase: str | None
    """`copying`, `retrying` or `healing`, until the job ends"""
    started: DateTime
    """Time at which it started"""
    ended: DateTime | None
    """Time at which it ended"""
    bytesDone: Count
    """Bytes copied"""
    bytesTotal: Count
    """Bytes to copy in all"""
    unreadableBlocks: Count
    """Needed blocks that could not be read"""
    healedBlocks: Count
    """Those that have been replaced or are no longer needed"""
    lostBlocks: Count
    """Blocks that no node or backup has, once finished"""
    lostFiles: list[str]
    """Up to 100 objects that need them, as `bucket/key`"""
    lostFileCount: Count
    """Number of such objects; a lower bound beyond 10,000 lost blocks"""
    canUnplug: bool
    """Whether the job has finished, and the node keeps nothing else on that file system"""
    stillUsed: list[DiskJobStillUsedInner]
    """What it still keeps there"""
    error: str | None
    """Why the job is waiting, or has failed"""
    errorText: DiskJobErrorText | None
    """The error as a code and values, for its translation"""


class LocalCancelDiskJobRequest(TypedDict):
    """The disk to keep."""

    disk: str
    """ID or path of the disk, or a folder above that path"""


LocalCancelDiskJobResponse = dict[str, object]
"""The response of one node to CancelDiskJob."""


class LocalGetDiskJobsResponse(TypedDict):
    """The response of one node to GetDiskJobs."""

    jobs: list[DiskJob]
    """The last job of each disk, from the oldest on"""


class LocalListDisksResponseDisksInnerSmartInner(TypedDict):
    """The last SMART reading of a drive since the node started."""

    device: str
    """Its name under /dev, or empty if no local drive was found"""
    model: str
    """Its model, or empty"""
    verdict: Literal["passed", "warning", "asleep", "unknown", "failed"]
    """Only passed and warning are results"""
    detail: str
    """The warning, or why there is no result"""
    time: DateTime
    """When it was asked"""


class LocalListDisksResponseDisksInner(TypedDict):
    """A disk with data, metadata or a scheduled backup."""

    id: str
    """Stays the same for as long as the node uses the disk"""
    path: str
    """The node's directory on it"""
    roles: list[Literal["data", "metadata", "backup"]]
    """What it holds"""
    state: Literal[
        "working",
        "failing",
        "full",
        "read_only",
        "failed",
        "emptying",
        "not_responding",
        "missing",
        "emptied",
    ]
    """Its state"""
    since: DateTime | None
    """When that state began, unless it is working"""
    reason: str
    """The error behind that state, or empty"""
    failing: str | None
    """Its I/O errors and SMART's warning, whatever its state is"""
    freeBytes: int | None
    """Free space, if known"""
    totalBytes: int | None
    """Size of its file system, if known"""
    smart: list[LocalListDisksResponseDisksInnerSmartInner]
    """The last SMART reading of each drive below it, since the node started"""


class LocalListDisksResponse(TypedDict):
    """The response of one node to ListDisks."""

    name: str
    """The node's display name"""
    disks: list[LocalListDisksResponseDisksInner]
    """The disks with data, metadata or a scheduled backup"""


class LocalAcknowledgeDiskRequest(TypedDict):
    """The disk whose warning is dismissed."""

    disk: str
    """The disk's id, its path, or its mount point"""


class LocalAcknowledgeDiskResponse(TypedDict, total=False):
    """The response of one node to AcknowledgeDisk."""
