"""The files that Finder and Explorer put into folders. They are stored like any other, but pages
leave them out. The console's photos/kinds.js has the same names."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

_NAME: Final = re.compile(
    rb"/(\._[^/]*|\.DS_Store|\.localized|Icon\r|(eh)?thumbs\.db|desktop\.ini)(?![^/])", re.I
)
_SEARCH: Final = re.compile(r"\._|ds_store|\.localized|^icon\s*$|thumbs\.db|desktop\.ini", re.I)


def is_system_file(key: bytes) -> bool:
    return _NAME.match(b"/" + key.rpartition(b"/")[2]) is not None


def has_system_file(names: Sequence[bytes]) -> bool:
    """Test many file names at once."""
    return _NAME.search(b"/" + b"/".join(names)) is not None


def names_system_file(search: str) -> bool:
    """Return whether a search asks for such files, and must therefore show them."""
    return _SEARCH.search(search) is not None
