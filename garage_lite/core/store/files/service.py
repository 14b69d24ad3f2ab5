"""The file service. The console, drives, links and folder jobs act on files only through it."""

from __future__ import annotations

from garage_lite.core.store.files.history import History
from garage_lite.core.store.files.listing import Listings
from garage_lite.core.store.files.reading import Reading
from garage_lite.core.store.files.thumbnails import Thumbnails
from garage_lite.core.store.files.transfer import Transfers
from garage_lite.core.store.files.writing import Writing


class Files(Thumbnails, Reading, Listings, Writing, History, Transfers):
    """One principal's operations on the files of one bucket: `Files(store, principal, bucket)`.

    Creating it costs nothing and checks nothing. Each operation is authorized when it is called,
    so a long task stops when its principal loses a right. The caller refreshes the catalog.
    """
