"""The pure mapping from object keys to relative paths, for exports and zip archives.

A key is split at `/`. A component keeps its text if that is a valid file name. Otherwise it gets
an escaped name, `STEM~HASH.EXTENSION`. A component that looks like an escaped name is escaped too,
so an escaped name never equals another key's own name.

Each component also has further names, for a file system that refuses the first or treats it as
equal to an existing one. This module must not know any file system's state.
"""

from __future__ import annotations

import re
import unicodedata
from collections.abc import Iterator
from typing import Final, NamedTuple

from blake3 import blake3

STATE_DIRECTORY: Final = ".garage-lite-export"
"""The directory of the manifest. No key maps to this name."""
NAME_BYTES_MAX: Final = 255
PATH_BYTES_MAX: Final = 2048
"""Half of PATH_MAX, which leaves the other half for the path of the export folder."""
_STEM_BYTES_MAX: Final = 80
"""Keeps an escaped name within the 143 bytes that eCryptfs allows."""
_NAMES_MAX: Final = 100

_ESCAPED: Final = re.compile(r"~[0-9a-f]{16}(\.[a-z0-9]{1,10})?\Z")
_EXTENSION: Final = re.compile(r"(?<=.)\.[A-Za-z0-9]{1,10}\Z", re.DOTALL)
_CONTROL: Final = re.compile("[\x00-\x1f\x7f-\x9f\ud800-\udfff]")
_RESERVED: Final = '[\x00-\x1f\x7f-\x9f\ud800-\udfff"*/:<>?\\\\|]'
_NOT_PORTABLE: Final = re.compile(f"{_RESERVED}|^[. -]")
_DEVICE: Final = r"(?i:con|conin\$|conout\$|prn|aux|nul|(com|lpt)[0-9¹²³])"
_NOT_ON_WINDOWS: Final = re.compile(rf"{_RESERVED}|[. ]\Z|^{_DEVICE} *(\.|\Z)")
_NOT_ALPHANUMERIC: Final = re.compile("[^A-Za-z0-9]")


class Component(NamedTuple):
    """One directory or file name of a path."""

    text: str
    escaped: bool
    """Whether `text` itself must not be used as the name."""
    identity: bytes
    """The input of the hash in an escaped name."""
    label: str = ""
    """Text that an escaped name shows after its stem."""

    def names(self) -> Iterator[str]:
        """Yield the possible names, best first. The later ones are plain ASCII."""
        if not self.escaped:
            yield self.text
        match = _EXTENSION.search(self.text)
        extension = match[0] if match else ""
        stem = _NOT_PORTABLE.sub("_", self.text.removesuffix(extension))
        stem = stem.encode()[:_STEM_BYTES_MAX].decode(errors="ignore") or "_"
        for attempt in range(_NAMES_MAX):
            digest = blake3(bytes([attempt]) + self.identity).hexdigest(8)
            yield f"{stem}{self.label}~{digest}{extension}"
            stem = _NOT_ALPHANUMERIC.sub("_", stem)


class KeyPath(NamedTuple):
    directories: tuple[Component, ...]
    file: Component | None
    """None for an empty folder marker, which becomes its directory."""

    def preferred(self) -> list[str]:
        """Return the best name of each component."""
        parts = self.directories if self.file is None else (*self.directories, self.file)
        return [next(part.names()) for part in parts]


def key_text(key: bytes) -> str:
    return key.decode(errors="surrogateescape")


def folded(name: str) -> str:
    """Return a form that is equal for names that differ only in case or Unicode normalization."""
    return unicodedata.normalize("NFKD", unicodedata.normalize("NFKD", name).upper().casefold())


def is_portable(name: str) -> bool:
    """Return whether Windows, and therefore macOS, accepts the characters of a name."""
    return _NOT_ON_WINDOWS.search(name) is None


def map_key(
    key: bytes, *, empty: bool = False, is_prefix: bool = False, version: str = "", label: str = ""
) -> KeyPath:
    """Return the path of an object.

    `empty` says that the object has no content. `is_prefix` says that other keys start with this
    key and a slash, so that a directory needs the name. `version` identifies a version that is not
    the current one, and `label` is up to 30 portable characters that its name shows.
    """
    *parents, last = key_text(key).split("/")
    directories = [
        Component(text, _needs_escape(text), b"d" + text.encode(errors="surrogateescape"))
        for text in parents
    ]
    escaped = is_prefix or bool(version) or _needs_escape(last)
    file = Component(last, escaped, b"f" + version.encode() + b"/" + key, label)
    room = PATH_BYTES_MAX - NAME_BYTES_MAX
    for depth, directory in enumerate(directories):
        room -= len(next(directory.names()).encode()) + 1
        if room < 0:
            return KeyPath(tuple(directories[:depth]), file._replace(escaped=True))
    is_folder_marker = empty and bool(parents) and not last and not version
    return KeyPath(tuple(directories), None if is_folder_marker else file)


def _needs_escape(text: str) -> bool:
    if text in ("", ".", "..") or _CONTROL.search(text) or len(text.encode()) > NAME_BYTES_MAX:
        return True
    # FAT and Windows ignore trailing dots and spaces.
    plain = folded(text).rstrip(". ")
    return plain == STATE_DIRECTORY or _ESCAPED.search(plain) is not None
