"""Names the notification event for each result of a deletion."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from garage_lite.core.errors import CallerError
from garage_lite.core.model.notifications.rules import EventName
from garage_lite.core.store.notifications import ObjectChange
from garage_lite.core.store.objects.delete import DeleteKey, Results


def deletion_events(
    keys: Sequence[DeleteKey], results: Results, expired: bool
) -> Iterator[ObjectChange]:
    """Yield a change for every deletion that succeeded, even if there was nothing to delete.

    A cluster does not read before it deletes, and the retry of an unacknowledged deletion must
    still be reported.
    """
    for wanted, result in zip(keys, results, strict=True):
        if isinstance(result, CallerError):
            continue
        if result.delete_marker and wanted.version_id is None:
            name = EventName.EXPIRED_MARKER if expired else EventName.MARKER
        else:
            name = EventName.EXPIRED if expired else EventName.DELETE
        yield ObjectChange(name, wanted.key, result.version_id)
