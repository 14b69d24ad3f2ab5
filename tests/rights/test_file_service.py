"""The file service checks these itself, although its front ends refuse them first."""

import pytest

from garage_lite.core.errors import AccessDenied
from garage_lite.core.store.files.principal import Client, Kind, Principal
from garage_lite.core.store.files.rights import Rights
from garage_lite.core.store.share_links import bucket_links
from tests.rights.callers import expire, new_caller

pytestmark = pytest.mark.asyncio(loop_scope="module")


def rights_in(caller, principal):
    catalog = caller.box.console.node.s3.catalog
    return Rights(catalog, caller.box.console.clock, principal, catalog.resolve(caller.bucket))


@pytest.mark.parametrize(
    ("kind", "key", "readable"),
    [("file", "photos/file", 1), ("folder", "photos/", 2)],
)
async def test_a_link_opens_only_its_own_file_or_folder(box, kind, key, readable):
    maker, other = await new_caller(box, "administrator"), await new_caller(box, "anonymous")
    target = f"/api/objects/{maker.bucket_id}/links?key={key}"
    await box.ask(maker.cookie, "POST", target, kind=kind, seconds=600)
    catalog, now_ms = box.console.node.s3.catalog, box.console.clock.now_ms()
    (link,) = bucket_links(catalog, bytes.fromhex(maker.bucket_id), now_ms)
    names = [b"photos/file", b"photos/file-2", b"photos-2/file", b"private/file"]
    for place, expected in ((maker, names[:readable]), (other, [])):
        rights = rights_in(place, Principal.of_link(link, Client()))
        assert [name for name in names if rights.may("s3:GetObject", name)] == expected


async def test_a_key_that_expires_during_a_job_loses_its_rights(box):
    caller = await new_caller(box, "reader")
    rights = rights_in(caller, Principal(Kind.KEY, Client(), caller.key.access_key))
    assert rights.may("s3:GetObject", b"photos/file")
    await caller.take([expire])
    with pytest.raises(AccessDenied):
        rights.may("s3:GetObject", b"photos/file")
