"""Lets libraries from a newer Debian load with the C library of Debian 12.

They ask for newer versions of a few functions that glibc has always had. `adapt` points them to the
older versions, and any other use of a newer glibc ends the build. It changes three tables of an ELF
file in place, and moves nothing:

    .dynsym          the name of each symbol, as an offset into a table of strings
    .gnu.version     for each symbol, the number of the version that it needs
    .gnu.version_r   for each needed library, its versions: a number, a name and the name's hash

The loader refuses a file if `.gnu.version_r` names a version that glibc lacks. It binds a symbol
without a version to the oldest one, so a function behaves the same on every glibc.
"""

from __future__ import annotations

import ctypes
import os
import re
import shutil
import struct
import subprocess
from collections.abc import Iterator
from pathlib import Path
from typing import Final, NamedTuple

OLDEST: Final = (2, 36)
"""The version of glibc in Debian 12."""
OLDER_NAMES: Final = {
    # The C23 versions differ only in that they also read binary numbers such as 0b101.
    **{
        f"__isoc23_{name}": name
        for name in ("strtol", "strtoul", "strtoll", "strtoull", "wcstol", "strtoimax", "strtoumax")
    },
    **{f"__isoc23_{name}": f"__isoc99_{name}" for name in ("sscanf", "fscanf")},
    # The new version only drops the error handling of System V.
    "fmod": "fmod",
    # The new versions encode a serial line's speed differently. getpass only writes back what it
    # has read.
    **{name: name for name in ("cfgetispeed", "cfgetospeed", "cfsetispeed", "cfsetospeed")},
}
"""The functions that can be replaced. A replacement's name must not be longer."""

_MAGIC: Final = b"\x7fELF"
_DYNSYM: Final = 11
_GNU_VERSION_R: Final = 0x6FFFFFFE
_GNU_VERSION: Final = 0x6FFFFFFF
_NO_VERSION: Final = 1
_NEED: Final = struct.Struct("<IHHII")


class _Section(NamedTuple):
    kind: int
    offset: int
    size: int
    link: int
    """The index of the section that holds its strings."""
    entry_size: int


class _Need(NamedTuple):
    """One version of a needed library, as in Elf_Vernaux."""

    name_hash: int
    flags: int
    number: int
    name_offset: int
    next_offset: int


