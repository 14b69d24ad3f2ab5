"""The file service on a `World`, for its administrator."""

from types import SimpleNamespace

from garage_lite.core.store.files.principal import Client, Principal
from garage_lite.core.store.files.service import Files
from garage_lite.core.store.listing.service import Listing


def files_of(w, other=None):
    """Return the files of `w.bucket` as it is at each call, or those of another bucket."""
    catalog = SimpleNamespace(bucket_by_id=lambda _: other or w.bucket)
    store = SimpleNamespace(
        catalog=catalog,
        objects=w.objects,
        copies=w.copies,
        listing=Listing(w.tables),
        clock=w.clock,
    )
    return Files(store, Principal.of_user("", Client()), other or w.bucket)
