"""Keeps the last saved content of a file for one minute after its upload has failed. Pure.

rclone deletes the existing file after a failed upload. A mount hides the error from the editor,
which then finishes its save: it renames its empty temporary file onto the document, or deletes its
safety copy. These steps are refused for the access key whose upload has failed.

The times are monotonic.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from garage_lite.core.store.files.saving_rules import resembles_safety_copy
from garage_lite.core.store.files.selection import parent_of
from garage_lite.core.store.files.tree import Name
from garage_lite.core.text.normalize import composed

SAVE_HAS_FAILED: Final = "A save in this folder has just failed, so this file stays for one minute."
_KEPT_SECONDS: Final = 60
_REMEMBERED_MAX: Final = 256
"""Beyond this many, the oldest failure is forgotten even if its minute has not passed."""


class _Failure(NamedTuple):
    """A file that an access key has failed to upload, once or several times."""

    key_id: str
    bucket: bytes
    path: bytes


def _composed(path: bytes) -> bytes:
    """Return a path in its composed Unicode form. An upload can fail before its form is known."""
    return composed(path.decode()).encode()


class FailedUploads:
    """The latest uploads that have failed on one node."""

    def __init__(self) -> None:
        self._failed_at_s: dict[_Failure, float] = {}
        """The last time of each failure, oldest first."""

    def add(self, key_id: str, name: Name, now_s: float) -> None:
        self.add_path(key_id, name.files.bucket.id, name.path, now_s)

    def add_path(self, key_id: str, bucket: bytes, path: bytes, now_s: float) -> None:
        failure = _Failure(key_id, bucket, _composed(path))
        self._failed_at_s.pop(failure, None)  # This makes it the newest in the order.
        self._failed_at_s[failure] = now_s
        if len(self._failed_at_s) > _REMEMBERED_MAX:
            oldest = next(iter(self._failed_at_s))
            del self._failed_at_s[oldest]

    def forget(self, key_id: str, name: Name, now_s: float) -> None:
        """Forget an access key's failure to upload a file, because it has now succeeded."""
        for failure in self._recent_beside(key_id, name, now_s):
            if failure.path == _composed(name.path):
                del self._failed_at_s[failure]

    def forbids_deleting(self, key_id: str, name: Name, now_s: float) -> bool:
        """Return whether a file may hold the last saved content of one whose upload has failed."""
        if not name.has_content:
            return False
        for failure in self._recent_beside(key_id, name, now_s):
            # The upload was for this file, or for a temporary one such as `a.doc.partial`.
            if failure.path.startswith(_composed(name.path)):
                return True
            if resembles_safety_copy(_composed(name.path), document=failure.path):
                return True
        return False

    def forbids_replacing(self, key_id: str, target: Name, source: Name, now_s: float) -> bool:
        """Return whether content would be replaced by a file that a failed upload left empty."""
        if source.has_content or not target.has_content:
            return False
        failures = self._recent_beside(key_id, source, now_s)
        return any(failure.path == _composed(source.path) for failure in failures)

    def _recent_beside(self, key_id: str, name: Name, now_s: float) -> list[_Failure]:
        """Return an access key's failures of the last minute in the folder that has this name."""
        return [
            failure
            for failure, at_s in self._failed_at_s.items()
            if now_s - at_s < _KEPT_SECONDS
            and failure.key_id == key_id
            and failure.bucket == name.files.bucket.id
            and parent_of(failure.path) == parent_of(_composed(name.path))
        ]
