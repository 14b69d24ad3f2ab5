"""Checks the console's routes, its members and its share links against their tables."""

import json
from collections import defaultdict
from dataclasses import astuple, replace
from datetime import UTC, datetime
from functools import partial
from types import SimpleNamespace
from unittest.mock import AsyncMock, MagicMock, patch
from urllib.parse import urlsplit

import pytest
import pytest_asyncio
from aiohttp import web

from garage_lite.core.errors import Unavailable
from garage_lite.privileged.protocol import HostDisk
from garage_lite.services.operations import OPERATIONS
from garage_lite.web.admin.handlers.bucket_config import UPDATED_MEMBERS
from garage_lite.web.console import routes
from garage_lite.web.console.auth.second_factor import code_at
from garage_lite.web.console.state.disk_job import DiskPlan
from garage_lite.web.console.wizard.bucket import PURPOSES
from tests.rights.box import FROM_AFAR, MASTER_TOKEN, PASSWORD, running_box
from tests.rights.callers import (
    KEYS,
    LIMITED,
    PEOPLE,
    Caller,
    account,
    give,
    new_caller,
    on_account,
    policy,
    switch,
)
from tests.rights.table import Row, check_rows, read_table
from tests.support.mass_changes import count_deletions
from tests.support.thumbnail_images import jpeg
from tests.web.console.dav.client import basic

pytestmark = pytest.mark.asyncio(loop_scope="module")


def log_out(caller):
    return caller.box.browse(caller.cookie, Row("", "POST", "/logout"))


_ADMINISTRATOR = PEOPLE["administrator"]
LOGINS = {
    "anonymous": [],
    "token": [],
    "access-key": [],
    "disabled": PEOPLE["disabled"],
    "account-deleted": LIMITED["account-deleted"],
    "logged-out": [*_ADMINISTRATOR, log_out],
    "logins-ended": [*_ADMINISTRATOR, on_account("EndAccountLogins")],
    "password-reset": [*_ADMINISTRATOR, on_account("ResetAccount")],
    "member": PEOPLE["member"],
    "member-owner": PEOPLE["member-owner"],
    "demoted": LIMITED["demoted"],
    "administrator-unattended": _ADMINISTRATOR,
    "administrator": _ADMINISTRATOR,
    "admin": [],
}
MEMBERS = {name: steps for name, steps in PEOPLE.items() if name not in ("anonymous", "disabled")}
MEMBERS["member-owner-limited"] = [
    account(policy=policy("Deny", "s3:DeleteObjectVersion")),
    give("owner"),
]
ROUTES = read_table("console", LOGINS)
OF_MEMBERS, MASS_CHANGES = read_table("members", MEMBERS), read_table("mass_changes", MEMBERS)


async def test_the_table_has_exactly_the_routes_of_the_product():
    served = [f"{each.method} {each.path}" for module in routes.MODULES for each in module.ROUTES]
    assert sorted(row.name for row in ROUTES) == sorted(served)


async def test_all_that_members_reach_has_rows_for_members():
    covered, settings = set(), set()
    for row in OF_MEMBERS + MASS_CHANGES:
        path = row.target.partition("?")[0].replace("$files", "/api/objects/id")
        if path.startswith("/api/"):
            path = routes.ROUTES.find(row.method, path)[0].path
        covered.add(f"{row.method} {path}")
        if path == "/v2/UpdateBucket":
            settings |= set(json.loads(row.body))
    reached = {row.name for row in ROUTES if row.allowed & {"member", "anonymous"} == {"member"}}
    reached |= {f"{each.method} /v2/{name}" for name, each in OPERATIONS.items() if each.members}
    assert not reached - covered
    assert settings == set(UPDATED_MEMBERS.values())


async def test_members_may_use_the_last_free_space_only_to_remove_or_restore():
    found = {name for name, each in OPERATIONS.items() if each.members and each.members.when_full}
    assert found == {
        *("RemoveBucketAlias", "EmptyBucket", "DeleteBucket", "DeleteKey", "SetBucketVersioning"),
        *("RestoreBucket", "ListBucketRestores", "CancelBucketRestore"),
    }


