"""Decides what an incoming link may call: nothing, the Admin API operations, or every peer
endpoint.

A link starts as a client's link and becomes a peer's link once its hello is accepted. A link that
was established with an invitation's secret may only call the join endpoints.
"""

from __future__ import annotations

import hmac
from collections.abc import Awaitable, Callable, Iterator, Mapping
from typing import Any, Final

from garage_lite.core.errors import AccessDenied
from garage_lite.core.net.mesh.admission import Admission
from garage_lite.core.net.rpc.session import JSON_API, Handler, RpcRequest
from garage_lite.core.net.rpc.transport import Link
from garage_lite.core.wire.hello import Hello, read_hello

HELLO: Final = "mesh/hello"
PREVIEW: Final = "mesh/look"
JOIN: Final = "mesh/join"
ALARM: Final = "mesh/alarm"


class LinkAuthorizer(Mapping[str, Handler]):
    """The handlers available to one incoming link, evaluated anew for each call."""

    def __init__(
        self,
        link: Link,
        network_key: bytes,
        handlers: Mapping[str, Handler],
        admission: Admission,
        welcome: Callable[[Link, Hello], Awaitable[Any]],
        invited: Mapping[str, Callable[[Link], Awaitable[Any]]],
    ) -> None:
        """Create the authorizer. `invited` holds the handlers for links established with an
        invitation."""
        self._link = link
        self._handlers = handlers
        self._admission = admission
        self._accept_hello = welcome
        self._invited_handlers = invited
        self._is_invited = not hmac.compare_digest(link.network_key, network_key)
        self._is_peer = False

    def __getitem__(self, endpoint: str) -> Handler:
        if self._is_invited:
            respond = self._invited_handlers.get(endpoint)
            return self._refuse if respond is None else lambda _: respond(self._link)
        if endpoint == HELLO:
            return self._handle_hello
        if self._is_peer:
            return self._handlers[endpoint]
        return self._handle_operation if endpoint == JSON_API else self._refuse

    def __iter__(self) -> Iterator[str]:
        return iter((HELLO, JSON_API))

    def __len__(self) -> int:
        return 2

    async def _handle_hello(self, request: RpcRequest) -> Any:
        if self._is_peer:
            raise AccessDenied("this connection has already sent its hello message")
        respond = await self._accept_hello(self._link, read_hello(request.payload))
        self._is_peer = True
        return respond

    async def _handle_operation(self, request: RpcRequest) -> Any:
        self._admission.check_client(request.peer)
        return await self._handlers[JSON_API](request)

    async def _refuse(self, request: RpcRequest) -> Any:
        self._admission.check(request.peer)
        raise AccessDenied("the hello message must be sent first")
