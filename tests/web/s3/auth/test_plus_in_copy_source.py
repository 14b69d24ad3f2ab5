"""A `+` in a copy's source can name two objects. The choice must not reveal a hidden one."""

import pytest

from tests.web.s3.auth.policies import World, allow


@pytest.mark.parametrize(
    ("right", "status", "copied"),
    [
        pytest.param(("s3:GetObject", "/other"), 200, b"plus", id="hidden"),
        pytest.param(("s3:GetObject", "/a b/*"), 200, b"space", id="readable"),
        pytest.param(("s3:GetObject", "/a b/${aws:username}"), 200, b"space", id="by a variable"),
        pytest.param(("s3:ListBucket", ""), 403, b"old", id="listed but not readable"),
    ],
)
async def test_the_name_with_a_space_counts_only_for_who_may_know_of_it(
    tmp_path, right, status, copied
):
    async with World(tmp_path) as w:
        await w.call("PUT", "/bucket")
        w.guest = await w.new_key("guest")
        name = w.guest.id  # This is the user name of a key that has no account.
        await w.call("PUT", f"/bucket/a%20b/{name}", body=b"space")
        await w.call("PUT", f"/bucket/a%2Bb/{name}", body=b"plus")
        await w.call("PUT", "/bucket/copy", body=b"old")
        guest = {"AWS": w.guest.id}
        await w.set_policy(
            allow(guest, "s3:PutObject", "/copy"),
            allow(guest, "s3:GetObject", "/a+b/*"),
            allow(guest, *right),
        )
        headers = {"x-amz-copy-source": f"bucket/a+b/{name}"}
        assert (await w.as_guest("PUT", "/copy", headers=headers)).status == status
        assert (await w.call("GET", "/bucket/copy")).body == copied


async def test_a_readable_source_is_not_passed_over_because_its_tags_are_hidden(tmp_path):
    async with World(tmp_path) as w:
        await w.call("PUT", "/bucket")
        w.guest = await w.new_key("guest")
        await w.call("PUT", "/bucket/a%20b", body=b"space", headers={"x-amz-tagging": "a=b"})
        await w.call("PUT", "/bucket/a%2Bb", body=b"plus")
        await w.call("PUT", "/bucket/copy", body=b"old")
        guest = {"AWS": w.guest.id}
        await w.set_policy(allow(guest, "s3:PutObject", "/*"), allow(guest, "s3:GetObject", "/*"))
        answer = await w.as_guest("PUT", "/copy", headers={"x-amz-copy-source": "bucket/a+b"})
        assert answer.status == 403 and b"s3:GetObjectTagging" in answer.body
        assert (await w.call("GET", "/bucket/copy")).body == b"old"
