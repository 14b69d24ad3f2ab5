"""Tests the file browser as people use it, including folder uploads and uploads across a crash."""

from __future__ import annotations

import hashlib
import os
import re
from pathlib import Path

import pytest
from playwright.sync_api import Page, Request, Route, expect

from tests.e2e.browser import NARROW, WIDE, Watched, confirm, picture
from tests.e2e.client import Client
from tests.e2e.conftest import ConsoleNode
from tests.e2e.files_page import entry, from_header_menu, header
from tests.support.waiting import until

MIB = 1 << 20
FILM_BYTES = 1 << 30
NODE_KIB_MAX = 128 * 1024
GONE = ["ERR_FAILED", "ERR_CONNECTION", "ERR_EMPTY_RESPONSE", "ERR_SOCKET", "503 (Service"]
"""The browser's error messages for requests to a node that was killed."""

_DROP = """([names]) => {
  const transfer = new DataTransfer();
  for (const name of names) transfer.items.add(new File([name], name));
  for (const type of ["dragover", "drop"])
    document.querySelector(".drop").dispatchEvent(
      new DragEvent(type, { dataTransfer: transfer, bubbles: true, cancelable: true }));
}"""

_COUNT_DATES = """() => {
  const of = Object.getOwnPropertyDescriptor(Intl.DateTimeFormat.prototype, "format").get;
  window.datesWritten = 0;
  Object.defineProperty(Intl.DateTimeFormat.prototype, "format", { get() {
    window.datesWritten += 1;
    return of.call(this);
  } });
}"""

pytestmark = pytest.mark.timeout(600)
"""The first test of a file starts a node and a browser, which is slow on a busy machine."""


@pytest.fixture(scope="module")
def client(node: ConsoleNode) -> Client:
    return Client(node)


def open_bucket(page: Page, node: ConsoleNode, at: str) -> None:
    page.goto(f"{node.url}/#/buckets/{at.rpartition('/')[2]}/files")
    expect(header(page).get_by_role("button", name="Add", exact=True)).to_be_visible()


def test_a_search_right_after_an_upload_stands(
    page: Page, node: ConsoleNode, client: Client, tmp_path: Path
) -> None:
    open_bucket(page, node, client.bucket("found"))
    for name in ("apple", "pear"):
        (tmp_path / name).write_text(name)
    page.get_by_test_id("files").set_input_files([tmp_path / "apple", tmp_path / "pear"])
    expect(page.get_by_text("2 files uploaded")).to_be_visible()
    page.get_by_role("searchbox").fill("app")
    page.wait_for_timeout(1000)  # wait until the upload has triggered a redraw of the list
    expect(page.get_by_role("button", name="apple")).to_be_visible()
    expect(page.get_by_role("button", name="pear")).to_have_count(0)


def test_a_folder_comes_in_and_out(
    page: Page, node: ConsoleNode, client: Client, tmp_path: Path
) -> None:
    at = client.bucket("holiday")
    folder = tmp_path / "trip"
    (folder / "day 1").mkdir(parents=True)
    for n in range(12):
        (folder / "day 1" / f"{n:02}.txt").write_text(f"picture {n}")
    (folder / "list.md").write_text("# all")
    open_bucket(page, node, at)
    expect(page.get_by_text("This folder is empty")).to_be_visible()
    page.get_by_test_id("folder").set_input_files(folder)
    expect(page.get_by_text("13 files uploaded")).to_be_visible()
    page.get_by_role("link", name="trip").click()
    page.get_by_role("link", name="day 1").click()
    expect(page.get_by_role("button", name="11.txt")).to_be_visible()
    picture(page, "files")
    page.set_viewport_size(NARROW)
    page.get_by_role("button", name="11.txt").click()  # the last row, just above the upload panel
    expect(page.get_by_text("picture 11")).to_be_visible()
    page.keyboard.press("Escape")
    page.set_viewport_size(WIDE)
    page.get_by_role("searchbox").fill("0")
    expect(page.get_by_role("button", name="11.txt")).to_have_count(0)
    page.get_by_role("button", name="07.txt").click()
    expect(page.get_by_text("picture 7")).to_be_visible()
    page.keyboard.press("Escape")
    page.get_by_role("navigation", name="Folder").get_by_role("link", name="trip").click()
    with page.expect_download() as download:
        from_header_menu(page, "Download all")
    assert download.value.suggested_filename == "trip.zip"
    page.get_by_role("checkbox", name="Select all").check()
    page.get_by_role("button", name="Delete").click()
    confirm(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_text("13 files deleted")).to_be_visible()
    assert client.ask("GET", at) == {"folders": [], "objects": [], "next": None}


