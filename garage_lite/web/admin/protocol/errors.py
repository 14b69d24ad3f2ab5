"""Errors of the Admin API, with Garage's error codes and HTTP statuses.

One table maps core errors to codes. This module must not depend on an HTTP library: an error has a
code, a message and a status regardless of the transport.
"""

from __future__ import annotations

from typing import Final

from garage_lite.core import errors as core
from garage_lite.core.health.backups import PassphraseRequired
from garage_lite.core.text.message import code_json, code_of, coded
lazy from garage_lite.context.node import NodeContext
lazy from garage_lite.core.net.mesh.mesh import Mesh
lazy from garage_lite.web.admin.api.common import ErrorDescription

STATUS: Final[dict[str, int]] = {
    "AccessDenied": 403,
    "BucketAlreadyExists": 409,
    "BucketAlreadyOwnedByYou": 409,
    "BucketNotEmpty": 409,
    "InternalError": 500,
    "InvalidRequest": 400,
    "KeyAlreadyExists": 409,
    "MethodNotAllowed": 405,
    "NoSuchAccessKey": 404,
    "NoSuchAccount": 404,
    "NoSuchAdminToken": 404,
    "NoSuchBlock": 404,
    "NoSuchBucket": 404,
    "NoSuchEndpoint": 404,
    "NoSuchKey": 404,
    "NoSuchUpload": 404,
    "NoSuchWorker": 404,
    "NotImplemented": 501,
    "OperationAborted": 409,
    "PassphraseRequired": 400,
    "ServiceUnavailable": 503,
    "TooManyRequests": 429,
}

CODES: Final[dict[type[core.GarageLiteError], str]] = {
    core.NoSuchBucket: "NoSuchBucket",
    core.NoSuchKey: "NoSuchKey",
    core.NoSuchVersion: "NoSuchKey",
    core.NoSuchUpload: "NoSuchUpload",
    core.NoSuchAccessKey: "NoSuchAccessKey",
    core.NoSuchAccount: "NoSuchAccount",
    core.NoSuchAdminToken: "NoSuchAdminToken",
    core.Forbidden: "AccessDenied",
    core.BucketAlreadyExists: "BucketAlreadyExists",
    core.BucketAlreadyOwned: "BucketAlreadyOwnedByYou",
    core.BucketNotEmpty: "BucketNotEmpty",
    core.AliasTaken: "InvalidRequest",
    core.KeyAlreadyExists: "KeyAlreadyExists",
    core.OperationAborted: "OperationAborted",
    core.NotImplementedHere: "NotImplemented",
    PassphraseRequired: "PassphraseRequired",
    core.CallerError: "InvalidRequest",
    core.Unavailable: "ServiceUnavailable",
}
"""A class that is not listed gets the code of its nearest listed base class, or InternalError."""


class AdminError(Exception):
    """An error as the Admin API reports it."""

    def __init__(self, code: str, message: str, cause: str | None = None) -> None:
        super().__init__(message)
        self.code = code
        self.message = message
        self.cause = cause

    @property
    def status(self) -> int:
        return STATUS[self.code]

    def as_json(self) -> ErrorDescription:
        shown: ErrorDescription = {"code": self.code, "message": self.message}
        if code := code_json(self.message):
            shown |= {"messageCode": code["messageCode"], "values": code["values"]}
        if self.cause:
            shown["cause"] = self.cause
        return shown

    @property
    def line(self) -> str:
        """The error on one line, as it appears in per-node responses."""
        error = f"{self.code} ({self.status})"
        return coded("node.error", t"{error}: {self.message:message}", names="error why")


class WrongMethod(AdminError):
    """The path does not support the request's method. `method` is the one that it supports."""

    def __init__(self, what: str, method: str) -> None:
        super().__init__("MethodNotAllowed", f"{what} only supports {method}.")
        self.method = method


class Malformed(AdminError):
    """The request itself is invalid, so every node would reject it."""

    def __init__(self, message: str) -> None:
        super().__init__("InvalidRequest", message)


def bad_request(message: str) -> AdminError:
    return AdminError("InvalidRequest", message)


def available[T](service: T | None) -> T:
    """Raises AdminError if the node does not run as a process, and so has no services."""
    if service is None:
        raise AdminError("NotImplemented", "This service is not available on this node.")
    return service


def require_mesh(context: NodeContext) -> Mesh:
    if context.mesh is None:
        raise AdminError(
            "NotImplemented",
            "This node has no RPC listener, so it can't connect to other nodes.",
        )
    return context.mesh


def cause_of(error: core.GarageLiteError) -> str | None:
    """Name a cause that the console explains in its own words, without node ids and commands."""
    if isinstance(error, core.NodeOutdated):
        return "node_removed"
    if isinstance(error, core.QuorumNotReached) and error.has_offline_nodes:
        return "nodes_offline"
    if isinstance(error, core.AccountQuotaExceeded):
        return "account_quota"
    return "storage_limit" if code_of(error.message) == core.STORAGE_LIMIT_REACHED else None


def as_admin_error(error: core.GarageLiteError | AdminError) -> AdminError:
    """Convert an error for an operator. Unlike an S3 client, the operator sees what failed inside
    the node."""
    if isinstance(error, AdminError):
        return error
    for kind in type(error).__mro__:
        code = CODES.get(kind)
        if code is not None:
            return AdminError(code, error.message, cause_of(error))
    return AdminError("InternalError", error.message, cause_of(error))
