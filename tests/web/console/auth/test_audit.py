"""Tests for the audit log: what is recorded, how long it is kept, and that it holds no secrets."""

from __future__ import annotations

import asyncio
import json
from functools import partial
from pathlib import Path
from types import SimpleNamespace

import aiohttp

from garage_lite.core.disk.fs.files import LocalFiles
from garage_lite.system import SystemClock, SystemEntropy
from garage_lite.web.admin.service import open_port
from garage_lite.web.console.app import serve
from garage_lite.web.console.auth.audit import LINES_MAX, NAME, AuditLog
from garage_lite.web.console.auth.origin_check import OriginCheck
from garage_lite.web.console.handlers.audit import details_of, show
from garage_lite.web.console.state.context import Console
from tests.core.tables_on_disk import TurnedClock
from tests.web.admin.conftest import Lone, lone

__all__ = ["lone"]


async def saved(audit: AuditLog) -> None:
    assert audit._saving is not None
    await asyncio.wait([audit._saving])


async def test_changes_are_kept_over_a_restart(tmp_path: Path) -> None:
    audit = AuditLog(LocalFiles(), str(tmp_path), TurnedClock())
    audit.record("POST", "/v2/DeleteBucket", "b1", "192.0.2.1", 200)
    audit.record("DELETE", "/api/sessions/all", "", "192.0.2.1", 200)
    for method, path in (
        ("GET", "/v2/ListBuckets"),
        ("PUT", "/api/objects/photos/uploads/1/parts/2"),
        ("POST", "/api/pairing/look"),
    ):
        audit.record(method, path, "", "192.0.2.1", 200)
    await saved(audit)
    first, second = AuditLog(LocalFiles(), str(tmp_path), TurnedClock()).entries()
    assert first["action"] == "DELETE /api/sessions/all"
    assert (second["action"], second["about"], second["status"]) == ("DeleteBucket", "b1", 200)
    assert (tmp_path / NAME).stat().st_mode & 0o777 == 0o600


async def test_it_is_bounded_and_a_damaged_one_keeps_nobody_out(tmp_path: Path) -> None:
    (tmp_path / NAME).write_text("{")
    audit = AuditLog(LocalFiles(), str(tmp_path), TurnedClock())
    for number in range(LINES_MAX + 10):
        audit.record("POST", "/v2/CreateKey", "x" * 10_000, None, number)
    await saved(audit)
    lines = audit.entries()
    assert len(lines) == LINES_MAX and lines[0]["status"] == LINES_MAX + 9
    assert (tmp_path / NAME).stat().st_size < 512 * 1024
    assert len(AuditLog(LocalFiles(), str(tmp_path), TurnedClock()).entries()) == LINES_MAX


async def test_only_authenticated_requests_are_recorded(tmp_path: Path) -> None:
    console = Console(LocalFiles(), str(tmp_path), SystemClock(), SystemEntropy(), OriginCheck([]))
    code = console.account.setup_code()
    port = await open_port(partial(serve, console), "127.0.0.1:0")
    url, cookies = f"http://127.0.0.1:{port.port}", aiohttp.CookieJar(unsafe=True)
    async with aiohttp.ClientSession(url, headers={"Origin": url}, cookie_jar=cookies) as client:

        async def post(path: str, **form: str) -> int:
            async with client.post(path, data=form, allow_redirects=False) as response:
                return response.status

        statuses = [
            await post("/logout"),
            await post("/setup/claim", code=code, password="a long password"),
            await post("/logout"),
            await post("/logout"),
            await post("/login", password="a long password"),
        ]
    await port.stop()
    await saved(console.audit)
    assert statuses == [303] * 5
    actions = [entry["action"] for entry in reversed(console.audit.entries())]
    assert actions == ["POST /setup/claim", "POST /logout", "POST /login"]


async def test_long_names_never_make_the_file_unreadable(tmp_path: Path) -> None:
    audit = AuditLog(LocalFiles(), str(tmp_path), TurnedClock())
    details = {"file": ["\ud800" + "𝄞" * 1000] * 9}
    for number in range(LINES_MAX):
        audit.record("POST", "/api/objects/b/delete", "", None, number, details)
    await saved(audit)
    newest = AuditLog(LocalFiles(), str(tmp_path), TurnedClock()).entries()[0]
    assert (newest["status"], newest["details"]["file_count"]) == (LINES_MAX - 1, 9)


async def test_the_batches_of_a_folder_share_an_entry(tmp_path: Path) -> None:
    audit = AuditLog(LocalFiles(), str(tmp_path), TurnedClock())
    for folder in ("a/", "a/", "a/", "b/"):
        audit.record("POST", "/api/objects/b/delete", "", None, 200, {"folder": folder})
    await saved(audit)
    assert [entry["details"]["folder"] for entry in audit.entries()] == ["b/", "a/"]


async def test_an_entry_of_an_earlier_release_gets_names(lone: Lone, tmp_path: Path) -> None:
    old = {"at": 1, "address": "", "action": "UpdateBucket", "about": await lone.bucket()}
    (tmp_path / NAME).write_text(json.dumps([{**old, "status": 200}]))
    log = AuditLog(LocalFiles(), str(tmp_path), TurnedClock())
    console = SimpleNamespace(audit=log, node=SimpleNamespace(admin=lone.context))
    response = await show(SimpleNamespace(console=console))
    assert json.loads(response.body) == [
        {**old, "status": 200, "account": "admin", "details": {"bucket": "photos"}}
    ]


async def test_only_names_are_taken_from_a_request(lone: Lone) -> None:
    secrets = ("secretAccessKey", "accessKeyId", "password", "passphrase", "url", "token", "key")
    fields = {"name": "app", **dict.fromkeys(secrets, "s3cr3t")}
    assert details_of(lone.context, "ImportKey", fields) == {"name": "app"}
    move = {"kind": "move", "keys": ["a/x", "a/y"], "targets": ["b/x", "b/y"]}
    found = details_of(lone.context, f"/api/objects/{await lone.bucket()}/jobs", move)
    assert found == {"file": ["a/x", "a/y"], "to": "b/", "bucket": "photos", "variant": "move"}
    for restore, variant in (({}, None), ({"to": "t"}, "preview"), ({"confirm": True}, None)):
        assert details_of(lone.context, "RestoreBucket", restore).get("variant") == variant
    roles = {"roles": [{"id": lone.context.facts.node.hex()}, 7]}
    assert details_of(lone.context, "UpdateClusterLayout", roles) == {"node": ["attic"]}
