"""The folders that the slashes in object keys imply. Pure."""

from __future__ import annotations


def common_folder(*keys: str) -> str:
    """Return the innermost folder that contains all keys, with its last slash, or "" for the top.

    `posixpath.commonpath` does not fit, because it drops the empty and "." names in a key.
    """
    # A folder that contains the first and the last key contains those between them too.
    first, last = min(keys), max(keys)
    end = first.rfind("/") + 1
    while not last.startswith(first[:end]):
        end = first.rfind("/", 0, end - 1) + 1
    return first[:end]
