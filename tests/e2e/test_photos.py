"""Tests the grid, the viewer and the making of thumbnails, in the console and through links."""

import re
from base64 import b64decode
from contextlib import contextmanager
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.e2e.albums import DESKTOP, HEIC, PHONE, Album, holds, wait
from tests.e2e.browser import check_accessible, check_fits, confirm, opened, picture
from tests.e2e.conftest import ConsoleNode
from tests.e2e.files_page import choose
from tests.e2e.photos import Traffic, noisy, video, with_exif
from tests.support import process
from tests.support.thumbnail_service import SOCKET_VARIABLE, run_libvips, stand_in
from tests.support.thumbnail_service import photo as made_photo

SIDEWAYS = {"width": 844, "height": 390}
IMAGES = ("thumbnail?", "thumbnail=", "content=")
"""Parts of the URLs of thumbnails and originals."""
TILES = ":is(.tiles, .wall, .folder-tiles) > li"
"""The tiles of a link's page, and those of the console."""
SHOWN = '.pswp__item[aria-hidden="false"]'
CORNERS = """(image) => {
  const context = new OffscreenCanvas(100, 100).getContext("2d");
  context.setTransform(new DOMMatrix().translate(50, 50)
    .multiply(new DOMMatrix(getComputedStyle(image).transform)));
  context.drawImage(image, -50, -50, 100, 100);
  return [[9, 9], [90, 9], [9, 90], [90, 90]].map(([x, y]) => {
    const [red, green, blue] = context.getImageData(x, y, 1, 1).data;
    return green > 12 ? "-" : red > 240 ? "r" : blue > 240 ? "b" : "-";
  }).join("");
}"""
SCREEN_IS_DRAWN = f"""() => [...document.querySelectorAll("{TILES}")]
  .filter((tile) => tile.getBoundingClientRect().top < innerHeight + 90)
  .every((tile) => tile.querySelector(".drawn")) && document.querySelector(".drawn")"""


@pytest.fixture
def album(node, request):
    return Album(node, re.sub("[^a-z0-9]", "", request.node.name.lower())[-50:])


def tile(page, name):
    links = page.locator(f"{TILES} :is(.file, .entry-link)")
    return links.filter(has=page.get_by_text(name, exact=True))


def shown(page, name):
    """Wait until the viewer has loaded this photo, and return its image."""
    image = page.locator(f'{SHOWN} img.pswp__img[alt="{name}"]')
    wait(page, lambda: image.evaluate("(image) => image.complete && image.naturalWidth"))
    return image


def has_size(page, image, width, height):
    def size():
        box = image.bounding_box()
        return box["width"], box["height"]

    wait(page, lambda: size() == pytest.approx((width, height), abs=2))


def touch(page, *steps):
    """Put fingers down at the first list of points, move them through the others, and lift them."""
    session = page.context.new_cdp_session(page)
    for index, points in enumerate(steps):
        fingers = [{"x": x, "y": y, "id": n} for n, (x, y) in enumerate(points)]
        kind = "touchMove" if index else "touchStart"
        session.send("Input.dispatchTouchEvent", {"type": kind, "touchPoints": fingers})
        page.evaluate("new Promise(requestAnimationFrame)")
    session.send("Input.dispatchTouchEvent", {"type": "touchEnd", "touchPoints": []})
    session.detach()


@contextmanager
def tab(page):
    """Open another page of the same browser, which shares only its cache and cookies."""
    with page.context.new_page() as other:
        yield other, Traffic(other)


