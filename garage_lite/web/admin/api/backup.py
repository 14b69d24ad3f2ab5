"""The types of the Admin API operations on backups."""

from typing import Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, DateTime
from garage_lite.web.admin.api.objects import (
    BucketJobStatus,
    BucketRestoreTally,
    RestoreDetails,
    UndoOptions,
)


class BrowseBackupRequest(TypedDict):
    """Garage Lite: what to list in a backup"""

    destination: str
    """A scheduled destination"""
    to: NotRequired[DateTime | None]
    """Use the newest generation at or before this time"""
    bucket: NotRequired[str | None]
    """A bucket's name or ID in the backup; without it, the buckets are listed"""
    prefix: NotRequired[str | None]
    """Only keys that start with this"""
    continuationToken: NotRequired[str | None]
    """From the previous page"""
    poll: NotRequired[bool | None]
    """True to get `isPending` after 3 seconds, and then repeat the request. The node keeps
    reading."""
    history: NotRequired[bool | None]
    """True to list a bucket as it was at exactly `to`, which `madeAt` then repeats"""


class BackupBucket(TypedDict):
    """Garage Lite: a bucket in a backup"""

    id: str
    """Bucket ID"""
    names: list[str]
    """Its global and local aliases"""
    isLeftOut: bool
    """Whether the generation has none of its files, by the owner's choice"""


class BackupObject(TypedDict):
    """Garage Lite: a current object in a backup"""

    key: str
    """Object key"""
    size: Count
    """Size in bytes"""
    lastModified: DateTime
    """The object's date"""
    isSent: NotRequired[bool]
    """False if an unfinished first backup has not sent the object; otherwise absent"""


class BackupListing(TypedDict, total=False):
    """Garage Lite: the buckets of a generation, or a page of one bucket"""

    madeAt: DateTime
    """The time of the generation"""
    buckets: list[BackupBucket]
    """Present if no bucket was named"""
    bucketId: str
    """The bucket's ID in the backup"""
    folders: list[str]
    """The keys' beginnings up to the next slash"""
    objects: list[BackupObject]
    """The objects that are in none of these folders"""
    continuationToken: str | None
    """Null on the last page"""
    isPending: bool
    """Only with `poll`, and then the only field: the node is still reading the backup"""
    damage: list[str]
    """The key ranges of this page that can't be read"""
    warnings: NotRequired[list[str]]
    """With `history`, why objects may be missing"""


class RestoreFromBackupRequest(UndoOptions):
    """Garage Lite: the objects to restore from a backup"""

    destination: str
    """A scheduled destination"""
    to: NotRequired[DateTime | None]
    """Use the newest generation at or before this time"""
    bucket: str
    """A bucket's name or ID in the backup"""
    bucketId: str
    """The existing bucket that receives the objects"""
    key: NotRequired[str | None]
    """Only this object"""
    prefix: NotRequired[str | None]
    """Only keys that start with this"""
    overwrite: NotRequired[bool | None]
    """True to replace the objects that differ from the backup"""
    history: NotRequired[bool | None]
    """True to restore the state at exactly `to`, also from old versions in the next generation"""
    keepReplaced: NotRequired[bool | None]
    """Like `overwrite`, but refused unless the bucket keeps what is replaced as a version"""
    newFolder: NotRequired[str | None]
    """Put missing and different objects into a subfolder with this name, and replace nothing"""


class BackupRestore(BucketJobStatus, RestoreDetails):
    """Garage Lite: a restore of objects from a backup, and its progress"""

    unchanged: Count
    """Objects that need no change"""
    destination: str
    """A scheduled destination"""
    restored: BucketRestoreTally
    """Objects that were copied from the backup"""
    kept: BucketRestoreTally
    """Objects that differ from the backup and were not replaced"""
    bytes: Count
    """The size of the objects examined so far"""
    totalBytes: Count
    """The size of all objects, or 0 until it is known"""
    secondsLeft: int | None
    """An estimate, while the rate is steady"""
    isPaused: bool
    """Whether PauseBackup has paused it. Its state stays `running`."""
    waitingFor: str | None
    """The outage that the job is waiting through"""
    namesFile: str | None
    """A file on the node that names all objects that were skipped"""
    notSent: NotRequired[BucketRestoreTally]
    """The failed objects that an unfinished first backup had not sent"""
    replaced: NotRequired[BucketRestoreTally]
    """Those of `restored` that existed with other content"""
    preview: NotRequired[bool]
    """Whether the job only counts what a restore would change"""
    prefix: NotRequired[str]
    """The requested prefix or key"""
    to: NotRequired[DateTime | None]
    """The requested time"""
    newFolder: NotRequired[str | None]
    """The requested subfolder"""
    generations: NotRequired[list[DateTime]]
    """The generations that it reads, once the backup is open"""


