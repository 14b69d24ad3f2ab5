"""Reads a URL like a file, for the `update` command, which has no event loop."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Iterator

from yarl import URL

from garage_lite.core.errors import UpdateRefused
from garage_lite.core.text.message import said
from garage_lite.outgoing.client import STALL_SECONDS, environment_route, new_session
from garage_lite.outgoing.failures import FAILURES, describe_failure, host_of, without_secrets


class UrlStream:
    """The body of a response. The methods raise UpdateRefused."""

    def __init__(self, url: str, runner: asyncio.Runner) -> None:
        self._url = url
        self._runner = runner

    async def open(self, stack: contextlib.AsyncExitStack) -> None:
        """Send the request, and follow redirects. URLs may be signed, so none is encoded anew."""
        session = new_session(
            None,
            stall_s=STALL_SECONDS,
            route=environment_route,
            headers={"Accept-Encoding": "identity"},
            auto_decompress=False,
        )
        await stack.enter_async_context(session)
        shown = without_secrets(self._url)
        try:
            response = await stack.enter_async_context(session.get(URL(self._url, encoded=True)))
        except (*FAILURES, ValueError) as error:
            reason = describe_failure(host_of(self._url), error)
            raise UpdateRefused(said(t"{shown} can't be read: {reason:message}")) from None
        if not 200 <= response.status < 300:
            raise UpdateRefused(
                said(
                    t"The server responded to the request for {shown} with {response.status}"
                    t" {response.reason:message}"
                )
            )
        self._body = response.content

    def read(self, size: int, /) -> bytes:
        try:
            return self._runner.run(self._body.read(size))
        except FAILURES as error:
            reason = describe_failure(host_of(self._url), error)
            raise UpdateRefused(said(t"The download was interrupted: {reason:message}")) from None


@contextlib.contextmanager
def opened_url(url: str) -> Iterator[UrlStream]:
    with asyncio.Runner() as runner:
        stream, stack = UrlStream(url, runner), contextlib.AsyncExitStack()
        try:
            runner.run(stream.open(stack))
            yield stream
        finally:
            runner.run(stack.aclose())
