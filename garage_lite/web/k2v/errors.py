"""K2V error responses, in Garage's JSON format."""

from __future__ import annotations

import json
from typing import Final

from garage_lite.core.errors import InvalidToken
from garage_lite.web.s3.protocol.errors import as_s3_error

_CODES: Final = {
    "InvalidArgument": "InvalidRequest",
    "InvalidURI": "InvalidRequest",
    "BadRequest": "InvalidRequest",
    "XAmzContentSHA256Mismatch": "InvalidDigest",
}
"""Maps S3 error codes to the K2V codes that differ from them."""


class K2vError(Exception):
    """An error specific to the K2V protocol."""

    def __init__(self, status: int, code: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.code = code
        self.message = message


def bad_request(message: str) -> K2vError:
    return K2vError(400, "InvalidRequest", message)


def as_k2v_error(error: Exception) -> K2vError:
    """Convert any exception to a K2V error."""
    if isinstance(error, K2vError):
        return error
    if isinstance(error, InvalidToken):
        return K2vError(400, "CausalityToken", error.message)
    known = as_s3_error(error)
    return K2vError(known.status, _CODES.get(known.code, known.code), known.message)


def error_json(error: K2vError, path: str, region: str) -> bytes:
    """Return the JSON body of an error response."""
    document = {"code": error.code, "message": error.message, "region": region, "path": path}
    return json.dumps(document, ensure_ascii=False).encode("utf-8", "replace")