@pytest.mark.parametrize("place", ["console", "link"])
def test_the_viewer_on_a_phone(browser, album, place):
    with opened(browser, **PHONE) as (page, _):
        photo = noisy(page, 1600, 1200)
        album.put({"1.jpg": photo, "2.jpg": with_exif(photo, b"", 6), "._1.jpg": b"attributes"})
        album.put({"3 <b>.HEIC": HEIC, "notes.txt": b"text", "more/a": b"1"})
        album.show(page, place)
        expect(page.locator(TILES)).to_have_count(5)
        check_fits(page)
        check_accessible(page)
        picture(page, f"photos-{place}-phone", full_page=False)
        tile(page, "1.jpg").tap()
        first = shown(page, "1.jpg")
        has_size(page, first, 390, 292)
        check_accessible(page)
        picture(page, f"viewer-{place}-phone", full_page=False)
        page.touchscreen.tap(195, 420)
        page.touchscreen.tap(195, 420)
        wait(page, lambda: first.bounding_box()["width"] > 1000)
        page.keyboard.press("z")
        has_size(page, first, 390, 292)
        page.set_viewport_size(SIDEWAYS)
        has_size(page, first, 520, 390)
        picture(page, f"viewer-{place}-sideways", full_page=False)
        touch(page, *([(x, 200)] for x in range(760, 0, -70)))
        second = shown(page, "2.jpg")
        has_size(page, second, 292, 390)
        wait(page, lambda: abs(second.bounding_box()["x"] - 276) < 1)
        touch(page, *([(420 - far, 200), (420 + far, 200)] for far in range(30, 130, 20)))
        wait(page, lambda: second.bounding_box()["width"] > 500)
        page.get_by_role("dialog").press("ArrowRight")
        expect(page.locator(SHOWN)).to_contain_text("It is a HEIC file")
        expect(page.locator(".viewer-name span")).to_have_text("3 <b>.HEIC")
        picture(page, f"viewer-{place}-heic", full_page=False)
        with page.expect_download() as download:
            page.locator(SHOWN).get_by_role("link", name="Download").tap()
        assert download.value.path().read_bytes() == HEIC
        page.evaluate("history.back()")
        expect(page.get_by_role("dialog")).to_have_count(0)
        expect(page.locator(TILES)).to_have_count(5)
        picture(page, f"photos-{place}-sideways", full_page=False)


@pytest.mark.parametrize("place", ["console", "link"])
def test_keys_zoom_video_and_the_next_page(browser, album, place):
    with opened(browser, **DESKTOP) as (page, _):
        small = noisy(page, 120, 90)
        album.put({f"{n:03}.jpg": small for n in range(203)})
        album.put({"a.webm": video(page, 60), "b.mp4": b"no video"})
        album.show(page, place)
        tile(page, "000.jpg").click()
        image = shown(page, "000.jpg")
        has_size(page, image, 1067, 800)
        image.click()
        wait(page, lambda: image.bounding_box()["width"] > 2000)
        name, counter = page.locator(".viewer-name span"), page.locator(".pswp__counter")
        wait(page, lambda: page.keyboard.press("End") or counter.inner_text() == "205 / 205")
        expect(page.locator(SHOWN)).to_contain_text("can’t play this video")
        page.keyboard.press("ArrowLeft")
        expect(name).to_have_text("a.webm")
        film = page.locator(f"{SHOWN} video")
        wait(page, lambda: film.evaluate("(video) => video.duration === 60"))
        box = film.bounding_box()
        page.mouse.move(100, box["height"] - 22)
        page.mouse.down()
        page.mouse.move(1000, box["height"] - 22, steps=4)
        page.mouse.up()
        wait(page, lambda: film.evaluate("(video) => !video.seeking && video.currentTime > 40"))
        picture(page, f"viewer-{place}-video", full_page=False)
        page.get_by_role("button", name="Previous").click()
        shown(page, "202.jpg")
        expect(page.locator("video[src]")).to_have_count(0)
        picture(page, f"viewer-{place}-desktop", full_page=False)
        with page.expect_download() as download:
            page.get_by_role("dialog").get_by_role("link", name="Download").click()
        assert download.value.suggested_filename == "202.jpg"
        page.keyboard.press("Escape")
        expect(page.get_by_role("dialog")).to_have_count(0)
        expect(page.locator(TILES)).to_have_count(205)


