"""Tests that the upload list accounts for every entry, and that its report is what is stored."""

from __future__ import annotations

import json
import os
import random
import re
import unicodedata
from contextlib import closing
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import expect

from tests.clients.conftest import Site, boto_client
from tests.e2e.browser import check_accessible, check_fits, confirm, picture
from tests.e2e.client import Client
from tests.support.seeds import SEED_OFFSET
from tests.support.waiting import until

MIB = 1 << 20
CAFE, MAC_CAFE = "caf\u00e9", "cafe\u0301"
PUTS = re.compile(r"/(content|parts/\d+)\?")

_ADD = """(names) => {
  const transfer = new DataTransfer();
  for (const name of names) transfer.items.add(new File([name], name));
  const input = document.querySelector("[data-testid=files]");
  input.files = transfer.files;
  setTimeout(() => input.dispatchEvent(new Event("change")), 500);
}"""
_LOSE_RESPONSES = """(pattern) => {
  const lost = new Set();
  const isLost = (url) => new RegExp(pattern).test(url) && !lost.has(url) && lost.add(url);
  const { open } = XMLHttpRequest.prototype;
  XMLHttpRequest.prototype.open = function (method, url) {
    if (method === "PUT" && isLost(url))
      Object.defineProperties(this, { status: { value: 0 }, responseText: { value: "" } });
    open.call(this, method, url);
  };
  const { fetch } = window;
  window.fetch = async (url, init) => {
    const response = await fetch(url, init);
    if (isLost(url)) throw new TypeError("lost");
    return response;
  };
}"""
_WATCH_PARTS = """([slowMs, limit]) => {
  window.parts = [];
  let sending = 0;
  const { open, send } = XMLHttpRequest.prototype;
  XMLHttpRequest.prototype.open = function (method, url) {
    this.number = Number(/parts\\/(\\d+)/.exec(url)?.[1]);
    open.call(this, method, url);
  };
  XMLHttpRequest.prototype.send = function (body) {
    if (!this.number) return send.call(this, body);
    window.parts.push({ number: this.number, mib: body.size / 2 ** 20, others: sending++ });
    const { onload } = this.upload;
    this.upload.onload = (event) => (sending--, onload(event));
    if (body.size > limit) {
      // The response of a proxy, which passes nothing on.
      Object.defineProperties(this, { status: { value: 413 }, responseText: { value: "<html>" } });
      sending--;
      return setTimeout(() => this.onloadend());
    }
    send.call(this, body);
  };
  // The page times its requests by this clock, so the machine's load does not decide.
  let now = 0;
  performance.now = () => (now += slowMs);
}"""


@pytest.fixture(scope="module")
def client(node):
    return Client(node)


class Folder:
    """An open bucket, and a folder on the browser's disk."""

    def __init__(self, page, client, at, path):
        self.page, self.client, self.at, self.path = page, client, at, path
        self.list = page.get_by_role("region", name="Uploads")

    def make(self, name, content=b"new"):
        (self.path / name).parent.mkdir(parents=True, exist_ok=True)
        (self.path / name).write_bytes(content)
        return self.path / name

    def store(self, key, content=b"old"):
        assert self.client.call("PUT", f"{self.at}/content", content, key=key).status == 200

    def answer(self, choice):
        """The bucket has no bin, so replacing needs the password."""
        self.press(choice)
        if choice == "Replace":
            confirm(self.page.locator("dialog dialog"), choice)

    def choose(self, *paths):
        self.page.get_by_test_id("files").set_input_files(paths)

    def drop(self, *paths):
        box, devtools = self.page.locator(".drop").bounding_box(), self.devtools()
        data = {"items": [], "files": [*map(str, paths)], "dragOperationsMask": 1}
        where = {"x": box["x"] + 50, "y": box["y"] + box["height"] / 2, "data": data}
        for step in ("dragEnter", "dragOver", "drop"):
            devtools.send("Input.dispatchDragEvent", {"type": step, **where})

    def devtools(self):
        return self.page.context.new_cdp_session(self.page)

    def press(self, name):
        self.page.get_by_role("button", name=name, exact=True).last.click()

    def hold(self, pattern=PUTS):
        held = []
        self.page.route(pattern, lambda route: held.append(route))
        return held

    def wait(self, condition):
        until(condition, sleep=lambda seconds: self.page.wait_for_timeout(1000 * seconds))

    def report(self):
        """Wait for the end. Return the numbers of uploaded and skipped files, and the failures."""
        expect(self.list.get_by_role("button", name="Close")).to_be_visible(timeout=120_000)
        text = self.list.inner_text()
        counts = [re.search(rf"(\d+) files? {word}", text) for word in ("uploaded", "skipped")]
        rows = self.list.get_by_role("listitem").all_inner_texts()
        return (*(int(each[1]) if each else 0 for each in counts), [r.split("\n") for r in rows])

    def listed(self, prefix=""):
        page = self.client.ask("GET", self.at, prefix=prefix)
        below = [key for each in page["folders"] for key in self.listed(each) or [each]]
        return sorted({each["key"] for each in page["objects"]} | {*below})

    def stored(self):
        get = self.client.call
        return {key: get("GET", f"{self.at}/content", key=key).body for key in self.listed()}


