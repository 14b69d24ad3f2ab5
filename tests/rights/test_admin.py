"""Checks the Admin API against its tables, with tokens and through the console."""

import json
from dataclasses import replace
from functools import partial
from unittest.mock import AsyncMock

import pytest
from aiohttp import web

from garage_lite.core.errors import Unavailable
from garage_lite.services.operations import OPERATIONS
from garage_lite.web.admin import legacy_paths
from tests.rights.box import MASTER_TOKEN, METRICS_TOKEN, PASSWORD, running_box
from tests.rights.callers import new_caller, policy
from tests.rights.table import Row, check_rows, read_table

pytestmark = pytest.mark.asyncio(loop_scope="module")

CREATED = {
    "all-scopes": {"scope": ["*"]},
    "creates-tokens": {"scope": ["CreateAdminToken"]},
    "updates-tokens": {"scope": ["UpdateAdminToken"]},
    "empty-scope": {"scope": []},
    "expired": {"expiration": "2020-01-01T00:00:00Z"},
    "deleted": {},
    "wrong-secret": {},
}
TOKENS = [*CREATED, "no-token", "master", "metrics", "access-key"]
SCOPED = ["scope", "scope-cut-off", "other-scopes"]
LOGINS = ["visitor", "disabled", "member", "administrator", "admin"]
LOGINS += ["member-unattended", "administrator-unattended", "admin-unattended"]
ROWS = read_table("admin", TOKENS + SCOPED + LOGINS)
PUBLIC = {
    "/": 303,
    "/status": 200,
    "/health": 200,
    "/minio/health/live": 200,
    "/check": 400,
    "/v2/openapi.json": 200,
}


def scope_of(row):
    return row.needs or row.target.removeprefix("/v2/")


LESSER_SCOPES = set(map(scope_of, ROWS)) - {"CreateAdminToken", "UpdateAdminToken"}


@pytest.fixture
def _no_effects(box, monkeypatch):
    """A request that has passed all checks runs nothing, such as an update or a removal."""

    async def passed(*_):
        return web.Response()

    monkeypatch.setattr(box.console.node.api, "_call", passed)


def with_token(box, token, row):
    return box.send("admin", row, {"authorization": f"Bearer {token}"} if token else {})


async def with_scopes(box, token, scopes, row):
    await box.do("UpdateAdminToken", id=token["id"], body={"scope": sorted(scopes)})
    return await with_token(box, token["secretToken"], row)


async def test_the_table_has_exactly_the_operations_of_the_product():
    served = [f"{each.method} /v2/{name}" for name, each in OPERATIONS.items()]
    served += [
        f"{method} /v{version}/{path}{query and f'?{query}=a'}"
        for method, path, query in legacy_paths._PATHS
        for version in (0, 1)
        if legacy_paths.find_legacy_path(version, method, path, [query]).operation
    ]
    assert sorted(row.name for row in ROWS) == sorted([*served, "GET /metrics"])


async def test_only_these_paths_need_no_token(box):
    assert set(box.console.node.api._public_handlers) == {
        *PUBLIC,
        "/metrics",
        "/garage-admin-v2.json",
    }
    found = {path: (await with_token(box, "", Row("", "GET", path))).status for path in PUBLIC}
    assert found == PUBLIC


@pytest.mark.parametrize(
    ("settings", "status"), [({}, 200), ({"metrics_require_token": True}, 403)]
)
async def test_metrics_without_a_metrics_token(tmp_path, settings, status):
    async with running_box(tmp_path, **settings) as box:
        assert (await with_token(box, "", Row("", "GET", "/metrics"))).status == status
        on_s3 = await box.signed(None, Row("", "GET", "/minio/v2/metrics/cluster"))
        assert on_s3.status >= 400


@pytest.mark.usefixtures("_no_effects")
@pytest.mark.parametrize("name", TOKENS)
async def test_a_token(box, name):
    fixed = {"master": MASTER_TOKEN, "metrics": METRICS_TOKEN, "access-key": box.root.secret_key}
    token = fixed.get(name)
    if name in CREATED:
        made = await box.do("CreateAdminToken")
        token = made["secretToken"]
        assert (await with_token(box, token, ROWS[0])).status == 200  # The node remembers it now.
        await box.do("UpdateAdminToken", id=made["id"], body=CREATED[name])
        if name == "deleted":
            await box.do("DeleteAdminToken", id=made["id"])
        elif name == "wrong-secret":
            token = f"{made['id']}.{'A' * 43}"
    await check_rows(ROWS, name, partial(with_token, box, token), {})


@pytest.mark.usefixtures("_no_effects")
@pytest.mark.parametrize("name", SCOPED)
async def test_a_token_with_or_without_the_scope(box, name, monkeypatch):
    token, rows = await box.do("CreateAdminToken"), ROWS
    if name == "scope-cut-off":
        tokens = box.console.node.admin.access.tokens
        monkeypatch.setattr(tokens, "ensure_fresh", AsyncMock(side_effect=Unavailable))
        rows = [replace(row, refusal="503") for row in ROWS]

    def send(row):
        own = {scope_of(row)}
        return with_scopes(box, token, LESSER_SCOPES - own if name == "other-scopes" else own, row)

    await check_rows(rows, name, send, {})


@pytest.mark.parametrize(
    ("scope", "status"), [([], 403), (["ListBuckets"], 403), (["ListKeys"], 200)]
)
async def test_a_new_token_has_only_its_scope(box, scope, status):
    token = (await box.do("CreateAdminToken", scope=scope))["secretToken"]
    assert (await with_token(box, token, Row("", "GET", "/v2/ListKeys"))).status == status


@pytest.mark.usefixtures("_no_effects")
@pytest.mark.parametrize("name", LOGINS)
async def test_a_login(box, name):
    role, _, unattended = name.partition("-")
    cookies = {"visitor": "", "admin": box.admin_cookie}
    cookie = cookies[role] if role in cookies else (await new_caller(box, role)).cookie
    send = partial(box.browse, cookie, password="" if unattended else PASSWORD)
    await check_rows(ROWS, name, send, {})


async def test_parameters_that_need_further_scopes_or_reveal_secrets(box):
    token, vault = await box.do("CreateAdminToken"), await new_caller(box, "vault")
    values = {"bucket": vault.bucket, "id": vault.bucket_id, "key": vault.key.access_key}
    values |= {"secret": vault.key.secret_key, "policy": json.dumps(policy("Allow", "s3:*"))}
    for row in read_table("admin_scopes", ["token"]):
        for missing in (needed := row.needs.split()):
            send = partial(with_scopes, box, token, LESSER_SCOPES - {missing})
            await check_rows([row], f"a token without {missing}", send, values)
        await check_rows([row], "token", partial(with_scopes, box, token, needed), values)
