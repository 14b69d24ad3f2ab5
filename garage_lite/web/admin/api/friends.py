"""The types of the Admin API operations on friends' boxes."""

from typing import Annotated, Literal, NotRequired, TypedDict

from garage_lite.web.admin.api.common import Count, DateTime, Schema


class FriendHere(TypedDict):
    """The friend's backup on this node, if it has space here."""

    bucket: str
    """The vault that holds it"""
    space: Count | None
    """The bytes offered"""
    used: Count | None
    """The bytes in use, with old versions"""
    lastRunAt: DateTime | None
    """When the backup last changed"""


class FriendThere(TypedDict):
    """This node's backup at the friend's, if it has space there. The figures are null while the
    friend is offline."""

    space: Count | None
    """The bytes offered"""
    used: Count | None
    """The bytes in use, with old versions"""
    lastRunAt: DateTime | None
    """When the backup last changed"""


class FriendImport(TypedDict):
    """The last import. A restart stops it. Reports are kept for a week."""

    isRunning: bool
    """Whether it still runs"""
    doneBytes: Count
    """The bytes imported so far"""
    totalBytes: Count
    """The size of the folder"""
    error: str | None
    """Why it failed"""
    isCanceled: bool
    """Whether it was canceled. It then has an error too"""


class FriendExport(TypedDict):
    """The last export. A restart stops it, and drops a report that is older than a week."""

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
    """The request of InviteFriend."""

    name: str
    """NODESC"""
    space: Count
    """NODESC"""
    expiresInSecs: NotRequired[Count | None]
    """NODESC"""


class InviteFriendResponse(TypedDict):
    """The response of InviteFriend."""

    name: str
    """NODESC"""
    code: str
    """NODESC"""
    addresses: list[str]
    """NODESC"""
    isLocalOnly: bool
    """NODESC"""
    expiresAt: DateTime
    """NODESC"""


class AddFriendRequest(TypedDict):
    """The request of AddFriend."""

    code: str
    """NODESC"""
    name: NotRequired[str | None]
    """NODESC"""
    space: NotRequired[Count | None]
    """NODESC"""


class RemoveFriendRequest(TypedDict):
    """The request of RemoveFriend."""

    name: str
    """NODESC"""
    deleteBackup: NotRequired[bool | None]
    """NODESC"""


class RemoveFriendResponse(TypedDict):
    """The response of RemoveFriend."""

    name: str
    """NODESC"""
    keptBucket: str | None
    """NODESC"""


class GetFriendRecoveryCodeRequest(TypedDict):
    """The request of GetFriendRecoveryCode."""

    name: str
    """NODESC"""


class GetFriendRecoveryCodeResponse(TypedDict):
    """The response of GetFriendRecoveryCode."""

    recoveryCode: str
    """NODESC"""


class ImportFriendBackupRequest(TypedDict):
    """The request of ImportFriendBackup."""

    name: str
    """NODESC"""
    folder: str
    """NODESC"""


class ExportFriendBackupRequest(TypedDict):
    """The request of ExportFriendBackup."""

    name: str
    """NODESC"""
    folder: str
    """NODESC"""


class CancelFriendCopyRequest(TypedDict):
    """The request of CancelFriendCopy."""

    name: str
    """NODESC"""