@pytest.mark.parametrize("name", LOGINS)
async def test_who_reaches_a_route(box, name, monkeypatch):
    """The handlers are replaced, because they would restart the machine or format its disks."""
    caller, find = await new_caller(box, name, LOGINS[name]), routes.ROUTES.find

    async def reached(_):
        return web.Response()

    def without_handler(method, path):
        route, parameters = find(method, path)
        return replace(route, handler=reached), parameters

    monkeypatch.setattr(routes.ROUTES, "find", without_handler)
    headers = {
        "token": {"authorization": f"Bearer {MASTER_TOKEN}"},
        "access-key": {"authorization": basic(box.root.access_key, box.root.secret_key)},
        "administrator-unattended": {"x-garage-lite-password": ""},
        "admin": {"cookie": box.admin_cookie},
    }.get(name, {})
    rows = [replace(row, target=row.target.replace("{", "${"), headers=headers) for row in ROUTES]
    values = defaultdict(lambda: "1", bucket=caller.bucket_id)
    await check_rows(rows, name, partial(box.browse, caller.cookie), values)


# --- members

SETTINGS = {
    "websiteAccess": {"enabled": True, "indexDocument": "index.html"},
    "corsRules": [{"AllowedOrigin": ["*"], "AllowedMethod": ["GET"]}],
    "lifecycleRules": [{"Status": "Enabled", "Expiration": {"Days": 1000}}],
}


@pytest_asyncio.fixture(scope="module", loop_scope="module")
async def foreign(box):
    return (await box.do("CreateBucket", globalAlias="foreign"))["id"]


async def stored_files(caller, files):
    box, at, values = caller.box, f"/{caller.bucket}", {"image": jpeg().decode("latin-1")}
    ask = partial(box.ask, box.admin_cookie)
    await caller.write("private/file", "private/deleted", "photos/moved")
    for name in ("file", "deleted"):
        stored = await box.prepare("PUT", f"{at}/photos/{name}", body="content")
        values[name] = stored.headers["x-amz-version-id"]
    await ask("POST", f"{files}/delete", keys=["photos/deleted", "private/deleted"])
    photo = await ask("PUT", f"{files}/content?key=photos/file", text="photo" * 1000)
    target = f"{files}/thumbnail?key=photos/file&content={photo['content']}&width=1&height=1"
    reply = await box.browse(box.admin_cookie, Row("", "PUT", target, body=values["image"]))
    return values | {
        "content": photo["content"],
        "thumbnail": json.loads(reply.body)["thumbnail"]["id"],
        "upload": (await ask("POST", f"{files}/uploads?key=photos/large", size=1))["id"],
    }


async def things_of_others(caller, files):
    other, plain = (Caller(caller.box, caller.bucket, caller.bucket_id) for _ in range(2))
    await other.take([*PEOPLE["member-folder-reader"], give("owner")])
    await plain.take(KEYS["reader"])
    ask = partial(caller.box.ask, other.cookie)
    job = await ask("POST", f"{files}/jobs", kind="copy", keys=["private/file"], to="theirs/")
    now = datetime.now(UTC).isoformat()
    restore = await ask("POST", "/v2/RestoreBucket", bucketId=caller.bucket_id, to=now)
    deleted_key = (await ask("POST", "/v2/CreateKey", name="old phone"))["accessKeyId"]
    await ask("POST", "/api/devices/lost", accessKeyId=deleted_key)
    return {
        "now": now,
        "plain_key": plain.key.access_key,
        "their_key": other.key.access_key,
        "their_deleted_key": deleted_key,
        "their_name": other.account,
        "their_session": (await ask("GET", "/api/session"))["id"],
        "their_link": (await ask("POST", f"{files}/links?key=photos/file", seconds=600))["id"],
        "their_job": job["job"]["id"],
        "their_restore": restore["id"],
    }


