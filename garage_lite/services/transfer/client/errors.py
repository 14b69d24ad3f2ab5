"""The errors of a remote S3 server, by cause. No message contains a credential.

RemoteError               `temporary` says whether the same request may succeed later
  Unreachable             NameNotFound Stalled Truncated (all temporary)
  Throttled, ServerFailed (temporary)
  BadCertificate, NotS3, Redirected, BadListing, ResponseTooLarge, WrongRegion
  Denied                  BadCredentials
  ClockSkewed
  Missing                 BucketMissing
  Changed                 a precondition failed
  Unsupported
  RequestRejected         any other 4xx; Archived
"""

from __future__ import annotations

from typing import ClassVar, Final

from garage_lite.core.errors import Unavailable
from garage_lite.core.text.message import from_template, said

QUOTED_CHARACTERS_MAX: Final = 300


class RemoteError(Unavailable):
    """A request to another S3 server failed."""

    temporary: ClassVar[bool] = False

    def __init__(
        self, message: str = "", *, status: int = 0, code: str = "", retry_after_s: float = 0
    ) -> None:
        super().__init__(message)
        self.status = status
        """The HTTP status, or 0 without a response."""
        self.code = code
        """The S3 error code, if the response had one."""
        self.retry_after_s = retry_after_s
        self.host_id = ""
        """The response's x-amz-id-2, with which a Garage Lite node names itself."""

    @property
    def may_pass(self) -> bool:
        """Whether an outage can explain it. A maintenance page, a proxy's status without an S3
        error, a bad certificate and a wrong clock all pass, though rarely within seconds."""
        kinds = (NotS3, Redirected, BadCertificate, ClockSkewed, ResponseTooLarge)
        return self.temporary or isinstance(self, kinds) or bool(self.status and not self.code)


class Unreachable(RemoteError):
    """The connection to the server failed."""

    temporary = True


class NameNotFound(Unreachable):
    """DNS has no address for the server's name."""


class Stalled(Unreachable):
    """The server stopped responding."""


class Truncated(Unreachable):
    """The response ended early."""


class Throttled(RemoteError):
    """The server asks for fewer requests."""

    temporary = True


class ServerFailed(RemoteError):
    """The server reported an internal error."""

    temporary = True


class BadCertificate(RemoteError):
    """The server's certificate is not valid."""


class NotS3(RemoteError):
    """The address does not belong to an S3 server."""


class Redirected(RemoteError):
    """The server redirects to another address."""


class WrongRegion(RemoteError):
    """Data would be stored in another region than the one that the owner named."""


class BadListing(RemoteError):
    """The server's listing repeats itself or cannot be continued."""


class ResponseTooLarge(RemoteError):
    """The server's document exceeds the size limit."""


class Denied(RemoteError):
    """The server denies access."""


class BadCredentials(Denied):
    """The server does not accept the access key or its secret."""


class ClockSkewed(RemoteError):
    """The server's clock differs too much from this node's."""


class Missing(RemoteError):
    """The object, version, upload or setting does not exist."""


class BucketMissing(Missing):
    """The bucket does not exist."""


class Changed(RemoteError):
    """The object is no longer the expected one."""


class Unsupported(RemoteError):
    """The server does not implement the request."""


class RequestRejected(RemoteError):
    """The server refuses the request."""


class Archived(RequestRejected):
    """The object must be restored from archive storage before it can be read."""


