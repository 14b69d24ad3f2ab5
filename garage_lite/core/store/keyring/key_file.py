"""The file in which a node keeps its cluster keys. Functions that take `files` block.

    garage-lite cluster keys 1
    <key id, 16 hex digits> <key, 64 hex digits>       one line for each key

The file has mode 0600 and is replaced atomically. A line is intact if its id is that of its key.
Keys are only ever added. A damaged file is never replaced, because it may hold the only copy of a
key, but its intact lines are used.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Sequence
from typing import Final, NamedTuple

from garage_lite.core.disk.fs.atomic import make_directory_durably, read_whole, replace_whole
from garage_lite.core.errors import ClusterKeyUnavailable
from garage_lite.core.limits import CLUSTER_KEYS_HELD_MAX
from garage_lite.core.ports import Files
from garage_lite.core.store.keyring.keys import ClusterKeys, id_of
from garage_lite.core.text.message import said
from garage_lite.core.text.normalize import REPLACEMENT, decode_text, plain

_TITLE: Final = b"garage-lite cluster keys 1"
_LINE: Final = re.compile(rb"([0-9a-f]{16}) ([0-9a-f]{64})")
_FILE_BYTES_MAX: Final = 128 * CLUSTER_KEYS_HELD_MAX


class KeyFile(NamedTuple):
    """The content of a key file."""

    keys: ClusterKeys
    problem: str = ""
    """A sentence that says why the file is damaged or unreadable, or "" if it is neither."""


def read_key_file(files: Files, path: str) -> KeyFile:
    """Return the intact keys of a file, which are none if it does not exist."""
    try:
        content = read_whole(files, path, _FILE_BYTES_MAX + 1)
    except OSError as error:
        return KeyFile(
            ClusterKeys(),
            said(t"The cluster key file {path} can't be read: {_why(error):message}."),
        )
    if content is None:
        return KeyFile(ClusterKeys())
    return decode_key_file(content, path)


def encode_key_file(keys: ClusterKeys) -> bytes:
    lines = [_TITLE, *(f"{id_of(secret)} {secret.hex()}".encode() for secret in keys.secrets())]
    return b"\n".join([*lines, b""])


def decode_key_file(content: bytes, path: str) -> KeyFile:
    """Return the intact keys of a file's content. `path` only names it in the problem."""
    text = plain(decode_text(content, errors="replace")).lower()
    lines = [line.strip() for line in text.encode().splitlines() if line.strip()]
    secrets = [secret for secret in map(_parse_line, lines) if secret is not None]
    if lines[:1] == [_TITLE] and len(secrets) == len(lines) - 1 and len(content) <= _FILE_BYTES_MAX:
        return KeyFile(ClusterKeys(secrets))
    # After damage to its first bytes, the file can look like UTF-16.
    secrets += filter(None, map(_parse_line, content.splitlines()))
    if REPLACEMENT in text:
        problem = said(t"The cluster key file {path} is damaged, or is not saved as UTF-8.")
    else:
        problem = said(t"The cluster key file {path} is damaged.")
    return KeyFile(ClusterKeys(secrets), problem)


def add_to_key_file(files: Files, path: str, secrets: Iterable[bytes]) -> None:
    """Make the keys durable in the file, beside those that it has.

    Raises ClusterKeyUnavailable if the file is damaged, full or can't be written.
    """
    keys, problem = read_key_file(files, path)
    if problem:
        raise ClusterKeyUnavailable(problem)
    before = keys.ids()
    keys.add(secrets)
    if keys.ids() == before:
        return
    if len(keys.ids()) > CLUSTER_KEYS_HELD_MAX:
        raise ClusterKeyUnavailable(
            said(t"The cluster key file {path} can't hold more than {CLUSTER_KEYS_HELD_MAX} keys.")
        )
    directory, _, name = path.rpartition("/")
    try:
        make_directory_durably(files, directory or "/")
        replace_whole(files, directory or "/", name, encode_key_file(keys))
    except OSError as error:
        raise ClusterKeyUnavailable(
            said(t"The cluster key file {path} can't be written: {_why(error):message}.")
        ) from error


def load_cluster_keys(files: Files, paths: Iterable[str]) -> KeyFile:
    """Return the intact keys of all these files, and the first problem. Nothing is written, so this
    suits a stopped node: pass `Config.cluster_key_paths`."""
    found = [read_key_file(files, path) for path in paths]
    keys = ClusterKeys(secret for each in found for secret in each.keys.secrets())
    return KeyFile(keys, next((each.problem for each in found if each.problem), ""))


def merge_key_files(
    files: Files, paths: Sequence[str], secrets: list[bytes]
) -> tuple[KeyFile, frozenset[str]]:
    """Add `secrets` and the keys of the other files to the first file, and remove the others.

    Returns the keys that were in the files, and the ids that are durable in the first one.
    """
    path, *others = paths
    found = load_cluster_keys(files, paths)
    try:
        add_to_key_file(files, path, [*found.keys.secrets(), *secrets])
        for other in others:
            if not found.problem and files.exists(other):
                files.remove(other)
    except ClusterKeyUnavailable as error:
        found = found._replace(problem=error.message)
    except OSError as error:
        found = found._replace(problem=f"An old cluster key file can't be removed: {error}.")
    return found, read_key_file(files, path).keys.ids()


def shares_file_system(files: Files, path: str, directories: Iterable[str]) -> bool:
    """Return whether `path` is, or will be, on the file system of a directory. Raises OSError."""
    while not files.exists(path):
        path = path.rpartition("/")[0] or "/"
    return files.device(path) in {files.device(each) for each in directories if files.exists(each)}


def _parse_line(line: bytes) -> bytes | None:
    match = _LINE.fullmatch(line)
    if match is None:
        return None
    secret = bytes.fromhex(match[2])
    return secret if id_of(secret) == match[1].decode() else None


def _why(error: OSError) -> str:
    return error.strerror or str(error)