@pytest.fixture
def f(watched, node, client, tmp_path):
    page, seen = watched
    seen.tolerated = ["Failed to load resource"]
    at = client.bucket(f"up-{os.urandom(4).hex()}")
    page.goto(f"{node.url}/#/buckets/{at.rpartition('/')[2]}/files")
    page.get_by_test_id("files").wait_for(state="attached")
    return Folder(page, client, at, tmp_path)


@pytest.mark.parametrize("seed", [SEED_OFFSET + n for n in range(3)])
def test_the_report_equals_what_is_stored(f, seed):
    rng, choice = random.Random(seed), ("Replace", "Keep both", "Skip existing files")[seed % 3]
    names = [f"{stem}{n}.txt" for stem in ("a", CAFE, MAC_CAFE) for n in range(8)]
    old = {name: rng.randbytes(20) for name in (f"{CAFE}0.txt", f"{MAC_CAFE}1.txt", "a2.txt")}
    for name, content in old.items():
        f.store(name, content)
    sizes = [9 * MIB, 9 * MIB, *(rng.choice([20, 5000]) for _ in range(46))]
    chosen = [*names, *rng.choices(names, k=24)]
    contents = {}
    for n, (name, size) in enumerate(zip(chosen, rng.sample(sizes, 48), strict=True)):
        content = rng.randbytes(size)
        contents[f.make(f"{n}/{name}", content)] = content
    paths = rng.sample(list(contents), 48)
    f.page.evaluate(_LOSE_RESPONSES, f"(content|complete).key=[^&]*[{seed % 8}7]")
    held = f.hold(re.compile(PUTS.pattern + ".*&token="))  # Comparisons download the same path.
    f.choose(*paths[:30])
    f.choose(*paths[30:])
    for _ in range(2):
        dialog = f.page.get_by_role("dialog").element_handle()
        f.answer(choice)
        dialog.wait_for_element_state("hidden")
    f.wait(lambda: len(held) == 3)
    harmed = rng.sample(paths, 15)
    for path in harmed[:5]:
        path.write_bytes(rng.randbytes(len(contents[path])))
        os.utime(path, (1e9, 1e9))
    for path in harmed[5:10]:
        path.unlink()
    for path in harmed[10:]:
        path.rename(path.with_suffix(".moved"))
    f.page.unroute_all()
    uploaded, skipped, failed = f.report()

    stored = f.stored()
    assert uploaded + skipped + len(failed) == 48 and failed
    assert all("changed, moved or deleted" in reason for _, reason in failed)
    assert len({unicodedata.normalize("NFC", key) for key in stored}) == len(stored)
    new = {key: content for key, content in stored.items() if old.get(key) != content}
    assert len(set(new.values())) == len(new) and set(new.values()) <= set(contents.values())
    missing = {path for path in paths if contents[path] not in new.values()}
    if choice == "Replace":  # The second selection replaces files of the first.
        first = {unicodedata.normalize("NFC", path.name) for path in paths[30:]}
        replaced = {p for p in paths[:30] if unicodedata.normalize("NFC", p.name) in first}
        assert missing <= {*harmed, *replaced} and not skipped
        assert len(new) <= uploaded <= len(new) + len(missing & replaced)
        return
    assert uploaded == len(new) and old.items() <= stored.items()
    assert not {name for name, _ in failed} & new.keys()
    assert len(missing - {*harmed}) <= skipped and bool(skipped) == (choice != "Keep both")


