"""The exception hierarchy of the core, and the class of response that each error maps to.

There are two kinds. A `CallerError` means that the request was rejected and nothing changed (4xx).
A `NodeError` means that the node, its disk or its peers failed (5xx). The web layers map the
classes to error codes; the core knows nothing of HTTP. `InvariantBroken` signals a bug in this
program.

    GarageLiteError
      CallerError
        NotFound            NoSuchBucket NoSuchKey KeyIsDeleted NoSuchVersion NoSuchUpload
                            NoSuchAccessKey NoSuchAdminToken
        Forbidden           AccessDenied (ObjectLocked) KeyExpired
                            QuotaExceeded (AccountQuotaExceeded)
        Conflict            BucketAlreadyExists BucketAlreadyOwned BucketNotEmpty
                            UploadsInProgress AliasTaken KeyAlreadyExists OperationAborted
                            Fenced (GivenUp) VersioningChanged InvalidBucketState
        PreconditionFailed
        BadRequest          InvalidArgument InvalidName (HostNameTaken) InvalidPart InvalidPartOrder
                            EntityTooSmall EntityTooLarge InvalidRange KeyTooLong InvalidToken
                            InvalidTag NotAllowedHere NotImplementedHere HeadersTooLarge
                            UpdateRefused (UpdateLacksSpace) InvalidRetentionPeriod
                            MalformedPolicy AclConflict
        BadContent          BadDigest IncompleteBody BodyTooLarge
      NodeError
        Unavailable         QuorumNotReached Undecided BucketClosing StaleLayout Recovering
                            DiskFull DiskNotResponding NodeStopping ClockInsane TooBusy
                            ClusterKeyUnavailable
        StorageFailed       DamagedRow BlockMissing BlockCorrupt DiskUnavailable (DiskSlow)
        StartupError        ConfigError DataDirError
    InvariantBroken
"""

from __future__ import annotations

from typing import Final

STATED_CODES: Final[dict[str, type[GarageLiteError]]] = {}
"""The classes that state their `code`, by that code."""


class GarageLiteError(Exception):
    """Root. `message` is one plain sentence fit for the person who asked.

    Make a message with values by `said` of `core.text.message`, so that it can be translated.
    """

    code = "GarageLiteError"
    """Identifies the error in a response to another node, and is not inherited.

    A class that the receiver acts on states its code, which must then never change. Any other class
    sends its name, which is only shown, and may be renamed.
    """

    def __init_subclass__(cls) -> None:
        if "code" not in vars(cls):
            cls.code = cls.__name__
        else:
            STATED_CODES[cls.code] = cls

    def __init__(self, message: str = "") -> None:
        super().__init__(message or (type(self).__doc__ or type(self).__name__).strip())

    @property
    def message(self) -> str:
        text = self.args[0]
        return text if isinstance(text, str) else str(text)  # str() would drop a template


class CallerError(GarageLiteError):
    """The request was rejected, and nothing was changed."""


class NodeError(GarageLiteError):
    """The node could not complete the request."""


class InvariantBroken(AssertionError):
    """A violated internal invariant, which is always a bug in this program."""


def refusal_from(code: str, message: str) -> CallerError | None:
    """Rebuild the rejection that a peer has answered with. Return None for any other error."""
    kind = STATED_CODES.get(code)
    return kind(message) if kind is not None and issubclass(kind, CallerError) else None


# --- client errors


class NotFound(CallerError):
    """The requested resource does not exist."""


class NoSuchBucket(NotFound):
    # No full stop: clients compare this message with S3's.
    """The specified bucket does not exist"""

    code = "NoSuchBucket"


class NoSuchKey(NotFound):
    """The specified key does not exist."""


class KeyIsDeleted(NoSuchKey):
    """The specified key does not exist."""

    def __init__(self, version_id: str, mtime_ms: int) -> None:
        """`version_id` and `mtime_ms` describe the delete marker that was found."""
        super().__init__()
        self.version_id = version_id
        self.mtime_ms = mtime_ms


class NoSuchVersion(NotFound):
    """The specified version does not exist."""


