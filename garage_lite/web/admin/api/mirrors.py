"""The types of the Admin API operations on mirrors."""

from typing import Literal, NotRequired, TypedDict


class MirrorCounts(TypedDict):
    """Garage Lite only."""

    copied: int
    """Objects copied or updated"""
    copiedBytes: int
    """Their size"""
    unchanged: int
    """Objects that needed no copy"""
    conflicts: int
    """Objects that cannot be read without their SSE-C key"""
    failed: int
    """Objects that failed for another reason"""
    gone: int
    """Objects deleted during the run"""
    deleted: int
    """Objects deleted on the other server"""
    done: int
    """Objects handled so far"""
    doneBytes: int
    """Bytes handled so far"""
    total: int | None
    """Objects in the bucket, once counted"""
    totalBytes: int | None
    """Their size"""


class MirrorFinding(TypedDict):
    """Garage Lite only."""

    key: str
    """The first key concerned"""
    message: str
    """What happened"""
    count: int
    """How many keys it concerns"""


class MirrorProgress(TypedDict):
    """Garage Lite only."""

    startedAt: str
    """The start of the run"""
    counts: MirrorCounts
    """The objects by outcome"""
    failures: list[MirrorFinding]
    """The first 100 failures"""
    notes: list[MirrorFinding]
    """Notes that are not failures"""
    bytesPerSecond: int | None
    """The recent speed"""
    secondsLeft: int | None
    """An estimate"""
    retrying: str | None
    """The temporary error that is being retried"""


class MirrorRun(TypedDict):
    """Garage Lite only."""

    startedAt: str
    """The start of the run"""
    counts: MirrorCounts
    """The objects by outcome"""
    failures: list[MirrorFinding]
    """The first 100 failures"""
    notes: list[MirrorFinding]
    """Notes that are not failures"""
    endedAt: str
    """The end of the run"""
    error: str | None
    """Why the run is incomplete"""


class Mirror(TypedDict):
    """Garage Lite only."""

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
    """Garage Lite only."""

    mirrors: list[Mirror]
    """This node's mirrors"""
    damaged: list[str]
    """The names of mirrors whose files are damaged"""


class CreateMirrorRequest(TypedDict):
    """Garage Lite only."""

    bucketId: str
    """The ID of the mirrored bucket"""
    url: str
    """https://SERVER[/BUCKET[/PREFIX]]"""
    name: NotRequired[str]
    """The bucket's name by default"""
    accessKeyId: str
    """An access key of the other server"""
    secretAccessKey: str
    """Never returned"""
    sessionToken: NotRequired[str | None]
    """The session token, if the access key is temporary"""
    region: NotRequired[str]
    """Detected if absent"""
    addressing: NotRequired[Literal["auto", "path", "virtual"]]
    """How requests name the bucket"""
    caCertificate: NotRequired[str]
    """A private CA, in PEM format"""
    intervalSeconds: NotRequired[int]
    """At least 10; 3600 by default"""
    alertAfterSeconds: NotRequired[int]
    """The age of the copy that raises an alert; 0 for the default"""
    delete: NotRequired[bool]
    """Delete the remote objects that the bucket lacks"""
    bandwidth: NotRequired[str]
    """Bytes per second, such as 2M or 2M 08:00-23:00; 0 for no limit"""
    paused: NotRequired[bool]
    """Whether the mirror is paused"""


class UpdateMirrorRequest(TypedDict):
    """Garage Lite only."""

    name: str
    """The mirror's name"""
    accessKeyId: NotRequired[str]
    """An access key of the other server"""
    secretAccessKey: NotRequired[str]
    """Never returned"""
    sessionToken: NotRequired[str | None]
    """The session token, if the access key is temporary"""
    region: NotRequired[str]
    """Detected if absent"""
    addressing: NotRequired[Literal["auto", "path", "virtual"]]
    """How requests name the bucket"""
    caCertificate: NotRequired[str]
    """A private CA, in PEM format"""
    intervalSeconds: NotRequired[int]
    """At least 10; 3600 by default"""
    alertAfterSeconds: NotRequired[int]
    """The age of the copy that raises an alert; 0 for the default"""
    delete: NotRequired[bool]
    """Delete the remote objects that the bucket lacks"""
    bandwidth: NotRequired[str]
    """Bytes per second, such as 2M or 2M 08:00-23:00; 0 for no limit"""
    paused: NotRequired[bool]
    """Whether the mirror is paused"""


class MirrorName(TypedDict):
    """Garage Lite only."""

    name: str
    """The mirror's name"""


class DeleteMirrorResponse(TypedDict):
    """Garage Lite only."""

    unfinishedUploads: list[str]
    """Remote keys whose multipart uploads could not be aborted"""
