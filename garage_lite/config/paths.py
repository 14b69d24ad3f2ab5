"""Interprets a path that no shell has expanded: in a file, a variable or `--option=~/file`."""

from __future__ import annotations

import os
import re

from garage_lite.core.text.normalize import trim


def typed_path(text: str) -> str:
    """Expand a leading `~` or `$HOME`, and remove blanks and invisible characters at the ends.

    A path that exists exactly as written is left alone, because a node may keep its data there.
    """
    path = os.path.expanduser(re.sub(r"^\$(HOME|\{HOME\})(?=/|$)", "~", trim(text)))
    return text if path in (text, "") or os.path.lexists(text) else path


def absolute_path(text: str) -> str:
    """Like `typed_path`, and resolve a relative path against the working directory."""
    return os.path.abspath(typed_path(text))
