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

_STATUS: Final[dict[type[Exception], int]] = {
    core.QuotaExceeded: 507,
    core.DiskFull: 507,
    core.Conflict: 423,
    core.KeyTooLong: 414,
    core.BodyTooLarge: 413,
    core.NotAllowedHere: 403,
    core.NotImplementedHere: 403,
}
_OF_REASON: Final[dict[str, int]] = {
    Reason.GONE: 404,
    Reason.EXISTS: 412,
    Reason.TOO_LONG: 414,
    Reason.QUOTA: 507,
    Reason.ERROR: 503,
    **dict.fromkeys([Reason.CHANGED, Reason.KEPT, Reason.NEWER], 423),
}


class DavError(Exception):
    def __init__(
        self, status: int, message: str, code: str = "", headers: Sequence[tuple[str, str]] = ()
    ) -> None:
        """`code` is for the log."""
        super().__init__(message)
        self.status, self.headers = status, headers
        self.code = code or HTTPStatus(status).phrase.replace(" ", "")


def not_transferred(reason: str, message: str = "") -> DavError:
    text = message or translate("en", f"browser.problem_{reason}")
    return DavError(_OF_REASON.get(reason, 403), text)


def error_response(error: Exception, *, is_finder: bool) -> HttpResponse:
    if isinstance(error, NotTransferred):
        error = not_transferred(error.reason)
    elif not isinstance(error, DavError):
        known = as_s3_error(error)
        status = next((_STATUS[one] for one in type(error).__mro__ if one in _STATUS), known.status)
        error = DavError(status, known.message, known.code, error_headers(known))
    status = 423 if is_finder and error.status >= 500 and error.status != 507 else error.status
    headers = [("Content-Type", "text/plain; charset=utf-8"), *error.headers]
    body = f"{error}\n".encode(errors="replace")
    return HttpResponse(status, headers, body, error_code=error.code)
