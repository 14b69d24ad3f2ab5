"""A whole node in this process, and a client for each of its ports."""

from __future__ import annotations

import asyncio
import json
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, contextmanager
from itertools import count
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import patch
from urllib.parse import parse_qsl, quote

from garage_lite.config import from_table
from garage_lite.config.secret_files import GlobalFlags
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.core.net.mesh.mesh import Mesh
from garage_lite.core.net.rpc.identity import load_or_create_node_key
from garage_lite.core.net.rpc.peers import Cluster, Endpoints
from garage_lite.node import Platform, running_node
from garage_lite.server.auto_update import taking_updates
from garage_lite.server.listeners import open_listeners
from garage_lite.server.main import mesh_settings
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.systemd import SystemdNotifier
from garage_lite.web.admin.operations import call
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.listener import ConsoleListeners
from garage_lite.web.console.state.context import Console
from garage_lite.web.console.state.wizard_state import WizardProgress, WizardState
from tests.rights.table import Row
from tests.support.node_settings import settings
from tests.support.process import Key, free_ports
from tests.support.sigv4 import Reply, Signer
from tests.web.forms import BOUNDARY, form_body, signed_fields
from tests.web.world import Wire, request_bytes

PASSWORD = "four-quiet-rivers"
MASTER_TOKEN, METRICS_TOKEN = "the-master-token", "the-metrics-token"
FROM_AFAR = {"x-forwarded-for": "203.0.113.7"}
"""A request with a proxy's header does not count as one from the home network."""


class Box:
    def __init__(self, console: Console, ports: dict[str, int]) -> None:
        self.console, self.ports = console, ports
        self._wires: dict[str, Wire] = {}
        self._numbers = count(1000)

    async def set_up(self) -> None:
        """Claim the node, and get `admin_cookie` and `root`, a key that may do everything."""
        form = f"code={self.console.account.setup_code()}&password={PASSWORD}"
        self.admin_cookie = await self.cookie_from("/setup/claim", form)
        await self.do("CreateAccount", name="root", administrator=True)
        self.root = Key.of(await self.do("CreateKey", account="root"))

    def new_name(self, start: str) -> str:
        return f"{start}{next(self._numbers)}"

    async def do(self, operation: str, **parameters: Any) -> Any:
        """Run an admin operation with all rights."""
        return await call(self.console.node.admin, operation, parameters)

    async def cookie_from(self, target: str, form: str) -> str:
        reply = await self.browse("", Row("", "POST", target, form=form))
        return reply.headers["set-cookie"].partition(";")[0]

    async def ask(self, cookie: str, method: str, target: str, **fields: Any) -> Any:
        """Send a request to the console, which must succeed."""
        reply = await self.browse(cookie, Row("", method, target, body=json.dumps(fields)))
        assert reply.status == 200, reply
        return json.loads(reply.body)

    async def prepare(self, method: str, target: str, **fields: Any) -> Reply:
        """Send an S3 request with all rights, which must succeed."""
        reply = await self.signed(self.root, Row("", method, target, **fields))
        assert reply.status < 300, reply
        return reply

    async def jobs_ended(self) -> None:
        running = self.console.node.admin.workers.runner.running_jobs()
        await asyncio.gather(*(job.task for job in running))

    @contextmanager
    def earlier(self, seconds: int) -> Iterator[None]:
        """Backdate the links and invitations that are made in this block."""
        then_ms = self.console.clock.now_ms() - 1000 * seconds
        with patch.object(SystemClock, "now_ms", lambda _: then_ms):
            yield

    @contextmanager
    def with_wizard(self, state: str, **machine: Any) -> Iterator[WizardProgress]:
        """Give the node a wizard in this state, and a machine that can do nothing."""
        progress = WizardProgress(self.console.files, self.console.account.directory)
        progress.state, progress.drafts = WizardState(state), {}
        idle = SimpleNamespace(restorer=SimpleNamespace(progress=None), failure="", **machine)
        with patch.multiple(self.console, progress=progress, machine=idle):
            yield progress

    # --- the clients

    def host(self, port: str) -> str:
        return f"127.0.0.1:{self.ports[port]}"

    async def browse(self, cookie: str, row: Row, password: str = PASSWORD) -> Reply:
        headers = {"origin": f"http://{self.host('admin')}", "cookie": cookie}
        headers |= {"x-garage-lite": "1", "x-garage-lite-password": password}
        return await self.send("admin", row, headers)

    async def signed(self, key: Key | None, row: Row, service: str = "s3") -> Reply:
        """Send a request to S3 or K2V. Without a key, it is anonymous."""
        if row.form:
            return await self._post_object(key, row)
        if key is None:
            return await self.send(service, row, {})
        path, _, query = row.target.partition("?")
        pairs = sorted(parse_qsl(query, keep_blank_values=True))
        query = "&".join(f"{name}={quote(value, safe='')}" for name, value in pairs)
        login = self.host(service), key.access_key, key.secret_key, "garage"
        headers = Signer(*login, service=service).sign(row.method, path, query, extra=row.headers)
        return await self.send(service, row, headers)

    async def _post_object(self, key: Key | None, row: Row) -> Reply:
        fields = dict(parse_qsl(row.form))
        if key is not None:
            conditions = [{"bucket": row.target[1:]}, *({n: v} for n, v in fields.items())]
            login = SimpleNamespace(id=key.access_key, secret=key.secret_key)
            fields |= signed_fields(login, conditions)
        posted = Row("", "POST", row.target, body=form_body(fields, b"x", "x.txt").decode())
        kind = f"multipart/form-data; boundary={BOUNDARY}"
        return await self.send("s3", posted, {"content-type": kind})

    async def send(self, port: str, row: Row, headers: Mapping[str, str]) -> Reply:
        body = (row.form or row.body).encode("latin-1")
        sent = {"host": self.host(port), "content-length": str(len(body)), **headers, **row.headers}
        if row.form:
            sent["content-type"] = "application/x-www-form-urlencoded"
        if port not in self._wires:
            self._wires[port] = Wire(*await asyncio.open_connection("127.0.0.1", self.ports[port]))
        wire = self._wires[port]
        await wire.send(request_bytes(row.method, row.target, sent, body))
        answer = await wire.answer(row.method)
        content = answer.body
        if "transfer-encoding" in answer.headers and row.method != "HEAD":
            while size := int(await wire.reader.readline(), 16):
                content += (await wire.reader.readexactly(size + 2))[:-2]
            await wire.reader.readline()
        if answer.headers.get("connection") == "close":
            self._wires.pop(port).close()
        return Reply(answer.status, answer.headers, content)

    def close(self) -> None:
        for wire in self._wires.values():
            wire.close()


