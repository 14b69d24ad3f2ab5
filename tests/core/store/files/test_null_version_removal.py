"""A new file takes over the version id "null", and must not be removed in place of the old one."""

from dataclasses import replace

import pytest

from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.object_lock.configuration import PERMANENT_VERSIONING
from tests.core.store.files.home import LOCKED, before_next_call, outcome
from tests.core.store.files.home import home as home


@pytest.mark.parametrize(
    ("versioning", "is_deleted"),
    [(Versioning.OFF, False), (Versioning.SUSPENDED, False), (Versioning.SUSPENDED, True)],
)
async def test_a_file_that_arrives_after_the_check_stays(home, versioning, is_deleted):
    home.forbid_conditional_writes()  # This must hold in every consistency mode.
    await home.configure(versioning=versioning.value)
    shown = await home.store(b"a", b"old")
    if is_deleted:
        await home.objects.delete(home.bucket, b"a")
    before_next_call(home.objects, "delete_many", lambda: home.store(b"a", b"later"))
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


async def test_a_missing_null_version_is_reported(home):
    await home.store(b"a")
    assert await outcome(home.admin.remove_version(b"a", "null", None)) == "NoSuchVersion"


async def test_a_locked_version_is_refused(home):
    home.bucket = replace(home.bucket, versioning=PERMANENT_VERSIONING)
    await home.keep_bucket(home.bucket)
    version = await home.store(b"a", b"held", **LOCKED)
    assert await outcome(home.admin.remove_version(b"a", version.version_id, None)) == "denied"
    assert await home.history(b"a") == [b"held"]
