"""The file service on a `World`, for its administrator."""

import asyncio
from functools import partial
from types import SimpleNamespace

from garage_lite.core.cluster.table.index_queries import IndexQueries
from garage_lite.core.store.files.index_answers import evaluate
from garage_lite.core.store.files.principal import Client, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.listing.service import Listing


def index_of(w):
    """Return the queries of the world's file indexes. Call it once."""
    answer = partial(evaluate, w.tables.replica)
    return IndexQueries(w.tables, answer, lambda build: asyncio.create_task(build()))


def files_of(w, other=None, index=None):
    """Return the files of `w.bucket` as it is at each call, or those of another bucket."""
    catalog = SimpleNamespace(bucket_by_id=lambda _: other or w.bucket)
    store = SimpleNamespace(
        catalog=catalog,
        objects=w.objects,
        copies=w.copies,
        listing=Listing(w.tables, index),
        clock=w.clock,
    )
    return Files(store, Principal.of_user("", Client()), other or w.bucket)
