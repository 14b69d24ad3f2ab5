"""The setup wizard's progress, stored on disk so that a returning user continues at the same step.

The state changes only through the transition table in this module. The form values are stored with
it, so a reload, another browser or a restart loses nothing.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Mapping
from enum import Enum
from typing import Final

from garage_lite.console_files import SETUP_NAME
from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.errors import DataDirError
from garage_lite.core.limits import KIB
from garage_lite.core.migrations.console import wizard_drafts
from garage_lite.core.ports import Files
from garage_lite.core.text.message import said

_FILE_BYTES_MAX: Final = 64 * KIB
DRAFT_LENGTH_MAX: Final = 4096


class WizardState(Enum):
    UNCLAIMED = "unclaimed"
    CLAIMED = "claimed"
    """A password is set, but no node is running yet."""
    HAS_LAYOUT = "has_layout"
    """The node is running and can store data, but the owner's first bucket does not exist yet."""
    DONE = "done"


class WizardEvent(Enum):
    CLAIMED = "claimed"
    LAID_OUT = "laid out"
    FINISHED = "finished"
    JOINED = "joined"
    """The node has joined an existing cluster, so there is no first bucket to create."""
    RESTORED = "restored"
    """A backup has been restored, which replaces all further steps."""
    GIVEN_UP = "given up"
    """The owner starts again at the choice of a disk."""


TRANSITIONS: Final[Mapping[tuple[WizardState, WizardEvent], WizardState]] = {
    (WizardState.UNCLAIMED, WizardEvent.CLAIMED): WizardState.CLAIMED,
    (WizardState.CLAIMED, WizardEvent.LAID_OUT): WizardState.HAS_LAYOUT,
    (WizardState.HAS_LAYOUT, WizardEvent.FINISHED): WizardState.DONE,
    (WizardState.CLAIMED, WizardEvent.RESTORED): WizardState.DONE,
    (WizardState.CLAIMED, WizardEvent.JOINED): WizardState.DONE,
    # A machine that is added from another node's console has no password yet.
    (WizardState.UNCLAIMED, WizardEvent.JOINED): WizardState.DONE,
    # Setting a password again after a reset does not change the state.
    (WizardState.CLAIMED, WizardEvent.CLAIMED): WizardState.CLAIMED,
    (WizardState.HAS_LAYOUT, WizardEvent.CLAIMED): WizardState.HAS_LAYOUT,
    (WizardState.DONE, WizardEvent.CLAIMED): WizardState.DONE,
    (WizardState.HAS_LAYOUT, WizardEvent.GIVEN_UP): WizardState.CLAIMED,
    (WizardState.DONE, WizardEvent.GIVEN_UP): WizardState.CLAIMED,
    # A form was submitted twice.
    (WizardState.CLAIMED, WizardEvent.GIVEN_UP): WizardState.CLAIMED,
    (WizardState.HAS_LAYOUT, WizardEvent.LAID_OUT): WizardState.HAS_LAYOUT,
    (WizardState.DONE, WizardEvent.FINISHED): WizardState.DONE,
    (WizardState.DONE, WizardEvent.JOINED): WizardState.DONE,
}

PAGES: Final = ("storage", "cluster", "place", "connect")
"""The pages after the claim page, which is the first step. The last one leads to /setup/done."""
SHORT_PAGES: Final = ("storage", "connect")
"""The default path, on which the first page starts a node of its own."""
RESTORE_PAGE: Final = "/setup/restore"
"""Where a user who has chosen a backup continues."""
PROGRESS_PAGE: Final = "/setup/restoring"
"""Replaces every step while a backup is being restored."""
FIRST_WITH_NODE: Final = PAGES.index("connect")


class WizardProgress:
    """The wizard's state and form values on one machine."""

    def __init__(self, files: Files, directory: str) -> None:
        """Load the saved progress, if any. Raises DataDirError."""
        self._files, self._directory = files, directory
        self._writing = asyncio.Lock()
        self.state = WizardState.UNCLAIMED
        self.drafts: dict[str, str] = {}
        """The form values entered so far, by field name. The access key's secret is not stored
        here."""
        path = f"{directory}/{SETUP_NAME}"
        try:
            text = read_whole(files, path, _FILE_BYTES_MAX)
            if text is not None:
                found = json.loads(text)
                self.state = WizardState(found["state"])
                drafts = {str(name): str(value) for name, value in found["drafts"].items()}
                self.drafts = wizard_drafts(drafts)
        except (OSError, ValueError, KeyError, TypeError, AttributeError) as error:
            raise DataDirError(said(t"{path} can't be read: {error:message}")) from error

    async def advance(self, event: WizardEvent) -> None:
        """Apply an event according to the transition table.

        The new state is durable on return. Raises KeyError if the table has no such transition, or
        OSError.
        """
        state = TRANSITIONS[self.state, event]
        if state is not self.state or event is WizardEvent.GIVEN_UP:
            self.state = state
            if event is WizardEvent.GIVEN_UP:
                self.drafts = {"more": "yes"}  # Its owner may want the lost node back.
            await self._store()

    async def save_drafts(self, **drafts: str) -> None:
        """Save form values. They are durable on return. Raises OSError."""
        self.drafts |= {name: value[:DRAFT_LENGTH_MAX] for name, value in drafts.items()}
        await self._store()

    @property
    def pages(self) -> tuple[str, ...]:
        """The pages of the chosen path."""
        return PAGES if self.drafts.get("more") else SHORT_PAGES

    def page(self) -> str:
        """Return the path of the page at which the user continues."""
        if self.state is WizardState.DONE:
            return "/"
        if self.state is WizardState.UNCLAIMED:
            return "/setup"
        if self.state is WizardState.CLAIMED and self.drafts.get("backup"):
            return RESTORE_PAGE
        return f"/setup/{PAGES[self.first_unfinished()]}"

    def first_unfinished(self) -> int:
        """Return the index in PAGES of the first unfinished page."""
        if self.state is WizardState.HAS_LAYOUT:
            return FIRST_WITH_NODE
        if "path" not in self.drafts or "cluster" not in self.pages:
            return 0
        return 1 if "cluster" not in self.drafts else 2

    def may_show(self, page: str) -> bool:
        """Return whether a page can be shown: the pages before it are finished, and its choices
        have not been applied yet."""
        index = PAGES.index(page)
        if self.state is WizardState.HAS_LAYOUT:
            return index == FIRST_WITH_NODE
        return self.state is WizardState.CLAIMED and index <= self.first_unfinished()

    async def _store(self) -> None:
        async with self._writing:
            await asyncio.to_thread(self._save)

    def _save(self) -> None:
        kept = {"state": self.state.value, "drafts": self.drafts}
        make_directory_durably(self._files, self._directory)
        content = json.dumps(kept, ensure_ascii=False).encode()
        replace_whole(self._files, self._directory, SETUP_NAME, content)
