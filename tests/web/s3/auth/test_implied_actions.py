"""Tests that a request needs every action that it implies, however it is spelled."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, field
from urllib.parse import quote

import pytest
import pytest_asyncio

from garage_lite.core.model.access import actions
from garage_lite.core.model.access.grants import Access, Grant, statements_of
from garage_lite.core.model.buckets import Permission
from tests.web.forms import post, signed_fields
from tests.web.s3.auth.policies import ARN, PUBLIC, World, allow, deny
from tests.web.s3.auth.sample_requests import CONTENT, ETAG, PARTS, TAGGED, copy_of
from tests.web.world import request_bytes

RETAINED = {
    "x-amz-object-lock-mode": "GOVERNANCE",
    "x-amz-object-lock-retain-until-date": "2100-01-01T00:00:00Z",
}
HELD = {"x-amz-object-lock-legal-hold": "ON"}
BYPASS = {"x-amz-bypass-governance-retention": "true"}
NO_TAGS = b"<Tagging><TagSet></TagSet></Tagging>"
ONE_TAG = b"<Tagging><TagSet><Tag><Key>a</Key><Value>b</Value></Tag></TagSet></Tagging>"


def deletion(key, more=""):
    return f"<Delete><Object><Key>{key}</Key>{more}</Object></Delete>".encode()


def on_everything(effect, who, **members):
    return {"Effect": effect, "Principal": who, "Resource": f"{ARN}*", **members}


def is_refused(answer):
    return answer.status == 403 or b"<Code>AccessDenied</Code>" in answer.body


async def prepare(w, headers=None):
    await w.call("PUT", "/bucket", headers=headers)
    await w.call("PUT", "/bucket/plain", body=CONTENT)
    await w.call("PUT", "/bucket/tagged", body=CONTENT, headers=TAGGED)
    w.guest = await w.new_key("guest")
    w.bucket_id = w.names.resolve("bucket").id


@pytest_asyncio.fixture
async def w(tmp_path):
    async with World(tmp_path, root_domain="s3.test") as world:
        await prepare(world)
        yield world


@pytest_asyncio.fixture
async def locked(tmp_path):
    async with World(tmp_path) as world:
        await prepare(world, {"x-amz-bucket-object-lock-enabled": "true"})
        yield world


# --- the further actions


@dataclass
class Case:
    needs: str
    method: str
    path: str
    query: str = ""
    headers: dict = field(default_factory=dict)
    body: bytes | None = None

    async def send(self, w):
        """Send the request as the guest, on objects that the owner has just written."""
        stored = await w.call("PUT", "/bucket/old", body=CONTENT, headers=RETAINED)
        upload = await w.begin_upload("/bucket/new")
        await w.call("PUT", "/bucket/new", f"partNumber=1&uploadId={upload}", body=CONTENT)
        await w.call("PUT", "/bucket/new", body=CONTENT)

        def filled(text):
            return text.replace("UPLOAD", upload).replace("VID", stored.headers["x-amz-version-id"])

        headers = {name: filled(value) for name, value in self.headers.items()}
        if self.method == "FORM":
            fields = {"key": "new", **headers}
            rules = [{"bucket": "bucket"}, *({name: value} for name, value in fields.items())]
            return await post(w, fields | signed_fields(w.guest, rules))
        body = self.body and filled(self.body.decode()).encode()
        if body is None and self.method in ("PUT", "POST"):
            body = b""
        query = filled(self.query)
        return await w.as_guest(self.method, self.path, query, headers=headers, body=body)


NEW_OBJECTS = [
    ("PutObject", "PUT", "", {}),
    ("PutObject", "FORM", "", {}),
    ("PutObject", "POST", "uploads=", {}),
    (
        "PutObject GetObject",
        "PUT",
        "",
        copy_of("bucket/plain") | {"x-amz-tagging-directive": "REPLACE"},
    ),
]
ATTRIBUTES = {"x-amz-object-attributes": "ETag"}
CASES = [
    *(
        Case(f"{needs} {more}", method, "/new", query, headers | extra)
        for needs, method, query, headers in NEW_OBJECTS
        for more, extra in (
            ("", {}),
            ("PutObjectTagging", TAGGED),
            ("PutObjectAcl", PUBLIC),
            ("PutObjectRetention", RETAINED),
            ("PutObjectLegalHold", HELD),
        )
    ),
    Case("PutObject GetObject", "PUT", "/new", headers=copy_of("bucket/plain")),
    Case("PutObject GetObjectVersion", "PUT", "/new", headers=copy_of("bucket/old?versionId=VID")),
    Case(
        "PutObject PutObjectTagging GetObject GetObjectTagging",
        *("PUT", "/new", "", copy_of("bucket/tagged")),
    ),
    Case(
        "PutObject GetObject",
        *("PUT", "/new", "partNumber=2&uploadId=UPLOAD", copy_of("bucket/tagged")),
    ),
    Case("PutObject GetObject", "PUT", "/new", headers={"if-match": ETAG}),
    Case("PutObject GetObject", "PUT", "/new", headers={"if-none-match": '"other"'}),
    Case("PutObject GetObject", "FORM", "/new", headers={"if-match": ETAG}),
    Case("PutObject GetObject", "POST", "/new", "uploadId=UPLOAD", {"if-match": ETAG}, PARTS),
    Case("PutObject", "PUT", "/new", headers={"if-match": "*"}),
    Case("PutObject", "PUT", "/absent", headers={"if-none-match": "*"}),
    Case("DeleteObject", "DELETE", "/new", headers={"if-match": "*"}),
    Case("DeleteObject GetObject", "DELETE", "/new", headers={"if-match": ETAG}),
    Case("DeleteObject", "POST", "", "delete=", body=deletion("new")),
    Case(
        "DeleteObject GetObject", "POST", "", "delete=", {}, deletion("new", f"<ETag>{ETAG}</ETag>")
    ),
    Case(
        "DeleteObjectVersion BypassGovernanceRetention", "DELETE", "/old", "versionId=VID", BYPASS
    ),
    Case(
        "DeleteObjectVersion BypassGovernanceRetention",
        *("POST", "", "delete=", BYPASS, deletion("old", "<VersionId>VID</VersionId>")),
    ),
    Case(
        "PutObjectRetention BypassGovernanceRetention",
        *("PUT", "/old", "retention=", BYPASS, b"<Retention/>"),
    ),
    Case("GetObject", "GET", "/old", "attributes=", ATTRIBUTES),
    Case("GetObjectVersion", "GET", "/old", "attributes=&versionId=VID", ATTRIBUTES),
    Case("GetObjectVersion", "HEAD", "/old", "versionId=VID"),
    Case("GetObjectVersionTagging", "GET", "/old", "tagging=&versionId=VID"),
    Case("PutObjectVersionTagging", "PUT", "/old", "tagging=&versionId=VID", body=ONE_TAG),
    Case("DeleteObjectVersionTagging", "DELETE", "/old", "tagging=&versionId=VID"),
    Case("GetObjectVersionAcl", "GET", "/old", "acl=&versionId=VID"),
    Case("PutObjectVersionAcl", "PUT", "/old", "acl=&versionId=VID", PUBLIC),
]


@pytest.mark.parametrize("case", CASES, ids=lambda case: f"{case.method} {case.needs}")
async def test_a_request_needs_exactly_these_actions(locked, case):
    w, who = locked, locked.guest.id
    await w.set_ownership("ObjectWriter")
    needs = [f"s3:{name}" for name in case.needs.split()]
    for action in needs:
        await w.set_policy(on_everything("Allow", who, NotAction=action))
        assert is_refused(await case.send(w)), f"without {action}"
        plain = action.replace("Version", "")
        await w.set_policy(on_everything("Allow", who, Action="s3:*"), deny(who, plain))
        assert is_refused(await case.send(w)), f"with a Deny on {plain}"
    await w.set_policy(allow(who, needs))
    answer = await case.send(w)
    assert answer.status < 300 and b"<Error>" not in answer.body


@pytest.mark.parametrize(
    ("action", "case"),
    [
        ("s3:PutObjectAcl", Case("PutObject", "PUT", "/new", headers={"x-amz-acl": "private"})),
        ("s3:PutObjectAcl", Case("PutObject", "FORM", "/new", headers={"acl": "public-read"})),
        ("s3:GetObjectAttributes", Case("GetObject", "GET", "/old", "attributes=", ATTRIBUTES)),
        (
            "s3:DeleteObjectTagging",
            Case("PutObjectTagging", "PUT", "/old", "tagging=", {}, NO_TAGS),
        ),
        (
            "s3:PutObjectTagging",
            Case("PutObject GetObject*", "PUT", "/tagged", headers=copy_of("bucket/tagged")),
        ),
    ],
)
async def test_some_actions_only_must_not_be_denied(locked, action, case):
    w, needs = locked, [f"s3:{name}" for name in case.needs.split()]
    await w.set_policy(allow(w.guest.id, needs))
    assert (await case.send(w)).status < 300
    await w.set_policy(allow(w.guest.id, needs), deny(w.guest.id, action))
    assert action.encode() in (await case.send(w)).body


async def test_without_a_policy_a_write_needs_the_permissions_of_its_actions(locked):
    w = locked
    await w.set_ownership("ObjectWriter")
    await w.buckets.allow(w.bucket_id, w.guest.id, Permission.WRITE)
    included = {"PutObject", "PutObjectTagging", "PutObjectRetention"}
    included |= {"DeleteObject", "PutObjectVersionTagging", "DeleteObjectVersionTagging"}
    for case in CASES:
        assert is_refused(await case.send(w)) != included.issuperset(case.needs.split()), case


async def test_a_write_only_key_cannot_test_an_etag(w):
    await w.buckets.allow(w.bucket_id, w.guest.id, Permission.WRITE)
    for etag in (ETAG, '"wrong"', f"*, {ETAG}"):
        for name in ("if-match", "if-none-match"):
            for method in ("PUT", "DELETE"):
                answer = await w.as_guest(method, "/plain", body=b"", headers={name: etag})
                assert answer.status == 403 and b"compares an ETag" in answer.body
        body = deletion("plain", f"<ETag>{etag}</ETag>")
        assert is_refused(await w.as_guest("POST", "", "delete=", body=body))
    created = await w.as_guest("PUT", "/new", body=b"", headers={"if-none-match": "*", **TAGGED})
    assert created.status == 200


async def test_an_etag_is_compared_only_with_an_object_that_may_be_read(w):
    await w.buckets.allow(w.bucket_id, w.guest.id, Permission.READ | Permission.WRITE)
    await w.set_policy(deny("*", "s3:GetObject", StringEquals={"s3:ExistingObjectTag/use": "open"}))
    for key, status in (("tagged", 403), ("plain", 412), ("absent", 200)):
        answer = await w.as_guest("PUT", f"/{key}", body=b"", headers={"if-none-match": ETAG})
        assert answer.status == status
    for key, refused in (("tagged", True), ("plain", False)):
        body = deletion(key, f"<ETag>{ETAG}</ETag>")
        assert is_refused(await w.as_guest("POST", "", "delete=", body=body)) == refused


@pytest.mark.parametrize("method", ["GET", "HEAD"])
async def test_headers_disclose_only_what_may_be_read(locked, method):
    w, who = locked, locked.guest.id
    stored = await w.call("PUT", "/bucket/k", body=b"x", headers=TAGGED | RETAINED | HELD)
    headers = {
        "s3:GetObjectTagging": "x-amz-tagging-count",
        "s3:GetObjectRetention": "x-amz-object-lock-mode",
        "s3:GetObjectLegalHold": "x-amz-object-lock-legal-hold",
    }
    for action, hidden in headers.items():
        await w.set_policy(allow(who, "s3:Get*"), deny(who, action))
        for query in ("", "partNumber=1", f"versionId={stored.headers['x-amz-version-id']}"):
            shown = (await w.as_guest(method, "/k", query)).headers.keys() & headers.values()
            assert shown == set(headers.values()) - {hidden}


async def test_conditions_see_the_tags_that_a_copy_takes_from_its_source(w):
    await w.call("PUT", "/other")
    await w.call("PUT", "/other/tagged", body=CONTENT, headers=TAGGED)
    await w.call("PUT", "/other/plain", body=CONTENT)
    is_open = {"s3:RequestObjectTag/use": "open"}
    for statement, statuses in (
        (deny("*", "s3:PutObject", StringEquals=is_open), [403, 200]),
        (deny("*", "s3:PutObjectTagging", StringEquals=is_open), [403, 200]),
        (deny("*", "s3:PutObject", StringNotEquals=is_open), [200, 403]),
        (deny("*", "s3:PutObject", Null={"s3:RequestObjectTagKeys": "true"}), [200, 403]),
    ):
        await w.set_policy(statement)
        sources = [copy_of("other/tagged"), copy_of("other/plain")]
        assert [(await w.call("PUT", "/bucket/c", headers=h)).status for h in sources] == statuses


async def test_creating_an_existing_bucket_changes_none_of_its_settings(w):
    await w.buckets.allow(w.bucket_id, w.guest.id, Permission.WRITE)
    before = w.names.resolve("bucket")
    lock = {"x-amz-bucket-object-lock-enabled": "true"}
    for headers in (PUBLIC, lock, {"x-amz-object-ownership": "ObjectWriter"}):
        assert (await w.as_guest("PUT", "", headers=headers)).status == 409
    assert w.names.resolve("bucket") == before


@pytest.mark.parametrize("grant", [(Access.VAULT, ""), (Access.READ_WRITE, "t")])
async def test_a_preset_s_key_can_do_what_clients_do(locked, grant):
    w = locked
    await w.set_policy(*statements_of(Grant(w.guest.id, *grant), "bucket"))
    private = {"x-amz-acl": "private"}
    touch = {"x-amz-metadata-directive": "REPLACE", "x-amz-meta-mtime": "1", **private}
    answers = [
        await w.as_guest("PUT", "/t1", body=CONTENT, headers={"if-none-match": "*", **private}),
        await w.as_guest("PUT", "/t1", body=CONTENT, headers={"if-match": ETAG}),
        await w.as_guest("POST", "/t2", "uploads=", headers=private),
        await w.as_guest("PUT", "/t2", headers=copy_of("bucket/t1") | private),
        await w.as_guest("PUT", "/tagged", headers=copy_of("bucket/tagged") | touch),
        await w.as_guest("GET", "/t1", "attributes=", headers=ATTRIBUTES),
        await w.as_guest("GET", "", "prefix=t&versions="),
    ]
    assert [answer.status for answer in answers] == [200] * len(answers)
    assert (await w.as_guest("HEAD", "/tagged")).headers["x-amz-tagging-count"] == "1"
    moved = await w.as_guest("PUT", "/t3", headers=copy_of("bucket/tagged"))
    assert moved.status == (403 if grant[0] is Access.VAULT else 200)


# --- other spellings


@pytest.mark.parametrize("versioning", [None, "Enabled", "Suspended"])
async def test_a_deny_holds_for_every_spelling(w, versioning):
    if versioning:
        state = f"<VersioningConfiguration><Status>{versioning}</Status></VersioningConfiguration>"
        await w.call("PUT", "/bucket", "versioning=", body=state.encode())
    stored = await w.call("PUT", "/bucket/private/a%20b", body=CONTENT, headers=TAGGED)
    version = stored.headers.get("x-amz-version-id", "null")
    await w.buckets.allow(w.bucket_id, w.guest.id, Permission.ALL)
    await w.buckets.add_alias(w.bucket_id, "second")
    await w.buckets.add_local_alias(w.bucket_id, w.guest.id, "local")
    await w.set_policy(deny(w.guest.id, sorted(actions.VERSIONED), "/private/*"))

    async def refuses(method, path, query="", **more):
        return is_refused(await w.call(method, path, query, key=w.guest, **more))

    paths = [f"/{name}/private/a%20b" for name in ("bucket", "second", "local", "/bucket")]
    for path in [*paths, "/bucket/%70rivate%2Fa%20b"]:
        for named in ("", "versionId=", f"versionId={version}"):
            for method, query, more in (
                *((method, "", {}) for method in ("GET", "HEAD", "DELETE")),
                *(("GET", query, {}) for query in ("partNumber=1", "tagging=", "acl=")),
                ("GET", "attributes=", {"headers": ATTRIBUTES}),
                ("PUT", "tagging=", {"body": ONE_TAG}),
                ("DELETE", "tagging=", {}),
                ("PUT", "acl=", {"body": b"", "headers": {"x-amz-acl": "private"}}),
            ):
                query = "&".join(filter(None, [query, named]))
                answer = await w.call(method, path, query, key=w.guest, **more)
                assert answer.status == 403 and b"Signature" not in answer.body, (path, query)
            for source in (path, path.replace("%20", "+")):
                header = copy_of(f"{source}?{named}" if named else source)
                assert await refuses("PUT", "/bucket/c", headers=header)
    assert await refuses("GET", "/private/a%20b", f"versionId={version}", host="second.s3.test")
    body = deletion("private/a b", f"<VersionId>{version}</VersionId>")
    assert await refuses("POST", "/local", "delete=", body=body)
    assert (await w.call("GET", "/bucket/private/a%20b")).headers["x-amz-tagging-count"] == "1"
    assert not await refuses("GET", "/local/plain", "versionId=null")


@pytest.mark.parametrize("signature", ["s3", "s3v4"])
async def test_a_deny_holds_for_presigned_urls(w, signature):
    client = await asyncio.to_thread(w.boto, signature_version=signature)

    async def status(method, operation, more="", **parameters):
        url = client.generate_presigned_url(operation, {"Bucket": "bucket", **parameters})
        headers = {"host": w.host, "content-length": "0"}
        if signature == "s3v4" and "Tagging" in parameters:
            headers["x-amz-tagging"] = parameters["Tagging"]
        target = url.partition(w.host)[2] + more
        return (await w.raw(method, request_bytes(method, target, headers))).status

    for action, expected in (("s3:GetObjectAcl", 200), (["s3:GetObject", "s3:Put*Tagging"], 403)):
        await w.set_policy(deny("*", action))
        assert await status("GET", "get_object", Key="plain", VersionId="null") == expected
        assert await status("PUT", "put_object", Key="new", Tagging="a=b") == expected
    assert await status("PUT", "put_object", f"&X-Amz-Tagging={quote('a=b')}", Key="new") == 403


async def test_a_deny_on_listing_holds_for_every_listing(w):
    await w.buckets.allow(w.bucket_id, w.guest.id, Permission.READ)
    await w.set_policy(
        deny(w.guest.id, "s3:ListBucket", "", StringLike={"s3:prefix": ["", "private/*"]})
    )
    for kind in ("list-type=1", "list-type=2", "versions=", "uploads="):
        for prefix, status in (("", 403), ("prefix=", 403), ("prefix=private%2F", 403)):
            query = "&".join(sorted(filter(None, [kind, prefix])))
            assert (await w.as_guest("GET", "", query)).status == status, query
        assert (await w.as_guest("GET", "", "&".join(sorted([kind, "prefix=a"])))).status == 200


async def test_a_deny_on_versions_leaves_plain_requests_alone(w):
    await w.set_policy(deny("*", ["s3:GetObjectVersion", "s3:DeleteObjectVersion"]))
    assert (await w.call("GET", "/bucket/plain", "versionId=null")).status == 403
    assert (await w.call("GET", "/bucket/plain")).status == 200
    assert (await w.call("DELETE", "/bucket/plain")).status == 204


@pytest.mark.parametrize("operator", ["StringEquals", "StringNotEquals"])
async def test_a_condition_on_the_source_holds_for_every_spelling(w, operator):
    await w.buckets.add_alias(w.bucket_id, "second")
    await w.buckets.add_local_alias(w.bucket_id, w.key.id, "local")
    condition = {operator: {"s3:x-amz-copy-source": "bucket/plain"}}
    await w.set_policy(deny("*", "s3:PutObject", **condition))
    for source in ("/bucket/pl%61in", "second/plain", "local/plain", "bucket/plain?versionId=null"):
        answer = await w.call("PUT", "/bucket/c", headers=copy_of(source))
        assert answer.status == (403 if operator == "StringEquals" else 200), source
    other = await w.call("PUT", "/bucket/c", headers=copy_of("bucket/tagged"))
    assert other.status == (200 if operator == "StringEquals" else 403)


@pytest.mark.parametrize("action", ["s3:PutObjectTagging", "s3:DeleteObjectTagging"])
async def test_a_copy_onto_itself_cannot_remove_tags_against_a_deny(locked, action):
    w, needs = locked, ["s3:PutObject", "s3:GetObject"]

    async def copy(source, target):
        headers = copy_of(f"bucket/{source}") | {"x-amz-tagging-directive": "REPLACE"}
        return await Case("", "PUT", f"/{target}", headers=headers).send(w)

    await w.set_policy(allow(w.guest.id, needs), deny(w.guest.id, action))
    assert action.encode() in (await copy("tagged", "tagged")).body
    assert (await copy("tagged", "new")).status == (await copy("new", "new")).status == 200
    await w.set_policy(allow(w.guest.id, needs))
    assert (await copy("tagged", "tagged")).status == 200
