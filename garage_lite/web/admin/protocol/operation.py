"""The declaration of an Admin API operation: `@reads(...)` or `@changes(...)` on its function.

The function receives the context and the validated request, and returns the response. api/ops.py
has their types. A function that may do the work of another operation takes an `Authorize` as well.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass
from enum import Enum
from typing import Any, Final, TypedDict, Unpack

from garage_lite.web.admin.api import NodeOperation, Signature
from garage_lite.web.admin.protocol.auth import TokenCheck
from garage_lite.web.admin.protocol.members import MemberRule

Authorize = Callable[[str], Awaitable[object]]
"""Raises AdminError unless the caller may call the operation with this name."""
type Run[Request, Response] = (
    Callable[[Any, Request], Awaitable[Response]]
    | Callable[[Any, Request, Authorize], Awaitable[Response]]
)
"""The function of an operation. Its first argument is the NodeContext."""
Variant = Callable[[Mapping[str, Any]], str | None]

PEER_SECONDS: Final = 20.0
"""Timeout of a call to another node. It is shorter than the client's own timeout
(cli/shell/run.py), so that the response can name an unresponsive node."""


class Body(Enum):
    """How the body of an HTTP request maps to the operation's parameters."""

    NONE = "none"
    WHOLE = "whole"
    """The members of the body are the parameters."""
    MEMBER = "member"
    """The body becomes the parameter `body`."""
    LIST = "list"
    """The body is a list, and is the request."""


@dataclass(frozen=True, slots=True)
class AdminOperation:
    signature: Signature[Any, Any]
    run: Callable[..., Awaitable[Any]]
    method: str
    body: Body
    password: bool
    """Whether the console asks for the password again, so that an unattended browser is not enough
    to lose data or to obtain credentials."""
    audit_text: str | None
    """The key of its sentence in the console's audit log, or None if it changes nothing."""
    audit_id: str | None = None
    """What the audit log takes the parameter `id` for: bucketId, accessKeyId, tokenId or node."""
    audit_variant: Variant | None = None
    """Returns a suffix of `audit_text` for parameters that have a sentence of their own."""
    audit_batches: bool = False
    """Whether the console repeats the call until the work is done, so that calls share an entry."""
    token: TokenCheck = TokenCheck.CONFIRMED
    refresh: bool = True
    """Whether it first fetches the buckets, keys and tokens that other nodes may have created."""
    needs_quorum: bool = False
    """Whether it fails if that is not possible, instead of using this node's copy."""
    peer_seconds: float = PEER_SECONDS
    """For a per-node operation, the timeout of the call to another node."""
    bearer_member: str | None = None
    """The parameter that receives the HTTP request's own bearer token."""
    members: MemberRule | None = None
    """What a member may do with it in the console. If None, members are refused."""

    @property
    def name(self) -> str:
        return self.signature.name

    @property
    def query(self) -> tuple[str, ...]:
        """The parameters that an HTTP request passes in its query string."""
        if self.per_node:
            return ("node",)
        kind = self.signature.request_type() if self.body in (Body.NONE, Body.MEMBER) else None
        names = () if kind is None else kind.__annotations__
        return tuple(name for name in names if name not in ("body", self.bearer_member))

    @property
    def per_node(self) -> bool:
        """Whether it runs on the nodes that `node` selects, with the parameters in `body`. See
        fan_out.py."""
        return isinstance(self.signature, NodeOperation)


class _Options(TypedDict, total=False):
    audit_id: str
    audit_variant: Variant
    audit_batches: bool
    token: TokenCheck
    refresh: bool
    needs_quorum: bool
    peer_seconds: float
    bearer_member: str
    members: MemberRule


def reads[Request, Response](
    signature: Signature[Request, Response],
    *,
    post: Body | None = None,
    **options: Unpack[_Options],
) -> Callable[[Run[Request, Response]], AdminOperation]:
    """Declare an operation that changes nothing. It is a GET, unless `post` gives its body."""
    method, body = ("GET", Body.NONE) if post is None else ("POST", post)
    return lambda run: AdminOperation(signature, run, method, body, False, None, **options)


def changes[Request, Response](
    signature: Signature[Request, Response],
    *,
    password: bool,
    body: Body | None = None,
    **options: Unpack[_Options],
) -> Callable[[Run[Request, Response]], AdminOperation]:
    """Declare a POST that the console audits with the text `logged.NAME`. By default, the body is
    the whole request, or that of each node for a per-node operation."""
    form = body or (Body.MEMBER if isinstance(signature, NodeOperation) else Body.WHOLE)
    text = f"logged.{signature.name}"
    return lambda run: AdminOperation(signature, run, "POST", form, password, text, **options)


def only_field(*names: str) -> Variant:
    """Return an `audit_variant` that is the one of these fields that a request changes."""

    def variant(fields: Mapping[str, Any]) -> str | None:
        changed = [name for name in names if fields.get(name) is not None]
        return changed[0] if len(changed) == 1 else None

    return variant
