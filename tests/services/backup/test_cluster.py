"""Backups of a simulated cluster, which changes and loses nodes while it is read."""

import asyncio
import base64
import hashlib
from dataclasses import replace

import pytest

from garage_lite.core.block.pack_format import pack_path
from garage_lite.core.errors import ObjectLocked
from garage_lite.core.health.losses import Loss, LossKind
from garage_lite.core.model.buckets import Versioning
from garage_lite.core.model.lifecycle import build_document
from garage_lite.core.model.object_lock.configuration import DefaultRetention, LockMode
from garage_lite.core.model.rowkeys import Table, after_prefix, in_bucket
from garage_lite.core.model.vault import VAULT_RULE
from garage_lite.core.store.k2v.service import Insert
from garage_lite.core.store.multipart.complete import CompletedPart
from garage_lite.core.store.multipart.service import PartRequest
from garage_lite.core.store.objects.requests import WriteCondition
from garage_lite.core.store.objects.sse_c import CustomerKey
from garage_lite.core.tasks import in_background
from garage_lite.services.backup.history import UNREADABLE_ADVICE
from garage_lite.services.backup.repository.backend import BackupFailed
from garage_lite.services.backup.sources import cluster as cluster_source
from tests.services.backup.cluster_world import back_up, change_objects, host_of, new_node, started
from tests.services.backup.round_trip import OBJECTS, first_block, restored, simulated
from tests.services.backup.world import content
from tests.sim.harness.cluster import SimNode
from tests.sim.harness.loop import fast_forward
from tests.sim.harness.network import LinkConditions
from tests.support.objects import Bytes, get_or_none, open_upload, put, put_multipart

PAST_DELETION = 1500
"""Seconds after which the rows and the blocks of a removed version are gone from every node."""
CUSTOMER_KEY = CustomerKey(b"k" * 32, base64.b64encode(hashlib.md5(b"k" * 32).digest()).decode())
long_tier = pytest.mark.tier("simulator")


async def objects_in(machine: SimNode, **options):
    return await (await new_node(machine, **options)).objects()


async def everything(node):
    """Return all that clients can read."""
    found = {}
    for name in ("photos", "old", "vault"):
        bucket = await node.catalog.find(name)
        found[name] = bucket
        for entry in (await node.listing.versions(bucket.id)).entries:
            body = None
            if not entry.is_marker:
                version = await node.objects.head(bucket.id, entry.key, entry.version_id)
                key = CUSTOMER_KEY if version.meta.needs_customer_key else None
                stream = await node.objects.read(bucket.id, version, 0, version.size, key)
                body = version.meta, b"".join([piece async for piece in stream])
            found[name, entry.key, entry.version_id] = entry, body
    photos = found["photos"].id
    found["uploads"] = await node.uploads.list_uploads(photos)
    for number in range(3):
        item = await node.k2v.get(photos, b"%d" % number, b"s")
        found["item", number] = item and not item.deleted and item.values() or None
    return found


async def write_everything(node):
    """Write some of everything. Return the request that completes the open upload."""
    photos = await node.catalog.find("photos")
    await node.buckets.set_versioning(
        await node.buckets.create(global_alias="old"), Versioning.ENABLED
    )
    made = await node.buckets.create(global_alias="vault", object_lock=True)
    await node.buckets.set_object_lock(made, DefaultRetention(LockMode.COMPLIANCE, 5))
    rules = build_document([{"id": VAULT_RULE, "enabled": True, "abort_days": 7}])
    await node.buckets.configure(made, {"lifecycle": rules})
    for name in ("photos", "old", "vault"):
        bucket = await node.catalog.find(name)
        for body in (content(1), b"x" * 1000, b"tiny", content(2)):
            await put(node, bucket, b"often", body)
        await put(node, bucket, b"gone", content(3))
        await node.objects.delete(bucket, b"gone")
    for key, options in {
        b"sse-s3": {"sse_s3": True},
        b"sse-c": {"customer_key": CUSTOMER_KEY},
        b"if": {"guard": WriteCondition(if_none_match="*"), "headers": (("x-amz-meta-a", "b"),)},
    }.items():
        await put(node, photos, key, content(4), **options)
    await put_multipart(node, "photos", b"parts", content(5), sse_s3=True)
    await node.k2v.insert(
        photos.id,
        [Insert(b"0", b"s", b"v"), Insert(b"1", b"s", content(6)), Insert(b"2", b"s", None)],
    )
    return await open_upload(node, "photos", b"open", content(7), sse_s3=True)


