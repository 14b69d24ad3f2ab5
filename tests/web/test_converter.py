"""Tests the client of the thumbnail service through links, with a stand-in for the service."""

import asyncio
import html
import re
from dataclasses import replace

import pytest
import pytest_asyncio

from garage_lite.core.errors import DiskFull, QuorumNotReached
from garage_lite.core.model.objects import thumbnail_of
from garage_lite.core.store.files.service import Files
from garage_lite.system import SystemClock
from garage_lite.web import converter
from tests.release.dataset import SSE_C
from tests.support.thumbnail_images import frame, jpeg
from tests.support.thumbnail_service import RESULT, stand_in
from tests.support.waiting import until_async
from tests.web.s3.auth.policies import deny
from tests.web.s3.auth.sample_requests import CONTENT
from tests.web.s3.link_world import LinkWorld

LARGE = bytes(range(256)) * 12_000
END = b"\xff\xd9"


class LateClock(SystemClock):
    late_us = 0

    def monotonic_us(self):
        return super().monotonic_us() + self.late_us


class Album(LinkWorld):
    async def version(self, name):
        return await self.context.objects.head(self.names.resolve("bucket").id, name.encode())

    async def query(self, name, kind="thumbnail"):
        return f"?{kind}={name}&content={(await self.version(f'in/{name}')).id.hex()}"

    async def tile(self, name):
        return await self.visit(self.shared, await self.query(name))

    async def screen(self, name):
        return await self.visit(self.shared, await self.query(name, "file") + "&screen=")

    async def kept(self, name):
        return thumbnail_of((await self.version(f"in/{name}")).attributes)

    async def held(self, name):
        """Return the request for a tile, once the service has its photo and does not answer."""
        self.service.may_answer.clear()
        request = asyncio.create_task(self.tile(name))
        await until_async(lambda: self.service.photos)
        return request

    async def queued(self, count):
        await until_async(lambda: len(self.converter._queue) == count)


@pytest_asyncio.fixture
async def w(tmp_path):
    with stand_in() as service:
        client = converter.Converter(service.path, clock := LateClock())
        async with Album(tmp_path, wrap=lambda s3: replace(s3, converter=lambda: client)) as world:
            await world.call("PUT", "/bucket")
            await world.fill("in/a.jpg", "in/b.jpg", "in/c.heic", "out/d.jpg")
            world.service, world.converter, world.late = service, client, clock
            world.shared = await world.link("folder")
            yield world
            service.may_answer.set()
            await world.queued(0)


def urls(answer, attribute):
    return list(map(html.unescape, re.findall(f'{attribute}="([^"]*)', answer.body.decode())))


async def test_a_thumbnail_is_made_once_and_kept(w):
    await w.call("PUT", "/bucket/in/a.jpg", body=LARGE)
    answers = await asyncio.gather(*(w.tile("a.jpg") for _ in range(5)))
    assert {(each.status, each.body) for each in answers} == {(200, RESULT)}
    assert w.service.photos == [LARGE]
    assert (await w.kept("a.jpg"))[1:] == (len(RESULT), 120, 90)
    listed = urls(await w.visit(w.shared), "data-thumbnail")[0]
    assert (await w.visit(w.shared, listed)).body == RESULT


@pytest.mark.parametrize(
    "result",
    [
        b"",
        RESULT[:-2],
        b"<svg/>" + END,
        jpeg(frames=frame(9000, 9)) + END,
        RESULT + bytes(5_000_000) + END,
    ],
    ids=["nothing", "cut off", "no JPEG", "too wide", "too long"],
)
async def test_a_bad_result_costs_one_tile_and_is_not_tried_again_for_a_day(w, result):
    w.service.result = result
    assert (await w.tile("a.jpg")).status == 400
    w.service.result, runs = RESULT, w.service.runs
    assert ((await w.tile("a.jpg")).status, w.service.runs) == (400, runs)
    assert await w.kept("a.jpg") is None and (await w.tile("b.jpg")).body == RESULT
    w.late.late_us = converter.RETRY_US
    assert (await w.tile("a.jpg")).body == RESULT


async def test_only_the_latest_failures_are_remembered(w, monkeypatch):
    monkeypatch.setattr(converter, "FAILURES_MAX", 1)
    w.service.result = b""
    for name in ("a.jpg", "b.jpg", "b.jpg", "a.jpg"):
        await w.tile(name)
    assert w.service.runs == 3


async def test_the_service_may_leave_the_end_of_a_file_unread(w):
    """Phones append a short video to a JPEG file."""
    await w.call("PUT", "/bucket/in/a.jpg", body=LARGE)
    w.service.behave = lambda link: (link.sendall(b"\n"), link.recv(9), link.sendall(RESULT))
    assert (await w.tile("a.jpg")).body == RESULT


@pytest.mark.parametrize("fault", ["does not start", "hangs"])
async def test_a_service_that_does_not_work_is_left_alone_for_a_minute(w, monkeypatch, fault):
    monkeypatch.setattr(converter, "WAIT_SECONDS", 0.1)
    monkeypatch.setattr(converter, "RUN_SECONDS", 0.1)
    w.service.may_answer.clear()
    if fault == "does not start":
        w.service.behave = lambda connection: None
    answers = await asyncio.gather(w.tile("a.jpg"), w.tile("b.jpg"))
    assert ([each.status for each in answers], w.service.runs) == ([501, 501], 1)
    assert w.converter.is_paused() and (await w.screen("c.heic")).body == CONTENT
    monkeypatch.undo()
    w.service.behave, w.late.late_us = w.service.answer, converter.PAUSE_US
    w.service.may_answer.set()
    assert (await w.tile("a.jpg")).body == RESULT