PART_CODES: Final = ("InvalidPart", "EntityTooSmall", "EntityTooLarge", "InvalidArgument")
"""The codes with which servers refuse the number or the sizes of parts."""
_EXPIRED_CODES: Final = ("ExpiredToken", "TokenRefreshRequired")
_STATUS_OF_CODE: Final = {
    **dict.fromkeys((*PART_CODES, "InvalidPartOrder", "InvalidRequest"), 400),
    "AccessDenied": 403,
    "NoSuchUpload": 404,
}
"""For permanent errors that arrive after the status 200."""
_BY_CODE: Final[dict[str, type[RemoteError]]] = {
    "InvalidAccessKeyId": BadCredentials,
    "SignatureDoesNotMatch": BadCredentials,
    "InvalidToken": BadCredentials,
    "InvalidTokenId": BadCredentials,
    "RequestTimeTooSkewed": ClockSkewed,
    "NoSuchBucket": BucketMissing,
    "SlowDown": Throttled,
    "SlowDownRead": Throttled,
    "SlowDownWrite": Throttled,
    "RequestLimitExceeded": Throttled,
    "RequestTimeout": ServerFailed,
    "IncompleteBody": ServerFailed,
    "BadDigest": ServerFailed,
    "InternalError": ServerFailed,
    "OperationAborted": ServerFailed,
    "NotImplemented": Unsupported,
    "QuotaExceeded": RequestRejected,
}
_BY_STATUS: Final[dict[int, type[RemoteError]]] = {
    401: Denied,
    403: Denied,
    404: Missing,
    405: Unsupported,
    408: ServerFailed,
    412: Changed,
    429: Throttled,
    501: Unsupported,
    507: RequestRejected,
}
_MESSAGES: Final[dict[type[RemoteError], str]] = {
    BadCredentials: "{} does not accept the access key or its secret ({}).",
    BucketMissing: "{} has no such bucket ({}).",
    Changed: "{} has a different object now ({}).",
    ClockSkewed: "{} refuses the request because its clock and this node's clock differ ({}).",
    Denied: "{} denies access ({}).",
    Missing: "{} did not find it ({}).",
    RequestRejected: "{} refuses the request ({}).",
    ServerFailed: "{} failed to handle the request ({}).",
    Throttled: "{} is throttling requests ({}).",
    Unsupported: "{} does not support the request ({}).",
}
"""The templates of the messages, for the host and the server's own words."""


def quoted(text: str) -> str:
    """Shorten a server's text, and replace what could control a terminal."""
    shown = " ".join(text[:QUOTED_CHARACTERS_MAX].split())
    return "".join(each if each.isprintable() else "?" for each in shown)


def error_of_response(
    host: str, status: int, code: str, message: str, *, skewed: bool, retry_after_s: float = 0
) -> RemoteError:
    """Classify an error response. `skewed` says that its Date is far from this node's time."""
    if code == "InvalidArgument" and "API port" in message:
        return NotS3(
            said(
                t"{host} is MinIO's web console. Use the address of its S3 API, usually on port"
                t" 9000, without /browser or /login."
            ),
            status=status,
        )
    if code == "InvalidObjectState":
        return Archived(
            said(
                t"{host} keeps the object in archive storage ({code}). Restore it there first, for"
                t" example with aws s3api restore-object, and wait until that has finished."
            ),
            status=status,
            code=code,
        )
    if code in _EXPIRED_CODES:
        return BadCredentials(
            said(t"The temporary credentials for {host} have expired. Enter new ones."),
            status=status,
            code=code,
        )
    if status == 200:
        status = _STATUS_OF_CODE.get(code, status)
    kind = _BY_CODE.get(code) or _BY_STATUS.get(status)
    if kind is None:
        kind = RequestRejected if 400 <= status < 500 else ServerFailed
    if skewed and status in (400, 403) and kind in (Denied, RequestRejected):
        kind = ClockSkewed
    elif kind is Denied and message.startswith(
        ("Forbidden: No such key", "Forbidden: Invalid sig")
    ):
        kind = BadCredentials  # Garage uses AccessDenied for these too.
    elif kind is RequestRejected and message.startswith("Unsupported header"):
        kind = Unsupported  # Backblaze B2 sends this with the status 400.
    detail = quoted(": ".join(filter(None, (code or f"status {status}", message.rstrip(".")))))
    return kind(
        from_template(_MESSAGES[kind], host, detail),
        status=status,
        code=code,
        retry_after_s=retry_after_s,
    )