def test_dropped_files_ask_before_they_replace(
    page: Page, node: ConsoleNode, client: Client
) -> None:
    at = client.bucket("dropped")
    client.call("PUT", f"{at}/content", b"old", key="there.txt")
    open_bucket(page, node, at)
    page.evaluate(_DROP, [["there.txt", "new.txt"]])
    expect(page.get_by_role("dialog", name="1 name is already taken")).to_be_visible()
    page.get_by_role("button", name="Skip existing files").click()
    expect(page.get_by_role("button", name="new.txt")).to_be_visible()
    assert client.call("GET", f"{at}/content", key="there.txt").body == b"old"


class Held:
    """Holds back the upload of the second part of `film`, and records which parts were sent."""

    def __init__(self, page: Page) -> None:
        self.routes: list[Route] = []
        self.sent: list[int] = []
        self._page = page
        self._has_first = False
        self._free = False
        page.route(re.compile(r"/parts/2\?"), self._hold)
        page.on("request", self._see)
        page.on("requestfinished", self._finish)

    def _hold(self, route: Route) -> None:
        if self._free:
            route.continue_()
        else:
            self.routes.append(route)

    def _see(self, request: Request) -> None:
        found = re.search(r"/parts/(\d+)\?", request.url)
        if found:
            self.sent.append(int(found[1]))

    def _finish(self, request: Request) -> None:
        self._has_first |= "/parts/1?" in request.url

    def wait_for_first(self) -> None:
        """Wait until the node has acknowledged the first part. The progress that the page shows
        is not enough, since it includes bytes that were only sent."""
        until(
            lambda: self.routes and self._has_first,
            log=lambda: "the first part was not acknowledged",
            sleep=lambda seconds: self._page.wait_for_timeout(1000 * seconds),
        )
        expect(self._page.get_by_role("region", name="Uploads")).to_contain_text("8.39 MB")
        # Let the page handle the responses.
        self._page.evaluate("new Promise(requestAnimationFrame)")

    def let_go(self) -> None:
        self._free = True
        for route in self.routes:
            route.abort()


@pytest.fixture
def film(tmp_path: Path) -> Path:
    path = tmp_path / "film.bin"
    path.write_bytes(os.urandom(17 * MIB))
    return path


def check_stored(client: Client, at: str, film: Path) -> None:
    stored = client.call("GET", f"{at}/content", key="film.bin").body
    assert hashlib.sha256(stored).digest() == hashlib.sha256(film.read_bytes()).digest()


def test_an_upload_goes_on_when_a_killed_node_is_back(
    watched: tuple[Page, Watched], node: ConsoleNode, client: Client, film: Path
) -> None:
    page, seen = watched
    seen.tolerated = GONE
    at = client.bucket("killed")
    open_bucket(page, node, at)
    held = Held(page)
    page.get_by_test_id("files").set_input_files(film)
    held.wait_for_first()
    node.kill()
    held.let_go()
    expect(page.get_by_text("Waiting for the box")).to_be_visible()
    node.start()
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
    assert held.sent.count(1) == 1 and held.sent.count(2) > 1
    check_stored(client, at, film)