@pytest.mark.parametrize("options", [{}, {"ServerSideEncryption": "AES256"}], ids=["plain", "sse"])
def test_only_files_with_other_bytes_are_conflicts(f, node, options):
    film, key = os.urandom(9 * MIB), node.create_key(f"app-{len(options)}")
    grant = {"bucketId": f.at.rpartition("/")[2], "accessKeyId": key.access_key}
    bucket = node.asked("AllowBucketKey", grant | {"permissions": {"write": True}})
    old = {"empty": b"", "note": b"same", "film": film, "edited.mov": film}
    with closing(boto_client(Site(node.endpoint, key))) as s3:
        for name, content in old.items():
            extra = options | {"Metadata": {"mtime": "1000000000"}}
            s3.upload_file(str(f.make(name, content)), bucket["globalAliases"][0], name, extra)
    edited = film[:-1] + bytes([film[-1] ^ 1])
    os.utime(f.make("edited.mov", edited), (1e9, 1e9))  # Only this file has the stored date.
    assert not f.page.evaluate("isSecureContext")
    f.choose(*(f.path / name for name in old))
    expect(f.page.locator("dialog strong")).to_have_text(["edited.mov"])
    expect(f.page.locator("dialog .primary")).to_be_focused()
    f.page.keyboard.press("Enter")
    assert f.report() == (1, 0, [])
    expect(f.list).to_contain_text("3 files were already stored")
    f.press("Close")
    f.choose(*(f.path / name for name in old))
    expect(f.list.get_by_role("status")).to_have_text("4 files were already stored")
    assert f.stored() == old | {"edited (2).mov": edited}


def test_a_file_that_is_replaced_during_the_comparison_is_a_conflict(f):
    f.store("note", b"old")
    held = f.hold()
    f.choose(f.make("note", b"new"))
    f.wait(lambda: held)
    f.store("note", b"new, and longer")
    f.page.unroute_all()
    expect(f.page.get_by_role("dialog")).to_contain_text("could not be compared")
    f.press("Keep both")
    assert f.report() == (1, 0, [])
    assert f.stored() == {"note": b"new, and longer", "note (2)": b"new"}


def test_a_file_that_is_reported_as_stored_is_not_replaced_by_its_namesake(f):
    f.store("image.jpg", b"1")
    f.store("other")
    f.choose(f.make("a/image.jpg", b"2"), f.make("b/image.jpg", b"1"), f.make("other"))
    f.answer("Replace")
    assert f.report() == (2, 0, [])
    assert f.stored() == {"image.jpg": b"1", "image (2).jpg": b"2", "other": b"new"}


def test_a_file_that_is_chosen_again_during_its_upload_is_sent_once(f):
    held, path = f.hold(), f.make("note")
    f.choose(path)
    f.wait(lambda: held)
    f.choose(path)
    expect(f.list).to_contain_text("1 file skipped")
    f.page.unroute_all()
    assert f.report() == (1, 1, []) and f.listed() == ["note"]


def test_files_of_one_name_get_numbers(f):
    f.store("IMG (2).JPG")
    f.choose(*(f.make(f"{n}/IMG.JPG", b"%d" % n) for n in range(3)))
    assert f.report() == (3, 0, [])
    expect(f.list).to_contain_text("2 got numbers")
    stored = f.stored()
    assert stored.pop("IMG (2).JPG") == b"old" and sorted(stored.values()) == [b"0", b"1", b"2"]