async def browse_until_done(caller, row):
    """Send a request. If it starts a folder job, return the response that shows the ended job."""
    await caller.box.jobs_ended()  # A running job would be in the way of the next one.
    reply = await caller.box.browse(caller.cookie, row)
    if (row.method, reply.status) != ("POST", 200) or not row.target.endswith("/jobs"):
        return reply
    await caller.box.jobs_ended()
    job = json.loads(reply.body)["job"]
    return await caller.box.browse(caller.cookie, Row("", "GET", f"/api/jobs/{job['id']}"))


@pytest.mark.parametrize("name", MEMBERS)
async def test_what_a_person_may_do(box, foreign, name):
    caller = await new_caller(box, name, MEMBERS[name])
    id_ = caller.bucket_id
    files = f"/api/objects/{id_}"
    await box.do("UpdateBucket", id=id_, body=SETTINGS)
    await caller.on_bucket("SetBucketObjectAcls", enabled=True)
    await caller.on_bucket("SetBucketMaxRetention", days=1)
    values = {"bucket": caller.bucket, "id": id_, "files": files, "foreign": foreign}
    values |= {"key": caller.key.access_key, "password": PASSWORD}
    values |= await stored_files(caller, files) | await things_of_others(caller, files)

    domain = MagicMock(public_websites=lambda: [{"alias": "foreign"}])

    async def send(row):
        if row.target == "/api/endpoints/sites":
            with patch.object(type(box.console.node.admin), "domain", domain):
                return await box.browse(caller.cookie, row)
        if row.target.startswith(("/api/devices", "/api/drives")):  # These refuse a website.
            await website(caller, enabled=False)
            reply = await box.browse(caller.cookie, row)
            await website(caller)
            return reply
        return await browse_until_done(caller, row)

    await check_rows(OF_MEMBERS, name, send, values)
    values["change"] = await count_deletions(box.console.node.admin, id_)
    try:
        await check_rows(MASS_CHANGES, name, send, values)
    finally:
        await box.console.node.admin.storage.mass_changes.answer(values["change"])


async def test_a_deny_of_one_action_holds_in_the_console_a_drive_and_a_link(box):
    caller = await new_caller(box, "member-owner")
    files, login = f"/api/objects/{caller.bucket_id}", basic(*astuple(caller.key))
    link = await box.ask(caller.cookie, "POST", f"{files}/links", kind="folder", seconds=600)
    second = Caller(box, "", (await new_caller(box, "anonymous")).bucket_id, account=caller.account)
    await second.take([give("write")])
    values = {"files": files, "bucket": caller.bucket, "second": second.bucket_id}
    values |= {"id": caller.bucket_id, "link": urlsplit(link["url"]).path}

    def send(row):
        if row.target.startswith("/dav/"):
            return box.send("admin", row, {"authorization": login})
        if row.target.startswith(values["link"]):
            return box.signed(None, row)
        return browse_until_done(caller, row)

    for row in read_table("denials", ["member"]):
        for action in (*row.needs.split(), ""):
            folder = values["folder"] = box.new_name("folder")
            stored = await box.prepare("PUT", f"/{caller.bucket}/{folder}/file", body="secret")
            values["version"] = stored.headers["x-amz-version-id"]
            resource = "arn:aws:s3:::*" + ("/file" if "Object" in action else "")
            text = action and policy("Deny", f"s3:{action}", Resource=resource)
            await box.do("UpdateAccount", name=caller.account, policy=text)
            await check_rows([row], f"no-{action}" if action else "member", send, values)