def test_an_upload_makes_upright_thumbnails(page, album, tmp_path):
    photo = noisy(page, 1600, 1200, top="blue")
    files = {"1.jpg": with_exif(photo, b"", 6), "2.png": noisy(page, 400, 300, "png", top="red")}
    files |= {"3.webp": noisy(page, 900, 1200, "webp"), "4.webm": video(page, 170)}
    files |= {"5.heic": HEIC, "6.jpg": bytes(50_000)}
    album.open(page)
    traffic = Traffic(page)
    album.upload(page, files, tmp_path)
    wait(page, lambda: len(album.thumbnails()) == 4)
    sizes = [(each["width"], each["height"]) for each in album.thumbnails().values()]
    assert sizes == [(1200, 1600), (400, 300), (900, 1200), (640, 360)]
    expect(page.locator(".drawn")).to_have_count(4)
    assert [each.evaluate(CORNERS) for each in page.locator(".drawn img").all()[:2]] == [
        "-b-b",
        "rr--",
    ]
    assert sum(traffic.sizes("view=media")) < 20_000
    assert len(album.client.ask("GET", album.at)["objects"]) == len(files)
    tile(page, "2.png").click()
    page.get_by_role("dialog").get_by_role("button", name="Share").click()
    expect(page.get_by_role("dialog")).to_contain_text("2.png")
    expect(page.get_by_role("button", name="Create link")).to_be_visible()


def test_an_upload_does_not_depend_on_its_thumbnail(watched, album, tmp_path):
    page, seen = watched
    seen.tolerated.append("/thumbnail?")
    held = []
    page.route("**/thumbnail?*", lambda route: held.append(route))
    album.open(page)
    album.upload(page, dict.fromkeys(["1.jpg", "2.jpg"], noisy(page, 800, 600)), tmp_path)
    expect(page.locator(TILES)).to_have_count(2)
    wait(page, lambda: len(held) == 2)
    for route in held:
        route.fulfill(status=409, json={"code": "NotAllowedHere", "message": "older node"})
    expect(page.locator(".drawn")).to_have_count(2)
    expect(page.get_by_role("alert")).to_have_count(0)


@pytest.mark.parametrize("place", ["console", "link"])
def test_embedded_previews_are_drawn_upright(page, album, place):
    image, preview = (noisy(page, 160, 120, top=color) for color in ("blue", "red"))
    image = image.ljust(1_700_000, b"\0")
    made = place == "console"
    photos = [
        (with_exif(image, preview, 1, "<"), "rr--"),
        (with_exif(image, preview, 6, ">"), "-r-r"),
        (with_exif(image, preview, 8, "<"), "r-r-"),
        (with_exif(image, b"damaged", 6, "<"), made and "-b-b"),
        (with_exif(image, preview, 1, ">", start=2**31), made and "bb--"),
    ]
    album.put({f"{n}.JPG": each[0] for n, each in enumerate(photos)})
    traffic, expected = Traffic(page), [colors for _, colors in photos if colors]
    album.show(page, place)
    drawn = page.locator(".drawn img")
    expect(drawn).to_have_count(len(expected))
    assert [each.evaluate(CORNERS) for each in drawn.all()] == expected
    assert 0 < sum(traffic.sizes("=0.JPG")) < len(preview) + 6000
    assert made or sum(traffic.sizes(*IMAGES)) < 100_000
    with tab(page) as (again, traffic):
        again.goto(page.url)
        expect(again.locator(".drawn img")).to_have_count(len(expected))
        assert traffic.sizes(*IMAGES) == []


def test_a_reader_s_grid_downloads_no_original(page, album):
    def as_reader(route):
        member = {"folders": [{"folder": "", "read": True, "write": False}]}
        route.fulfill(json=info | {"member": member})

    photo = noisy(page, 1600, 1200)
    album.put({"1.jpg": photo, "2.png": photo, "3.jpg": with_exif(photo, noisy(page, 160, 120), 1)})
    info, traffic = album.client.ask("GET", "/v2/GetBucketInfo", id=album.id), Traffic(page)
    page.route("**/GetBucketInfo?*", as_reader)
    album.open(page)
    expect(page.locator(".drawn")).to_have_count(1)
    page.wait_for_load_state("networkidle")
    assert sum(traffic.sizes(*IMAGES)) < 40_000 and not album.thumbnails()