@pytest.mark.parametrize("size", [3, 9 * MIB])
@pytest.mark.parametrize("other", [CAFE, MAC_CAFE])
def test_a_file_from_another_tab_is_replaced_only_by_choice(f, size, other):
    held = f.hold(re.compile(r"/(content|complete)\?"))
    f.choose(f.make(CAFE, bytes(size)))
    f.wait(lambda: held)
    f.store(other)
    f.page.unroute_all()
    uploaded, _, [(name, reason)] = f.report()
    assert (uploaded, name) == (0, CAFE) and "in the meantime" in reason
    assert f.stored() == {other: b"old"}
    f.press("Try again")
    f.answer("Replace")
    expect(f.list.get_by_role("status")).to_have_text("1 file uploaded")
    assert f.stored() == {other: bytes(size)}


@pytest.mark.parametrize("keeps_date", [False, True])
def test_a_file_that_changes_between_its_parts_is_not_stored(f, keeps_date):
    film, held = f.make("film", bytes(33 * MIB)), f.hold()
    f.choose(film, f.make("note"))
    f.wait(lambda: len(held) == 2)
    date_ns = film.stat().st_mtime_ns + (0 if keeps_date else 5 * 10**9)
    film.write_bytes(b"\1" * 33 * MIB)
    os.utime(film, ns=(date_ns, date_ns))
    f.page.unroute_all()
    uploaded, _, [(name, reason)] = f.report()
    assert (uploaded, name, f.listed()) == (1, "film", ["note"]) and "changed" in reason
    bucket = f.at.rpartition("/")[2]
    f.wait(lambda: not f.client.ask("GET", "/v2/GetBucketInfo", id=bucket)["unfinishedUploads"])


def test_refused_entries_fail_alone_and_empty_folders_are_kept(f):
    for key in ("taken/x", "plain", f"{CAFE}/x"):
        f.store(key)
    deep = "/".join(["d" * 250] * 4)
    files = ["taken", "plain/a", MAC_CAFE, f"{deep}/{'n' * 30}", "ok/a", "ok/mac/.DS_Store"]
    tops = {name.partition("/")[0] for name in files}
    for name in [*files, f"new {CAFE}/a", f"new {MAC_CAFE}/b"]:
        f.make(name)
    (f.path / "ok/empty/inner").mkdir(parents=True)
    f.drop(*(f.path / name for name in [*tops, f"new {CAFE}", f"new {MAC_CAFE}"]))
    uploaded, _, failed = f.report()
    reasons = dict(failed)
    assert uploaded == 3 and "too long" in reasons.pop(files[3])
    assert {*reasons} == {*files[:3]} and all("both be named" in r for r in reasons.values())
    expect(f.list).to_contain_text("2 empty folders created")
    new = [f"new {CAFE}/a", f"new {CAFE}/b", "ok/a", "ok/empty/inner/", "ok/mac/"]
    assert f.listed() == [f"{CAFE}/x", *new, "plain", "taken/x"]
    check_accessible(f.page)
    for width, height in ((1280, 800), (390, 844)):
        f.page.set_viewport_size({"width": width, "height": height})
        check_fits(f.page)
        picture(f.page, f"uploads-failed-{width}", full_page=False)


def test_a_file_that_is_gone_before_its_size_is_known_is_not_stored_empty(f):
    held, path = f.hold(re.compile("/targets")), f.make("gone")
    f.choose(path, f.make("empty", b""))
    f.wait(lambda: held)
    path.unlink()
    f.page.unroute_all()
    uploaded, _, failed = f.report()
    assert (uploaded, len(failed), f.stored()) == (1, 1, {"empty": b""})


def test_an_unreadable_folder_fails_alone(f):
    f.page.evaluate("""() => {
      const entry = (name, more) => ({ kind: "file", webkitGetAsEntry: () => ({ name, ...more }) });
      const refuse = (_, fail) => fail(new DOMException("", "NotReadableError"));
      const items = [
        entry("locked", { createReader: () => ({ readEntries: refuse }) }),
        entry("gone", { isFile: true, file: refuse }),
        entry("fine", { isFile: true, file: (give) => give(new File(["1"], "fine")) }),
      ];
      const dataTransfer = { items, types: ["Files"] };
      const event = Object.assign(new Event("drop"), { dataTransfer });
      document.querySelector(".drop").dispatchEvent(event);
    }""")
    uploaded, _, failed = f.report()
    assert (uploaded, [name for name, _ in failed]) == (1, ["locked/", "gone"])
    assert f.listed() == ["fine"]


