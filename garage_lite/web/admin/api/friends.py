"""The types of the Admin API operations on friends' boxes."""

from typing import Annotated, Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, DateTime, Schema


class FriendThere(TypedDict):
    """This node's backup at the friend's, if it has space there. The figures are null while the
    friend is offline."""

    space: Count | None
    """The bytes offered"""
    used: Count | None
    """The bytes in use, with old versions"""
    lastRunAt: DateTime | None
    """When the backup last changed"""


class FriendHere(FriendThere):
    """The friend's backup on this node, if it has space here."""

    bucket: str
    """The vault that holds it"""


class FriendCopy(TypedDict):
    """An import or export of a friend's backup."""

    isRunning: bool
    """Whether it still runs"""
    doneBytes: Count
    """The bytes copied so far"""
    totalBytes: Count
    """The size of the backup"""
    error: str | None
    """Why it failed"""
    isCanceled: bool
    """Whether it was canceled. It then has an error too"""


class FriendImport(FriendCopy):
    """The last import. A restart stops it. Reports are kept for a week."""


class FriendExport(FriendCopy):
    """The last export. A restart stops it. Reports are kept for a week."""


_FriendImport = TypedDict(
    "_FriendImport",
    {
        "import": Annotated[
            FriendImport | None,
            Schema(description="The last import. A restart stops it. Its report lasts a week"),
        ]
    },
)


class Friend(_FriendImport):
    """A box that holds a backup of this node, or keeps its own here"""

    name: str
    """Your name for the friend"""
    state: Literal["invited", "expired", "online", "offline"]
    """Whether the invitation was used, and whether there is a link"""
    expiresAt: DateTime | None
    """The end of an invitation that was not used"""
    lastError: str | None
    """Why an offline friend could not be dialled"""
    here: FriendHere | None
    """The friend's backup on this node, if it has space here"""
    there: FriendThere | None
    """This node's backup at the friend's, if it has space there. The figures are null while the
    friend is offline"""
    export: FriendExport | None
    """The last export. A restart stops it, and drops a report that is older than a week"""


class InviteFriendRequest(TypedDict):
    """An offer of space to a friend."""

    name: str
    """Your name for the friend"""
    space: Count
    """The bytes to offer, or 0 to only ask for space"""
    expiresInSecs: NotRequired[Count | None]
    """How long the code is valid: 7 days by default, and at most 30"""


class InviteFriendResponse(TypedDict):
    """An invitation."""

    name: str
    """The name in its normal form"""
    code: str
    """The code to send to the friend; it can be used once"""
    addresses: list[str]
    """This node's addresses in the code"""
    isLocalOnly: bool
    """Whether they work only in this network or over a VPN"""
    expiresAt: DateTime
    """When the code expires"""


class AddFriendRequest(TypedDict):
    """An invitation to accept."""

    code: str
    """The code that the friend has sent"""
    name: NotRequired[str | None]
    """Your name for the friend; by default that of the friend's box"""
    space: NotRequired[Count | None]
    """The bytes to offer in return; by default none"""


class RemoveFriendRequest(TypedDict):
    """The friend to remove."""

    name: str
    """Your name for the friend"""
    deleteBackup: NotRequired[bool | None]
    """True to also delete the friend's backup on this node"""


class RemoveFriendResponse(TypedDict):
    """A removed friend."""

    name: str
    """Your name for the friend"""
    keptBucket: str | None
    """The bucket in which the friend's backup stays, if it does"""


class GetFriendRecoveryCodeRequest(TypedDict):
    """The friend who holds this node's backup."""

    name: str
    """Your name for the friend"""


class GetFriendRecoveryCodeResponse(TypedDict):
    """A recovery code."""

    recoveryCode: str
    """The code with which a new box reaches the backup at the friend's"""


class ImportFriendBackupRequest(TypedDict):
    """A friend's backup on a disk."""

    name: str
    """Your name for the friend"""
    folder: str
    """The absolute path of an encrypted backup that the node can read"""


class ExportFriendBackupRequest(TypedDict):
    """Where to put a friend's backup."""

    name: str
    """Your name for the friend"""
    folder: str
    """The absolute path of a new or empty folder that the node can write to"""


class CancelFriendCopyRequest(TypedDict):
    """The friend whose import or export is to stop."""

    name: str
    """Your name for the friend"""
