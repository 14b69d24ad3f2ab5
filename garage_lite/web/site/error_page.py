"""The default error page, for sites that have no error document."""

from __future__ import annotations

from html import escape
from http import HTTPStatus
from typing import Final

from garage_lite.web.http.response import HttpResponse
from garage_lite.web.s3.protocol.errors import S3Error, error_headers

_POLICY: Final = "default-src 'none'"


def error_page(error: S3Error, *, detailed: bool = True) -> HttpResponse:
    """Return the error page, which is Garage's apart from the declarations.

    With `detailed`, it shows the error code and message.
    """
    status = f"{error.status} {HTTPStatus(error.status).phrase}"
    text = f"<!DOCTYPE html>\n<title>{status}</title>\n<h1>{status}</h1>\n"
    if detailed:
        text += (
            f"<ul>\n<li>Code: {escape(error.code)}</li>\n"
            f"<li>Message: {escape(error.message)}</li>\n</ul>\n"
        )
    headers = [
        ("Content-Type", "text/html; charset=utf-8"),
        ("Content-Security-Policy", _POLICY),
        *error_headers(error),
    ]
    return HttpResponse(
        error.status, headers, text.encode("utf-8", "replace"), error_code=error.code
    )