def test_every_failure_in_a_full_bucket_can_be_seen(f):
    quotas = {"quotas": {"maxSize": 10 * MIB, "maxObjects": 5}}
    f.client.ask("POST", "/v2/UpdateBucket", quotas, id=f.at.rpartition("/")[2])
    f.choose(f.make("film", bytes(17 * MIB)), *(f.make(str(n)) for n in range(230)))
    f.report()
    f.press("Show more failures")
    expect(f.list.get_by_role("listitem")).to_have_count(231 - len(f.listed()))
    uploaded, _, failed = f.report()
    assert uploaded == len(f.listed()) >= 4 and all("quota" in reason for _, reason in failed)
    assert not {name for name, _ in failed} & {*f.listed()}


def test_a_lost_response_stores_one_version(f):
    bucket = f.at.rpartition("/")[2]
    f.client.ask("POST", "/v2/SetBucketVersioning", {"bucketId": bucket, "enabled": True})
    f.page.evaluate(_LOSE_RESPONSES, "/(content|complete)")
    f.choose(f.make("note"), f.make("film", bytes(9 * MIB)))
    assert f.report() == (2, 0, []) and f.listed() == ["film", "note"]
    assert f.client.ask("GET", "/v2/GetBucketVersionUsage", bucketId=bucket)["oldVersions"] == 0