@pytest.mark.parametrize("reader", [0, 4], ids=["member", "node without a role"])
@simulated
async def test_everything_is_restored_onto_one_node_although_a_node_was_down(reader):
    cluster = await started(nodes=4, spare=1)
    await cluster.nodes[0].stop()
    completion = await cluster.nodes[1].run(write_everything)
    expected = await cluster.nodes[1].run(everything)
    await cluster.nodes[0].start()  # It has missed every write.
    await asyncio.sleep(5)
    cluster.nodes[1].kill(power=False)
    generation = (await back_up(cluster.nodes[reader])).generation
    assert generation.problems == []
    assert generation.members == sorted(node.id.hex() for node in cluster.nodes[:4])
    assert (generation.summary.buckets, generation.summary.objects) == (3, 7)
    async with (await new_node(cluster.nodes[reader])).running() as running:
        node = running.node
        assert await everything(node) == expected
        await node.uploads.complete(completion)
        assert await get_or_none(node, expected["photos"], b"open") == content(7)
        locked = next(key for key in expected if key[:2] == ("vault", b"often"))
        with pytest.raises(ObjectLocked):
            await node.objects.delete(expected["vault"], *locked[1:])


@pytest.mark.parametrize(
    ("moment", "is_one_down"),
    [("blocks", True), pytest.param(Table.INLINE, False, marks=long_tier)],
)
@simulated
async def test_an_object_that_changes_during_the_run_has_its_old_or_new_state(moment, is_one_down):
    cluster = await started(spare=1)
    writer, reader = cluster.nodes[0], cluster.nodes[3]
    await change_objects(writer, **OBJECTS, kept=content(8), tiny=b"1")
    changes = {"a": content(3), "b": None, "small": content(4), "text": b"y" * 999, "tiny": None}

    async def change():
        await change_objects(writer, **changes)
        await fast_forward(PAST_DELETION)
        assert not writer.running.storage.blocks.store.files.has(first_block(OBJECTS["a"]))
        if is_one_down:
            await cluster.nodes[2].stop()

    generation = (await back_up(reader, {moment: change})).generation
    expected = {"a": content(3), "kept": content(8), "small": content(4), "text": b"y" * 999}
    if moment == "blocks":  # Inline data has been read by then.
        expected |= {"tiny": b"1"}
    assert generation.problems == [] and await objects_in(reader) == expected
    summary = generation.summary
    assert (summary.objects, summary.object_bytes) == (
        len(expected),
        sum(map(len, expected.values())),
    )
    assert summary.blocks == 6


@long_tier
@pytest.mark.parametrize("moment", [Table.PART_LIST, "blocks"])
@simulated
async def test_versions_uploads_and_multipart_objects_are_read_again(moment):
    cluster = await started()
    writer = cluster.nodes[1]
    completion = await writer.run(write_everything)
    await change_objects(writer, "old", often=content(11))
    await change_objects(writer, "old", often=content(12))

    async def change(node):
        old = await node.catalog.find("old")
        entries = (await node.listing.versions(old.id, prefix=b"often")).entries
        await node.objects.delete(old, b"often", entries[1].version_id)
        await put_multipart(node, "photos", b"parts", content(13))
        part = PartRequest(completion.bucket, b"open", completion.upload_id, 1, Bytes(content(14)))
        replaced = await node.uploads.put_part(part)
        await node.uploads.complete(
            replace(completion, parts=[CompletedPart(1, replaced.etag_text)])
        )
        await fast_forward(PAST_DELETION)

    created = await back_up(cluster.nodes[0], {moment: lambda: writer.run(change)})
    assert created.generation.problems == []
    async with (await new_node(cluster.nodes[0])).running() as running:
        assert await everything(running.node) == await writer.run(everything)


