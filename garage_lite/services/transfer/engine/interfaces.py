"""What the engine needs from the two sides of a transfer, and the errors that they raise.

TransferError
  TemporaryError    the step is repeated after a pause
    ObjectChanged   the object is looked up again, and then copied
  ObjectError       this key is reported, and the others are still copied
    ObjectGone      the source no longer has the object, which is no failure
    ObjectSkipped   the entry has nothing to copy, and is not counted
    ObjectConflict  the destination has an object that must not be replaced
  FatalError        no other key of the bucket can succeed
"""

from __future__ import annotations

from collections.abc import AsyncGenerator, Awaitable, Callable, Mapping, Sequence
from contextlib import AbstractAsyncContextManager
from typing import NamedTuple, Protocol

from garage_lite.core.model.object_lock.retention import NO_LOCK, VersionLock
from garage_lite.core.model.tags import Tags


class TransferError(Exception):
    """The message names the cause. It is shown to the user, and contains no credentials."""


class TemporaryError(TransferError):
    is_retried = False
    """Set once the retries are used up, so that an enclosing step does not multiply them."""


class ObjectChanged(TemporaryError):
    pass


class ObjectError(TransferError):
    pass


class ObjectGone(ObjectError):
    pass


class ObjectSkipped(ObjectError):
    pass


class ObjectConflict(ObjectError):
    pass


class FatalError(TransferError):
    pass


class Entry(NamedTuple):
    """An object, a version or a delete marker, as a listing shows it."""

    key: str
    size: int
    etag: str
    """Without quotes."""
    mtime_ms: int
    version_id: str | None = None
    """None stands for the current version."""
    is_marker: bool = False


History = Sequence[Entry]
"""The entries of one key, newest first. Without versions it is the current object alone. It is
empty for a key that does not exist."""


class Content(NamedTuple):
    """An open object, or a range of it."""

    headers: Mapping[str, str]
    """The headers with which S3 would serve it, by lower-case name."""
    read: Callable[[], Awaitable[bytes]]
    """Returns the next chunk, or empty bytes after the last. Raises if the body is cut short."""


class Details(NamedTuple):
    """What an object has besides its content and headers."""

    tags: Tags = ()
    lock: VersionLock = NO_LOCK


class TransferSource(Protocol):
    """One bucket to copy from. Every method raises TransferError."""

    def listing(self) -> AsyncGenerator[History]:
        """Yield each key, preferably in order. The engine does not repeat a failed listing."""
        ...

    async def lookup(self, key: str) -> History: ...

    def open(
        self, entry: Entry, span: tuple[int, int] | None = None
    ) -> AbstractAsyncContextManager[Content]:
        """Open exactly this entry, or its bytes [start, end). Raises ObjectChanged or ObjectGone if
        the source no longer has it."""
        ...

    async def part_sizes(self, entry: Entry) -> Sequence[int] | None:
        """Return the sizes of a multipart object's parts, or None if they are unknown."""
        ...

    async def details(self, entry: Entry, headers: Mapping[str, str]) -> Details:
        """Return the tags and the lock. `headers` are those of the opened entry."""
        ...


class KeyTransfer(Protocol):
    """The engine's services to a destination while it copies one key."""

    async def retry[T](self, step: Callable[[], Awaitable[T]]) -> T:
        """Repeat a step while it raises TemporaryError, within limits. ObjectChanged passes."""
        ...

    def advance(self, size: int) -> None:
        """Count bytes that were transferred."""
        ...

    def note(self, message: str) -> None:
        """Report something about this key that is no failure. Equal messages are counted."""
        ...


class Destination(Protocol):
    """One bucket to copy to. Every method raises TransferError."""

    def listing(self) -> AsyncGenerator[History]:
        """Like `TransferSource.listing`."""
        ...

    async def lookup(self, key: str) -> History: ...

    def is_up_to_date(self, wanted: History, found: History) -> bool:
        """Return whether the listings alone show that a key needs no `store`."""
        ...

    async def store(
        self, source: TransferSource, wanted: History, found: History, transfer: KeyTransfer
    ) -> int | None:
        """Copy a key. Return the size of what was copied, or None if nothing had to be.

        It never leaves a partial object. The engine repeats it only after ObjectChanged, so it
        wraps its steps in `transfer.retry`.
        """
        ...
