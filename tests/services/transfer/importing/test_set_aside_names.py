"""Tests the import of set-aside files whose names are taken or were deleted in the cluster."""

import pytest

from garage_lite.core.limits import KEY_BYTES_MAX
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.text.message import code_of
from garage_lite.services.transfer.importing.set_aside_job import SetAsideImport
from tests.release.dataset import SSE_C
from tests.services.transfer.importing.folders import failures, importing_node  # noqa: F401
from tests.services.transfer.importing.set_aside import (
    contents,
    cut_off,
    imported,
    make_website,
    private_buckets,
    send,
    set_versioning,
    write,
    write_in_parts,
)

pytestmark = pytest.mark.tier("medium")


async def test_a_users_numbered_file_is_a_copy_only_if_the_plain_name_is_taken(site):
    async with cut_off(site):
        for key in ("free", "taken"):
            await write(site, key, b"by the box")
    await write(site, "taken", b"by others")
    await write(site, "taken (2)", b"by the box")
    await write(site, "free (2)", b"by the box")
    assert (await imported(site)).causes == []
    assert list(await contents(site)) == ["free", "free (2)", "taken", "taken (2)"]


async def test_a_numbered_file_of_the_source_is_no_copy_of_another(site):
    async with cut_off(site):
        await write(site, "a", b"same")
        await write(site, "a (2)", b"same")
    await imported(site, separate=True)
    (private,) = private_buckets(site)
    await site.world.objects.delete(site.world.names.resolve(private), b"files/a")
    await imported(site, separate=True)
    assert list(await contents(site, private)) == ["files/a", "files/a (2)"]


async def test_a_file_with_a_customers_key_counts_as_different(site):
    async with cut_off(site):
        await write_in_parts(site, "a", b"same")
    await write(site, "a", b"same", **SSE_C)
    await imported(site)
    assert (await send(site, "GET", "/files/a (2)")).body == b"same"


async def test_a_numbered_copy_is_reported_and_counts_after_the_other_file_has_gone(site):
    async with cut_off(site):
        await write(site, "a", b"by the box")
    await write(site, "a", b"by others")
    (cause,) = (await imported(site)).causes
    assert code_of(cause.message) == "import.numbered"
    site.world.clock.offset_s = -100  # A deletion with a later date would keep the file out anyway.
    await send(site, "DELETE", "/files/a")
    site.world.clock.offset_s = 0
    await imported(site)
    assert await contents(site) == {"a (2)": b"by the box"}


async def test_what_users_do_after_the_import_began_stays_so(site, monkeypatch):
    await set_versioning(site, "Enabled")
    async with cut_off(site):
        site.world.clock.offset_s = 100  # The box's files are later than the deletion by date.
        await write(site, "deleted", b"by the box")
        await write(site, "written", b"by the box")
    site.world.clock.offset_s = 0
    run = SetAsideImport.run

    async def run_after_changes(job):
        await send(site, "DELETE", "/files/deleted")
        await write(site, "written", b"by a user")
        await run(job)

    monkeypatch.setattr(SetAsideImport, "run", run_after_changes)
    await imported(site)
    assert await contents(site) == {"written": b"by a user", "written (2)": b"by the box"}


async def test_a_file_with_an_old_date_is_copied_if_it_came_after_the_deletion(site):
    await set_versioning(site, "Enabled")
    await send(site, "DELETE", "/files/a")
    async with cut_off(site):
        site.world.clock.offset_s = -100
        await write(site, "a", b"by the box")
    site.world.clock.offset_s = 0
    await imported(site)
    assert await contents(site) == {"a": b"by the box"}


async def test_a_numbered_copy_removes_no_old_null_version(site):
    async with cut_off(site):
        await write(site, "a", b"by the box")
    await write(site, "a", b"by others")
    await write(site, "a (2)", b"null")
    await set_versioning(site, "Enabled")
    await send(site, "DELETE", "/files/a (2)")
    await set_versioning(site, "Suspended")
    await imported(site)
    assert (await send(site, "GET", "/files/a (2)", "versionId=null")).body == b"null"


async def test_the_same_content_that_is_here_in_parts_gets_no_number(site):
    async with cut_off(site):
        await write(site, "a", b"same")
    await write_in_parts(site, "a", b"same")
    await imported(site)
    assert await contents(site) == {"a": b"same"}


async def test_a_copy_is_neither_hidden_nor_encrypted_unless_its_original_was(site):
    await make_website(site)
    async with cut_off(site):
        await write(site, "page", b"text")
    await imported(site)
    copy = await site.world.objects.head(site.world.names.resolve("files").id, b"page", None)
    assert copy.attributes.get("acl") is None and copy.meta.encryption is None


async def test_the_private_bucket_has_a_bin_and_reports_what_it_cannot_take(site):
    async with cut_off(site):
        await write(site, "a" * KEY_BYTES_MAX, b"text")
        await write(site, "b", b"text", **SSE_C)
    codes = {code_of(why) for why in failures(await imported(site, separate=True)).values()}
    assert codes == {"import.long", "import.customer_key"}
    (private,) = private_buckets(site)
    assert site.world.names.resolve(private).versioning.value == Versioning.ENABLED
