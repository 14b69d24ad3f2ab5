"""A complete in-process node with its K2V endpoint on a real socket, and a client for it.

async with K2vWorld(tmp_path) as w:
    await w.call("PUT", "/bucket/pk", "sort_key=sk", b"value")
    answer = await w.call("GET", "/bucket/pk", "sort_key=sk")
    assert answer.json == ["dmFsdWU="]
"""

from __future__ import annotations

import hashlib
import json
from collections.abc import Mapping
from contextlib import AsyncExitStack
from dataclasses import dataclass
from io import BytesIO
from pathlib import Path
from typing import Any, Self

import aiohttp
from botocore.auth import SigV4Auth
from botocore.awsrequest import AWSRequest
from botocore.credentials import Credentials
from yarl import URL

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.limits import MIB
from garage_lite.core.model.access_keys import AccessKey
from garage_lite.core.model.buckets import Permission
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.node import Node, Platform, running_node
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.web.k2v.context import K2vContext
from garage_lite.web.k2v.service import K2vService
from tests.support.node_settings import settings
from tests.web.listener import listen
from tests.web.world import stop_listener

REGION = "garage"
BUCKET = "bucket"
TOKEN = "x-garage-causality-token"


@dataclass(frozen=True)
class Answer:
    status: int
    headers: Mapping[str, str]
    """Keyed by lower-case name."""
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)

    @property
    def token(self) -> str:
        return self.headers[TOKEN]

    @property
    def code(self) -> str:
        """The error code of an error response."""
        assert self.headers["content-type"] == "application/json"
        assert set(self.json) == {"code", "message", "region", "path"}
        return str(self.json["code"])


class K2vWorld:
    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._stack = AsyncExitStack()
        self.node: Node
        self.key: AccessKey

    async def __aenter__(self) -> Self:
        config = from_table(settings(self._directory), None, GlobalFlags())
        world = Platform(LocalFiles(), SystemClock(), SystemEntropy())
        world.files.make_directory(config.metadata_dir)
        key = load_or_create_node_key(world.files, config.metadata_dir, world.entropy)
        enter = self._stack.enter_async_context
        self.node = await enter(running_node(config, key, world, log_file_bytes=MIB))
        await self.node.layout.use_single_node(10**9)
        self.key = await self.new_key(Permission.NONE)
        self.bucket_id = await self.node.buckets.create(global_alias=BUCKET)
        await self.node.buckets.allow(self.bucket_id, self.key.id, Permission.ALL)
        node = self.node
        context = K2vContext(
            node.catalog,
            node.k2v,
            world.clock,
            REGION,
            strict_region=True,
            has_layout=lambda: node.layout.ready,
        )
        self.listener = await listen(K2vService(context), ["127.0.0.1:0"])
        self._stack.push_async_callback(stop_listener, self.listener)
        self._stack.callback(node.k2v.end_polls)
        self._session = await enter(aiohttp.ClientSession(auto_decompress=False))
        return self

    async def __aexit__(self, *_: object) -> None:
        await self._stack.aclose()

    async def new_key(self, rights: Permission) -> AccessKey:
        key = await self.node.keys.create("key")
        if rights:
            await self.node.buckets.allow(self.bucket_id, key.id, rights)
        return key

    # --- client

    def signed(
        self,
        method: str,
        path: str,
        query: str = "",
        body: bytes = b"",
        headers: Mapping[str, str] | None = None,
        key: AccessKey | None = None,
        service: str = "k2v",
    ) -> AWSRequest:
        """Return a request that is signed as botocore signs for services other than S3."""
        url = f"http://127.0.0.1:{self.listener.ports[0]}{path}" + (f"?{query}" if query else "")
        request = AWSRequest(method, url, headers=dict(headers or {}), data=body)
        request.headers["X-Amz-Content-SHA256"] = hashlib.sha256(body).hexdigest()
        key = key or self.key
        SigV4Auth(Credentials(key.id, key.secret), service, REGION).add_auth(request)
        return request

    async def call(
        self,
        method: str,
        path: str,
        query: str = "",
        body: bytes | list[Any] | dict[str, Any] = b"",
        headers: Mapping[str, str] | None = None,
        key: AccessKey | None = None,
        service: str = "k2v",
    ) -> Answer:
        """Send a signed request. `path` and `query` are sent exactly as given."""
        data = body if isinstance(body, bytes) else json.dumps(body).encode()
        return await self.send(self.signed(method, path, query, data, headers, key, service))

    async def send(self, request: AWSRequest) -> Answer:
        skipped = ("Accept", "User-Agent", "Content-Type")
        async with self._session.request(
            request.method,
            URL(request.url, encoded=True),
            headers=dict(request.headers),
            data=BytesIO(request.data),
            skip_auto_headers=skipped,
        ) as reply:
            names = {name.lower(): value for name, value in reply.headers.items()}
            return Answer(reply.status, names, await reply.read())

    # --- shorthands for operations

    async def put(self, sk: str, value: bytes, token: str | None = None) -> None:
        headers = {TOKEN: token} if token else None
        answer = await self.call("PUT", f"/{BUCKET}/pk", f"sort_key={sk}", value, headers)
        assert answer.status == 204, answer

    async def read(self, sk: str, accept: str | None = None) -> Answer:
        headers = {"Accept": accept} if accept else None
        return await self.call("GET", f"/{BUCKET}/pk", f"sort_key={sk}", headers=headers)