@pytest.mark.parametrize("place", ["console", "link"])
def test_a_file_that_cannot_be_decoded_shows_its_kept_thumbnail(page, album, place):
    album.put({"1.heic": HEIC, "2.mov": HEIC})
    for entry in album.client.ask("GET", album.at)["objects"]:
        query = {"key": entry["key"], "content": entry["content"], "width": "40", "height": "30"}
        kept = album.client.call("PUT", f"{album.at}/thumbnail", noisy(page, 200, 150), **query)
        assert kept.status == 200
    album.show(page, place)
    expect(page.locator(".drawn")).to_have_count(2)
    tile(page, "1.heic").click()
    for name, text in (("1.heic", "HEIC file"), ("2.mov", "play this video")) * 2:
        expect(page.locator(SHOWN)).to_contain_text(text)
        image = page.locator(SHOWN).get_by_role("img", name=name)
        expect(image).to_have_js_property("naturalWidth", 200)
        expect(page.locator(SHOWN).get_by_role("link")).to_be_in_viewport(ratio=1)
        picture(page, f"viewer-{place}-{name}", full_page=False)
        page.keyboard.press("ArrowRight" if name == "1.heic" else "ArrowLeft")


def test_large_previews_wait_for_the_visitor_to_scroll(page, album):
    image, preview = noisy(page, 800, 600), noisy(page, 160, 120).ljust(60_000, b"\0")
    album.put({f"{n}.jpg": with_exif(image, preview, 1) for n in range(40)})
    traffic = Traffic(page)
    page.goto(album.link()["url"], wait_until="networkidle")
    expect(page.locator(".drawn")).to_have_count(16)
    assert sum(traffic.sizes()) <= 1_500_000
    page.mouse.wheel(0, 50)
    wait(page, lambda: page.locator(".drawn").count() > 16)


def test_a_writer_s_grid_makes_thumbnails_within_a_budget(page, album):
    album.put({f"{n}.jpg": noisy(page, 160, 120).ljust(4_000_000, b"\0") for n in range(8)})
    traffic = Traffic(page)
    album.open(page)
    expect(page.get_by_text("downloads 8 MB")).to_be_visible()
    assert list(album.thumbnails()) == [f"{n}.jpg" for n in range(6)]
    assert sum(traffic.sizes("view=media")) < 25_000_000
    picture(page, "photos-paused")
    page.get_by_role("button", name="Make thumbnails").click()
    expect(page.locator(".drawn")).to_have_count(8)
    assert len(album.thumbnails()) == 8


@pytest.mark.parametrize("device", [DESKTOP, PHONE], ids=["desktop", "phone"])
def test_sharing_a_folder_makes_its_thumbnails(browser, album, device):
    with opened(browser, **device) as (page, _):
        photo = noisy(page, 800, 600)
        album.put(
            {"1.jpg": photo, "2.heic": HEIC, "day/3.jpg": photo, "day/4.webm": video(page, 9)}
        )
        album.put({"5.heic": HEIC})
        album.open(page, "list")
        page.get_by_role("button", name="Share", exact=True).click()
        page.get_by_role("button", name="Create link").click()
        dialog = page.get_by_role("dialog")
        expect(dialog).to_contain_text("3 thumbnails made")
        expect(dialog).to_contain_text("No thumbnail could be made for 2 files")
        check_accessible(page)
        assert [*album.thumbnails(), *album.thumbnails("day/")] == [
            "1.jpg",
            "day/3.jpg",
            "day/4.webm",
        ]


def share_folder(page):
    page.get_by_role("button", name="Share", exact=True).click()
    page.get_by_role("button", name="Create link").click()
    expect(page.locator("dialog code")).to_be_visible()


