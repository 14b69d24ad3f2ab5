"""Whether the content of a version is there."""

from garage_lite.core.model.rowkeys import inline_row
from garage_lite.core.store.objects.presence import absent_blocks, has_content
from garage_lite.core.table.schema import Removal
from tests.services.backup.round_trip import OBJECTS, first_block, simulated
from tests.services.backup.world import SimHost


@simulated
async def test_a_version_lacks_its_content_if_a_block_or_a_row_is_gone():
    async with SimHost().running() as running:
        await running.put(**OBJECTS, empty=b"")
        storage, bucket = running.node.storage, (await running.bucket()).id
        head = running.node.objects.head
        versions = {key: await head(bucket, key.encode()) for key in (*OBJECTS, "empty")}

        async def lacking():
            return [
                k for k, each in versions.items() if not await has_content(storage, bucket, each)
            ]

        assert await lacking() == []
        files = storage.blocks.store.files
        await files.delete(first_block(OBJECTS["b"]))
        await files.index.write([Removal(inline_row(bucket, versions["small"].id))])
        assert await lacking() == ["b", "small"]
        absent = [each async for each in absent_blocks(storage, bucket, versions["b"])]
        assert absent == [[first_block(OBJECTS["b"])]]
