"""Tests that the dispatcher and the checks of stored objects act on what was decided."""

from dataclasses import replace

import pytest_asyncio

from garage_lite.core.errors import DiskFull, NoSuchKey
from garage_lite.core.model.buckets import Permission
from tests.web.forms import post, signed_fields
from tests.web.s3.auth.policies import World, allow, deny
from tests.web.s3.auth.sample_requests import TAGGED, copy_of
from tests.web.world import request_bytes

IF_OPEN = {"StringEquals": {"s3:ExistingObjectTag/use": "open"}}
IF_SECRET = {"StringEquals": {"s3:ExistingObjectTag/use": "secret"}}
LISTS = allow("*", "s3:ListBucket", "")


@pytest_asyncio.fixture
async def w(tmp_path):
    """The guest owns the bucket `mine`, and has no permission on `bucket`."""
    async with World(tmp_path) as world:
        world.guest = await world.new_key("guest")
        await world.call("PUT", "/bucket")
        await world.call("PUT", "/mine", key=world.guest)
        await world.call("PUT", "/bucket/open", body=b"open", headers=TAGGED)
        await world.call("PUT", "/bucket/private", body=b"private")
        yield world


async def permit(w, permission):
    await w.buckets.allow(w.names.resolve("bucket").id, w.guest.id, permission)


async def copy_out(w, name, **headers):
    headers |= copy_of(f"/bucket/{name}")
    return (await w.call("PUT", "/mine/copy", key=w.guest, headers=headers)).status


async def post_as_guest(w, **fields):
    conditions = [{"bucket": "bucket"}, fields]
    return await post(w, fields | signed_fields(w.guest, conditions), target="/bucket")


async def test_a_copy_needs_the_right_to_read_its_source(w):
    assert await copy_out(w, "private") == 403
    await w.set_policy(allow("*", "s3:PutObject"))
    assert await copy_out(w, "private") == 403
    await permit(w, Permission.READ)
    assert await copy_out(w, "private") == 200
    await w.set_policy(deny("*", "s3:GetObject"))
    assert await copy_out(w, "private") == 403


async def test_a_forbidden_source_is_not_even_looked_up(w, monkeypatch):
    monkeypatch.delattr(type(w.context.objects), "head")
    assert await copy_out(w, "private") == 403


async def test_who_learns_that_a_source_is_missing(w):
    await w.set_policy(allow("*", "s3:GetObject"))
    assert await copy_out(w, "missing") == 403
    await w.set_policy(allow("*", "s3:GetObject"), LISTS)
    assert await copy_out(w, "missing") == 404

    await permit(w, Permission.READ)
    no_listing = deny("*", "s3:ListBucket", "")
    await w.set_policy(no_listing)
    assert await copy_out(w, "missing") == 404
    assert (await w.as_guest("GET", "/missing")).status == 404

    unless_open = deny("*", "s3:GetObject", StringNotEquals=IF_OPEN["StringEquals"])
    await w.set_policy(no_listing, unless_open)
    for name in ("missing", "private"):
        assert await copy_out(w, name) == 403
        assert (await w.as_guest("GET", f"/{name}")).status == 403


async def test_a_copy_that_compares_an_etag_must_be_able_to_read_its_destination(w):
    etag = (await w.call("HEAD", "/bucket/open")).headers["etag"]
    from_private = {"StringEquals": {"s3:x-amz-copy-source": "bucket/private"}}
    from_private["StringEquals"] |= IF_OPEN["StringEquals"]
    await w.set_policy(deny("*", "s3:GetObject", "/open", **from_private))
    headers = copy_of("/bucket/private") | {"if-match": etag}
    assert (await w.call("PUT", "/bucket/open", headers=headers)).status == 403


async def test_a_missing_object_has_no_tag_that_would_allow_a_request(w):
    await w.set_policy(allow("*", ["s3:GetObject", "s3:GetObjectTagging"], **IF_OPEN), LISTS)
    assert (await w.as_guest("GET", "/missing")).status == 404
    assert (await w.as_guest("GET", "/missing", "tagging=")).status == 403


async def test_a_file_that_appears_after_the_check_is_not_sent(w, monkeypatch):
    await w.set_policy(LISTS)

    async def missing_once(*_):
        monkeypatch.undo()
        raise NoSuchKey

    monkeypatch.setattr(type(w.context.objects), "head", missing_once)
    assert (await w.as_guest("GET", "/private")).status == 404