class ListBackupRestoresParameters(TypedDict, total=False):
    """The query of ListBackupRestores."""

    bucketId: str
    """Bucket ID; without it, the restores into all buckets are listed"""
    previews: bool
    """True to include previews"""


class BackupSchedule(TypedDict):
    """A backup schedule"""

    folder: str
    """The folder on the node's machine"""
    intervalSeconds: Count
    """The time between backups"""
    lastGoodAt: DateTime | None
    """The time of the last complete backup in this folder"""


class BackupDestinationLastGood(TypedDict):
    """The last complete backup in a destination"""

    madeAt: DateTime
    """The point in time that the backup captures"""
    ageSeconds: Count
    """The time since then, by the node's clock"""
    objects: Count
    """The number of objects in it"""
    bytes: Count
    """Its size"""


class BackupLastGood(BackupDestinationLastGood):
    """A complete backup"""

    folder: str
    """Its folder"""


class BackupError(TypedDict):
    """A failed run"""

    at: DateTime
    """When it failed"""
    message: str
    """The cause"""
    messageCode: NotRequired[str]
    """Identifies the message, whatever its wording"""


class BackupVerification(TypedDict):
    """The result of a verification"""

    at: DateTime
    """When the verification ended"""
    error: str | None
    """What is wrong, or null if the backup is complete and intact"""
    isSample: bool
    """Whether it was the daily check, which reads only the next part"""


class BackupProgress(TypedDict):
    """The progress of a run"""

    phase: str
    """connect (only off-site), snapshot, metadata, blocks, cleanup, verify or restore"""
    done: Count
    """Blocks or metadata pieces done in this phase"""
    total: Count
    """Their total number, or 0 if it is unknown"""
    bytes: Count
    """Bytes copied or read so far"""
    totalBytes: Count | None
    """The bytes at the end of this phase, if they are known"""
    secondsLeft: Count | None
    """The time left in this phase at the recent rate, if that is steady"""


class BackupRetention(TypedDict, total=False):
    """The generations that a backup keeps"""

    last: Count
    """The newest ones, at least 1"""
    daily: Count
    """The newest one of each of so many days"""
    weekly: Count
    """The newest one of each of so many weeks"""
    monthly: Count
    """The newest one of each of so many months"""


class BackupDestinationCheck(TypedDict):
    """The daily check's present pass over a backup"""

    checkedBytes: int
    """Size of the files that the pass has covered"""
    totalBytes: int
    """Size of all files at the last check"""
    startedAt: DateTime
    """When the pass began"""
    lastCompletedAt: DateTime | None
    """When the last whole pass or full verification ended"""
    passDays: int
    """Days that a pass takes at most, if the check runs daily"""


class BackupDestinationWaiting(TypedDict):
    """A scheduled job that waits"""

    job: Literal["run", "verification", "check"]
    """What waits"""
    reason: Literal["restore", "healing", "command", "others", "lock"]
    """A file restore, the fetching of lost blocks, a command, the jobs of other destinations, or a
    lock on the backup"""


class BackupNamedBucket(TypedDict):
    """Garage Lite: a bucket that a backup leaves out"""

    id: str
    """Bucket ID"""
    name: str
    """Its first alias, or the start of its ID"""


class BackupShortage(TypedDict):
    """Garage Lite: an estimate that exceeds a destination's free space"""

    neededBytes: Count
    """What the next run sends, before compression"""
    freeBytes: Count
    """The free space"""


class BackupOldVersions(TypedDict):
    """Garage Lite: what becomes of deleted files in a bucket with versioning"""

    days: Count
    """After how many days they expire, or would with the rule"""
    problem: str | None
    """Why no lifecycle rule was added, if one may be needed"""
    rule: str | None
    """The rule that the owner should then add, in XML"""


