"""The files that programs put into folders. They are stored like any other, but pages leave out
those of Finder and Explorer. The console's photos/kinds.js has the same names."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

_NAME: Final = re.compile(
    rb"/(\._[^/]*|\.DS_Store|\.localized|Icon\r|(eh)?thumbs\.db|desktop\.ini)(?![^/])", re.I
)
_SEARCH: Final = re.compile(r"\._|ds_store|\.localized|^icon\s*$|thumbs\.db|desktop\.ini", re.I)
is_temp_file: Final = re.compile(
    rb"(?i:~|\.(te?mp|bak|part|partial|crdownload|crswap)|___jb_(tmp|old)___)\Z"
    rb"|(^|/)(\.goutputstream-\w+|(?!\d+\Z)[0-9A-F]{8}|4913|Backup[_ ]of[_ ][^/]+)\Z"
    rb"|\.sb-[0-9a-f]{8}-\w{6}(/|\Z)|(^|/)\.TemporaryItems/"
).search
is_lock_file: Final = re.compile(rb"(^|/)(~\$[^/]+|\.~lock\.[^/]+#)\Z").search
is_swap_file: Final = re.compile(rb"(^|/)\.[^/]+\.(swpx?|swx|kate-swp)\Z").search
is_editor_content: Final = re.compile(
    rb"b0(VIM|nano) [\w.]+\0|\0\0\0.Kate Swap File"
    rb"|(?=.*\0)[\0-\x36].{53,164}\Z"  # Office: the length of a user's name, and the padded name
    rb"|[^\n]*,\d\d\.\d\d\.\d{4} \d\d:\d\d,file:[^\n]*;\Z",  # LibreOffice: user, time and profile
    re.DOTALL,
).match
"""Recognizes a swap or lock file by its first KiB."""
_is_in_repository: Final = re.compile(
    rb"(^|/)([^/.]*[0-9a-f]{32}[^/.]*|duplicati-[^/]+)\Z|\.(git|sparsebundle)/"
).search


def is_auxiliary(key: bytes) -> bool:
    """Return whether programs routinely delete such a file, as restic does when it prunes."""
    tests = is_system_file, is_temp_file, is_lock_file, is_swap_file, _is_in_repository
    return any(test(key) for test in tests)


def is_system_file(key: bytes) -> bool:
    return _NAME.match(b"/" + key.rpartition(b"/")[2]) is not None


def has_system_file(names: Sequence[bytes]) -> bool:
    """Test many file names at once."""
    return _NAME.search(b"/" + b"/".join(names)) is not None


def names_system_file(search: str) -> bool:
    """Return whether a search asks for such files, and must therefore show them."""
    return _SEARCH.search(search) is not None