class NoSuchUpload(NotFound):
    """The specified multipart upload does not exist; it may have been aborted or completed."""

    code = "NoSuchUpload"


class NoSuchAccessKey(NotFound):
    """The specified access key does not exist."""


class NoSuchAccount(NotFound):
    """The specified account does not exist."""


class NoSuchAdminToken(NotFound):
    """The specified admin token does not exist."""


class Forbidden(CallerError):
    """You do not have permission to do this."""


class AccessDenied(Forbidden):
    """Access Denied."""


class ObjectLocked(AccessDenied):
    """Access Denied because the version is protected by Object Lock."""


class KeyExpired(Forbidden):
    """This access key has expired."""


class QuotaExceeded(Forbidden):
    """The bucket's quota would be exceeded."""

    code = "QuotaExceeded"


class AccountQuotaExceeded(QuotaExceeded):
    """The account's quota would be exceeded."""

    advice = ""
    """The end of the message, which says how to get room."""


class Conflict(CallerError):
    """The request conflicts with the current state."""


class BucketAlreadyExists(Conflict):
    """The requested bucket name is not available."""


class BucketAlreadyOwned(Conflict):
    """Your previous request to create the named bucket succeeded and you already own it."""


class BucketNotEmpty(Conflict):
    """The bucket you tried to delete is not empty."""


class UploadsInProgress(BucketNotEmpty):
    """The bucket still has multipart uploads in progress."""


class AliasTaken(Conflict):
    """That name is already in use."""


class KeyAlreadyExists(Conflict):
    """An access key with this id exists or was deleted. Its id can't be reused."""


class OperationAborted(Conflict):
    """A conflicting conditional operation is in progress against this resource. Try again."""

    code = "OperationAborted"


class Fenced(Conflict):
    """That data or upload is being discarded."""

    code = "Fenced"


class GivenUp(Fenced):
    """That data or upload was discarded."""

    code = "GivenUp"


class VersioningChanged(Conflict):
    """The bucket's versioning changed during the request. Try again."""

    code = "VersioningChanged"


class InvalidBucketState(Conflict):
    """The request is not valid with the current state of the bucket."""


class PreconditionFailed(CallerError):
    """At least one of the preconditions you specified did not hold."""

    def __init__(self, message: str = "", condition: str = "") -> None:
        super().__init__(message)
        self.condition = condition


class BadRequest(CallerError):
    """The request is not valid."""


class InvalidArgument(BadRequest):
    """Invalid argument."""

    code = "InvalidArgument"


class InvalidRetentionPeriod(InvalidArgument):
    """The default retention period is not valid."""


class InvalidName(BadRequest):
    """The specified bucket is not valid."""


class HostNameTaken(InvalidName):
    """The bucket's name leads to a host name that is not free."""


class InvalidPart(BadRequest):
    """One or more of the specified parts could not be found or its entity tag did not match."""


class InvalidPartOrder(BadRequest):
    """The list of parts was not in ascending order."""


class EntityTooSmall(BadRequest):
    """Your proposed upload is smaller than the minimum allowed size."""


class EntityTooLarge(BadRequest):
    """Your proposed upload exceeds the maximum allowed object size."""

    code = "EntityTooLarge"


class InvalidRange(BadRequest):
    """The requested range is not satisfiable."""

    def __init__(self, message: str = "", size: int = 0) -> None:
        super().__init__(message)
        self.size = size


class KeyTooLong(BadRequest):
    """Your key is too long."""


class InvalidToken(BadRequest):
    """The causality token is not valid."""

    code = "InvalidToken"


class InvalidTag(BadRequest):
    """The tag provided was not a valid tag."""


class MalformedPolicy(BadRequest):
    """The bucket policy is invalid or uses an unsupported feature."""


class AclConflict(BadRequest):
    """Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting."""


class NotAllowedHere(BadRequest):
    """That is not possible in the current state of the resource."""


class NotImplementedHere(BadRequest):
    """A header or feature you asked for is not implemented."""


