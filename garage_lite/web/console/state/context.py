"""What the console's handlers work with: the console, the node behind it, one visit.

A module of pages has `ROUTES`, a tuple of `Route`; app.py lists the modules. A handler is an
`async def handler(visit: Visit) -> web.StreamResponse`. It raises AdminError, or one of the core's
errors, for what goes wrong; both reach the browser as the Admin API tells them.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass, field
from enum import Enum
from typing import Any, Final
from urllib.parse import parse_qsl

from aiohttp import web

from garage_lite.core.limits import KIB, SLOW_HASH_BYTES
from garage_lite.core.net.lan.mdns import Surroundings
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.store.objects.memory_budget import Budget
from garage_lite.core.store.password_hash import SlowHash
from garage_lite.core.wire.pairing.protocol import Adoption
from garage_lite.privileged.client import Caretaker
from garage_lite.updates.package import Offer
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.service import AdminEndpoint
from garage_lite.web.console.auth.account import Account
from garage_lite.web.console.auth.audit import Audit
from garage_lite.web.console.auth.origin_check import Guard
from garage_lite.web.console.auth.rate_limit import Attempts
from garage_lite.web.console.auth.sessions import Session
from garage_lite.web.console.state.machine import Machine
from garage_lite.web.console.state.traffic_history import History
from garage_lite.web.console.state.wizard_state import Progress, State
from garage_lite.web.i18n import LANGUAGES, preferred, say
from garage_lite.web.s3.protocol.context import S3Context

SESSION_COOKIE: Final = "gl_s"
LANGUAGE_COOKIE: Final = "gl_lang"
MARK: Final = "X-Garage-Lite"
"""A header of the requests that the console's own pages make."""
BODY_BYTES_MAX: Final = 256 * KIB
"""Of a form, or of JSON; uploads are read by their handlers."""
BODY_SECONDS_MAX: Final = 30
FIELDS_MAX: Final = 64


HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:;"
        " media-src 'self' blob:; connect-src 'self'; frame-src 'self'; form-action 'self';"
        " base-uri 'none'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Resource-Policy": "same-origin",
    # Not "no-referrer": browsers then hide the Origin of a form, too.
    "Referrer-Policy": "same-origin",
    "Server": "garage-lite",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
"""Of every answer: pages run our own scripts alone, and no other page frames them."""


@dataclass(frozen=True, slots=True)
class RunningNode:
    """The node that the console belongs to, while it runs."""

    api: AdminEndpoint
    """The Admin API over HTTP."""
    admin: AdminContext
    """What its operations work with; `operations.call(node.admin, "CreateBucket", {...})`."""
    s3: S3Context
    """Objects, uploads, listings."""
    slow_hash: SlowHash
    history: History


class Console:
    """One for the process. It answers before there is a node, and when there is none any more."""

    def __init__(
        self,
        files: Files,
        directory: str,
        clock: Clock,
        entropy: Entropy,
        guard: Guard,
    ) -> None:
        """`directory`: where it keeps its own small files. Raises DataDirError."""
        self.files, self.clock, self.entropy, self.guard = files, clock, entropy, guard
        self.node: RunningNode | None = None
        self.progress: Progress | None = None
        """Of the setup wizard; None where the node has a configuration of its own."""
        self.machine: Machine | None = None
        """What the wizard sets up."""
        self.caretaker: Caretaker | None = None
        """Does what only root can do; None where the node is nobody's appliance."""
        self.attempts = Attempts()
        self.audit = Audit(files, directory, clock)
        self.adoption = Adoption(entropy.token)
        """By which a node of a cluster takes this box in."""
        self.surroundings: Surroundings | None = None
        """Who else is on this network; None where the console is on this machine alone."""
        self.updating = asyncio.Lock()
        """Held while a new version of the program is taken in."""
        self.offer = Offer(files, directory)
        """Where a new version of the package waits for the caretaker."""
        self.checked_version = ""
        """One that was taken in, signed and whole."""
        self.installing: asyncio.Task[None] | None = None
        """The caretaker's work on it."""
        self.failed_version: tuple[str, str] | None = None
        """The newest package that could not be installed, and why."""
        self._own_hash = SlowHash(Budget(SLOW_HASH_BYTES))
        self.account = Account(files, directory, clock, entropy, self.slow_hash)

    @property
    def is_new(self) -> bool:
        """Whether this is a box that nobody has claimed or taken in yet."""
        return self.progress is not None and self.progress.state is State.UNCLAIMED

    def slow_hash(self) -> SlowHash:
        """One for all that a node hashes: its memory is then counted once."""
        return self._own_hash if self.node is None else self.node.slow_hash

    @contextlib.contextmanager
    def running(self, node: RunningNode) -> Iterator[None]:
        """Meanwhile this node is behind the console."""
        self.node = node
        try:
            yield
        finally:
            self.node = None

    @property
    def now_s(self) -> float:
        """Seconds on a clock that never jumps."""
        return self.clock.monotonic_us() / 1e6


