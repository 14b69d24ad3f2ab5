"""The types of the Admin API operations on mirrors."""

from typing import Annotated, Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, Schema


class MirrorCounts(TypedDict):
    """Garage Lite: the objects of a mirror's run, by outcome."""

    copied: Count
    """Objects copied or updated"""
    copiedBytes: Count
    """Their size"""
    unchanged: Count
    """Objects that needed no copy"""
    conflicts: Count
    """Objects that cannot be read without their SSE-C key"""
    failed: Count
    """Objects that failed for another reason"""
    gone: Count
    """Objects deleted during the run"""
    deleted: Count
    """Objects deleted on the other server"""
    done: Count
    """Objects handled so far"""
    doneBytes: Count
    """Bytes handled so far"""
    total: Count | None
    """Objects in the bucket, once counted"""
    totalBytes: Count | None
    """Their size"""


class MirrorFinding(TypedDict):
    """Garage Lite: a failure or a note of a mirror's run."""

    key: str
    """The first key concerned"""
    message: str
    """What happened"""
    count: int
    """How many keys it concerns"""


class MirrorReport(TypedDict):
    """Garage Lite: what a mirror's run has done."""

    startedAt: str
    """The start of the run"""
    counts: MirrorCounts
    """The objects by outcome"""
    failures: list[MirrorFinding]
    """The first 100 failures"""
    notes: list[MirrorFinding]
    """Notes that are not failures"""


class MirrorProgress(MirrorReport):
    """Garage Lite: a mirror's run that is in progress."""

    bytesPerSecond: int | None
    """The recent speed"""
    secondsLeft: int | None
    """An estimate"""
    retrying: str | None
    """The temporary error that is being retried"""


class MirrorRun(MirrorReport):
    """Garage Lite: a mirror's run that has ended."""

    endedAt: str
    """The end of the run"""
    error: str | None
    """Why the run is incomplete"""


class Mirror(TypedDict):
    """Garage Lite: a scheduled copy of a bucket on another S3 server."""

    name: str
    """The mirror's name"""
    bucketId: str
    """The ID of the mirrored bucket"""
    bucket: str | None
    """Null if the bucket was deleted"""
    url: str
    """The other server"""
    remoteBucket: str
    """The remote bucket"""
    remotePrefix: str
    """The remote key prefix"""
    accessKeyId: str
    """An access key of the other server"""
    intervalSeconds: int
    """The time between runs"""
    alertAfterSeconds: int
    """The age of the copy that raises an alert"""
    delete: bool
    """Whether deletions propagate"""
    bandwidth: str
    """The limit in bytes per second, or 0"""
    paused: bool
    """Whether the mirror is paused"""
    state: Literal["ok", "failed", "waiting", "running", "paused"]
    """What the mirror is doing, or how its last run ended"""
    isBehind: bool
    """Whether it raises an alert"""
    lastGoodAt: str | None
    """The start of the last complete run"""
    lagSeconds: int
    """The age of the copy, or of a mirror without a complete run"""
    nextRunAt: str | None
    """Null while it runs or is paused"""
    progress: MirrorProgress | None
    """The run in progress"""
    lastRun: MirrorRun | None
    """The last run that ended"""


class MirrorList(TypedDict):
    """Garage Lite: a node's mirrors."""

    mirrors: list[Mirror]
    """This node's mirrors"""
    damaged: list[str]
    """The names of mirrors whose files are damaged"""


class MirrorOptions(TypedDict, total=False):
    """Garage Lite: the optional settings of a mirror."""

    sessionToken: str | None
    """The session token, if the access key is temporary"""
    region: str
    """Detected if absent"""
    addressing: Annotated[str, Schema(enum=["auto", "path", "virtual"])]
    """How requests name the bucket"""
    caCertificate: str
    """A private CA, in PEM format"""
    intervalSeconds: Count
    """At least 10; 3600 by default"""
    alertAfterSeconds: Count
    """The age of the copy that raises an alert; 0 for the default"""
    delete: bool
    """Delete the remote objects that the bucket lacks"""
    bandwidth: str
    """Bytes per second, such as 2M or 2M 08:00-23:00; 0 for no limit"""
    paused: bool
    """Whether the mirror is paused"""


class CreateMirrorRequest(MirrorOptions):
    """Garage Lite: a new mirror."""

    bucketId: str
    """The ID of the mirrored bucket"""
    url: str
    """https://SERVER[/BUCKET[/PREFIX]]"""
    name: NotRequired[str | None]
    """The bucket's name by default"""
    accessKeyId: str
    """An access key of the other server"""
    secretAccessKey: str
    """Never returned"""


class UpdateMirrorRequest(MirrorOptions):
    """Garage Lite: the settings of a mirror to change. An absent field keeps its value."""

    name: str
    """The mirror's name"""
    accessKeyId: NotRequired[str]
    """An access key of the other server"""
    secretAccessKey: NotRequired[str]
    """Never returned"""


class MirrorName(TypedDict):
    """Garage Lite: selects a mirror."""

    name: str
    """The mirror's name"""


class DeleteMirrorResponse(TypedDict):
    """Garage Lite: what a removed mirror has left on the other server."""

    unfinishedUploads: list[str]
    """Remote keys whose multipart uploads could not be aborted"""