def test_thumbnails_continue_after_the_dialog_and_can_be_stopped(page, album):
    album.put({f"{n}.jpg": noisy(page, 800, 600) for n in range(3)})
    held = []
    page.route("**/thumbnail?key=1.jpg*", lambda route: held.append(route))
    album.open(page, "list")
    share_folder(page)
    expect(page.get_by_role("dialog")).to_contain_text("Making thumbnails: 1 of 3")
    picture(page, "thumbnails-dialog", full_page=False)
    page.keyboard.press("Escape")
    corner = page.get_by_role("region", name="Thumbnails for")
    expect(corner).to_contain_text("Making thumbnails: 1 of 3")
    check_accessible(page)
    picture(page, "thumbnails-corner", full_page=False)
    wait(page, lambda: held)
    corner.get_by_role("button", name="Stop").click()
    held[0].continue_()
    wait(page, lambda: len(album.thumbnails()) == 2)
    expect(corner).to_contain_text("2 photos or videos have no thumbnail")
    corner.get_by_role("button", name="Make thumbnails").click()
    expect(page.get_by_text("3 thumbnails made")).to_be_visible()
    expect(corner).to_have_count(0)
    assert len(album.thumbnails()) == 3


def test_a_large_download_for_thumbnails_waits_for_consent(page, album):
    def enlarged(route):
        listed = album.client.ask("GET", album.at)
        objects = [each | {"size": 29_000_000} for each in listed["objects"]]
        route.fulfill(json=listed | {"objects": objects})

    album.put(dict.fromkeys((f"{n}.jpg" for n in range(7)), noisy(page, 800, 600)))
    page.route(re.compile(f"/api/objects/{album.id}(\\?|$)"), enlarged)
    album.open(page, "list")
    share_folder(page)
    page.keyboard.press("Escape")
    corner = page.get_by_role("region", name="Thumbnails for")
    expect(corner).to_contain_text("downloads about 203 MB")
    picture(page, "thumbnails-question", full_page=False)
    assert not album.thumbnails()
    corner.get_by_role("button", name="Make thumbnails").click()
    expect(page.get_by_text("7 thumbnails made")).to_be_visible()


@pytest.mark.parametrize("place", ["console", "link"])
def test_transparent_images_have_a_light_background(browser, album, place):
    drawing = """() => {
      const canvas = Object.assign(document.createElement("canvas"), {width: 400, height: 300});
      const context = Object.assign(canvas.getContext("2d"), {font: "80px sans-serif"});
      context.fillText("black", 90, 130);
      context.fillStyle = "white";
      context.fillText("white", 90, 230);
      return canvas.toDataURL().split(",")[1];
    }"""
    corner = """(image) => {
      const context = new OffscreenCanvas(1, 1).getContext("2d");
      context.drawImage(image, 0, 0);
      return [...context.getImageData(0, 0, 1, 1).data];
    }"""
    with opened(browser, color_scheme="dark", **DESKTOP) as (page, _):
        small = b64decode(page.evaluate(drawing))
        album.put({"1.png": small, "2.png": small.ljust(30_000, b"\0")})
        album.open(page)
        wait(page, album.thumbnails)
        if place == "link":
            album.show(page, place)
        own, made = (tile(page, name).locator("img") for name in ("1.png", "2.png"))
        expect(own).to_have_css("background-color", "rgb(204, 204, 204)")
        assert made.evaluate(corner) == pytest.approx([204, 204, 204, 255], abs=4)
        picture(page, f"transparent-{place}-grid", full_page=False)
        tile(page, "1.png").click()
        for name in ("1.png", "2.png"):
            expect(shown(page, name)).to_have_css("background-color", "rgb(204, 204, 204)")
            page.keyboard.press("ArrowRight")
        picture(page, f"transparent-{place}", full_page=False)


@pytest.mark.parametrize("place", ["console", "link"])
def test_the_viewer_says_why_a_photo_is_missing(browser, album, place):
    with opened(browser, **DESKTOP) as (page, seen):
        seen.tolerated += ["404 (Not Found)", "ERR_FAILED"]
        photo = noisy(page, 800, 600)
        album.put(dict.fromkeys(["1.png", "2.png", "3.png"], photo))
        if place == "console":
            album.open(page, "list")
        else:
            album.show(page, place)
        expect(page.get_by_text("3.png", exact=True)).to_be_visible()
        album.client.ask("POST", f"{album.at}/jobs", {"kind": "delete", "keys": ["1.png"]})
        wait(page, lambda: len(album.client.ask("GET", album.at)["objects"]) == 2)
        album.put({"2.png": photo + b"new"})
        page.route("**/*=3.png*", lambda route: route.abort())
        page.get_by_text("1.png", exact=True).click()
        for text in ("deleted", "replaced", "Check your connection"):
            if (place, text) == ("console", "replaced"):
                shown(page, "2.png")  # The console delivers the new content.
            else:
                expect(page.locator(SHOWN)).to_contain_text(text)
            picture(page, f"missing-{place}-{text[:5]}", full_page=False)
            page.keyboard.press("ArrowRight")


