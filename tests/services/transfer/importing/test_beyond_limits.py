"""Tests objects that Garage can store and that a PUT would be refused for."""

import pytest

from garage_lite.services.transfer.engine.interfaces import ObjectError
from garage_lite.services.transfer.importing.destination import _check_key
from tests.services.transfer.importing.memory_source import CONTENT, import_object
from tests.services.transfer.mirror_pair import contents, p, user_metadata

__all__ = ["p"]

LARGE = {"x-amz-meta-large": "é" * 50_000, **{f"x-amz-meta-{n}": "v" * 99 for n in range(90)}}
LONG_KEY = "k" * 2048


async def imported(p, key, headers, **more):
    return await import_object(p.here, p.here.names.resolve("src"), key, headers, **more)


async def test_large_metadata_is_served_copied_and_mirrored_as_far_as_possible(p):
    assert await imported(p, "parts", LARGE, in_parts=True) == []
    assert await imported(p, "small", {"x-amz-meta-a": "a" * 3000, "x-amz-meta-b": "b"}) == []
    copy = await p.here.call("PUT", "/src/copy", headers={"x-amz-copy-source": "src/parts"})
    assert copy.status == 200
    assert user_metadata(await p.local.head("src", "copy")) == LARGE
    await p.local.delete("src", "copy")
    await p.local.delete("src", "parts")
    (note,) = (await p.add()).report.notes
    assert "lacks the largest" in note.message
    assert user_metadata(await p.remote.head("dst", "small")) == {"x-amz-meta-b": "b"}


async def test_what_cannot_be_stored_is_left_out_with_a_note(p):
    redirect = {"x-amz-website-redirect-location": "page.html"}
    notes = await imported(p, "k", {"x-amz-meta-a": "a" * 400_000, "x-amz-meta-b": "b", **redirect})
    assert "redirect-location" in notes[0] and "exceed 128 KiB" in notes[1]
    assert user_metadata(await p.local.head("src", "k")) == {"x-amz-meta-b": "b"}


async def test_a_long_key_works_only_where_it_was_imported(p):
    await imported(p, LONG_KEY, {})
    await imported(p, "z", {})
    p.local._page_keys = 1
    assert await contents(p.local, "src") == {LONG_KEY: CONTENT, "z": CONTENT}
    source = {"x-amz-copy-source": f"src/{LONG_KEY}"}
    assert (await p.here.call("PUT", "/src/short", headers=source)).status == 200
    other = f"/src/{LONG_KEY[1:]}"
    assert (await p.here.call("PUT", other, headers=source)).code == "KeyTooLongError"
    await p.put(LONG_KEY, b"new")
    await p.local.delete("src", LONG_KEY)
    assert list(await contents(p.local, "src")) == ["short", "z"]


@pytest.mark.parametrize("key", [LONG_KEY + "k", "\0" + LONG_KEY[1:]], ids=["long", "zero byte"])
def test_keys_have_a_bound(key):
    with pytest.raises(ObjectError, match="longer than 2048 bytes"):
        _check_key(key)