class HeadersTooLarge(BadRequest):
    """Your request header section exceeds the maximum allowed size."""


class InvalidSetting(BadRequest):
    """The setting is not valid."""


class UpdateRefused(BadRequest):
    """This update can't be installed."""


class UpdateLacksSpace(UpdateRefused):
    """The new program has no room to unpack itself, which says nothing about its version."""


class BadContent(CallerError):
    """The received data does not match its declared size or checksum. Nothing was stored."""


class BadDigest(BadContent):
    """A digest you specified did not match what was received."""


class IncompleteBody(BadContent):
    """The request body is shorter than its declared length."""


class BodyTooLarge(BadContent):
    """The request body is longer than declared or allowed."""


# --- server errors


class Unavailable(NodeError):
    """The service is temporarily unavailable. Try again."""

    code = "Unavailable"


class QuorumNotReached(Unavailable):
    """Not enough nodes responded."""

    has_offline_nodes = False


class Undecided(Unavailable):
    """The outcome of an earlier write is not known yet. Try again."""

    code = "Undecided"


class ContentGone(Unavailable):
    """the object just changed; try again"""

    code = "ContentGone"


class BucketClosing(Unavailable):
    """The bucket is being deleted if it is empty. Try again."""

    code = "BucketClosing"


class StaleLayout(Unavailable):
    """The cluster layout has changed. Try again."""

    code = "StaleLayout"


class Recovering(Unavailable):
    """This node is still checking or recovering its metadata with its peers."""

    code = "Recovering"


STORAGE_LIMIT_REACHED = "disk.storage_limit"
"""The code of the message of a DiskFull that the node's limit has caused."""


class DiskFull(Unavailable):
    """disk full: this node accepts no more data; reads and deletes still work."""

    code = "DiskFull"


class DiskNotResponding(Unavailable):
    # Unlike DiskUnavailable it is no StorageFailed, which readers of rows take for damage.
    """A disk is not responding. Try again later."""

    code = "DiskNotResponding"


class NodeStopping(Unavailable):
    """The node is shutting down."""


class ClockInsane(Unavailable):
    """This node's clock can't be trusted yet, so writes are paused."""


class TooBusy(Unavailable):
    """There are too many concurrent requests. Try again."""

    code = "TooBusy"


class ClusterKeyUnavailable(Unavailable):
    """A cluster key is missing, or its file can't be used."""

    code = "ClusterKeyUnavailable"


class RunsTwice(Unavailable):
    """Another process is running with this node's identity, so the cluster has rejected this one.
    Stop the other process, or give this one its own node_key."""


class NodeOutdated(QuorumNotReached):
    """The cluster has gone on without this node."""

    code = "NodeOutdated"


class LayoutFork(NodeError):
    """Another node has a conflicting layout with the same version number."""

    code = "LayoutFork"


class StorageFailed(NodeError):
    """A disk operation failed."""

    code = "StorageFailed"


class DiskIoFailed(StorageFailed):
    """A disk has reported an error, which may pass."""

    code = "DiskIoFailed"


class NotReadBack(StorageFailed):
    """A disk has accepted a copy, and then returned an error or other bytes for it."""


class DamagedRow(StorageFailed):
    """This row can't be read because a metadata block is damaged."""

    code = "DamagedRow"


class BlockMissing(StorageFailed):
    """No copy of a data block could be found."""

    code = "BlockMissing"


class BlockCorrupt(StorageFailed):
    """A data block does not match its hash and was quarantined."""

    code = "BlockCorrupt"


class DiskUnavailable(Unavailable, StorageFailed):
    """A disk is missing or is not responding. Try again."""

    code = "DiskUnavailable"


class DiskSlow(DiskUnavailable):
    """A disk is slow, and the caller did not want to wait for it."""

    code = "DiskSlow"


class StartupError(NodeError):
    """The node can't start."""


class CannotListen(StartupError):
    """The address is already in use or does not belong to this machine."""


class ConfigError(StartupError):
    """The configuration is not valid."""


class DataDirError(StartupError):
    """A data or metadata directory can't be used."""