@simulated
async def test_keys_that_are_overwritten_all_the_time_are_never_missed(monkeypatch):
    monkeypatch.setattr(cluster_source, "PAGE_ROWS", 2)
    cluster = await started(link_conditions=LinkConditions(delay=0.01, jitter=0.01))
    keys = [f"key{number}" for number in range(4)]
    await change_objects(cluster.nodes[1], **{key: f"{key} 0".encode() for key in keys})

    async def overwrite():
        for count in range(1, 10_000):
            await change_objects(
                cluster.nodes[1], **{key: f"{key} {count}".encode() for key in keys}
            )

    async with in_background(overwrite()):
        assert (await back_up(cluster.nodes[0])).generation.problems == []
    found = await objects_in(cluster.nodes[0])
    assert [body.split()[0].decode() for body in found.values()] == list(found) == keys


@pytest.mark.parametrize("moment", [Table.INLINE, pytest.param("blocks", marks=long_tier)])
@simulated
async def test_objects_that_are_moved_during_the_run_are_kept(moment):
    """The copies get new blocks, as they do in an encrypted bucket."""
    cluster = await started()
    writer = cluster.nodes[1]
    await change_objects(writer, x=content(1), y=content(2), z=content(3), taken=b"replaced")

    async def move(node):
        await node.buckets.create(global_alias="archive")
        places = ("photos", b"a"), ("photos", b"taken"), ("archive", b"z")
        for seed, (name, key) in enumerate(places, 1):
            bucket = await node.catalog.find(name)
            await put(node, bucket, key, content(seed), sse_s3=True)
        await change_objects(writer, x=None, y=None, z=None)
        await fast_forward(PAST_DELETION)

    created = await back_up(cluster.nodes[0], {moment: lambda: writer.run(move)})
    assert (created.generation.problems, created.generation.summary.objects) == ([], 3)
    async with (await new_node(cluster.nodes[0])).running() as running:
        assert await running.objects() == {"a": content(1), "taken": content(2)}
        archive = await running.node.catalog.find("archive")
        assert await get_or_none(running.node, archive, b"z") == content(3)


@simulated
async def test_an_object_that_is_renamed_into_a_scanned_page_is_kept(monkeypatch):
    monkeypatch.setattr(cluster_source, "PAGE_ROWS", 2)
    cluster = await started()
    others = dict.fromkeys("bcde", b"stays")
    await change_objects(cluster.nodes[1], **others, z=b"moves")
    renames = [{"a": b"moves", "z": None}]

    def prepare(source):
        rows = source.rows

        async def rename_after_first_page(start, end):
            page = await rows(start, end)
            if start[0] == Table.OBJECT and renames:
                await change_objects(cluster.nodes[1], **renames.pop())
            return page

        source.rows = rename_after_first_page

    assert (await back_up(cluster.nodes[0], prepare=prepare)).generation.problems == []
    assert await objects_in(cluster.nodes[0]) == {"a": b"moves", **others}


@simulated
async def test_an_object_that_never_stays_long_enough_is_named():
    cluster = await started()
    await change_objects(cluster.nodes[1], a=content(0))
    seeds = iter(range(1, 100))

    def prepare(source):
        async def vanished(blocks):
            await change_objects(cluster.nodes[1], a=content(next(seeds)))
            return [None] * len(blocks)

        source.blocks = vanished

    assert (await back_up(cluster.nodes[0], prepare=prepare)).generation.problems == [
        "Blocks that no reachable node has: 2",
        "Incomplete object: photos/a (it changed each time before it was copied)",
    ]