@pytest.mark.parametrize("is_allowed", [True, False])
async def test_a_box_that_is_cut_off_lets_only_its_home_read_its_copy(box, monkeypatch, is_allowed):
    caller, admin = await new_caller(box, "member-folder-writer"), box.console.node.admin
    await caller.write("private/file")
    await admin.workers.variables.set("offline-reading", str(int(is_allowed)))
    last_known = admin.catalog.as_last_known()
    monkeypatch.setattr(admin.catalog, "as_last_known", lambda: last_known)
    monkeypatch.setattr(admin.catalog, "ensure_fresh", AsyncMock(side_effect=Unavailable))
    cut_off = SimpleNamespace(is_cut_off=lambda: True, stores_all=lambda: True, complete_ms=1)
    monkeypatch.setattr(admin.workers, "copy_check", cut_off)
    files = f"/api/objects/{caller.bucket_id}"
    for method, target, headers, status in (
        ("GET", f"{files}/content?key=photos/file", {}, 200),
        ("GET", f"{files}/content?key=private/file", {}, 403),
        ("GET", f"{files}/content?key=photos/file", FROM_AFAR, 503),
        ("PUT", f"{files}/content?key=photos/new", {}, 503),
        ("POST", f"{files}/delete", {}, 503),
        ("GET", "/api/links", {}, 503),
        ("GET", f"/v2/GetKeyInfo?id={caller.key.access_key}", {}, 503),
    ):
        reply = await box.browse(caller.cookie, Row("", method, target, headers=headers))
        assert reply.status == (status if is_allowed else 503), (method, target, headers)
    served = set()
    for name, each in OPERATIONS.items():
        row = Row("", each.method, f"/v2/{name}")
        if each.members and (await box.browse(caller.cookie, row)).status != 503:
            served.add(name)
    reads = {"ListBucketsInfo", "GetBucketInfo", "GetBucketVersionUsage"}
    assert served == (reads if is_allowed else set())


# --- passwords and the wizard


async def test_these_routes_need_the_password(tmp_path):
    plan = AsyncMock(return_value=DiskPlan("/disk"))
    job = MagicMock(plan=DiskPlan("/disk"), failure="It failed.")
    machine = {"disk_jobs": SimpleNamespace(job=job, plan=plan, describe=plan)}
    machine |= {"locations": AsyncMock(return_value=[]), "has_job": lambda: False}
    machine["settings"] = AsyncMock()
    machine["old_data"] = SimpleNamespace(refresh=AsyncMock(return_value=[]), is_deleting=False)
    used = HostDisk("sda", "sda", "", 10**12, "usb", "full", "ext4", "", None)
    async with running_box(tmp_path) as box:  # Only an empty box offers to start again.
        files = f"/api/objects/{(await box.do('CreateBucket', globalAlias='empty'))['id']}"
        box.console.privileged = SimpleNamespace(
            disks=AsyncMock(return_value=[used]), unused_disks=AsyncMock(return_value=[])
        )
        with box.with_wizard("done", **machine):
            for row in read_table("passwords", []):
                reply = await box.browse(box.admin_cookie, row.filled({"files": files}), "wrong")
                assert reply.status in (400, 403), row.name
                assert b"Incorrect password" in reply.body, row.name
            named = Caller(box, "empty")  # Starting again would delete this account.
            await named.take(PEOPLE["administrator"])
            again = Row("", "POST", "/maintenance/again", form=f"password={PASSWORD}")
            assert (await box.browse(named.cookie, again)).status == 400