@dataclass(slots=True)
class Visit:
    """One request that the guard let in."""

    console: Console
    request: web.BaseRequest
    parts: Mapping[str, str] = field(default_factory=dict)
    """What stood in the path where the route has `{name}`."""
    session: Session | None = None
    """None only where a route is open to anybody."""

    @property
    def node(self) -> RunningNode:
        """Raises AdminError while none runs."""
        if self.console.node is None:
            raise AdminError("ServiceUnavailable", "The node is not running yet.")
        return self.console.node

    @property
    def language(self) -> str:
        chosen = self.request.cookies.get(LANGUAGE_COOKIE, "")
        if chosen in LANGUAGES:
            return chosen
        return preferred(self.request.headers.get("Accept-Language", ""))

    def t(self, key: str, **values: object) -> str:
        """A text in the visitor's language. It is no HTML yet."""
        return say(self.language, key, **values)

    def stream(self, status: int = 200, **headers: str) -> web.StreamResponse:
        """An answer whose body the handler writes after `await response.prepare(visit.request)`;
        `headers` with "_" for "-"."""
        named = {name.replace("_", "-"): value for name, value in headers.items()}
        return web.StreamResponse(status=status, headers={**HEADERS, **named})

    async def body(self) -> bytes:
        """All of a small body. Raises AdminError where it is too long or too slow."""
        body = bytearray()
        try:
            async with asyncio.timeout(BODY_SECONDS_MAX):
                while chunk := await self.request.content.readany():
                    body += chunk
                    if len(body) > BODY_BYTES_MAX:
                        raise bad_request(f"the body is longer than {BODY_BYTES_MAX} bytes")
        except TimeoutError as error:
            raise bad_request("the body did not arrive in time") from error
        return bytes(body)

    async def json(self) -> dict[str, Any]:
        """The body's JSON object. Raises AdminError."""
        try:
            found = json.loads(await self.body() or b"{}")
        except (ValueError, RecursionError) as error:
            raise bad_request(f"the body is no valid JSON: {error}") from error
        if not isinstance(found, dict):
            raise bad_request("the body is no JSON object")
        return found

    async def form(self) -> dict[str, str]:
        """The fields of an HTML form (urlencoded), the last of equal names. Raises AdminError."""
        try:
            text = (await self.body()).decode("ascii")
            pairs = parse_qsl(
                text, keep_blank_values=True, errors="strict", max_num_fields=FIELDS_MAX
            )
        except ValueError as error:
            raise bad_request("the form can't be read") from error
        return dict(pairs)


Handler = Callable[[Visit], Awaitable[web.StreamResponse]]


class Who(Enum):
    """Whom a route answers."""

    ANYBODY = "anybody"
    ADMIN = "admin"


@dataclass(frozen=True, slots=True)
class Route:
    """`{name}` in the path is one segment, `{name*}` at its end all that follows, slashes too."""

    method: str
    path: str
    handler: Handler
    who: Who = Who.ADMIN
    form: bool = False
    """Whether an HTML form sends it; others must say application/json or X-Garage-Lite."""


def as_json(value: Any, status: int = 200) -> web.Response:
    """An answer of the endpoints below /api/."""
    return web.Response(
        status=status,
        text=json.dumps(value, ensure_ascii=False, allow_nan=False),
        content_type="application/json",
    )