def test_a_lost_request_is_not_mistaken_for_a_similar_file(f):
    held, path = f.hold(), f.make("note", b"new")
    f.choose(path)
    f.wait(lambda: held)
    modified = str(path.stat().st_mtime_ns // 10**6)
    f.client.call("PUT", f"{f.at}/content", b"old", key="note", modified=modified)
    held.pop().abort()
    f.page.unroute_all()
    uploaded, _, failed = f.report()
    assert (uploaded, len(failed), f.stored()) == (0, 1, {"note": b"old"})


def test_files_whose_connection_always_breaks_hold_up_no_other(f):
    f.page.route(re.compile(r"/content\?key=bad"), lambda route: route.abort())
    f.choose(*(f.make(name) for name in ("bad1", "bad2", "bad3", "good")))
    f.wait(lambda: f.listed() == ["good"])
    uploaded, _, failed = f.report()
    assert uploaded == 1 and ["connection broke" in reason for _, reason in failed] == [True] * 3


def test_the_report_outlasts_the_login(f, node):
    held, prompts = f.hold(), []
    f.page.on("dialog", lambda dialog: (prompts.append(dialog.type), dialog.dismiss()))
    f.choose(*(f.make(f"{n}.txt") for n in range(8)))
    f.wait(lambda: len(held) == 3)
    f.page.context.clear_cookies()
    f.page.unroute(PUTS)
    uploaded, _, failures = f.report()
    assert (uploaded + len(failures), prompts) == (8, []) and uploaded == len(f.listed()) <= 3
    assert all("no longer logged in" in reason for *_, reason in failures)
    f.page.context.add_cookies([{"name": "gl_s", "value": node.log_in(), "url": node.url}])
    f.press("Try again")
    expect(f.list).to_contain_text("8 files uploaded")
    assert len(f.listed()) == 8


def test_a_drop_says_that_it_is_being_read(f):
    f.page.evaluate("""() => {
      const { webkitGetAsEntry } = DataTransferItem.prototype;
      DataTransferItem.prototype.webkitGetAsEntry = function () {
        const entry = webkitGetAsEntry.call(this);
        const file = entry.file.bind(entry);
        entry.file = (...ends) => (window.release = () => file(...ends));
        return entry;
      };
    }""")
    f.drop(f.make("slow.txt"))
    notice = f.page.get_by_text("Reading what you have dropped")
    expect(notice).to_be_visible()
    f.wait(lambda: f.page.evaluate("'release' in window"))
    f.page.evaluate("window.release()")
    assert f.report() == (1, 0, [])
    expect(notice).to_have_count(0)


def test_a_dropped_name_that_is_not_utf_8_is_reported(f):
    f.make("Old/kept.txt")
    f.make(os.fsdecode(b"Old/caf\xe9.txt"))
    f.drop(f.path / "Old")
    uploaded, _, [(name, *_, reason)] = f.report()
    assert (uploaded, name, f.listed()) == (1, "Old/", ["Old/kept.txt"]) and "Rename it" in reason


def test_cancel_says_what_was_stored(f):
    held = f.hold()
    f.choose(*(f.make(str(n)) for n in range(10)))
    f.wait(lambda: len(held) == 3)
    for width, height in ((1280, 800), (390, 844)):
        f.page.set_viewport_size({"width": width, "height": height})
        picture(f.page, f"uploads-open-{width}", full_page=False)
    f.press("Cancel")
    held[0].continue_()
    assert f.report() == (1, 9, []) and len(f.listed()) == 1


@pytest.mark.parametrize("count", [2000, 20_000])
def test_a_long_list_stays_responsive(f, count, record_property):
    f.page.evaluate(_ADD, [f"{n}.txt" for n in range(count)])
    f.page.evaluate("""() => {
      window.longest = 0;
      new PerformanceObserver((list) => {
        longest = Math.max(longest, ...list.getEntries().map((each) => each.duration));
      }).observe({ type: "longtask" });
    }""")
    expect(f.list).to_contain_text(re.compile(r"\d\d\d files uploaded"), timeout=200_000)
    f.press("Cancel")
    expect(f.list.get_by_role("button", name="Close")).to_be_visible()
    record_property("longest_task_ms", longest := f.page.evaluate("longest"))
    assert longest < 2000, "The limit is generous, because other tests share the processor."


def test_an_upload_link_accounts_for_each_file(f, node):
    options = {"seconds": 900, "kind": "upload", "limitBytes": 900}
    link = f.client.ask("POST", f"{f.at}/links", options)
    page = f.page
    page.goto(f"http://127.0.0.1:{node.s3_port}{urlsplit(link['url']).path}")
    page.evaluate(_LOSE_RESPONSES, ".")
    held = f.hold(re.compile(r"\?name="))
    paths = [f.make(name) for name in ("1/a b", "2/a b", "gone", "changed", "last")]
    page.locator("input").set_input_files(paths)
    f.wait(lambda: held)
    paths[2].unlink()
    os.utime(paths[3], (1e9, 1e9))
    page.unroute_all()
    expect(page.get_by_role("status")).to_have_text("Files sent: 3 / 5")
    expect(page.get_by_role("alert")).to_have_text([re.compile("changed, moved or deleted")] * 2)
    assert [key.partition("-")[0] for key in f.listed()] == ["a b", "a b", "last"]
    page.set_viewport_size({"width": 390, "height": 844})
    picture(page, "link-failed", full_page=False)


def test_selections_keep_their_order_while_the_upload_list_loads(f):
    f.store("a.txt", b"old")
    held = f.hold(re.compile(r"upload-list\.js"))
    for n in range(8):
        f.choose(f.make(f"{n}/a.txt", b"%d" % n))
    f.wait(lambda: held)
    f.page.unroute_all()
    for _ in range(8):
        dialog = f.page.get_by_role("dialog").element_handle()
        f.press("Keep both")
        dialog.wait_for_element_state("hidden")
    f.wait(lambda: len(f.stored()) == 9)
    assert b"".join(content for _, content in sorted(f.stored().items())) == b"01234567old"


# --- the order and the sizes of parts


def watch_parts(f, *, is_slow=False, limit=2**40):
    f.page.evaluate(_WATCH_PARTS, [5000 if is_slow else 1, limit])
    return lambda field: [part[field] for part in f.page.evaluate("parts")]


@pytest.mark.parametrize(("is_slow", "sizes"), [(False, [8, 8, 64, 6]), (True, [8] * 10 + [6])])
def test_parts_are_large_only_on_a_fast_link(f, is_slow, sizes):
    sent, film = watch_parts(f, is_slow=is_slow), os.urandom(86 * MIB)
    f.choose(f.make("film", film))
    assert f.report() == (1, 0, []) and f.stored() == {"film": film}
    assert sent("mib") == sizes and not any(sent("others"))


def test_the_parts_of_several_films_are_sent_one_at_a_time(f):
    sent = watch_parts(f, is_slow=True)
    films = {name: os.urandom(17 * MIB) for name in ("a", "b", "c", "d")} | {"note": b"new"}
    f.choose(*(f.make(name, content) for name, content in films.items()))
    assert f.report() == (5, 0, []) and f.stored() == films
    assert sent("others") == [0] * 12


def test_a_proxy_that_refuses_large_parts_gets_small_ones(f):
    sent, film = watch_parts(f, limit=10 * MIB), os.urandom(56 * MIB)
    f.choose(f.make("film", film))
    assert f.report() == (1, 0, []) and f.stored() == {"film": film}
    assert [mib for mib in sent("mib") if mib > 8] == [40]


def test_a_proxy_that_refuses_every_part_fails_the_file_at_once(f):
    sent = watch_parts(f, limit=MIB)
    f.choose(f.make("film", bytes(16 * MIB)))
    uploaded, _, failed = f.report()
    assert (uploaded, len(failed), sent("number").count(1)) == (0, 1, 1)


def test_an_upload_that_an_earlier_release_began_is_resumed(f):
    """That release sent three parts at once, so its record can have gaps."""
    film, held = os.urandom(25 * MIB), f.hold(re.compile(r"/parts/4\?"))
    path = f.make("film", film)
    watch_parts(f, is_slow=True)
    f.choose(path)
    records = "Object.entries(localStorage).filter(([name]) => name.startsWith('upload'))"
    f.wait(lambda: held and f.page.evaluate(records)[0][1].count("etag") == 3)
    f.press("Pause")
    ((name, text),) = f.page.evaluate(records)
    record = json.loads(text)
    first, _, third = record["parts"]
    older = {"id": record["id"], "partBytes": 8 * MIB, "parts": [first, None, third]}
    f.page.evaluate("([name, text]) => (localStorage[name] = text)", [name, json.dumps(older)])
    f.page.reload()
    f.page.unroute_all()
    sent = watch_parts(f)
    f.choose(path)
    assert f.report() == (1, 0, []) and f.stored() == {"film": film}
    assert (sent("number"), sent("mib")) == ([2, 3, 4], [8, 8, 1])


def test_a_part_that_was_paused_on_a_slow_link_is_sent_again_in_small_ones(f):
    sent, film = watch_parts(f), os.urandom(40 * MIB)
    held = f.hold(re.compile(r"/parts/3\?"))
    f.choose(f.make("film", film))
    f.wait(
        lambda: held and f.page.evaluate("Object.values(localStorage).join()").count("etag") == 2
    )
    f.press("Pause")
    f.page.unroute_all()
    f.press("Resume")
    assert f.report() == (1, 0, []) and f.stored() == {"film": film}
    assert sent("mib")[:5] == [8, 8, 24, 8, 8]


def test_an_upload_begins_again_if_another_tab_has_replaced_a_part(f):
    film, held = os.urandom(17 * MIB), f.hold(re.compile(r"/complete\?"))
    f.choose(f.make("film", film))
    f.wait(lambda: held)
    part = urlsplit(held[0].request.url).path.replace("complete", "parts/2")
    assert f.client.call("PUT", part, film[8 * MIB :], key="film").status == 200
    f.page.unroute_all()
    assert f.report() == (1, 0, []) and f.stored() == {"film": film}
    bucket = f.at.rpartition("/")[2]
    f.wait(lambda: not f.client.ask("GET", "/v2/GetBucketInfo", id=bucket)["unfinishedUploads"])