async def test_a_password_alone_neither_passes_nor_removes_a_second_factor(box):
    caller = await new_caller(box, "administrator")
    secret = (await box.ask(caller.cookie, "GET", "/api/second-factor"))["secret"]
    code = code_at(secret, box.console.clock.now_ms() // 30_000)
    fields = {"password": PASSWORD, "secret": secret, "code": code}
    await box.ask(caller.cookie, "POST", "/api/second-factor", **fields)
    for method, target, body in (
        ("POST", "/api/second-factor", fields),
        ("DELETE", "/api/second-factor", {"password": PASSWORD}),
        ("DELETE", "/api/second-factor", {"password": PASSWORD, "code": "wrong"}),
        ("POST", "/v2/ResetAccount", {"name": caller.account}),
    ):
        row = Row("", method, target, body=json.dumps(body))
        assert (await box.browse(caller.cookie, row)).status == 403, row
    login = Row("", "POST", "/login", form=f"name={caller.account}&password={PASSWORD}")
    assert "set-cookie" not in (await box.browse("", login)).headers


@pytest.mark.parametrize("target", ["/v2/CreateKey", "/api/drives", "/logout"])
async def test_a_page_of_another_site_cannot_use_a_login(box, target):
    row = Row("", "POST", target, headers={"origin": "http://other.example"})
    assert (await box.browse(box.admin_cookie, row)).status == 403


async def test_a_new_box_is_claimed_only_with_its_code_and_from_home(tmp_path):
    async with running_box(tmp_path, is_claimed=False) as box:
        code = box.console.account.setup_code()
        with box.with_wizard("unclaimed", hostname="box"):
            for method, target, typed, headers, status in (
                ("GET", "/api/session", "", {}, 401),
                ("GET", "/v2/ListKeys", "", {}, 401),
                ("GET", "/api/pairing/newcomer", "", FROM_AFAR, 403),
                ("GET", "/api/pairing/newcomer", "", {}, 200),
                ("POST", "/setup/claim", "wrong", {}, 403),
                ("POST", "/setup/claim", code, FROM_AFAR, 403),
                ("POST", "/setup/claim", code, {}, 303),
            ):
                form = typed and f"code={typed}&password={PASSWORD}"
                row = Row("", method, target, form=form, headers=headers)
                assert (await box.browse("", row)).status == status, row


@pytest.mark.parametrize("name", ["anonymous", "administrator"])
async def test_a_box_that_is_set_up_cannot_be_taken_over(box, name):
    caller, member = await new_caller(box, name), box.new_name("invited")
    invitation = (await box.do("CreateAccount", name=member))["invitation"]["path"]
    await box.cookie_from(invitation, f"password={PASSWORD}")
    values = {"password": PASSWORD, "member": member, "used_invitation": invitation}
    with box.earlier(7 * 86400 + 1):
        late = await box.do("CreateAccount", name=box.new_name("late"))
    values["expired_invitation"] = late["invitation"]["path"]
    values["disabled"] = (await new_caller(box, "disabled")).account

    async def send(row):
        reply = await box.browse(caller.cookie, row)
        assert "set-cookie" not in reply.headers, row
        assert reply.headers.get("location") in (None, "/", "/login"), row
        return reply

    with box.with_wizard("done"):
        await check_rows(read_table("after_setup", []), name, send, values)


async def test_the_wizard_publishes_only_the_buckets_of_public_sites(box):
    public = set()
    for purpose in PURPOSES:
        name = box.new_name("wizard")
        with box.with_wizard("has_layout"):
            form = f"purpose={purpose}&bucket={name}"
            await box.browse(box.admin_cookie, Row("", "POST", "/setup/bucket", form=form))
        await box.prepare("PUT", f"/{name}/file")
        assert (await box.signed(None, Row("", "GET", f"/{name}/file"))).status == 403, purpose
        site = {"host": f"{name}.web.localhost"}
        if (await box.send("web", Row("", "GET", "/file"), site)).status == 200:
            public.add(purpose)
    assert public == {"website", "mastodon"}


# --- share links

LINKS = {"file": "photos/file", "folder": "photos/", "upload": "photos/"}


async def revoke_links(caller):
    for link in await caller.box.ask(caller.cookie, "GET", "/api/links"):
        await caller.box.ask(caller.cookie, "DELETE", f"/api/links/{link['id']}")


def deny_everyone(caller):
    text = policy("Deny", "s3:*", Principal="*", Resource=f"arn:aws:s3:::{caller.bucket}*")
    return caller.on_bucket("SetBucketPolicy", policy=text)


LINK_STATES = {
    "valid": [],
    "with a password": [],
    "expired": [],
    "revoked": [revoke_links],
    "of a disabled member": [on_account("UpdateAccount", disabled=True)],
    "of a deleted member": [on_account("DeleteAccount")],
    "of a member without access": [give("read", "DenyBucketAccount")],
    "in a bucket made private": [switch("SetBucketPublic", False)],
    "with public access blocked": [switch("SetBucketPublicAccessBlock")],
    "against a Deny": [deny_everyone],
}


@pytest.mark.parametrize("state", LINK_STATES)
async def test_share_links(box, state):
    maker, links = await new_caller(box, "member-owner"), {}
    old = await box.prepare("PUT", f"/{maker.bucket}/photos/file", body="old photo")
    for key, text in (
        ("photos/file", "secret photo"),
        ("photos/file-2", "second photo"),
        ("private/file", "private text"),
    ):
        await box.prepare("PUT", f"/{maker.bucket}/{key}", body=text)
    with box.earlier(601 if state == "expired" else 0):
        for kind, key in LINKS.items():
            fields = {"kind": kind, "seconds": 600, "limitBytes": 100 if kind == "upload" else 0}
            fields["password"] = PASSWORD if state == "with a password" else ""
            target = f"/api/objects/{maker.bucket_id}/links?key={key}"
            links[kind] = (await box.ask(maker.cookie, "POST", target, **fields))["url"]
    await maker.take(LINK_STATES[state])
    for kind, url in links.items():
        values = {"link": urlsplit(url).path, "old": old.headers["x-amz-version-id"]}
        name = kind if state == "valid" else f"{kind} ({state})"
        await check_rows(read_table("links", LINKS), name, partial(box.signed, None), values)


# --- websites


def website(caller, enabled=True):
    access = {"enabled": True, "indexDocument": "index.html"} if enabled else {"enabled": False}
    return caller.box.do("UpdateBucket", id=caller.bucket_id, body={"websiteAccess": access})


def private_acl(caller):
    target = f"/{caller.bucket}/photos/file?acl"
    return caller.box.prepare("PUT", target, headers={"x-amz-acl": "private"})


SITES = {
    "on": [website],
    "never on": [],
    "turned off": [website, partial(website, enabled=False)],
    "made private": [website, switch("SetBucketPublic", False)],
    "blocked": [website, switch("SetBucketPublicAccessBlock")],
    "against a Deny": [website, deny_everyone],
    "with a private ACL": [website, switch("SetBucketObjectAcls"), private_acl],
}


def publish_phone(caller):
    folder = f"arn:aws:s3:::{caller.bucket}/Phone/*"
    text = policy("Allow", "s3:GetObject", Principal="*", Resource=folder)
    return caller.on_bucket("SetBucketPolicy", policy=text)


@pytest.mark.parametrize(
    ("steps", "is_offered", "status"),
    [
        ([website], False, 400),
        ([website, switch("SetBucketObjectAcls")], False, 400),
        ([switch("SetBucketPublic")], False, 400),
        ([publish_phone], True, 400),
        ([switch("SetBucketObjectAcls")], True, 200),
        (SITES["turned off"], True, 200),
    ],
)
async def test_a_device_gets_no_folder_that_visitors_can_read(box, steps, is_offered, status):
    caller = await new_caller(box, "member-writer")
    await caller.take(steps)
    assert bool(await box.ask(caller.cookie, "GET", "/api/devices")) == is_offered
    row = Row("", "POST", "/api/devices", body='{"name": "Phone"}')
    assert (await box.browse(caller.cookie, row)).status == status
    drive = Row("", "POST", "/api/drives", body=f'{{"name": "PC", "place": "{caller.bucket}/"}}')
    assert (await box.browse(caller.cookie, drive)).status == (200 if is_offered else 400)


@pytest.mark.parametrize("state", SITES)
async def test_a_website_opens_only_reading_on_its_own_port(box, state):
    name = (await new_caller(box, state, SITES[state])).bucket
    for method in ("GET", "HEAD", "PUT", "DELETE"):
        row = Row("", method, "/photos/file", refusal="400 404 405")
        reply = await box.send("web", row, {"host": f"{name}.web.localhost"})
        is_open = state == "on" and method in ("GET", "HEAD")
        assert row.outcome(reply) == ("allowed" if is_open else "refused"), method
    assert (await box.signed(None, Row("", "GET", f"/{name}/photos/file"))).status == 403