def test_the_viewer_continues_after_its_dialogs(page, album):
    def delete(answer="Delete"):
        page.locator(".pswp").get_by_role("button", name="Actions").click()
        choose(page, "Delete")
        confirm(page.locator("dialog form"), answer)

    album.put(dict.fromkeys(["1.jpg", "2.jpg", "10.jpg"], noisy(page, 120, 90)))
    album.open(page)
    tile(page, "2.jpg").click()
    for answer, name, count in (
        ("Cancel", "2.jpg", "2 / 3"),
        ("Delete", "10.jpg", "2 / 2"),
        ("Delete", "1.jpg", "1 / 1"),
    ):
        delete(answer)
        shown(page, name)
        expect(page.locator(".pswp__counter")).to_have_text(count)
    picture(page, "viewer-after-delete", full_page=False)
    delete()
    expect(page.locator(TILES)).to_have_count(0)
    expect(page.get_by_role("dialog")).to_have_count(0)


def test_an_album_without_thumbnails_has_names_and_opens_in_order(page, album):
    names = [f"P_{n}.jpg" for n in (1, 2, 10)]
    album.put(dict.fromkeys([*names, "Été/a.jpg"], noisy(page, 800, 600)))
    album.show(page, "link")
    expect(page.locator(".tiles .file")).to_have_text(["Été", *names])
    tile(page, names[0]).click()
    for name in names:
        shown(page, name)
        page.keyboard.press("ArrowRight")


def visit(page, url, password=""):
    """Look at the first screen and the first photo. Return the traffic of the screen and of all."""
    with tab(page) as (other, traffic):
        other.goto(url)
        if password:
            other.get_by_label("Password").fill(password)
            other.get_by_role("button", name="Open").click()
        holds(other, SCREEN_IS_DRAWN)
        other.wait_for_load_state("networkidle")
        screen = traffic.sizes()
        assert not traffic.sizes("photoswipe")
        picture(
            other, f"album-{urlsplit(url).port}-{other.viewport_size['width']}", full_page=False
        )
        tile(other, "000.jpg").click()
        shown(other, "000.jpg")
        holds(other, "() => document.querySelector('img[alt=\"001.jpg\"]')?.complete")
        return screen, traffic.sizes(*IMAGES)


