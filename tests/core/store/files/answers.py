"""Merges the stretches of a folder, of the bin and of a size as the browser does."""

from garage_lite.core.model.ordering import Search
from garage_lite.core.store.files.listing import START
from garage_lite.core.store.files.search import View
from garage_lite.core.store.versions.deleted import FIRST
from garage_lite.core.store.versions.deletions import joined


async def screen(files, view):
    """Return the entries of one screen, the total after `view.after`, and the rows read."""
    best, start, found, read, limit = {}, START, 0, 0, 1 << 30
    while start is not None:
        stretch = await files.search(view, start)
        if stretch.has_restarted:
            best, found, limit = {}, 0, 1 << 30
        found += stretch.found - sum(each.key in best for each in stretch.entries)
        limit, read, start = min(limit, stretch.limit), read + stretch.read, stretch.next
        best = {each.key: each for each in sorted({*best.values(), *stretch.entries})[:limit]}
    return list(best.values()), found, read


async def all_entries(files, folder, order, search):
    """Scroll to the end. Each screen must know the total."""
    shown, totals = [], set()
    while not totals or len(shown) < max(totals):
        view = View(folder, order, Search(search.query), shown[-1][:2] if shown else (b"", b""))
        entries, found, _ = await screen(files, view)
        totals.add(len(shown) + found)
        assert entries or not found
        shown += entries
    assert totals == {len(shown)}
    return shown


async def bin_rows(files, view):
    start, ranked, parts = FIRST, [], {}
    while start is not None:
        stretch = await files.bin(view, b"", start)
        ranked += stretch.rows
        for part in stretch.parts:
            parts.setdefault(part.name, []).append(part)
        start = stretch.next
    for name, each in parts.items():
        for row in joined(part.row for part in each):
            rank = min(part.rank for part in each if row.deletion.includes(part.row.deletion))
            ranked.append((rank, name, row))
    return [row for _, _, row in sorted(ranked)]


async def size_of(files, folder):
    count, size, start = 0, 0, START
    while start is not None:
        part = await files.measure(folder, start)
        count, size = (0, 0) if part.is_whole else (count, size)
        count, size, start = count + part.files, size + part.size, part.next
    return count, size
