"""How far a box is on its way to a node, kept on disk: whoever comes back goes on where he was.

The wizard's state changes by this table and no other way. What was filled in is kept beside it, so
that a reload, another browser or a restart loses nothing.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from enum import Enum
from typing import Final

from garage_lite.core.disk.fs.atomic import make_durably, read_whole, replace_whole
from garage_lite.core.errors import DataDirError
from garage_lite.core.limits import KIB
from garage_lite.core.ports import Files

FILE_NAME: Final = "setup.json"
_FILE_BYTES_MAX: Final = 64 * KIB
DRAFT_LENGTH_MAX: Final = 4096


class State(Enum):
    UNCLAIMED = "unclaimed"
    CLAIMED = "claimed"
    """There is a password; no node runs yet."""
    HAS_LAYOUT = "has_layout"
    """A node runs and stores; it has no bucket for its owner yet."""
    DONE = "done"


class Event(Enum):
    CLAIMED = "claimed"
    LAID_OUT = "laid out"
    FINISHED = "finished"
    GIVEN_UP = "given up"
    """Its disk is gone for good."""


TABLE: Final[Mapping[tuple[State, Event], State]] = {
    (State.UNCLAIMED, Event.CLAIMED): State.CLAIMED,
    (State.CLAIMED, Event.LAID_OUT): State.HAS_LAYOUT,
    (State.HAS_LAYOUT, Event.FINISHED): State.DONE,
    # A password that was reset and set again changes nothing else.
    (State.CLAIMED, Event.CLAIMED): State.CLAIMED,
    (State.HAS_LAYOUT, Event.CLAIMED): State.HAS_LAYOUT,
    (State.DONE, Event.CLAIMED): State.DONE,
    (State.HAS_LAYOUT, Event.GIVEN_UP): State.CLAIMED,
    (State.DONE, Event.GIVEN_UP): State.CLAIMED,
    # Somebody pressed a button twice.
    (State.CLAIMED, Event.GIVEN_UP): State.CLAIMED,
    (State.HAS_LAYOUT, Event.LAID_OUT): State.HAS_LAYOUT,
    (State.DONE, Event.FINISHED): State.DONE,
}

PAGES: Final = ("storage", "cluster", "place", "bucket", "connect")
"""After the claim, which is the first step; the last one leads to /setup/done."""
_FIRST_WITH_NODE: Final = PAGES.index("bucket")


class Progress:
    """Of one box."""

    def __init__(self, files: Files, directory: str) -> None:
        """Raises DataDirError."""
        self._files, self._directory = files, directory
        self._writing = asyncio.Lock()
        self.state = State.UNCLAIMED
        self.drafts: dict[str, str] = {}
        """What was filled in, by field; the key's secret is not among it."""
        path = f"{directory}/{FILE_NAME}"
        try:
            text = read_whole(files, path, _FILE_BYTES_MAX)
            if text is not None:
                found = json.loads(text)
                self.state = State(found["state"])
                self.drafts = {str(name): str(value) for name, value in found["drafts"].items()}
        except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
            raise DataDirError(f"{path} can't be read: {error}") from error

    async def take(self, event: Event) -> None:
        """Go on by the table. Durable on return. KeyError where it has no such way; OSError."""
        state = TABLE[self.state, event]
        if state is not self.state:
            self.state = state
            if event is Event.GIVEN_UP:
                self.drafts = {}
            await self._store()

    async def keep(self, **drafts: str) -> None:
        """Remember what was filled in. Durable on return. Raises OSError."""
        self.drafts |= {name: value[:DRAFT_LENGTH_MAX] for name, value in drafts.items()}
        await self._store()

    def page(self) -> str:
        """The path of the page to go on with."""
        if self.state is State.DONE:
            return "/"
        if self.state is State.UNCLAIMED:
            return "/setup"
        return f"/setup/{PAGES[self.furthest()]}"

    def furthest(self) -> int:
        """Which of PAGES is the first that is not done."""
        if self.state is State.HAS_LAYOUT:
            return _FIRST_WITH_NODE + ("bucket" in self.drafts)
        if "path" not in self.drafts:
            return 0
        return 1 if "cluster" not in self.drafts else 2

    def may_show(self, page: str) -> bool:
        """Whether a page can be looked at now: those before it are done, and what it decides is
        not in force yet."""
        index = PAGES.index(page)
        if self.state is State.HAS_LAYOUT:
            return _FIRST_WITH_NODE <= index <= self.furthest()
        return self.state is State.CLAIMED and index <= self.furthest()

    async def _store(self) -> None:
        async with self._writing:
            await asyncio.to_thread(self._save)

    def _save(self) -> None:
        kept = {"state": self.state.value, "drafts": self.drafts}
        make_durably(self._files, self._directory)
        content = json.dumps(kept, ensure_ascii=False).encode()
        replace_whole(self._files, self._directory, FILE_NAME, content)