@pytest.mark.parametrize(("count", "pixels"), [(30, (4000, 3000)), (300, (1600, 1200))])
def test_a_screen_is_light_and_a_second_visit_loads_no_image(
    browser, page, album, tmp_path, record_property, count, pixels
):
    photo = noisy(page, *pixels, quality=0.95 if count == 30 else 0.9)
    assert len(photo) > (3_000_000 if count == 30 else 380_000)
    album.open(page, "list")
    album.upload(page, {f"{n:03}.jpg": photo + n.to_bytes(2) for n in range(count)}, tmp_path)
    for prefix in ("0", "1", "2")[: -(-count // 100)]:
        for done in range(5, min(count, 100) + 1, 5):
            wait(page, lambda: len(album.thumbnails(prefix)) >= done)  # noqa: B023
    for device, password in ((DESKTOP, ""), (PHONE, "1234")):
        url = album.link(**{"password": password} if password else {})["url"]
        with opened(browser, **device) as (guest, seen):
            seen.tolerated.append("403 (Forbidden)")  # the password form
            screen, images = visit(guest, url, password)
            measured = f"{sum(screen)} bytes, {len(screen)} requests, photos of {len(photo)} bytes"
            record_property(f"width {device['viewport']['width']}", measured)
            assert sum(screen) <= 1_500_000 and len(screen) <= 50 and max(images) > len(photo)
            assert visit(guest, url, password)[1] == []
    page.evaluate("localStorage.setItem('photos view', 'grid')")
    assert visit(page, page.url)[1]
    assert visit(page, page.url)[1] == []


@pytest.mark.parametrize("place", ["console", "link"])
def test_a_replaced_photo_shows_its_new_content(browser, page, album, tmp_path, place):
    url = album.link()["url"] if place == "link" else None
    for color, corners in (("red", "rr--"), ("blue", "bb--")):
        album.put({"1.jpg": noisy(page, 800, 600, top=color)})
        with tab(page) as (writer, _):
            album.open(writer)
            expect(writer.locator(".drawn")).to_have_count(1)
            url = url or writer.url
        with tab(page) as (other, _):
            other.goto(url)
            assert other.locator(".drawn img").evaluate(CORNERS) == corners
            tile(other, "1.jpg").click()
            assert shown(other, "1.jpg").evaluate(CORNERS) == corners


def test_the_viewer_explains_a_revoked_link(browser, album):
    with opened(browser, **DESKTOP) as (page, seen):
        seen.tolerated.append("404 (Not Found)")
        album.put(dict.fromkeys(["1.jpg", "2.jpg", "3.jpg"], noisy(page, 800, 600)))
        link = album.link()
        page.goto(link["url"])
        album.client.ask("DELETE", f"/api/links/{link['id']}")
        tile(page, "3.jpg").click()
        expect(page.locator(SHOWN)).to_contain_text("This link has expired, was revoked")
        page.reload()
        expect(page.get_by_text("This link has expired")).to_be_visible()


def test_a_link_works_without_javascript(browser, page, album):
    album.put({f"{n:02}.jpg": noisy(page, 120, 90) for n in range(50)})
    with opened(browser, java_script_enabled=False, **DESKTOP) as (guest, seen):
        seen.tolerated += ["inline style", "sandboxed"]  # the browser's own page for an image
        guest.goto(album.link()["url"])
        expect(guest.locator("time")).to_have_text(re.compile(r"^\d+ \w+ \d{4}, \d\d:\d\d UTC$"))
        expect(guest.get_by_role("link", name="Download all")).to_be_visible()
        expect(guest.locator(".thumbnail img")).to_have_count(45)
        picture(guest, "link-without-script", full_page=False)
        guest.locator("a[rel=next]").click()
        expect(guest.locator(".thumbnail img")).to_have_count(5)
        tile(guest, "49.jpg").click()
        assert guest.locator("body > img").bounding_box()["width"] == 120


@pytest.mark.parametrize(
    ("locale", "zone", "expected"),
    [
        ("en-GB", "Asia/Kolkata", r"^\d+ \w+ \d{4}, \d\d:\d\d$"),
        ("en-US", "America/Denver", r"^\w+ \d+, \d{4}, \d+:\d\d.[AP]M$"),
    ],
)
def test_link_pages_use_the_visitor_s_region(browser, album, locale, zone, expected):
    with opened(browser, locale=locale, timezone_id=zone) as (page, _):
        for link in (album.link(), album.link(kind="upload", limitBytes=9)):
            page.goto(link["url"])
            expect(page.locator("time")).to_have_text(re.compile(expected))
            minute = page.evaluate("(ms) => new Date(ms).getMinutes()", link["until"])
            expect(page.locator("time")).to_contain_text(f":{minute:02}")


@pytest.fixture
def box(tmp_path, monkeypatch):
    """An album on a node whose thumbnail service runs libvips."""
    with stand_in() as service:
        monkeypatch.setitem(process.NODE_ENVIRONMENT, SOCKET_VARIABLE, service.path)
        service.behave = run_libvips
        with ConsoleNode(tmp_path).running() as node:
            node.claim()
            album = Album(node, "phone")
            album.service = service
            yield album


def test_a_link_to_one_heic_photo_shows_it_as_a_jpeg(browser, box):
    box.put({"1.HEIC": made_photo(800, 600, ".heic")})
    with opened(browser, **PHONE) as (page, _):
        page.goto(box.link("1.HEIC", "file")["url"])
        expect(page.get_by_role("link", name="1.HEIC").locator("img")).to_be_visible(timeout=60_000)


@pytest.mark.parametrize(("place", "device"), [("console", DESKTOP), ("link", PHONE)])
def test_a_phone_s_photos_have_pictures(browser, box, place, device):
    with opened(browser, **device) as (page, seen):
        seen.tolerated.append("400 (Bad Request)")
        jpeg, heic = noisy(page, 1600, 1200, top="blue"), made_photo(800, 600, ".heic")
        box.put({"1.jpg": jpeg[:99_000], "2.jpg": with_exif(jpeg, b"", 6), "3.HEIC": heic})
        box.put({"4.heic": HEIC, "5.png": noisy(page, 400, 300, "png")})
        traffic = Traffic(page)
        box.show(page, place)
        expect(page.locator(".drawn")).to_have_count(3, timeout=60_000)
        assert list(box.thumbnails()) == ["2.jpg", "3.HEIC", "5.png"]
        assert tile(page, "2.jpg").locator("img").evaluate(CORNERS) == "-b-b"
        assert sum(traffic.sizes("view=media", "?file=")) < 10_000
        picture(page, f"box-{place}-grid", full_page=False)
        runs = box.service.runs
        page.reload(wait_until="networkidle")
        expect(page.locator(".drawn")).to_have_count(3)
        assert box.service.runs == runs
        tile(page, "3.HEIC").click()
        assert shown(page, "3.HEIC").evaluate(CORNERS) == "bbrr"
        expect(page.locator(".viewer-name small")).to_have_text(re.compile(r"^[\d.]+\s\w+$"))
        picture(page, f"box-{place}-viewer", full_page=False)
        with page.expect_download() as download:
            page.get_by_role("dialog").get_by_role("link", name="Download").first.click()
        assert download.value.path().read_bytes() == heic
        page.keyboard.press("ArrowRight")
        expect(page.locator(SHOWN)).to_contain_text("It is a HEIC file")


def test_a_busy_service_holds_one_connection_of_a_page(page, box):
    photo = noisy(page, 800, 600)
    box.put({f"{n}.jpg": photo for n in range(9)} | {"small.jpg": noisy(page, 120, 90)})
    box.service.behave, asked = box.service.answer, []
    box.service.may_answer.clear()
    page.on("request", lambda request: "/thumbnail?" in request.url and asked.append(request))
    box.open(page)
    expect(page.locator(".drawn")).to_have_count(1)
    tile(page, "8.jpg").click()
    shown(page, "8.jpg")
    assert len(asked) == 1
    box.service.may_answer.set()


def test_the_browser_takes_over_from_a_dead_service(watched, box):
    page, seen = watched
    seen.tolerated.append("501 (Not Implemented)")
    box.put(dict.fromkeys(["1.jpg", "2.jpg"], noisy(page, 800, 600)))
    box.service.behave = lambda connection: None
    box.open(page)
    expect(page.locator(".drawn")).to_have_count(2, timeout=60_000)
    assert [each["width"] for each in box.thumbnails().values()] == [800, 800]


def test_sharing_has_the_box_make_thumbnails_and_counts_what_is_left(watched, box):
    page, seen = watched
    seen.tolerated.append("400 (Bad Request)")
    box.put({"day/1.jpg": noisy(page, 800, 600), "day/2.heic": made_photo(80, 60, ".heic")})
    box.put({"3.heic": HEIC, "4.heic": HEIC, "5.mov": HEIC})
    traffic = Traffic(page)
    box.open(page, "list")
    share_folder(page)
    expect(page.get_by_role("dialog")).to_contain_text("2 thumbnails made", timeout=60_000)
    expect(page.get_by_role("dialog")).to_contain_text("No thumbnail could be made for 3 files")
    picture(page, "box-share", full_page=False)
    assert list(box.thumbnails("day/")) == ["day/1.jpg", "day/2.heic"]
    assert not traffic.sizes("jpg&view=", "heic&view=")
