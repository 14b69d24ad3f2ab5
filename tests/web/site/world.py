"""An in-process node that serves its websites on a real socket.

async with SiteWorld(tmp_path) as w:
    await w.site("blog", {"index.html": b"<h1>hello</h1>"})
    answer = await w.visit("/", host="blog")
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from garage_lite.core.model.website import WebsiteDocument
from garage_lite.web.site.service import SiteContext, SiteService
from tests.web.listener import listen
from tests.web.world import Answer, S3World, Wire, request_bytes, stop_listener

ROOT = "web.example.org"


class SiteWorld(S3World):
    def __init__(self, directory: Path, site_root: str | None = ROOT) -> None:
        super().__init__(directory)
        self._site_root = site_root

    async def __aenter__(self) -> Self:
        await super().__aenter__()
        self.sites = SiteContext(
            self.names,
            self.objects,
            self.clock,
            root_domain=self._site_root,
            has_layout=lambda: True,
            rules=self.buckets.hosts.rules,
        )
        self.site_listener = await listen(SiteService(self.sites), ["127.0.0.1:0"])
        self.site_port = self.site_listener.ports[0]
        return self

    async def __aexit__(self, *_: object) -> None:
        await stop_listener(self.site_listener)
        await super().__aexit__()

    async def site(
        self,
        name: str,
        pages: Mapping[str, bytes],
        document: WebsiteDocument | None = None,
        **settings: Any,
    ) -> None:
        """Create a bucket with these objects and serve it as a website."""
        assert (await self.call("PUT", f"/{name}")).status == 200
        for key, content in pages.items():
            await self.page(name, key, content)
        shown = document or {"index_document": "index.html", "error_document": None}
        bucket = self.names.resolve(name)
        await self.buckets.configure(bucket.id, {"website": {**shown, **settings}})

    async def page(self, bucket: str, key: str, content: bytes, **headers: str) -> Answer:
        """Store an object. Header names use `_` in place of `-`."""
        given = {name.replace("_", "-"): value for name, value in headers.items()}
        answer = await self.call("PUT", f"/{bucket}/{key}", body=content, headers=given)
        assert answer.status == 200, answer
        return answer

    async def visit(
        self,
        target: str,
        host: str = f"blog.{ROOT}",
        *,
        method: str = "GET",
        **headers: str,
    ) -> Answer:
        """Send a website request on a new connection. Header names use `_` in place of `-`."""
        given = {"Host": host} | {n.replace("_", "-"): value for n, value in headers.items()}
        return await self.send(request_bytes(method, target, given), method)

    async def send(self, data: bytes, method: str = "GET") -> Answer:
        wire = Wire(*await asyncio.open_connection("127.0.0.1", self.site_port))
        try:
            await wire.send(data)
            return await wire.answer(method)
        finally:
            wire.close()
