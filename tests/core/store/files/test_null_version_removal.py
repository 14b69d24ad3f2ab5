"""A new file takes over the version id "null", and must not be removed in place of the old one."""

import pytest

from garage_lite.core.model.buckets import Versioning
from tests.core.store.files.home import before_next_call, outcome
from tests.core.store.files.home import home as home


@pytest.mark.parametrize(
    ("versioning", "is_deleted"),
    [(Versioning.OFF, False), (Versioning.SUSPENDED, False), (Versioning.SUSPENDED, True)],
)
async def test_a_file_that_arrives_after_the_check_stays(home, versioning, is_deleted):
    await home.configure(versioning=versioning.value)
    shown = await home.store(b"a", b"old")
    if is_deleted:
        await home.objects.delete(home.bucket, b"a")
    before_next_call(home.objects, "delete", lambda: home.store(b"a", b"later"))
    result = await outcome(home.admin.remove_version(b"a", "null", shown.mtime_ms))
    assert await home.history(b"a") == [b"later"]
    assert result == "NoSuchVersion"


async def test_a_null_version_below_others_and_a_null_marker_can_be_removed(home):
    await home.configure(versioning=Versioning.OFF.value)
    shown = await home.store(b"a", b"null")
    await home.configure(versioning=Versioning.ENABLED.value)
    await home.store_deleted(b"a", b"newer")
    await home.admin.remove_version(b"a", "null", shown.mtime_ms)
    assert await home.history(b"a") == [b"newer", None]
    await home.configure(versioning=Versioning.SUSPENDED.value)
    await home.objects.delete(home.bucket, b"a")
    await home.admin.remove_version(b"a", "null", None)
    assert await home.history(b"a") == [b"newer", None]


async def test_nothing_is_removed_if_the_key_had_no_version_at_first(home):
    await home.configure(versioning=Versioning.SUSPENDED.value)
    before_next_call(home.objects, "head", lambda: home.store_deleted(b"a"))
    assert await outcome(home.admin.remove_version(b"a", "null", None)) == "NoSuchVersion"