def test_an_upload_goes_on_after_the_page_was_left(
    watched: tuple[Page, Watched], node: ConsoleNode, client: Client, film: Path
) -> None:
    page, seen = watched
    seen.tolerated = GONE
    at = client.bucket("left")
    open_bucket(page, node, at)
    held = Held(page)
    page.get_by_test_id("files").set_input_files(film)
    held.wait_for_first()
    page.get_by_role("button", name="Pause").click()
    held.let_go()
    expect(page.get_by_role("button", name="Resume")).to_be_visible()
    page.wait_for_timeout(500)  # The aborted part has put the file back into the queue by then.
    expect(page.get_by_role("region", name="Uploads")).to_contain_text("8.39 MB of")
    page.reload()
    held.sent.clear()
    page.get_by_test_id("files").set_input_files(film)
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
    assert held.sent == [2, 3], "the first part was there"
    check_stored(client, at, film)


def test_a_big_file_takes_no_more_memory_than_a_small_board_has(
    page: Page, node: ConsoleNode, client: Client, tmp_path: Path
) -> None:
    at = client.bucket("films")
    film = tmp_path / "film.mp4"
    with film.open("wb") as file:
        for _ in range(FILM_BYTES // MIB):
            file.write(os.urandom(64 * 1024) * 16)
    open_bucket(page, node, at)
    page.get_by_test_id("files").set_input_files(film)
    expect(page.get_by_text("1 file uploaded")).to_be_visible(timeout=240_000)
    assert client.ask("GET", at)["objects"][0]["size"] == FILM_BYTES
    assert node.process is not None
    peak = re.search(r"VmHWM:\s+(\d+) kB", Path(f"/proc/{node.process.pid}/status").read_text())
    assert peak is not None and int(peak[1]) <= NODE_KIB_MAX
    film.unlink()


def test_a_list_is_not_drawn_again_at_each_step_of_an_upload(
    page: Page, node: ConsoleNode, client: Client, film: Path
) -> None:
    at = client.bucket("long")
    client.call("PUT", f"{at}/content", b"old", key="there.txt")
    open_bucket(page, node, at)
    expect(page.get_by_role("button", name="there.txt")).to_be_visible()
    page.route("**/v2/GetBucketInfo*", lambda route: None)  # its response would cause a redraw
    page.evaluate(_COUNT_DATES)
    held = Held(page)
    page.get_by_test_id("files").set_input_files(film)
    held.wait_for_first()
    assert page.evaluate("datesWritten") == 0
    page.get_by_role("button", name="Cancel").click()


def test_a_long_list_stays_open_when_one_file_goes(
    page: Page, node: ConsoleNode, client: Client
) -> None:
    at = client.bucket("many")
    for n in range(201):  # one more than a page of the list
        client.call("PUT", f"{at}/content", b"x", key=f"{n:03}.txt")
    open_bucket(page, node, at)
    entry(page, "199.txt").scroll_into_view_if_needed()
    expect(entry(page, "200.txt")).to_be_visible()
    page.get_by_role("button", name="199.txt").click()
    page.get_by_role("dialog").get_by_role("button", name="Delete").click()
    confirm(page.get_by_role("dialog"), "Delete")
    expect(page.get_by_text("200 files")).to_be_visible()
    expect(page.get_by_role("button", name="199.txt")).to_have_count(0)
    expect(page.get_by_role("button", name="200.txt")).to_be_visible()


def test_an_upload_says_what_it_waits_for(
    watched: tuple[Page, Watched], node: ConsoleNode, client: Client
) -> None:
    page, seen = watched
    seen.tolerated = ["503 (Service"]
    at = client.bucket("full")
    open_bucket(page, node, at)
    full = {"code": "ServiceUnavailable", "message": "disk full: /data"}
    page.route("**/content?*", lambda route: route.fulfill(status=503, json=full))
    page.evaluate(_DROP, [["new.txt"]])
    expect(page.get_by_role("region", name="Uploads")).to_contain_text(
        "disk full: /data. The upload will resume"
    )
    page.unroute_all()
    expect(page.get_by_text("1 file uploaded")).to_be_visible()
