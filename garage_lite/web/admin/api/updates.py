"""The types of the Admin API operations on automatic updates."""

from typing import Annotated, NotRequired, TypedDict

from garage_lite.web.admin.api.common import DateTime, Schema


class UpdateStatusAvailable(TypedDict):
    """Garage Lite: a newer release."""

    version: str
    """Its version"""
    date: str
    """Its release date"""
    refusal: str | None
    """Why this node cannot install it"""
    peerProblem: NotRequired[str | None]
    """Which other node is not known to be new enough for it, and what to do"""


class UpdateStatusFailed(TypedDict):
    """Garage Lite: the last version that failed on a node."""

    version: str
    """Its version"""
    why: str
    """The reason"""


class SystemUpdateStatus(TypedDict):
    """Garage Lite: the state of Debian's updates on a flashed box."""

    updatedAt: DateTime | None
    """When the daily run last installed a package"""
    checkedAt: DateTime | None
    """When it last fetched all package lists and left no update uninstalled"""
    error: str | None
    """Why it has not done so since"""
    restartWaitingFor: str | None
    """null if no restart is needed; otherwise night, started, clock, backup, job, installing,
    unhealthy, other_update or failed_elsewhere"""
    restartReason: str | None
    """The same as a sentence"""
    lastRestartAttempt: str | None
    """What prevented the restart at the last attempt"""
    nightUtcOffsetMinutes: int
    """The offset from UTC that says when it is night"""
    jobRunning: bool
    """Whether a job is running that puts off restarts"""
    kernel: str
    """The running kernel"""
    kernelOnTrial: bool
    """Whether that kernel has yet to be confirmed"""
    failedKernel: str | None
    """The newest kernel that did not start, until a later one has"""
    kernelProblem: str | None
    """Why a new kernel could not be put in place"""
    debianVersion: str | None
    """Debian's version number"""
    supportedUntil: str | None
    """The last day of Debian's updates for this box, as YYYY-MM-DD"""
    support: str | None
    """supported, ending (within a year) or ended; null if the day is unknown"""


class UpdateStatus(TypedDict):
    """Garage Lite: the state of a node's automatic updates."""

    version: str
    """The running version"""
    releaseUrl: str | None
    """Where releases are published; null if this installation cannot use them"""
    mode: Annotated[str, Schema(enum=["install", "notify", "off"])]
    """Whether the node installs releases at night, only announces them, or does not look"""
    utcOffsetMinutes: int | None
    """The owner's offset from UTC; null for the machine's time zone"""
    checking: bool
    """Whether a check is running"""
    checkedAt: DateTime | None
    """The last successful check"""
    available: UpdateStatusAvailable | None
    """A newer release"""
    requested: bool
    """Whether InstallUpdate is pending"""
    waitingFor: str | None
    """night, clock, backup, unhealthy, other_update, failed_elsewhere or old_peer"""
    updating: bool
    """Whether the node is asking for its turn, downloading, installing, stopping or on trial"""
    failed: UpdateStatusFailed | None
    """The last version that failed on this node"""
    error: str | None
    """Why the last check or download failed"""
    staleList: NotRequired[str | None]
    """older or expired, if the last list of releases was not current"""
    uptimeSecs: int
    """Seconds since the node started"""
    backupRunning: bool
    """Whether a backup is running"""
    system: NotRequired[SystemUpdateStatus | None]
    """Debian's updates; null unless this is a flashed box"""


class LocalSetUpdateSettingsRequest(TypedDict):
    """Garage Lite: the request of SetUpdateSettings."""

    mode: Annotated[str, Schema(enum=["install", "notify", "off"])]
    """Whether the node installs releases at night, only announces them, or does not look"""
    utcOffsetMinutes: NotRequired[Annotated[int, Schema(minimum=-720, maximum=840)] | None]
    """Minutes east of UTC, which say when it is night; unchanged if absent"""


class LocalInstallUpdateRequest(TypedDict):
    """Garage Lite: the request of InstallUpdate."""

    version: str
    """The version that the last check found"""
