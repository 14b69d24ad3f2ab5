"""Keeps a file from being replaced by an upload that a login challenge has cut short. Pure.

When a PUT gets a 401, some clients repeat it with only what is left of their stream, which may be
nothing. That request is valid in itself. The node therefore remembers the size and the first bytes
of each challenged body, and compares the same client's next uploads of that path with them.

The times are monotonic.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

REPEAT_SECONDS: Final = 600
"""The node expects the repetition of a challenged upload for this long."""
_START_BYTES: Final = 256
_REMEMBERED_MAX: Final = 2048
"""Each challenged upload takes up to 500 bytes."""


@dataclass(slots=True)
class SeenBody:
    """What the node knows about a body: it has at least `size` bytes, and begins with `start`."""

    size: int = 0
    start: bytes = b""

    def add(self, data: bytes) -> None:
        self.size += len(data)
        self.start += data[: _START_BYTES - len(self.start)]

    def may_be_all_of(self, earlier: SeenBody) -> bool:
        return self.size >= earlier.size and self.start.startswith(earlier.start)


@dataclass(slots=True)
class ChallengedUpload:
    """A PUT with a body that was answered with a login challenge."""

    origin: int
    """A hash of the client's address, its User-Agent and the path."""
    body: SeenBody
    until_s: float
    is_resolved: bool = False
    """Whether it has been repeated whole, or its body has turned out to be empty."""

    def is_pending(self, now_s: float) -> bool:
        return not self.is_resolved and now_s < self.until_s

    def expect_any_content(self, now_s: float) -> None:
        """Accept any repetition that is not empty, and begin the waiting time again."""
        self.body.size = 1
        self.body.start = b""
        self.until_s = now_s + REPEAT_SECONDS
        self.is_resolved = False

    def end_body(self, now_s: float, *, is_complete: bool) -> None:
        """Record that the node has stopped reading the challenged body."""
        if is_complete and self.body.size == 0:  # The file really is empty.
            self.is_resolved = True
        self.until_s = now_s + REPEAT_SECONDS  # The body may have taken long.


class ChallengedUploads:
    """The latest challenged uploads of one node."""

    def __init__(self) -> None:
        self._uploads = deque[ChallengedUpload](maxlen=_REMEMBERED_MAX)

    def of(self, origin: int) -> list[ChallengedUpload]:
        return [upload for upload in self._uploads if upload.origin == origin]

    def add(self, origin: int, size_min: int, now_s: float) -> ChallengedUpload:
        upload = ChallengedUpload(origin, SeenBody(size_min), until_s=now_s + REPEAT_SECONDS)
        self._uploads.append(upload)
        return upload

    def add_if_forgotten(self, origin: int, now_s: float) -> None:
        """Expect some content from a client whose nonce says that its upload was challenged.

        The node has no record of that if it has restarted, or if the client's address has changed.
        """
        for upload in self.of(origin):
            if upload.is_resolved or upload.is_pending(now_s):
                return
        self.add(origin, size_min=1, now_s=now_s)


def possibly_repeated(
    challenged: Sequence[ChallengedUpload],
    now_s: float,
    *,
    is_new_file: bool,
    is_empty_from_windows: bool,
) -> list[ChallengedUpload]:
    """Return those of a client's challenged uploads with which its next upload is compared."""
    pending = [upload for upload in challenged if upload.is_pending(now_s)]
    if not is_new_file:
        return pending
    if is_empty_from_windows:  # Windows creates each file empty before it sends the content.
        return []
    # A body of which nothing was seen may have been empty, and here no file would be replaced.
    return [upload for upload in pending if upload.body.size > 0]


def is_cut_short(body: SeenBody, challenged: Sequence[ChallengedUpload]) -> bool:
    """Return whether a complete body seems to be only the rest of a challenged one."""
    if body.size == 0:
        return bool(challenged)
    # Only a body of several bytes can leave a rest that is not empty.
    divisible = [upload for upload in challenged if upload.body.size > 1]
    if not divisible:
        return False
    # A client may have several saves of one file in progress, so one whole repetition is enough.
    return not any(upload.is_resolved or body.may_be_all_of(upload.body) for upload in divisible)


def record_repetition(body: SeenBody, challenged: Sequence[ChallengedUpload], now_s: float) -> None:
    """Update what is expected of a client after it has sent this complete body."""
    for upload in challenged:
        if body.size == 0:  # Its stream is exhausted, so any later content is a new save.
            upload.expect_any_content(now_s)
        elif body.may_be_all_of(upload.body):
            upload.is_resolved = True