class _Elf:
    """The content of a little-endian ELF file of 32 or 64 bits."""

    def __init__(self, content: bytes) -> None:
        self.data = bytearray(content)
        is_64_bit = content[4] == 2
        header = "<40xQ10xHH" if is_64_bit else "<32xI10xHH"
        row = "<4xI16xQQI12xQ" if is_64_bit else "<4xI8xIII8xI"
        start, step, count = struct.unpack_from(header, content)
        self._sections = [
            _Section(*struct.unpack_from(row, content, start + step * index))
            for index in range(count)
        ]
        self.by_kind = {section.kind: section for section in self._sections}

    @property
    def _strings(self) -> int:
        return self._sections[self.by_kind[_DYNSYM].link].offset

    def text(self, offset: int) -> str:
        start = self._strings + offset
        return self.data[start : self.data.index(0, start)].decode()

    def needs(self) -> Iterator[dict[int, _Need]]:
        """For each needed library, its versions by their position in the file."""
        library = self.by_kind[_GNU_VERSION_R].offset
        while True:
            count, first, following = struct.unpack_from("<2xH4xII", self.data, library)
            versions, position = {}, library + first
            for _ in range(count):
                versions[position] = _Need(*_NEED.unpack_from(self.data, position))
                position += versions[position].next_offset
            yield versions
            if not following:
                return
            library += following

    def symbols(self) -> Iterator[tuple[int, str, int]]:
        """The index, name and version number of each dynamic symbol."""
        table = self.by_kind[_DYNSYM]
        for index in range(table.size // table.entry_size):
            name_field, version_field = self._fields(index)
            (name_offset,) = struct.unpack_from("<I", self.data, name_field)
            (number,) = struct.unpack_from("<H", self.data, version_field)
            yield index, self.text(name_offset), number

    def redirect(self, index: int, name: str) -> None:
        """Give a symbol another name, which replaces the end of its own, and no version."""
        name_field, version_field = self._fields(index)
        (offset,) = struct.unpack_from("<I", self.data, name_field)
        # The linker lets strings share their ends, so an unchanged end must stay where it is.
        offset += len(self.text(offset)) - len(name)
        start = self._strings + offset
        self.data[start : start + len(name)] = name.encode()
        struct.pack_into("<I", self.data, name_field, offset)
        struct.pack_into("<H", self.data, version_field, _NO_VERSION)

    def _fields(self, index: int) -> tuple[int, int]:
        """The positions of a symbol's name and of its version number."""
        table = self.by_kind[_DYNSYM]
        name_field = table.offset + table.entry_size * index
        return name_field, self.by_kind[_GNU_VERSION].offset + 2 * index


def adapt(library: Path) -> None:
    """Change a library in place. Exits and leaves it as it was if it needs a newer glibc anyway."""
    elf = _Elf(library.read_bytes())
    if _GNU_VERSION_R not in elf.by_kind:
        return
    replaced = _replace_new_versions(elf, library.name)
    for index, name, number in elf.symbols():
        if number in replaced:
            if name not in OLDER_NAMES:
                raise _refusal(library.name, name)
            elf.redirect(index, OLDER_NAMES[name])
    if replaced:
        library.write_bytes(elf.data)


def copy_adapted(library: Path, copy: Path) -> None:
    """Make an adapted copy of a library, and load it. Raises OSError if it lacks a function.

    Python is built against newer libraries than the build root gives it, so a missing function
    would otherwise show only when a node calls it.
    """
    copy.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(library, copy)
    adapt(copy)
    ctypes.CDLL(copy, os.RTLD_NOW)


def _replace_new_versions(elf: _Elf, file_name: str) -> set[int]:
    """Give each version that is too new the name of an old one, and return their numbers."""
    replaced = set()
    for versions in elf.needs():
        old = [need for need in versions.values() if not _is_too_new(elf.text(need.name_offset))]
        for position, need in versions.items():
            if need in old:
                continue
            name = elf.text(need.name_offset)
            # GLIBC_ABI_* stands for a feature of the loader, which no symbol names.
            if not old or name.startswith("GLIBC_ABI_"):
                raise _refusal(file_name, name)
            renamed = need._replace(name_hash=old[0].name_hash, name_offset=old[0].name_offset)
            _NEED.pack_into(elf.data, position, *renamed)
            replaced.add(need.number)
    return replaced


def require_compatible(file: Path) -> None:
    """Exit if this is an ELF file that needs a newer glibc than Debian 12 has.

    It asks readelf, so a mistake in `adapt` can't hide itself.
    """
    with file.open("rb") as stream:
        if stream.read(len(_MAGIC)) != _MAGIC:
            return
    command = ["readelf", "--version-info", "--wide", str(file)]
    shown = subprocess.check_output(command, env={**os.environ, "LC_ALL": "C"}, text=True)
    needed = re.findall(r"Name: (\S+)", shown.partition("Version needs section")[2])
    if too_new := sorted(set(filter(_is_too_new, needed))):
        raise _refusal(file.name, ", ".join(too_new))


def _is_too_new(version: str) -> bool:
    if version.startswith("GLIBC_ABI_"):
        return version != "GLIBC_ABI_DT_RELR"
    match = re.match(r"GLIBC_(\d+)\.(\d+)", version)
    return match is not None and (int(match[1]), int(match[2])) > OLDEST


def _refusal(file_name: str, needed: str) -> SystemExit:
    return SystemExit(f"{file_name} needs {needed}, which Debian 12's glibc lacks: see {__file__}")
