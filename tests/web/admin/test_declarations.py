"""Checks the declarations of the admin operations against the console's routes, scripts and texts.
test_openapi.py checks them against the OpenAPI document."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Awaitable, Callable
from dataclasses import replace
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import aiohttp
import pytest
import pytest_asyncio

import garage_lite
from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.services.operations import OPERATIONS
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.web.admin.protocol.auth import TokenCheck
from garage_lite.web.admin.service import AdminEndpoint, open_port
from garage_lite.web.console.app import serve
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.routes import MODULES
from garage_lite.web.console.state.context import Console
from garage_lite.web.i18n import texts
from tests.web.admin.conftest import Lone

SOURCE = Path(garage_lite.__file__).parent
PASSWORD = "a long password"
READING_VERBS = ("Browse", "Check", "Get", "Inspect", "List", "Preview")


def test_every_declaration_is_in_the_table_once() -> None:
    declaration = re.compile(r"^@(?:reads|changes)\(\s*ops\.(\w+)", re.M)
    found = [
        name for path in SOURCE.rglob("*.py") for name in declaration.findall(path.read_text())
    ]
    assert sorted(found) == sorted(OPERATIONS)


def test_only_operations_that_read_escape_the_audit_log_or_the_check_of_the_token() -> None:
    for name, each in OPERATIONS.items():
        if each.audit_text is None or each.token is not TokenCheck.CONFIRMED:
            assert name.startswith(READING_VERBS), name


@pytest.mark.parametrize("language", ["en", "fr"])
def test_every_operation_that_changes_something_has_a_sentence(language: str) -> None:
    wanted = {each.audit_text for each in OPERATIONS.values()} - {None}
    assert len(wanted) > 50 and wanted - texts(language).keys() == set()


def test_the_consoles_routes_have_the_method_of_their_operation() -> None:
    routes = [route for module in MODULES for route in module.ROUTES if route.operation]
    assert routes and all(OPERATIONS[each.operation].method == each.method for each in routes)


def test_the_consoles_scripts_call_operations_as_they_are_declared() -> None:
    scripts = "".join(path.read_text() for path in (SOURCE / "web/console/static").rglob("*.js"))
    reads = re.findall(r'\bread\("(\w+)"(?:, \{([^{}]*)\})?', scripts)
    changes = re.findall(r'\bchange\("(\w+)"', scripts)
    on_node = re.findall(r'\bonNode\([^,]+, "(\w+)"(,?)', scripts)
    assert reads and changes and on_node
    for name, query in reads:
        assert OPERATIONS[name].method == "GET", name
        assert set(re.findall(r"(?:^|,) *(\w+)", query)) <= set(OPERATIONS[name].query), name
    assert [name for name in changes if OPERATIONS[name].method != "POST"] == []
    for name, has_body in on_node:
        assert OPERATIONS[name].per_node, name
        assert OPERATIONS[name].method == ("POST" if has_body else "GET"), name


class Browser(SimpleNamespace):
    """Logged in to a console whose operations only note that they ran."""

    ask: Callable[..., Awaitable[tuple[int, Any]]]
    console: Console
    ran: list[str]


@pytest_asyncio.fixture
async def browser(lone: Lone, tmp_path: Path) -> AsyncIterator[Browser]:
    ran: list[str] = []

    def stand_in(declared: Any) -> Any:
        async def note(context: Any, request: Any) -> None:
            ran.append(declared.name)

        if declared.query == ("id",) or declared.bearer_member:
            return replace(declared, run=note)
        without_parameters = type(declared.signature)(declared.name, "Operation[None, None]")
        return replace(declared, signature=without_parameters, run=note)

    noting = {name: stand_in(each) for name, each in OPERATIONS.items()}
    admin = replace(lone.context, operations=noting)
    console = Console(LocalFiles(), str(tmp_path), SystemClock(), SystemEntropy(), OriginCheck([]))
    port = await open_port(partial(serve, console), "127.0.0.1:0")
    url, cookies = f"http://127.0.0.1:{port.port}", aiohttp.CookieJar(unsafe=True)
    async with aiohttp.ClientSession(url, headers={"Origin": url}, cookie_jar=cookies) as client:

        async def ask(method: str, path: str, password: str = "") -> tuple[int, Any]:
            headers = {"X-Garage-Lite": "1", "X-Garage-Lite-Password": password}
            query = {"node": "self", "id": "x"}
            async with client.request(method, path, params=query, headers=headers) as response:
                return response.status, await response.json()

        claim = {"code": console.account.setup_code(), "password": PASSWORD}
        (await client.post("/setup/claim", data=claim, allow_redirects=False)).close()
        console.node = SimpleNamespace(admin=admin, api=AdminEndpoint(admin))
        yield Browser(ask=ask, console=console, ran=ran)
    await port.stop()
    await console.audit._saving


@pytest.mark.tier("medium")
async def test_the_console_audits_as_declared(browser: Browser) -> None:
    async def is_password(text: str) -> bool:  # the real check is slow on purpose
        return text == PASSWORD

    browser.console.account.is_password = is_password
    paths = {f"/v2/{name}": name for name in OPERATIONS}
    paths |= {"/v1/layout/apply": "ApplyClusterLayout", "/api/recovery-kit": "CreateRecoveryKit"}
    for path, name in paths.items():
        wanted, logged = OPERATIONS[name], len(browser.console.audit.entries())
        browser.ran.clear()
        status, _ = await browser.ask(wanted.method, path, PASSWORD)
        assert (status, browser.ran) == (200, [name]), path
        assert len(browser.console.audit.entries()) - logged == bool(wanted.audit_text), path
    _, listed = await browser.ask("GET", "/api/password-operations")
    assert {"ApplyClusterLayout", "AcceptLosses", "CreateAdminToken"} <= set(listed)
    assert "CreateBucket" not in listed


async def test_repeated_calls_share_an_entry_only_if_declared(browser: Browser) -> None:
    for name in ("EmptyBucket", "EmptyBucket", "CreateKey", "CreateKey"):
        await browser.ask("POST", f"/v2/{name}")
    actions = [entry["action"] for entry in browser.console.audit.entries()]
    assert actions == ["CreateKey", "CreateKey", "EmptyBucket", "POST /setup/claim"]


async def test_polling_while_the_node_is_stopped_is_not_audited(browser: Browser) -> None:
    browser.console.node = None
    assert (await browser.ask("POST", "/v2/ListWorkers"))[0] == 503
    assert [entry["action"] for entry in browser.console.audit.entries()] == ["POST /setup/claim"]
