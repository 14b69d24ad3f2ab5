"""The objects that console handlers use: the console, its node, and the context of one request.

Each handler module defines `ROUTES`, a tuple of `Route`, and app.py lists the modules. A handler is
an `async def handler(ctx: RequestContext) -> web.StreamResponse`. On failure it raises AdminError
or a core error. Both reach the browser in the Admin API's error format.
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
from garage_lite.core.model.accounts import NODE_ADMIN, Account
from garage_lite.core.ports import Clock, Entropy, Files
from garage_lite.core.store.objects.memory_budget import MemoryBudget
from garage_lite.core.store.password_hash import PasswordHasher
from garage_lite.core.text.message import coded, said
from garage_lite.core.wire.pairing.protocol import PairingResponder
from garage_lite.privileged.client import PrivilegedClient
from garage_lite.privileged.protocol import Refused
from garage_lite.web.admin.protocol.context import AdminContext
from garage_lite.web.admin.protocol.errors import AdminError, bad_request
from garage_lite.web.admin.protocol.operation import AdminOperation
from garage_lite.web.admin.service import DOCUMENT, AdminEndpoint
from garage_lite.web.console.auth.account import NodeAccount
from garage_lite.web.console.auth.audit import AuditLog
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.auth.rate_limit import ACCOUNT_TRIES_MAX, LoginRateLimiter
from garage_lite.web.console.auth.second_factor import SecondFactor
from garage_lite.web.console.auth.sessions import LoginSession
from garage_lite.web.console.state.machine import Machine, OpenedBackup
from garage_lite.web.console.state.traffic_history import TrafficHistory
from garage_lite.web.console.state.updates import SystemUpdateState, Updates
from garage_lite.web.console.state.wizard_state import WizardProgress, WizardState
from garage_lite.web.http.origin import UNIX, Environment, joined
from garage_lite.web.i18n import console_text, request_language
from garage_lite.web.s3.protocol.context import S3Context
from garage_lite.web.server_messages import console_message
lazy from garage_lite.core.net.lan.mdns import MdnsResponder

SESSION_COOKIE: Final = "gl_s"
MARKER_HEADER: Final = "X-Garage-Lite"
"""The header that marks requests from the console's own pages."""
BODY_BYTES_MAX: Final = 256 * KIB
"""Maximum size of a form or JSON body. Upload handlers read their bodies themselves."""
BODY_SECONDS_MAX: Final = 30
FIELDS_MAX: Final = 64


HEADERS: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data: blob:;"
        " media-src 'self' blob:; connect-src 'self'; frame-src 'self'; form-action 'self';"
        " manifest-src 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Resource-Policy": "same-origin",
    # Not "no-referrer", because browsers would then also hide the Origin of a form submission.
    "Referrer-Policy": "same-origin",
    "Server": "garage-lite",
    "X-Content-Type-Options": "nosniff",
    "X-Frame-Options": "DENY",
}
"""Headers of every response. Pages run only the console's own scripts and cannot be framed."""


@dataclass(frozen=True, slots=True)
class BackupDisks:
    """The state of handlers/backups.py, which mounts and unmounts the disks for backups."""

    lock: asyncio.Lock = field(default_factory=asyncio.Lock)
    """Held while a destination of the scheduled backups changes."""
    carried: set[str] = field(default_factory=set)
    """The volumes that stay mounted while a friend's backup is copied."""


@dataclass(frozen=True, slots=True)
class AttachedNode:
    """The parts of the running node that the console uses."""

    api: AdminEndpoint
    """The HTTP handler of the Admin API."""
    admin: AdminContext
    """The context for admin operations, as in `operations.call(node.admin, "CreateBucket",
    {...})`."""
    s3: S3Context
    """The services for objects, uploads and listings."""
    history: TrafficHistory
    backup_disks: BackupDisks = field(default_factory=BackupDisks)


