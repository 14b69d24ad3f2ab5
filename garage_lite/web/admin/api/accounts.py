"""The types of the Admin API operations on accounts."""

from typing import NotRequired, TypedDict

from garage_lite.web.admin.api.buckets import NamedKey
from garage_lite.web.admin.api.common import Count


class AccountGrant(TypedDict):
    """A bucket or folder that an account was given."""

    bucketId: str
    """ID of the bucket."""
    bucketName: str
    """A name of the bucket."""
    folder: str
    """Empty for the whole bucket."""
    access: str
    """read, write or owner."""
    permanentDelete: NotRequired[bool]
    """Present, and false, if write does not include deleting versions permanently."""


class AccountInvitation(TypedDict):
    """The single-use link that sets a password. It is not shown again."""

    path: str
    """The link's path on any node's console."""
    url: str | None
    """The link on this node."""
    public: bool
    """Whether `url` is on the public console."""


class AccountInfo(TypedDict):
    """An account. A list has only the required members."""

    name: str
    """The account's name, in any letter case."""
    created: str
    """Time of creation."""
    administrator: bool
    """Whether it can do everything."""
    state: str
    """active, invited, noPassword or disabled."""
    invitationExpires: str | None
    """When its unused link expires."""
    secondFactor: bool
    """Whether a login needs a code."""
    createBucket: bool
    """Whether it can create buckets."""
    quota: int | None
    """Total bytes of the buckets that it creates."""
    hasPolicy: bool
    """Whether it has an identity policy."""
    grants: list[AccountGrant]
    """Its buckets and folders."""
    policy: NotRequired[str]
    """Garage Lite: the identity policy."""
    unusedActions: NotRequired[list[str]]
    """Garage Lite: the policy's actions that have no effect here."""
    usedBytes: NotRequired[int | None]
    """Bytes in the buckets that it created, if known."""
    author: NotRequired[str]
    """The `by` with which RestoreBucket undoes its work in the console."""
    keys: NotRequired[list[NamedKey]]
    """Its access keys."""
    invitation: NotRequired[AccountInvitation]
    """Only from CreateAccount and ResetAccount."""


ListAccountsResponse = list[AccountInfo]
"""All accounts, by name."""


class GetAccountInfoParameters(TypedDict):
    """The query of GetAccountInfo."""

    name: str
    """The account's name, in any letter case."""


class PrivateSpace(TypedDict):
    """A new bucket for one member. It counts against the account's quota, and keeps old versions
    for 30 days."""

    globalAlias: str
    """Name of the bucket."""
    permanentDelete: NotRequired[bool | None]
    """With false, write does not include deleting versions permanently."""


class UpdateAccountRequest(TypedDict):
    """The request body of UpdateAccount."""

    name: str
    """The account's name, in any letter case."""
    disabled: NotRequired[bool | None]
    """Stops its logins, keys and share links."""
    createBucket: NotRequired[bool | None]
    """Lets it create buckets. Needs a quota, or `noQuota`."""
    quota: NotRequired[Count | None]
    """Total bytes of the buckets that it creates."""
    noQuota: NotRequired[bool | None]
    """Removes the quota, unless `quota` is given."""
    policy: NotRequired[str | None]
    """Garage Lite: the identity policy as JSON text. The empty text removes it."""


class CreateAccountRequest(UpdateAccountRequest):
    """The request body of CreateAccount."""

    administrator: NotRequired[bool | None]
    """Needs a token with full access."""
    invite: NotRequired[bool | None]
    """False creates no link, for an account that only has keys."""
    space: NotRequired[PrivateSpace | None]
    """Also create a private space. Needs the scope CreateBucket."""


class SetAccountAdministratorRequest(TypedDict):
    """The request body of SetAccountAdministrator."""

    name: str
    """The account's name, in any letter case."""
    enabled: bool
    """Whether it can do everything."""


class ResetAccountRequest(TypedDict):
    """The request body of ResetAccount."""

    name: str
    """The account's name, in any letter case."""


class EndAccountLoginsRequest(TypedDict):
    """The request body of EndAccountLogins."""

    name: str
    """The account's name, in any letter case."""


class DeleteAccountRequest(TypedDict):
    """The request body of DeleteAccount."""

    name: str
    """The account's name, in any letter case."""


class AllowBucketAccountRequest(TypedDict):
    """The request body of AllowBucketAccount."""

    name: str
    """The account's name, in any letter case."""
    bucketId: str
    """ID of the bucket."""
    folder: NotRequired[str | None]
    """By default the whole bucket. It finds an existing folder whatever its Unicode
    normalization."""
    access: NotRequired[str | None]
    """read (the default), write or owner."""
    permanentDelete: NotRequired[bool | None]
    """With false, write does not include deleting versions permanently."""
    exact: NotRequired[bool | None]
    """Take `folder`, which then ends with a slash, as it is."""


class DenyBucketAccountRequest(TypedDict):
    """The request body of DenyBucketAccount."""

    name: str
    """The account's name, in any letter case."""
    bucketId: str
    """ID of the bucket."""
    folder: NotRequired[str | None]
    """By default the whole bucket."""
    access: NotRequired[str | None]
    """The lowest level to revoke: read (the default), write or owner."""
    exact: NotRequired[bool | None]
    """Ignore what was given for folders above and below."""
