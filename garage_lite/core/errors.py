"""The exception hierarchy of the core, and the class of response that each error maps to.

There are two kinds. A `CallerError` means that the request was rejected and nothing changed (4xx).
A `NodeError` means that the node, its disk or its peers failed (5xx). The web layers map the
classes to error codes; the core knows nothing of HTTP. `InvariantBroken` signals a bug in this
program.

    GarageLiteError
      CallerError
        NotFound            NoSuchBucket NoSuchKey KeyIsDeleted NoSuchVersion NoSuchUpload
                            NoSuchAccessKey NoSuchAdminToken
        Forbidden           AccessDenied (ObjectLocked) KeyExpired QuotaExceeded
        Conflict            BucketAlreadyExists BucketAlreadyOwned BucketNotEmpty
                            UploadsInProgress AliasTaken KeyAlreadyExists OperationAborted
                            Fenced (GivenUp) VersioningChanged InvalidBucketState
        PreconditionFailed
        BadRequest          InvalidArgument InvalidName InvalidPart InvalidPartOrder
                            EntityTooSmall EntityTooLarge InvalidRange KeyTooLong InvalidToken
                            InvalidTag NotAllowedHere NotImplementedHere HeadersTooLarge
                            UpdateRefused InvalidRetentionPeriod
                            MalformedPolicy AclConflict
        BadContent          BadDigest IncompleteBody BodyTooLarge
      NodeError
        Unavailable         QuorumNotReached Undecided BucketClosing StaleLayout Recovering
                            DiskFull NodeStopping ClockInsane TooBusy ClusterKeyUnavailable
        StorageFailed       DamagedRow BlockMissing BlockCorrupt
        StartupError        ConfigError DataDirError
    InvariantBroken
"""

from __future__ import annotations


class GarageLiteError(Exception):
    """Root. `message` is one plain sentence fit for the person who asked."""

    def __init__(self, message: str = "") -> None:
        super().__init__(message or (type(self).__doc__ or type(self).__name__).strip())

    @property
    def message(self) -> str:
        return str(self.args[0])


class CallerError(GarageLiteError):
    """The request can't be granted as it stands; nothing changed."""


class NodeError(GarageLiteError):
    """The node could not do what it should."""


class InvariantBroken(AssertionError):
    """A violated internal invariant, which is always a bug in this program."""


# --- client errors


class NotFound(CallerError):
    """What was asked for does not exist."""


class NoSuchBucket(NotFound):
    # No full stop: clients compare this message with S3's.
    """The specified bucket does not exist"""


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


class NoSuchAccessKey(NotFound):
    """The specified access key does not exist."""


class NoSuchAdminToken(NotFound):
    """The specified admin token does not exist."""


class Forbidden(CallerError):
    """The caller is known but may not do this."""


class AccessDenied(Forbidden):
    """Access Denied."""


class ObjectLocked(AccessDenied):
    """Access Denied because the version is protected by Object Lock."""


class KeyExpired(Forbidden):
    """This access key has expired."""


class QuotaExceeded(Forbidden):
    """The bucket's quota would be exceeded."""


class Conflict(CallerError):
    """The request conflicts with the present state."""


class BucketAlreadyExists(Conflict):
    """The requested bucket name is not available."""


class BucketAlreadyOwned(Conflict):
    """Your previous request to create the named bucket succeeded and you already own it."""


class BucketNotEmpty(Conflict):
    """The bucket you tried to delete is not empty."""


class UploadsInProgress(BucketNotEmpty):
    """The bucket holds nothing but multipart uploads in progress."""


class AliasTaken(Conflict):
    """That name already points to something else."""


class KeyAlreadyExists(Conflict):
    """An access key of this id exists or has existed; its id can't be used again."""


class OperationAborted(Conflict):
    """A conflicting conditional operation is in progress against this resource. Try again."""


class Fenced(Conflict):
    """That data or upload is being given up."""


class GivenUp(Fenced):
    """That data or upload was given up."""


class VersioningChanged(Conflict):
    """The bucket's versioning was changed meanwhile. Try again."""


class InvalidBucketState(Conflict):
    """The request is not valid with the current state of the bucket."""


