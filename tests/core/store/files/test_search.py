"""Tests the file browser's sort orders and search."""

import pytest

from garage_lite.core.model.ordering import Order, Search
from garage_lite.core.store.files import search
from garage_lite.core.store.files.search import View, scan_folder
from garage_lite.core.store.listing.listable import Listable
from garage_lite.core.store.listing.pages import ListMarker
from garage_lite.core.store.listing.service import Listing
from tests.core.store.world import World

NAMES = ["1", "2", "010", "11", "9" * 30, "a", "A 2.txt", "a 10.txt", "a.txt", "Été", "f", "Z"]


@pytest.mark.parametrize("descending", [False, True])
def test_names_are_in_natural_order(descending):
    order = Order("name", descending)
    found = sorted(sorted(NAMES), key=lambda name: order.of_file(name.encode(), 0, 0))
    assert found == (NAMES[::-1] if descending else NAMES)
    assert order.of_folder(b"m/") < min(order.of_file(name.encode(), 0, 0) for name in NAMES)


def test_dates_before_1970_come_first():
    order = Order("modified")
    assert order.of_file(b"b", 9, -5) < order.of_file(b"a", 1, 5)


@pytest.mark.parametrize(
    ("query", "expected"),
    [
        ("img", ["IMG_1.jpg", "x/Img/", "x/my img.png"]),
        ("JPG _1", ["IMG_1.jpg"]),
        ("ete", ["x/e\u0301te\u0301.txt"]),
        ("ÉTÉ", ["x/e\u0301te\u0301.txt"]),
        ("img/b", ["x/Img/b"]),
        (".*", []),
    ],
)
def test_search_finds_parts_of_names_and_each_folder_once(query, expected):
    paths = ["IMG_1.jpg", "x/Img/", "x/Img/a/1", "x/Img/b", "x/e\u0301te\u0301.txt", "x/my img.png"]
    search = Search(query)
    assert [found.decode() for path in paths for found in search.matches(path.encode())] == expected


@pytest.mark.parametrize(
    ("typed", "name"),
    [("oeuvre", "Œuvre"), ("l'ete", "l\u2019été"), ("lodz", "Łódź"), ("aero", "Ærø")],
)
def test_search_finds_letters_that_a_keyboard_lacks(typed, name):
    assert Search(typed).is_in(name.encode()) and Search(name).is_in(typed.encode())


class ShortPages(Listing):
    async def objects(self, bucket, **options):
        return await super().objects(bucket, limit=4, **options)


async def test_stretches_add_up_to_the_order_of_the_whole_folder(tmp_path, monkeypatch):
    monkeypatch.setattr(search, "ENTRIES_MAX", 5)
    monkeypatch.setattr(search, "READ_KEYS_MAX", 8)
    async with World(tmp_path) as w:
        for n in range(30):
            await w.put(b"f/%d" % n, bytes(n))
        for key in (b"f/", b"f/sub/x", b"other"):
            await w.put(key, b"")
        shown, after = [], (b"", b"")
        while len(shown) < 31:
            view = View(b"f/", Order("size", descending=True), Search(""), after)
            best, found, start = [], 0, ListMarker(b"", False)
            while start is not None:
                stretch = await scan_folder(
                    ShortPages(w.tables),
                    w.clock,
                    w.bucket.id,
                    Listable(b"f/", [], bool),
                    view,
                    start,
                )
                assert len(stretch.entries) <= 5 and stretch.read <= 8
                best = sorted(best + stretch.entries)[:5]
                found, start = found + stretch.found, stretch.next
            assert found == 31 - len(shown)
            shown, after = shown + [entry.key for entry in best], best[-1][:2]
        assert shown == [b"f/sub/", *(b"f/%d" % n for n in reversed(range(30)))]