class Console:
    """The console's state, one per process. It serves requests before the node starts and after it
    stops."""

    def __init__(
        self,
        files: Files,
        directory: str,
        clock: Clock,
        entropy: Entropy,
        origin_check: OriginCheck,
    ) -> None:
        """`directory` holds the console's own small files. Raises DataDirError."""
        self.files, self.clock, self.entropy, self.origin_check = (
            files,
            clock,
            entropy,
            origin_check,
        )
        self.node: AttachedNode | None = None
        self.progress: WizardProgress | None = None
        """The setup wizard's progress, or None if the node has its own configuration file."""
        self.machine: Machine | None = None
        """The machine that the wizard sets up."""
        self.opened_backup: OpenedBackup | None = None
        """The backup that the wizard is about to restore."""
        self.privileged: PrivilegedClient | None = None
        """The client of the privileged service, which performs actions that need root. None unless
        the node is an appliance."""
        self.rate_limiter = LoginRateLimiter()
        self.name_limiter = LoginRateLimiter(ACCOUNT_TRIES_MAX, str)
        self.unknown_name_limiter = LoginRateLimiter(ACCOUNT_TRIES_MAX, str)
        """Separate, so that invented names can't push real ones out."""
        self.pending_logins: dict[str, tuple[str, object, float]] = {}
        """By name, for a login that waits for its second factor: its ticket, the credentials at
        its start, and the deadline."""
        self.unsaved_factors: dict[str, tuple[SecondFactor | None, SecondFactor]] = {}
        """By account id, a stored second factor and what it is after the codes used here."""
        self.next_stamps: dict[str, int] = {}
        """By id, for a session that is ending the other ones, its account's next `login_stamp`.
        The page's other requests must not fail while the nodes store the change."""
        self.last_administrators: dict[str, Account] = {}
        """While the node is stopped, those who may follow its repair or a move of its data."""
        self.audit = AuditLog(files, directory, clock)
        self.pairing = PairingResponder(entropy.token)
        """The state of the pairing by which a cluster node adds this machine to its cluster."""
        self.mdns: MdnsResponder | None = None
        """Discovers other nodes on the local network. None if the console is only reachable from
        this machine."""
        self.home_urls: Callable[[], list[str]] = list
        """Returns the addresses that a refusal suggests. It blocks."""
        self.updates: Updates | None = None
        """Installs an uploaded update, also while no node runs."""
        self.system_updates: SystemUpdateState | None = None
        """Only a flashed box has it."""
        self.old_data_dates: Callable[[], list[int] | None] | None = None
        """Only an appliance has it, for `NodeServices.old_data_dates` of each node it starts."""
        self.drive: Callable[[web.BaseRequest], Awaitable[web.StreamResponse]] | None = None
        """Serves WebDAV. None until a drive has been used."""
        self._own_hash = PasswordHasher(MemoryBudget(SLOW_HASH_BYTES))
        self.account = NodeAccount(files, directory, clock, entropy, self.slow_hash)

    @property
    def is_new(self) -> bool:
        """Whether this machine has been neither claimed nor paired yet."""
        return self.progress is not None and self.progress.state is WizardState.UNCLAIMED

    def is_fronted(self, request: web.BaseRequest) -> bool:
        """Return whether a proxy on this machine, or a trusted one, has ended the client's TLS.

        A foreign page can't make a browser send the header to another origin without a preflight.
        """
        if "X-Forwarded-Proto" not in request.headers:
            return False
        named = self.node.s3.settings.trusted_proxies if self.node else ()
        environment = Environment(self.clock, ("127.0.0.0/8", "::1", UNIX, *named))
        return environment.origin(request, joined(request.headers)).secure

    def slow_hash(self) -> PasswordHasher:
        """Return the password hasher. The console shares the node's hasher, so that its memory is
        counted once."""
        return self._own_hash if self.node is None else self.node.admin.access.tokens.hasher

    def require_privileged(self) -> PrivilegedClient:
        """Return the client of the privileged service. Raises Refused if there is none."""
        if self.privileged is None:
            raise Refused("absent")
        return self.privileged

    @contextlib.contextmanager
    def running(self, node: AttachedNode) -> Iterator[None]:
        """Attach `node` to the console for the duration of the block."""
        self.node, self.last_administrators = node, {}
        self._discard_ended_sessions()
        node.admin.catalog.on_account = self._discard_ended_sessions
        try:
            yield
        finally:
            node.admin.catalog.on_account = None
            self.node, accounts = None, node.admin.catalog.accounts()
            self.last_administrators = {each.id: each for each in accounts if each.is_admin}

    async def flush(self) -> None:
        """Finish writing the console's files, after the listeners and the node have stopped.

        If the disk hangs, the deadline of `ShutdownEvent` ends the process.
        """
        await asyncio.gather(self.account.flush(), self.audit.flush())

    def _discard_ended_sessions(self) -> None:
        """Remove the sessions that a change of their account has ended. They would otherwise work
        again after an earlier state of the account is restored from a backup or a snapshot."""
        assert self.node is not None
        catalog = self.node.admin.catalog

        def is_ended(session: LoginSession) -> bool:
            if (account := catalog.account(session.account)) is None:
                return catalog.has_deleted_account(session.account)
            return account.login_stamp not in (session.stamp, self.next_stamps.get(session.id))

        self.account.discard_sessions(is_ended)

    @property
    def now_s(self) -> float:
        """The monotonic time in seconds."""
        return self.clock.monotonic_us() / 1e6


