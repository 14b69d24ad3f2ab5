"""Counts the metadata pages that are decoded, with caches as inadequate as at a million files."""

from garage_lite.core.disk.lsm import sstable_files
from garage_lite.core.lsm.cache import ByteCache


def decoded_pages(monkeypatch):
    """Return a list that grows by one for each page. Call this before a store is opened."""
    pages, decode, create = [], sstable_files.decode_block, ByteCache.__init__
    monkeypatch.setattr(sstable_files, "decode_block", lambda *a: pages.append(1) or decode(*a))
    monkeypatch.setattr(sstable_files, "MEMORY_ROW_CACHE", 4000)
    monkeypatch.setattr(ByteCache, "__init__", lambda cache, size: create(cache, 60_000))
    return pages
