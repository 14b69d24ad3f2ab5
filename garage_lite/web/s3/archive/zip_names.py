"""Chooses the paths of a zip archive, by the rules of the export. This module does no I/O.

An export asks its file system which names it accepts. An archive can be extracted anywhere, so it
has only names that Windows and macOS accept and tell apart.
"""

from __future__ import annotations

from collections import defaultdict

from blake3 import blake3

from garage_lite.core.model.file_paths import Component, folded, is_portable, map_key


class ZipNames:
    """The paths of one archive. The keys of a folder must be given one after the other."""

    def __init__(self) -> None:
        self._folders: list[tuple[Component, str]] = []
        """The folders of the last key, each with its path."""
        self._taken: defaultdict[int, bytearray] = defaultdict(bytearray)
        """Hashes of the paths, by their first byte. A set would need ten times the memory."""
        self.memory_bytes = 0

    def name_of(self, key: bytes, size: int) -> str:
        """Return the path for a key. The path of a folder marker ends with a slash."""
        wanted, path = map_key(key, empty=not size), ""
        for depth, folder in enumerate(wanted.directories):
            if depth == len(self._folders) or self._folders[depth][0] != folder:
                self._folders[depth:] = [(folder, self._claim(path, folder) + "/")]
            path = self._folders[depth][1]
        return path if wanted.file is None else self._claim(path, wanted.file)

    def _claim(self, parent: str, component: Component) -> str:
        for name in filter(is_portable, component.names()):
            digest = blake3((parent + folded(name)).encode()).digest(8)
            if digest not in self._taken[digest[0]]:
                self._taken[digest[0]] += digest
                self.memory_bytes += len(digest)
                return parent + name
        raise FileExistsError("All possible names of a file are taken")
