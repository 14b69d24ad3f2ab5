"""The types of the Admin API operations on admin tokens."""

from typing import NotRequired, TypedDict

from garage_lite.web.admin.api.common import DateTime
from garage_lite.web.admin.api.keys import ExpirationChange


class GetAdminTokenInfoResponse(TypedDict):
    """An admin token."""

    id: str | None
    """Token ID, the part before the dot; null for a token from the configuration"""
    created: DateTime | None
    """Creation time"""
    name: str
    """Token name"""
    expiration: DateTime | None
    """Expiration time; null if it never expires"""
    expired: bool
    """Whether it has expired"""
    scope: list[str]
    """Operations that the token may call; `*` means all. A token that may call CreateAdminToken or
    UpdateAdminToken can grant itself all operations"""


ListAdminTokensResponse = list[GetAdminTokenInfoResponse]
"""The response of ListAdminTokens."""


class GetAdminTokenInfoParameters(TypedDict, total=False):
    """The query of GetAdminTokenInfo."""

    id: str
    """Token ID"""
    search: str
    """ID, name or ID prefix; it must match exactly one item"""


class GetCurrentAdminTokenInfoParameters(TypedDict):
    """The query of GetCurrentAdminTokenInfo."""

    admin_token: str
    """The bearer token of the request"""


GetCurrentAdminTokenInfoResponse = GetAdminTokenInfoResponse
"""The response of GetCurrentAdminTokenInfo."""


class UpdateAdminTokenRequestBody(ExpirationChange, total=False):
    """Token settings to apply."""

    name: str | None
    """Token name"""
    scope: list[str] | None
    """Names of the allowed operations, or `*` for all"""


class CreateAdminTokenResponse(GetAdminTokenInfoResponse):
    """A newly created admin token."""

    secretToken: str
    """The secret token, which is returned only once"""


class UpdateAdminTokenParameters(TypedDict):
    """The query of UpdateAdminToken."""

    id: str
    """Token ID"""
    body: NotRequired[UpdateAdminTokenRequestBody]
    """The body of the request"""


UpdateAdminTokenResponse = GetAdminTokenInfoResponse
"""The response of UpdateAdminToken."""


class DeleteAdminTokenParameters(TypedDict):
    """The query of DeleteAdminToken."""

    id: str
    """Token ID"""
