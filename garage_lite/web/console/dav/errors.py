"""Turns errors into responses. The statuses are S3's, unless a drive would misread them.

Finder takes 404, 409 and every 5xx but 507 for "no such file". It may then create the file with an
empty PUT, which would replace the real one. It reads 423 as "busy".
"""

from __future__ import annotations

from collections.abc import Sequence
from http import HTTPStatus
from typing import Final

from garage_lite.core import errors as core
from garage_lite.core.store.files.transfer import NotTransferred, Reason
from garage_lite.web.http.response import HttpResponse
from garage_lite.web.i18n import translate
from garage_lite.web.s3.protocol.errors import as_s3_error, error_headers

_STATUS_OF_ERROR: Final[dict[type[Exception], int]] = {
    core.QuotaExceeded: 507,
    core.DiskFull: 507,
    core.Conflict: 423,
    core.KeyTooLong: 414,
    core.BodyTooLarge: 413,
    core.NotAllowedHere: 403,
    core.NotImplementedHere: 403,
}
_STATUS_OF_REASON: Final[dict[str, int]] = {
    Reason.GONE: 404,
    Reason.EXISTS: 412,
    Reason.TOO_LONG: 414,
    Reason.QUOTA: 507,
    Reason.ERROR: 503,
    Reason.CHANGED: 423,
    Reason.KEPT: 423,
    Reason.NEWER: 423,
}


class DavError(Exception):
    """A refusal with its HTTP status. The client gets the message, and the log gets `code`."""

    def __init__(
        self, status: int, message: str, code: str = "", headers: Sequence[tuple[str, str]] = ()
    ) -> None:
        super().__init__(message)
        self.status = status
        self.headers = headers
        self.code = code or HTTPStatus(status).phrase.replace(" ", "")


class TopOfDrive(DavError):
    """A request would change a whole bucket, or another name at the top of the drive."""

    def __init__(self) -> None:
        super().__init__(
            403,
            "The top folders of a drive can't be deleted, renamed, copied or changed here."
            " Work inside one, or use the console.",
        )


def not_transferred(reason: str, message: str = "") -> DavError:
    """Return the error for a file that was not moved, copied or deleted for this `Reason`."""
    text = message or translate("en", f"browser.problem_{reason}")
    return DavError(_STATUS_OF_REASON.get(reason, 403), text)


def _as_dav_error(error: Exception) -> DavError:
    """Convert any error. It gets S3's message, and S3's status unless a table here has one."""
    if isinstance(error, DavError):
        return error
    if isinstance(error, NotTransferred):
        return not_transferred(error.reason)
    s3_error = as_s3_error(error)
    status = s3_error.status
    for error_type in type(error).__mro__:
        if error_type in _STATUS_OF_ERROR:
            status = _STATUS_OF_ERROR[error_type]
            break
    return DavError(status, s3_error.message, s3_error.code, error_headers(s3_error))


def with_message(error: Exception, message: str) -> DavError:
    """Return an error that has another message, but the same status and code."""
    refusal = _as_dav_error(error)
    return DavError(refusal.status, message, refusal.code, refusal.headers)


def error_response(error: Exception, *, is_finder: bool) -> HttpResponse:
    """Return the response for an error. Finder is told "busy" if the node has failed."""
    refusal = _as_dav_error(error)
    status = refusal.status
    would_mean_missing_file = is_finder and status >= 500 and status != 507
    if would_mean_missing_file:
        status = 423
    headers = [("Content-Type", "text/plain; charset=utf-8"), *refusal.headers]
    body = f"{refusal}\n".encode(errors="replace")
    return HttpResponse(status, headers, body, error_code=refusal.code)