async def test_a_condition_on_tags_leaves_the_answers_for_a_delete_marker(w):
    enabled = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
    await w.call("PUT", "/bucket", "versioning=", body=enabled)
    marker = (await w.call("DELETE", "/bucket/open")).headers["x-amz-version-id"]
    await w.set_policy(deny("*", ["s3:GetObject", "s3:GetObjectVersion"], **IF_SECRET))
    assert (await w.call("GET", "/bucket/open")).status == 404
    assert (await w.call("GET", "/bucket/open", f"versionId={marker}")).status == 405


async def test_a_form_needs_the_permissions_that_its_fields_imply(w):
    await w.set_ownership("ObjectWriter")
    await permit(w, Permission.WRITE)
    assert (await post_as_guest(w, key="new")).status == 204
    assert (await post_as_guest(w, key="new", acl="public-read")).status == 403


async def test_the_later_checks_of_a_form_use_its_key(w):
    condition = {"if-match": (await w.call("HEAD", "/bucket/open")).headers["etag"]}
    await permit(w, Permission.READ | Permission.WRITE)
    await w.set_policy(deny("*", "s3:GetObject", **IF_OPEN))
    assert (await post_as_guest(w, key="open", **condition)).status == 403
    await w.set_policy(deny("*", "s3:GetObject", **IF_SECRET))
    assert (await post_as_guest(w, key="open", **condition)).status == 204


async def test_other_errors_are_only_for_those_with_access(w):
    long_key = "/" + "k" * 1025
    assert (await w.as_guest("PUT", long_key, body=b"")).status == 403
    assert (await w.call("PUT", f"/bucket{long_key}", body=b"")).code == "KeyTooLongError"
    assert (await w.as_guest("GET", "", "abac=")).status == 403
    assert (await w.call("GET", "/bucket", "abac=")).status == 501


async def test_no_key_owns_the_service(w):
    headers = {"x-amz-request-route": "route"}
    assert (await w.call("POST", "/", body=b"", headers=headers)).status == 403


async def test_a_read_and_a_form_ignore_the_digest_header_of_an_upload(w):
    headers = {"content-md5": "invalid"}
    assert (await w.call("GET", "/bucket/open", headers=headers)).status == 200
    await w.set_policy(allow("*", "s3:PutObject"))
    assert (await post(w, {"key": "new"}, target="/bucket", headers=headers)).status == 204


async def test_a_stranger_cannot_remove_the_policy(w):
    assert (await w.as_guest("DELETE", "", "policy=")).status == 403


async def test_a_signed_request_may_override_response_headers_under_a_policy(w):
    await w.set_policy(allow("*", "s3:GetObject"))
    assert (await w.as_guest("GET", "/open", "response-content-type=a")).status == 200


async def test_an_acl_header_counts_only_for_a_new_object(w):
    await w.set_ownership("BucketOwnerEnforced")
    answer = await w.call("DELETE", "/bucket/open", headers={"x-amz-acl": "private"})
    assert answer.status == 204


async def test_an_unsigned_request_hears_of_a_missing_bucket_first_unless_it_would_create_it(w):
    """Signed chunks need a signature, so each of these requests is otherwise refused."""
    chunks = "STREAMING-AWS4-HMAC-SHA256-PAYLOAD"
    headers = {"host": w.host, "content-length": "0", "x-amz-content-sha256": chunks}
    expected = {"GET /none": 404, "PUT /none/a": 404, "PUT /none": 403, "PUT /bucket/a": 403}
    for line, status in expected.items():
        method, path = line.split()
        assert (await w.raw(method, request_bytes(method, path, headers))).status == status


async def test_nothing_is_served_without_a_layout(tmp_path):
    def without_layout(context):
        return replace(context, has_layout=lambda: False)

    async with World(tmp_path, wrap=without_layout) as w:
        assert (await w.call("GET", "/")).status == 503


async def test_only_a_change_of_settings_needs_room_in_the_catalog(w, monkeypatch):
    def refuse(_buckets, _size):
        raise DiskFull

    monkeypatch.setattr(type(w.context.buckets), "admit_setting", refuse)
    await w.set_policy(LISTS, status=503)
    assert (await w.call("GET", "/bucket")).status == 200
    assert (await w.call("DELETE", "/bucket/open")).status == 204