class BackupRotation(TypedDict):
    """Garage Lite: the state of a folder whose disk takes turns with others"""

    isAway: bool
    """Whether no disk is connected there"""
    oldestBackupAt: DateTime
    """The last backup on the disk that has waited longest"""
    isAwayTooLong: bool
    """Whether that makes the destination overdue"""
    awayDaysMax: Count
    """How long a disk may stay away"""


class BackupDestinationSpace(TypedDict):
    """The fields of a destination about its buckets, space and disks"""

    leftOut: list[BackupNamedBucket]
    """The buckets that its runs leave out"""
    shortage: BackupShortage | None
    """Set if the data did not seem to fit when the schedule was set"""
    oldVersions: BackupOldVersions | None
    """Set if its bucket has versioning"""
    rotation: BackupRotation | None
    """Set if it is rotated"""


class BackupDestinationRestore(TypedDict):
    """The fields of a destination about a restore of files"""

    restoreProgress: BackupProgress | None
    """The progress of a restore of files from it, also of a paused one"""
    isRestorePaused: bool
    """Whether that restore is paused"""


class BackupDestination(BackupDestinationSpace, BackupDestinationRestore):
    """A scheduled destination"""

    destination: str
    """Its address"""
    kind: Literal["folder", "s3", "friend"]
    """What the address names"""
    intervalSeconds: Count
    """The time between backups"""
    bandwidth: str
    """The limit for each direction, or empty"""
    retention: BackupRetention
    """The generations that it keeps"""
    suggestsHistory: bool
    """Whether it keeps only one generation because an older version made it"""
    generations: Count | None
    """The number of generations, if it is known"""
    isEncrypted: bool
    """Whether it is encrypted"""
    isPassphraseConfirmed: bool
    """False until the owner has typed a generated passphrase back"""
    accessKeyId: str | None
    """The access key of an S3 address"""
    lastGood: BackupDestinationLastGood | None
    """Its last complete backup"""
    lastError: BackupError | None
    """The failure of its last run, or damage that was found since"""
    lastVerification: BackupVerification | None
    """Its last verification"""
    damagedGenerations: list[DateTime]
    """The times of the older generations that lack data which no run can send again"""
    isOverdue: bool
    """Whether its backup is overdue"""
    state: Literal["idle", "waiting", "running", "verifying", "paused"]
    """What the node is doing with it"""
    progress: BackupProgress | None
    """The progress of its run or verification"""
    check: BackupDestinationCheck | None
    """The daily check's present pass over the backup, or null before the first"""
    waiting: BackupDestinationWaiting | None
    """The scheduled job that waits, or null if none does or it is about to start"""
    pausedAt: DateTime | None
    """When it was paused"""
    isRunRequested: bool
    """Whether a requested run has yet to end"""
    isVerificationRequested: bool
    """Whether a requested verification has yet to end"""


class BackupStatus(TypedDict):
    """The state of this node's backups"""

    schedule: BackupSchedule | None
    """The first scheduled folder, else the first destination, or null if there is none"""
    lastGood: BackupLastGood | None
    """The last complete backup, scheduled or made by a command"""
    lastError: BackupError | None
    """The newest failure among the destinations whose last run failed"""
    lastVerification: BackupVerification | None
    """The newest verification that failed, else the newest one"""
    isOverdue: bool
    """Whether any scheduled backup is overdue"""
    isRunning: bool
    """Whether a backup is running or has been requested"""
    progress: BackupProgress | None
    """The progress of a scheduled run"""
    unavailableReason: str | None
    """Why this node can't be backed up, for example because it has no layout"""
    destinations: list[BackupDestination]
    """The scheduled destinations"""
    usedGeneratedPassphrase: NotRequired[bool]
    """Only from SetBackupSchedule: whether generatedPassphrase now protects a new backup"""
    isTrialRestore: bool
    """Whether the node has started as a trial restore, whose schedules are off"""
    inNoBackup: list[BackupNamedBucket]
    """The left-out buckets that no other destination of this node holds"""


