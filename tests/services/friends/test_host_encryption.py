"""A guest's backup does not depend on the cluster key of its host."""

import os

import pytest

from garage_lite.core.store.objects.sse_s3 import (
    DOCUMENT,
    NEW_BUCKETS_SETTING,
    default_document,
    encrypts_by_default,
)
from garage_lite.services.backup.repository.backend import DestinationUnreachable
from garage_lite.services.friends.hosting import _Body
from tests.services.friends.boxes import pack_name
from tests.support.objects import put

pytestmark = pytest.mark.tier("medium")


async def test_the_default_of_new_buckets_does_not_apply(new_box):
    host, guest = await new_box(), await new_box()
    await host.node.storage.keyring._settings.set(NEW_BUCKETS_SETTING, True)
    await guest.friends.add(await host.invite(), "host", 0)
    assert not encrypts_by_default(host.friends.named("guest").files.bucket)
    await guest.backend().write(pack_name(0), [b"sealed"])
    assert not host.node.storage.keyring.records()


async def test_only_files_of_an_older_release_need_the_key_and_the_guest_is_told_so(pair):
    host, guest = pair
    files, content = host.friends.named("guest").files, os.urandom(5000)
    await host.node.buckets.configure(files.bucket.id, {DOCUMENT: default_document()})

    async def pieces():
        yield content

    body = _Body(len(content), pieces())
    await put(host.node, files.bucket, pack_name(0), body)
    await guest.backend().write(pack_name(1), [content])
    assert await guest.backend().read(pack_name(0), 0, 5000) == content
    path = host.node.storage.keyring.path
    await host.stop()
    os.remove(path)
    await host.start()
    assert await guest.backend().read(pack_name(1), 0, 5000) == content
    with pytest.raises(DestinationUnreachable, match="Ask your friend to import it"):
        await guest.backend().read(pack_name(0), 0, 5000)