@dataclass(slots=True)
class RequestContext:
    """One request that passed the Host and Origin check."""

    console: Console
    request: web.BaseRequest
    path_params: Mapping[str, str] = field(default_factory=dict)
    """The values of the `{name}` parameters in the route's path."""
    session: LoginSession | None = None
    """The login session. It can be None only on a public route."""
    account: Account | None = None
    """The session's named account. None for the node's own administrator."""
    unverified: AdminError | None = None
    """Why the node can't tell whether the cookie's account is active. `session` is then None."""
    operation: AdminOperation | None = None
    """The Admin API operation that the request calls, if any."""
    audited: dict[str, Any] = field(default_factory=dict)
    """The names for the request's audit entry. A handler may add some, but never a secret."""
    is_audited: bool = True
    """A handler clears this if the request neither changed anything nor was refused."""
    on_json: Callable[[Any], None] = lambda fields: None
    """Called with the body when a handler has parsed it as JSON."""
    offline: dict[str, Any] | None = None
    """Set while the node has no quorum: {"obstacle", "since"}. See offline.py."""
    own_copy: AttachedNode | None = None
    """If set, it takes the place of the node."""
    refusal: AdminError | None = None
    """Why the own copy does not serve this request, although the owner has allowed such reading."""

    @property
    def is_member(self) -> bool:
        return self.account is not None and not self.account.is_admin

    @property
    def account_id(self) -> str:
        return "" if self.account is None else self.account.id

    @property
    def user_name(self) -> str:
        return NODE_ADMIN if self.account is None else self.account.name

    @property
    def node(self) -> AttachedNode:
        """The running node. Raises AdminError if the node is not running."""
        if self.console.node is None:
            raise AdminError("ServiceUnavailable", "The node is not running yet.")
        return self.own_copy or self.console.node

    @property
    def progress(self) -> WizardProgress:
        """The wizard's progress, for a handler that has checked that there is a wizard."""
        assert self.console.progress is not None
        return self.console.progress

    @property
    def machine(self) -> Machine:
        """The machine that the wizard sets up, under the same condition as `progress`."""
        assert self.console.machine is not None
        return self.console.machine

    @property
    def appliance(self) -> Machine:
        """The appliance. Raises AdminError if there is none, or its node is not running."""
        if self.console.machine is None or self.console.node is None:
            raise AdminError("InvalidRequest", self.t("box.refused_absent"))
        return self.console.machine

    @property
    def language(self) -> str:
        return request_language(self.request.cookies, self.request.headers)

    def t(self, key: str, **values: object) -> str:
        """Return a text in the user's language. The result is not HTML-escaped."""
        return console_text(self.language, key, **values)

    def message(self, english: str) -> str:
        """Return a message of the server, such as an error, in the user's language."""
        return console_message(self.language, english)

    async def with_home_urls(self, refusal: str) -> str:
        """Add the addresses at which the console works to a refusal."""
        urls = await asyncio.to_thread(self.console.home_urls)
        return f"{refusal} {self.t('guard.use', urls=', '.join(urls))}" if urls else refusal

    def stream(self, status: int = 200) -> web.StreamResponse:
        """Return a response whose body is written after `await response.prepare(ctx.request)`."""
        return web.StreamResponse(status=status, headers=HEADERS)

    async def body(self) -> bytes:
        """Read a small request body. Raises AdminError if it is too long or arrives too slowly."""
        body = bytearray()
        try:
            async with asyncio.timeout(BODY_SECONDS_MAX):
                while chunk := await self.request.content.readany():
                    body += chunk
                    if len(body) > BODY_BYTES_MAX:
                        raise bad_request(
                            coded(
                                "request.too_long",
                                t"the body is longer than {BODY_BYTES_MAX} bytes",
                                names="bytes",
                            )
                        )
        except TimeoutError as error:
            raise bad_request(
                coded("request.too_slow", "the body did not arrive in time")
            ) from error
        return bytes(body)

    async def json(self) -> dict[str, Any]:
        """Parse the body as a JSON object. Raises AdminError."""
        try:
            found = json.loads(await self.body() or b"{}")
        except (ValueError, RecursionError) as error:
            raise bad_request(said(t"the body is not valid JSON: {error}")) from error
        if not isinstance(found, dict):
            raise bad_request("the body is not a JSON object")
        self.on_json(found)
        return found

    async def form(self) -> dict[str, str]:
        """Parse the body as a URL-encoded form. If a name is repeated, the last value wins. Raises
        AdminError."""
        try:
            text = (await self.body()).decode("ascii")
            pairs = parse_qsl(
                text, keep_blank_values=True, errors="strict", max_num_fields=FIELDS_MAX
            )
        except ValueError as error:
            raise bad_request("the form can't be read") from error
        return dict(pairs)


Handler = Callable[[RequestContext], Awaitable[web.StreamResponse]]


class AccessLevel(Enum):
    """The authentication that a route requires."""

    PUBLIC = "anybody"
    MEMBER = "member"
    """Any account. The handler checks the member's rights (state/rights.py)."""
    ADMIN = "admin"


@dataclass(frozen=True, slots=True)
class Route:
    """A method and path with its handler.

    `{name}` in the path matches one segment. `{name*}` at the end matches the rest, including
    slashes.
    """

    method: str
    path: str
    handler: Handler
    access: AccessLevel = AccessLevel.ADMIN
    form: bool = False
    """Whether an HTML form sends the request. Other requests need the application/json content type
    or the X-Garage-Lite header."""
    operation: str | None = None
    """The Admin API operation that the handler calls with the request's body."""


def as_json(value: Any, status: int = 200) -> web.Response:
    """Return a JSON response for an endpoint below /api/."""
    text = json.dumps(value, ensure_ascii=False, allow_nan=False)
    response = web.Response(status=status, text=text, content_type="application/json")
    response[DOCUMENT] = value
    return response