class SetBackupScheduleRequest(TypedDict, total=False):
    """A new backup schedule"""

    folder: str | None
    """The absolute path of a folder that the node may write to"""
    intervalSeconds: Count | None
    """The time between backups, from 60 seconds to 366 days"""
    force: bool | None
    """Accept an empty folder that was on another disk before, or a destination that was rolled back
    or emptied"""
    remove: bool | None
    """Turn the backups to destination off, or without it all scheduled backups"""
    destination: str | None
    """Instead of folder: a folder, https://SERVER/BUCKET/PREFIX or friend:NAME. If it is already
    scheduled, the fields that are left out stay"""
    add: bool | None
    """Add a further destination, instead of replacing the scheduled folder"""
    retention: BackupRetention | None
    """The numbers of generations to change"""
    bandwidth: str | None
    """A limit in bytes a second, with optional hours, such as 500K 08:00-23:00; 0 for none"""
    encrypt: bool | None
    """Encrypt a new backup in a folder. Any other always is"""
    passphrase: str | None
    """The passphrase of an existing backup, or one that the owner chose for a new one"""
    generatedPassphrase: str | None
    """Eight words that a command or the console generated. They protect a new backup that has no
    other passphrase, and must be confirmed"""
    accessKeyId: str | None
    """The access key for an S3 address"""
    secretAccessKey: str | None
    """Its secret"""
    sessionToken: str | None
    """The session token, if the access key is temporary"""
    region: str | None
    """The region of an S3 address; by default it is detected"""
    refuseWeakPassphrase: bool | None
    """Refuse to start a new backup with a passphrase that is easy to guess"""
    leaveOut: list[str]
    """The names or IDs of further buckets to leave out"""
    include: list[str]
    """The names or IDs of left-out buckets to back up again"""
    rotate: bool | None
    """Whether the folder's disk takes turns with others, there or in other rotated folders"""
    rotateWith: str | None
    """A scheduled folder. Both become rotated"""


class BackupSelection(TypedDict, total=False):
    """The query of StartBackup, VerifyBackup, PauseBackup and ResumeBackup."""

    destination: str
    """The address of one scheduled destination; by default all"""


class ConfirmBackupPassphraseRequest(TypedDict):
    """A passphrase that the owner has typed back"""

    destination: str
    """The address of a scheduled destination"""
    passphrase: str
    """The eight words"""


class ChangeBackupPassphraseRequest(TypedDict):
    """A new passphrase for a backup"""

    destination: str
    """The address of a scheduled destination"""
    passphrase: NotRequired[str | None]
    """A new passphrase that the owner has chosen"""
    generatedPassphrase: NotRequired[str | None]
    """Instead: eight words that a command or the console generated, which must be confirmed"""


class ListBackupGenerationsParameters(TypedDict):
    """The query of ListBackupGenerations."""

    destination: str
    """The address of a scheduled destination"""


class BackupGeneration(TypedDict):
    """The state that one run has stored"""

    madeAt: DateTime
    """The point in time that it captures"""
    hostname: str
    """The machine that made it"""
    nodes: Count
    """The number of nodes; 1 for a single node"""
    buckets: Count
    """The number of buckets"""
    objects: Count
    """The number of objects"""
    objectBytes: Count
    """The size of the objects"""
    bytes: Count
    """About what a restore writes"""
    isComplete: bool
    """Whether it lacked nothing when it was made"""
    isDamaged: bool
    """Whether the node has found that it has lost data which no run can send again"""
    problems: list[str]
    """What it lacks"""
    leftOut: list[BackupNamedBucket]
    """The buckets whose files it lacks by the owner's choice"""


class BackupGenerations(TypedDict):
    """The generations of a backup"""

    destination: str
    """Its address"""
    isEncrypted: bool
    """Whether it is encrypted"""
    retention: BackupRetention
    """The generations that it keeps"""
    generations: list[BackupGeneration]
    """Newest first"""


class GetBackupEstimateRequest(TypedDict, total=False):
    """Garage Lite: the backup to estimate"""

    destination: str | None
    """A scheduled destination. Otherwise the estimate is for a new one with default settings"""
    leaveOut: list[str]
    """The names or IDs of further buckets to leave out"""


class BackupBucketSize(TypedDict):
    """Garage Lite: a bucket that can be backed up"""

    id: str
    """Bucket ID"""
    name: str
    """Its first alias, or the start of its ID"""
    bytes: Count
    """The size of its versions and open uploads"""
    isLeftOut: bool
    """Whether the backup leaves it out"""


class BackupEstimate(TypedDict):
    """Garage Lite: the size of a backup, before compression"""

    buckets: list[BackupBucketSize]
    """The buckets, without those of friends"""
    bytes: Count
    """The size of those that are not left out"""
    spaceFactor: float
    """The space that a backup with its history needs at a friend's, as a multiple of the size"""
    spaceAtFriend: Count
    """The space to ask a friend for"""
