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
is_clearly_temporary: Final = re.compile(
    rb"(?i:~|\.te?mp|___jb_(tmp|old)___)\Z|\.sb-[0-9a-f]{8}-\w{6}(/|\Z)|(^|/)\.TemporaryItems/"
).search
"""Programs give these names to a document while they save it. People keep no files under them."""
_is_upload_name: Final = re.compile(
    rb"(?i:\.(part|partial|crdownload|crswap))\Z"
    rb"|(^|/)(\.goutputstream-\w+|(?!\d+\Z)[0-9A-F]{8}|4913)\Z"
).search
"""Programs create new files under these names. A person might also choose one, such as `4913`."""
is_backup_file: Final = re.compile(rb"(?i:\.bak)\Z|(^|/)Backup[_ ]of[_ ][^/]+\Z").search
"""Both programs and people keep the previous state of a document under these names."""
is_lock_file: Final = re.compile(rb"(^|/)(~\$[^/]+|\.~lock\.[^/]+#)\Z").search
is_swap_file: Final = re.compile(rb"(^|/)\.[^/]+\.(swpx?|swx|kate-swp)\Z").search
_is_vim_swap: Final = re.compile(rb"b0(VIM|nano) [\w.]+\0").match
_VIM_MODIFIED: Final = slice(1007, 1008)
"""This byte is not zero while there are unsaved changes. Kate's swap files always have some."""
_is_libreoffice_lock: Final = re.compile(rb".*,\d\d\.\d\d\.\d{4} \d\d:\d\d,file:.*;").fullmatch
_OFFICE_NAME_MAX: Final = 52
_OFFICE_UTF16_OFFSETS: Final = {162: 54, 165: 55}
"""By the size of the lock file: Word's, and that of Excel and PowerPoint."""
_is_in_repository: Final = re.compile(
    rb"(^|/)([^/.]*[0-9a-f]{32}[^/.]*|duplicati-[^/]+)\Z|\.(git|sparsebundle)/"
).search


def is_temp_file(key: bytes) -> bool:
    """Return whether programs use such a name only during a save or a download."""
    return bool(is_clearly_temporary(key) or _is_upload_name(key))


def is_programs_own(key: bytes) -> bool:
    """Return whether programs make such a file for themselves."""
    tests = is_system_file, is_temp_file, is_backup_file, is_lock_file, is_swap_file
    return any(test(key) for test in tests)


def is_auxiliary(key: bytes) -> bool:
    """Return whether programs routinely delete such a file, as restic does when it prunes."""
    return is_programs_own(key) or bool(_is_in_repository(key))


def is_editor_content(key: bytes, first_kib: bytes) -> bool:
    """Return whether a swap or lock file has the format of its name, and no unsaved text."""
    if is_swap_file(key):
        return bool(_is_vim_swap(first_kib)) and first_kib[_VIM_MODIFIED] == b"\0"
    if key.rpartition(b"/")[2].startswith(b"~$"):
        return _is_office_lock(first_kib)
    return bool(_is_libreoffice_lock(first_kib))


def _is_office_lock(content: bytes) -> bool:
    """It has the user's name twice, each after its length: as padded bytes, and as UTF-16."""
    offset = _OFFICE_UTF16_OFFSETS.get(len(content))
    if offset is None:
        return False
    lengths = content[0], int.from_bytes(content[offset : offset + 2], "little")
    is_padded = not content[1 + content[0] : offset].strip(b"\0 ")
    return is_padded and all(0 < length <= _OFFICE_NAME_MAX for length in lengths)


def is_system_file(key: bytes) -> bool:
    return _NAME.match(b"/" + key.rpartition(b"/")[2]) is not None


def has_system_file(names: Sequence[bytes]) -> bool:
    """Test many file names at once."""
    return _NAME.search(b"/" + b"/".join(names)) is not None


def names_system_file(search: str) -> bool:
    """Return whether a search asks for such files, and must therefore show them."""
    return _SEARCH.search(search) is not None