@pytest.mark.parametrize("moment", [Table.PART, Table.UPLOAD, Table.OBJECT, Table.PAGE, "blocks"])
@simulated
async def test_an_upload_that_is_completed_during_the_run_is_there_once(moment):
    cluster = await started()
    writer = cluster.nodes[1]
    completion = await writer.run(lambda node: open_upload(node, "photos", b"k", content(1)))
    action = {moment: lambda: writer.run(lambda node: node.uploads.complete(completion))}
    assert (await back_up(cluster.nodes[0], action)).generation.problems == []
    async with (await new_node(cluster.nodes[0])).running() as running:
        is_open = bool((await running.node.uploads.list_uploads(completion.bucket.id)).entries)
        assert is_open == (moment == "blocks") == (await running.objects() == {})
        if is_open:
            await running.node.uploads.complete(completion)
        assert await running.objects() == {"k": content(1)}


@simulated
async def test_buckets_that_change_during_the_run_match_their_objects():
    cluster = await started()
    writer = cluster.nodes[1]
    doomed = await writer.run(lambda node: node.buckets.create(global_alias="doomed"))
    await change_objects(writer, "doomed", a=content(1))
    await change_objects(writer, a=content(2))

    async def enable_versioning():
        photos = await writer.run(lambda node: node.catalog.find("photos"))
        await writer.run(lambda node: node.buckets.set_versioning(photos.id, Versioning.ENABLED))
        await change_objects(writer, a=content(3))

    async def delete_bucket():
        await change_objects(writer, "doomed", a=None)
        await writer.run(lambda node: node.buckets.delete(doomed))

    actions = {Table.OBJECT: enable_versioning, "blocks": delete_bucket}
    summary = (await back_up(cluster.nodes[0], actions)).generation.summary
    assert (summary.buckets, summary.objects, summary.blocks) == (1, 1, 4)
    async with (await new_node(cluster.nodes[0])).running() as running:
        await running.put(a=content(4))
        assert len((await running.node.listing.versions((await running.bucket()).id)).entries) == 3


@long_tier
@pytest.mark.parametrize("moment", [Table.OBJECT, "blocks"])
@simulated
async def test_the_run_follows_the_data_to_other_nodes(moment):
    cluster = await started(nodes=2, copies=2, spare=2)
    await change_objects(cluster.nodes[0], **OBJECTS)

    async def move():
        await cluster.change_layout(1, [2, 3])
        await fast_forward(PAST_DELETION)
        await cluster.nodes[1].stop()

    assert (await back_up(cluster.nodes[0], {moment: move})).generation.problems == []
    assert await objects_in(cluster.nodes[0]) == OBJECTS


@pytest.mark.parametrize("mode", ["degraded", "dangerous"])
@simulated
async def test_a_weaker_mode_reads_enough_replicas_or_says_that_it_cannot(mode):
    cluster = await started(mode=mode)
    reader = cluster.nodes[0]
    await asyncio.sleep(1)
    cluster.isolate([0])
    await asyncio.sleep(30)
    await change_objects(cluster.nodes[1], **OBJECTS)
    (problem,) = (await back_up(reader)).generation.problems
    assert f"every acknowledged write in the consistency mode {mode}" in problem
    cluster.network.heal()
    await cluster.until(lambda: len(reader.running.cluster.peers.connected()) == 2)
    assert (await back_up(reader)).generation.problems == []
    assert await objects_in(reader) == OBJECTS