_SHORTCUTS = {
    "garage_lite.core.store.password_hash.NEW_HASH_BYTES": 8192,
    "garage_lite.core.store.password_hash.give_back_free_memory": lambda: None,
    "garage_lite.web.http.rate_limit.TokenRateLimiter.failed": lambda *_: None,
    "garage_lite.web.console.auth.rate_limit.LoginRateLimiter.wait_seconds": lambda *_: 0,
    "garage_lite.web.http.server.LAST_REQUESTS_SECONDS": 0,
    "garage_lite.web.console.handlers.audit.record": lambda *_: None,
    "os.fsync": lambda _: None,
    "os.fdatasync": lambda _: None,
}
"""Hashes, syncs and the audit log would take most of the time. Rate limits would hide refusals."""


@asynccontextmanager
async def running_box(
    directory: Path, *, is_claimed: bool = True, **admin: Any
) -> AsyncIterator[Box]:
    """`admin` has further settings of the admin port."""
    ports = dict(zip(("s3", "k2v", "admin", "web"), free_ports(4), strict=True))
    at = {name: f"127.0.0.1:{port}" for name, port in ports.items()}
    table = settings(
        directory,
        s3_api={"s3_region": "garage", "api_bind_addr": at["s3"]},
        k2v_api={"api_bind_addr": at["k2v"]},
        s3_web={"bind_addr": at["web"], "root_domain": ".web.localhost"},
        admin={"api_bind_addr": at["admin"], "admin_token": MASTER_TOKEN, **admin},
    )
    config = from_table(table, None, GlobalFlags())
    files, clock, entropy, endpoints = LocalFiles(), SystemClock(), SystemEntropy(), Endpoints()
    async with AsyncExitStack() as stack:
        for name, value in _SHORTCUTS.items():
            stack.enter_context(patch(name, value))
        files.make_directory(config.metadata_dir)
        key = load_or_create_node_key(files, config.metadata_dir, entropy)
        mesh = Mesh(mesh_settings(config), key, endpoints, clock, entropy, list)
        cluster = Cluster(
            key.node, endpoints, mesh, clock_is_sane=lambda: True, has_duplicate_id=lambda: False
        )
        platform = Platform(files, clock, entropy, cluster=cluster)
        console = Console(files, config.metadata_dir, clock, entropy, OriginCheck([]))
        stack.push_async_callback(console.flush)
        enter, notifier = stack.enter_async_context, SystemdNotifier({}, 0, clock.monotonic_us)
        updaters = await enter(taking_updates(console, lambda: False))
        node = await enter(running_node(config, key, platform))
        await node.layout.use_single_node(10**9)
        await enter(open_listeners(node, mesh, notifier, ConsoleListeners(console), updaters))
        box = Box(console, ports)
        stack.callback(box.close)
        if is_claimed:
            await box.set_up()
        yield box