async def test_a_busy_service_delays_only_a_bounded_queue(w, monkeypatch):
    await w.tile("c.heic")
    w.service.photos.clear()
    monkeypatch.setattr(converter, "QUEUE_MAX", 1)
    request = await w.held("a.jpg")
    assert [(await w.tile(name)).status for name in ("b.jpg", "c.heic")] == [503, 200]
    w.service.may_answer.set()
    assert (await request).body == (await w.tile("b.jpg")).body == RESULT


async def test_an_abandoned_request_is_finished_only_if_it_has_begun(w):
    running, waiting = await w.held("a.jpg"), asyncio.create_task(w.tile("b.jpg"))
    await w.queued(2)
    running.cancel()
    waiting.cancel()
    await asyncio.wait([running, waiting])
    await w.visit(w.shared)  # Meanwhile, the node notices both disconnections.
    w.service.may_answer.set()
    await w.queued(0)
    assert await w.kept("a.jpg") and w.service.runs == 1


@pytest.mark.parametrize("versioning", ["Enabled", "Suspended"])
async def test_a_file_that_is_replaced_meanwhile_does_not_get_the_old_picture(w, versioning):
    body = f"<VersioningConfiguration><Status>{versioning}</Status></VersioningConfiguration>"
    assert (await w.call("PUT", "/bucket", "versioning=", body=body.encode())).status == 200
    running, waiting = await w.held("a.jpg"), asyncio.create_task(w.tile("b.jpg"))
    await w.queued(2)
    await w.fill("in/a.jpg", "in/b.jpg")
    w.service.may_answer.set()
    assert [(await running).status, (await waiting).status] == [200, 404]
    assert [await w.kept("a.jpg"), await w.kept("b.jpg")] == [None, None]


@pytest.mark.parametrize("error", [DiskFull, QuorumNotReached, None])
async def test_a_thumbnail_that_cannot_be_stored_is_still_shown(w, monkeypatch, error):
    async def fail_or_hang(*_):
        if error:
            raise error
        await asyncio.Future()

    monkeypatch.setattr(converter, "WAIT_SECONDS", 0.3)
    monkeypatch.setattr(Files, "keep_thumbnail", fail_or_hang)
    assert (await w.tile("a.jpg")).body == RESULT and not w.converter.is_paused()


async def test_a_failed_read_is_blamed_on_neither_the_photo_nor_the_service(w, monkeypatch):
    async def fail(*_):
        raise QuorumNotReached

    monkeypatch.setattr(Files, "read", fail)
    assert (await w.tile("a.jpg")).status == 503
    monkeypatch.undo()
    assert (await w.tile("a.jpg")).body == RESULT


async def test_a_file_with_a_client_s_own_key_is_never_sent(w):
    await w.fill("in/c.heic", headers=SSE_C)
    assert [(await ask("c.heic")).status for ask in (w.tile, w.screen)] == [400, 400]
    assert w.service.runs == 0


async def test_a_visitor_gets_nothing_outside_the_link(w):
    await w.fill("in/e.txt")
    outside = (await w.version("out/d.jpg")).id.hex()
    for name in ("../out/d.jpg", "a.jpg"):
        for query in (f"?thumbnail={name}", f"?screen=&file={name}"):
            assert (await w.visit(w.shared, f"{query}&content={outside}")).status == 404
    one = await w.link("file", "in/a.jpg")
    assert (await w.visit(one, await w.query("b.jpg"))).status == 404
    assert RESULT not in (await w.visit(await w.link("upload"), await w.query("a.jpg"))).body
    assert (await w.tile("e.txt")).status == 400
    await w.set_policy(deny("*", "s3:GetObject", "/in/c.heic"))
    assert [(await ask("c.heic")).status for ask in (w.tile, w.screen)] == [404, 404]
    assert w.service.runs == 0


async def test_a_password_s_proof_opens_only_its_own_picture(w):
    link = await w.link("folder", secret=b"1")
    page = await w.visit(link, (await w.enter(link, "1")).headers["location"])
    tile, screen = urls(page, "data-converted")[0], urls(page, "data-source")[2]
    assert [(await w.visit(link, url)).body for url in (tile, screen)] == [RESULT, RESULT]
    for query in (await w.query("a.jpg"), tile.replace("a.jpg", "b.jpg")):
        assert (await w.visit(link, query)).status == 403
    assert (await w.visit(link, urls(page, "data-download")[2])).body == CONTENT


async def test_screen_sized_images_that_nobody_receives_are_bounded(w):
    w.service.result = RESULT + bytes(900_000) + END
    made = await w.screen("c.heic")
    assert (made.body, made.headers["content-type"]) == (w.service.result, "image/jpeg")
    assert "immutable" in made.headers["cache-control"] and await w.kept("c.heic") is None
    unread = [w.converter._pieces(RESULT) for _ in range(converter.SCREENS_MAX)]
    for stream in unread:
        await anext(stream)
    original = await w.screen("c.heic")
    assert (original.body, original.headers["cache-control"]) == (CONTENT, "no-store")
    for stream in unread:
        await stream.aclose()
    assert (await w.screen("c.heic")).body == w.service.result