class PreconditionFailed(CallerError):
    """At least one of the preconditions you specified did not hold."""

    def __init__(self, message: str = "", condition: str = "") -> None:
        super().__init__(message)
        self.condition = condition


class BadRequest(CallerError):
    """The request is malformed or asks for something impossible."""


class InvalidArgument(BadRequest):
    """Invalid argument."""


class InvalidRetentionPeriod(InvalidArgument):
    """The default retention period is not valid."""


class InvalidName(BadRequest):
    """The specified bucket is not valid."""


class InvalidPart(BadRequest):
    """One or more of the specified parts could not be found or its entity tag did not match."""


class InvalidPartOrder(BadRequest):
    """The list of parts was not in ascending order."""


class EntityTooSmall(BadRequest):
    """Your proposed upload is smaller than the minimum allowed size."""


class EntityTooLarge(BadRequest):
    """Your proposed upload exceeds the maximum allowed object size."""


class InvalidRange(BadRequest):
    """The requested range is not satisfiable."""

    def __init__(self, message: str = "", size: int = 0) -> None:
        super().__init__(message)
        self.size = size


class KeyTooLong(BadRequest):
    """Your key is too long."""


class InvalidToken(BadRequest):
    """That is no causality token."""


class InvalidTag(BadRequest):
    """The tag provided was not a valid tag."""


class MalformedPolicy(BadRequest):
    """The bucket policy is invalid, or says something that would not be enforced."""


class AclConflict(BadRequest):
    """Bucket cannot have ACLs set with ObjectOwnership's BucketOwnerEnforced setting."""


class NotAllowedHere(BadRequest):
    """That is not possible in the present state of the resource."""


class NotImplementedHere(BadRequest):
    """A header or feature you asked for is not implemented."""


class HeadersTooLarge(BadRequest):
    """Your request header section exceeds the maximum allowed size."""


class InvalidSetting(BadRequest):
    """The setting is not valid."""


class UpdateRefused(BadRequest):
    """This update of the program can't be taken."""


class BadContent(CallerError):
    """The bytes received are not the bytes announced; nothing was stored."""


class BadDigest(BadContent):
    """A digest you specified did not match what was received."""


class IncompleteBody(BadContent):
    """The body ended before the announced number of bytes."""


class BodyTooLarge(BadContent):
    """The body is longer than announced or allowed."""


# --- server errors


class Unavailable(NodeError):
    """The service cannot answer now. Try again."""


class QuorumNotReached(Unavailable):
    """Not enough nodes answered."""


class Undecided(Unavailable):
    """Whether a write of this has taken effect is not decided yet. Try again."""


class BucketClosing(Unavailable):
    """The bucket is being deleted, if it is empty. Try again."""


class StaleLayout(Unavailable):
    """The cluster layout has moved on: pull it, then ask again."""


class Recovering(Unavailable):
    """This node gets back rows that it lost, and can't tell what they are yet."""


class DiskFull(Unavailable):
    """disk full: this node accepts no more data; reads and deletes still work."""


class NodeStopping(Unavailable):
    """The node is shutting down."""


class ClockInsane(Unavailable):
    """This node's clock can't be trusted yet; writes wait."""


class TooBusy(Unavailable):
    """Too many ask for the same at once. Try again."""


class ClusterKeyUnavailable(Unavailable):
    """A cluster key is missing, or its file can't be used."""


class RunsTwice(Unavailable):
    """Another process runs with this node's identity, and the cluster has refused this one: it
    answers nothing until the other is gone, or until it has a node_key of its own."""


class LayoutFork(NodeError):
    """Another node follows another layout of the same number; the two can't be joined."""


class StorageFailed(NodeError):
    """A disk operation failed; the node set the file aside."""


class DamagedRow(StorageFailed):
    """A damaged metadata block may hold this row; its value is unknown."""


class BlockMissing(StorageFailed):
    """No copy of a data block could be found."""


class BlockCorrupt(StorageFailed):
    """A data block does not match its name; it was set aside."""


class StartupError(NodeError):
    """The node refuses to start; the message says why and what to do."""


class CannotListen(StartupError):
    """An address is taken, or not this machine's."""


class ConfigError(StartupError):
    """The configuration is wrong."""


class DataDirError(StartupError):
    """A data or metadata directory can't be used."""