@simulated
async def test_a_run_outlasts_a_short_outage_and_fails_in_a_long_one():
    cluster = await started()
    reader = cluster.nodes[0]
    await change_objects(reader, **OBJECTS)

    async def isolate():
        cluster.isolate([0])

    async def interrupt():
        cluster.isolate([0])
        cluster.loop.call_later(15, cluster.network.heal)

    assert (await back_up(reader, {Table.OBJECT: interrupt})).generation.is_complete
    await change_objects(reader, c=content(5))
    with pytest.raises(BackupFailed, match=r"metadata can't be read.*garage-lite status"):
        await back_up(reader, {Table.PAGE: isolate})
    assert await objects_in(reader) == OBJECTS


@simulated
async def test_what_every_node_has_lost_is_named_unless_the_backup_has_it():
    cluster = await started()
    reader = cluster.nodes[0]
    await change_objects(reader, b=OBJECTS["b"])
    await back_up(reader)
    await change_objects(reader, a=content(3), small=b"inline", c=content(4))
    await asyncio.sleep(5)

    async def lose(node):
        rows = in_bucket(Table.INLINE, (await node.catalog.find("photos")).id)
        await node.metadata.drop_range(rows, after_prefix(rows))
        for data in (content(3), OBJECTS["b"]):
            await node.storage.blocks.store.files.delete(first_block(data))

    for machine in cluster.nodes:
        await machine.run(lose)
    at = reader.running.storage.blocks.store.files.index.location(first_block(content(4)))
    reader.files.rot(pack_path("/node/data", at.pack), at.start + 9)
    assert (await back_up(reader)).generation.problems == [
        "Blocks that no reachable node has: 1",
        "Incomplete object: photos/a",
        "Incomplete object: photos/small (its content is missing)",
        UNREADABLE_ADVICE,
    ]
    assert await objects_in(reader, last_complete=True) == {"b": OBJECTS["b"]}


@simulated
async def test_an_unaccepted_loss_of_the_node_makes_the_run_incomplete():
    """tests/cluster/test_backup_losses.py has the loss of another node."""
    machine = (await started()).nodes[0]
    loss = Loss(LossKind.WRITES_DISCARDED, 1, ("a detail",), is_final=True)
    await machine.run(lambda node: node.losses.record(loss))
    (problem,) = (await back_up(machine)).generation.problems
    assert "a detail" in problem and "loss accept" in problem
    await machine.run(lambda node: node.workers.losses.accept(set(LossKind)))
    assert (await back_up(machine)).generation.is_complete


@simulated
async def test_a_backup_continues_when_its_node_grows_and_on_another_member():
    cluster = await started(nodes=1, copies=1, spare=1)
    first, second = cluster.nodes
    await change_objects(first, **OBJECTS)
    assert (await back_up(first)).generation.members == []
    await cluster.change_layout(0, [0, 1])
    await asyncio.sleep(30)
    assert (await back_up(first)).copied_blocks == 0
    await change_objects(first, c=content(3))
    for path, data in host_of(first).contents("/usb").items():
        host_of(second).write(path, data)
    created = await back_up(second)
    assert created.copied_blocks == 2
    assert [each.is_complete for each in created.root.generations] == [True] * 3
    assert await objects_in(second) == {**OBJECTS, "c": content(3)}
    at_ms = created.root.generations[2].summary.made_ms
    assert await restored(host_of(second), at_ms=at_ms) == OBJECTS


@long_tier
@simulated
async def test_distant_nodes_are_asked_for_many_blocks_at_once():
    cluster = await started(spare=1)
    await change_objects(cluster.nodes[0], large=content(1, 160))
    cluster.network.link_conditions = LinkConditions(delay=0.1, jitter=0)
    times = []

    def prepare(source):
        blocks = source.blocks

        async def timed(wanted):
            times.append(cluster.loop.time())
            found = await blocks(wanted)
            times.append(cluster.loop.time())
            return found

        source.blocks = timed

    assert (await back_up(cluster.nodes[3], prepare=prepare)).copied_blocks == 160
    assert 0.2 < times[-1] - times[0] < 160 * 0.2 / 16
